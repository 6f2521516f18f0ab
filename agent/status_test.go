package agent

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/httpapi"
	"github.com/witnessd/witnessd/agent/lease"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestEndingIsToldAtOnce: no client is routed here between the decision to stop and the next snapshot. Other
// instances are unaffected.
func TestEndingIsToldAtOnce(t *testing.T) {
	now := lease.Instant(time.Hour)
	a := &Agent{}
	a.publishStopping("main") // nothing was published yet
	first := httpapi.InstanceStatus{Name: "main", Status: lease.Status{Serving: true, ServesFor: -1}}
	second := first
	second.Name = "other"
	before := &httpapi.Snapshot{At: now, Instances: []httpapi.InstanceStatus{first, second}}
	a.status.Store(before)
	a.publishStopping("main")
	after := a.status.Load()
	if after.Instances[0].IsServing(now) || !after.Instances[1].IsServing(now) || after.At != now {
		t.Errorf("after: %+v", after)
	}
	if !before.Instances[0].IsServing(now) {
		t.Error("a published snapshot was modified")
	}
}

// TestEndpointsOfAnAgent queries a real agent: as primary, during a handover, and with a stopped database.
func TestEndpointsOfAnAgent(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		code := func(path string) int {
			rec := httptest.NewRecorder()
			mux := httpapi.RoleHandler(h.agent.clock, h.agent.status.Load)
			mux.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, path, nil))
			return rec.Code
		}
		if got := fmt.Sprint(code("/primary"), code("/mirror"), code("/health"),
			code("/liveness")); got != "200 503 200 200" {
			t.Errorf("primary: %s", got)
		}
		handingOver := make(chan struct{})
		h.db.onHandOver = func() { <-handingOver }
		w.set(func() {
			w.procedure = &witnessv1.Procedure{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER,
				Step: witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE, Epoch: 1}
		})
		synctest.Sleep(time.Second)
		if h.db.currentRole() != engine.RolePrimary || code("/primary") != http.StatusServiceUnavailable {
			t.Errorf("handing over: database %v, /primary %d", h.db.currentRole(), code("/primary"))
		}
		close(handingOver)
		h.stop()
	})
}

// TestHTTPConnectionLimit: idle connections cannot lock out a load balancer.
func TestHTTPConnectionLimit(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		for range 600 {
			c, err := w.dial(t.Context(), "db1:7413")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
		}
		client := &http.Client{Transport: &http.Transport{
			DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return w.dial(ctx, address) },
			DisableKeepAlives: true,
		}}
		get := func(path string) string {
			r, err := client.Get("http://db1:7413" + path)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			body, err := io.ReadAll(r.Body)
			if err != nil || r.StatusCode != http.StatusOK {
				t.Errorf("%s: %d, %v", path, r.StatusCode, err)
			}
			return string(body)
		}
		get("/primary")
		if all := get("/metrics"); !strings.Contains(all, `witness_agent_turned_away_total{reason="http"} `) ||
			strings.Contains(all, `witness_agent_turned_away_total{reason="http"} 0`) {
			t.Error("no rejected connection was counted")
		} else if problems, err := promlint.New(strings.NewReader(all)).Lint(); err != nil || len(problems) > 0 {
			t.Errorf("metric names violate OpenMetrics: %v, %v", problems, err)
		}
		h.stop()
	})
}
