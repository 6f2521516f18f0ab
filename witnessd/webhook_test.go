package witnessd_test

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd"
)

// receiver accepts every message and stores its event.
type receiver struct {
	mu   sync.Mutex
	down bool
	got  []map[string]any
}

func (r *receiver) RoundTrip(req *http.Request) (*http.Response, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	body, err := io.ReadAll(req.Body)
	if err != nil {
		return nil, err
	}
	status := http.StatusServiceUnavailable
	if !r.down {
		var m struct{ Data map[string]any }
		if err := json.Unmarshal(body, &m); err != nil {
			return nil, err
		}
		r.got = append(r.got, m.Data)
		status = http.StatusOK
	}
	return &http.Response{StatusCode: status, Body: http.NoBody, Request: req}, nil
}

func (r *receiver) setDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
}

// uniqueEvents returns the events without duplicates, in order of first delivery.
func (r *receiver) uniqueEvents() []map[string]any {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []map[string]any
	highest := uint64(0)
	for _, e := range r.got {
		if n, _ := strconv.ParseUint(e["sequence"].(string), 10, 64); n > highest {
			highest = n
			all = append(all, e)
		}
	}
	return all
}

func (r *receiver) hasReceived(kind string) bool {
	return slices.ContainsFunc(r.uniqueEvents(), func(e map[string]any) bool { return e["kind"] == kind })
}

func pagerWebhook(t *testing.T) []witnessd.Webhook {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("k", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return []witnessd.Webhook{{Name: "pager", URL: "https://pager.example", SecretFile: secret, Timeout: time.Second}}
}

// TestWebhooksOverLeaders: a receiver gets all events in order, across a leader change, its own outage and a
// restart of all nodes. Each event matches the API's.
func TestWebhooksOverLeaders(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &receiver{}
		w := newWorldWith(t, pagerWebhook(t), r, "n1", "n2", "n3")
		leader := w.waitLeader()
		time.Sleep(5 * time.Second) // until the log format is raised and the webhook starts
		w.createSales(leader)
		w.startAgent("a", w.ids...)
		w.startAgent("b", w.ids...)
		w.untilArmed()
		w.waitUntil("the receiver has the event", 5*time.Second, func() bool { return r.hasReceived("ARMED") })
		first := r.uniqueEvents()[0]

		w.stop(leader)
		next := w.waitLeader()
		switchOver := func(to string) {
			t.Helper()
			w.untilArmed() // a new leader needs reports from both agents
			_, err := w.adminClient(next).Switchover(t.Context(), &witnessv1.SwitchoverRequest{Pair: "sales", Target: to, By: "ann"})
			if err != nil {
				t.Fatal(err)
			}
		}
		switchOver("b")
		w.waitUntil("the next leader delivers it", 20*time.Second, func() bool { return r.hasReceived("PROCEDURE_DONE") })

		r.setDown(true)
		switchOver("a")
		time.Sleep(5 * time.Second)
		for id := range w.nodes {
			w.stop(id)
		}
		for _, id := range w.ids {
			w.run(id, w.nodeConfig(id))
		}
		r.setDown(false)
		next = w.waitLeader()
		w.untilArmed()
		time.Sleep(2 * time.Minute)

		h, err := w.adminClient(next).ListEvents(t.Context(), &witnessv1.ListEventsRequest{Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		got := r.uniqueEvents()
		if first["kind"] != "CREATED" || len(got) != len(h.GetEvents()) {
			t.Fatalf("%d events, the first is %v; the history has %d", len(got), first, len(h.GetEvents()))
		}
		for i, e := range h.GetEvents() {
			raw, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(e)
			if err != nil {
				t.Fatal(err)
			}
			var want map[string]any
			if err := json.Unmarshal(raw, &want); err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got[i], want) {
				t.Errorf("event %d is delivered as\n%v\nand by the API\n%v", e.GetSequence(), got[i], want)
			}
		}
	})
}
