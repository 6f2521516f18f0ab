package agent

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// TestClusterOnly runs in real time, because the listener is a real socket.
func TestClusterOnly(t *testing.T) {
	w := newWorld(t, 1, nil)
	h := w.newHost("node1")
	var log bytes.Buffer
	h.log = slog.New(slog.NewTextHandler(&log, nil))
	h.customize = func(c *config.Config, _ *Options) {
		c.Instances, c.Cluster = nil, &config.Cluster{Listen: "127.0.0.1:0"}
	}
	h.start()
	client := http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.dial(ctx, address) },
	}}
	responds := func(path string, code int, text string) bool {
		response, err := client.Get("http://node1:7413" + path)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return response.StatusCode == code && strings.Contains(string(body), text)
	}
	end := time.Now().Add(30 * time.Second)
	for path, want := range map[string]struct {
		code int
		text string
	}{
		"/health": {200, `"witness_answers":true`}, "/liveness": {200, "age_ms"}, "/cluster": {503, `"answer":null`},
		"/readiness": {503, "QDEVICE_STATE_DOWN"}, "/metrics": {200, "\nwitness_agent_cluster_vote 0"},
	} {
		for ; !responds(path, want.code, want.text); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(end) {
				h.stop()
				t.Fatalf("%s: want %+v", path, want)
			}
		}
	}
	if err := h.agent.CheckRestart(); err != nil {
		t.Errorf("without a vote: %v", err)
	}
	h.stop()
	w.set(func() {
		if first := w.nodes[0].heartbeats[0]; first.GetCluster() == nil || w.listeners["node1:7412"] != nil {
			t.Errorf("want a cluster report and no partner link; got %v and %v", first, w.listeners)
		}
	})
	if text := log.String(); strings.Contains(text, "in no pair") || strings.Count(text, "in no cluster") != 1 {
		t.Errorf("want one warning about the cluster, and none about pairs:\n%s", text)
	}
	checkClusterCadence(t, h.agent)
}

// checkClusterCadence checks that neither a large fleet nor missing answers slow a stopped agent's schedule.
func checkClusterCadence(t *testing.T, a *Agent) {
	t.Helper()
	a.heartbeat.reportInterval = timing.MaxReportInterval
	for _, a.config.Instances = range [][]config.Instance{nil, {{Name: "main"}}} {
		var schedule timing.Schedule[lease.Instant]
		for i, now := 0, lease.Instant(0); i < 10; i++ {
			cadence := a.reportCadence(now)
			_, overdue := schedule.Send(now, cadence, 0)
			delay := schedule.Next(cadence).Sub(now)
			if now = now.Add(delay); delay != vote.DefaultTimeout.ReportInterval() || overdue != (i > 0) {
				t.Errorf("%d instances, report %d: next in %s, overdue %t", len(a.config.Instances), i, delay, overdue)
			}
		}
	}
}
