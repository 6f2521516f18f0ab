package witnessd_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// hookResults returns the results of the hooks after done, up to last.
func hookResults(done, last uint64) []*witnessv1.HookResult {
	var all []*witnessv1.HookResult
	for n := done + 1; n <= last; n++ {
		all = append(all, &witnessv1.HookResult{
			Sequence: n, Event: "primary", Epoch: 1, Command: fmt.Sprintf("notify-%d", n), Ok: n != 2,
			Detail: "exit status 1\n" + strings.Repeat("long \x1b[31m ", 100), Took: durationpb.New(time.Second),
		})
	}
	return all
}

// hooksRecorded returns the hook sequence that the witness has acknowledged.
func (h *host) hooksRecorded() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.answer.GetHooksRecorded()
}

// hookEvents returns the hook events in the history, oldest first.
func (w *world) hookEvents() []*witnessv1.Event {
	w.t.Helper()
	r, err := w.adminClient(w.waitLeader()).ListEvents(w.t.Context(), &witnessv1.ListEventsRequest{Pair: "sales", Limit: 1000})
	if err != nil {
		w.t.Fatal(err)
	}
	var all []*witnessv1.Event
	for _, e := range r.GetEvents() {
		if strings.HasPrefix(e.GetKind(), "HOOK_") {
			all = append(all, e)
		}
	}
	return all
}

// TestHooksAreInTheHistory: a hook result that is resent until acknowledged is recorded once, and at least once
// across a leader change.
func TestHooksAreInTheHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.createSales(w.waitLeader())
		w.startAgent("a", w.ids...)
		b := w.startAgent("b", w.ids...)
		w.untilArmed()
		time.Sleep(3 * time.Second) // until every node supports a note's host field
		b.updateReport(func(r *witnessv1.PairReport) { r.Hooks = hookResults(0, 3) })
		w.waitUntil("all are confirmed", 5*time.Second, func() bool { return b.hooksRecorded() == 3 })
		time.Sleep(5 * time.Second)
		got := w.hookEvents()
		if len(got) != 3 {
			t.Fatalf("%d hooks are in the history: %v", len(got), got)
		}
		for i, e := range got {
			kind, ended := "HOOK_DONE", "done"
			if i == 1 {
				kind, ended = "HOOK_FAILED", "failed"
			}
			want := fmt.Sprintf("hook notify-%d on b for primary (epoch 1) %s after 1s: exit status 1 long [31m", i+1, ended)
			if e.GetKind() != kind || e.GetHost() != "b" || !strings.HasPrefix(e.GetCause(), want) || len(e.GetCause()) > 400 {
				t.Errorf("got %v, want %s", e, want)
			}
		}
		if p := w.getPair(w.waitLeader()); p.GetRight() != witnessv1.Right_RIGHT_LEASED || p.GetEpoch() != 1 {
			t.Errorf("hooks changed the pair: %v", p)
		}
		w.stop(w.waitLeader())
		b.updateReport(func(r *witnessv1.PairReport) { r.Hooks = hookResults(3, 6) })
		w.waitUntil("the next leader confirms", 10*time.Second, func() bool { return b.hooksRecorded() == 6 })
		last := w.hookEvents()
		if len(last) != 6 || !strings.HasPrefix(last[5].GetCause(), "hook notify-6 ") {
			t.Errorf("after a change of leader: %d, the last %v", len(last), last[len(last)-1])
		}
	})
}

// TestEndlessHooks: an agent that constantly reports hooks causes one log entry a second, and still gets leases.
func TestEndlessHooks(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		before := w.commitIndex()
		start := time.Now()
		for n := uint64(1); time.Since(start) < time.Minute; n += 10 {
			a.updateReport(func(r *witnessv1.PairReport) { r.Hooks = hookResults(n, n+20) })
			b.updateReport(func(r *witnessv1.PairReport) { r.Hooks = hookResults(n, n+20) })
			time.Sleep(20 * time.Millisecond)
		}
		if n := w.commitIndex() - before; n > 70 {
			t.Errorf("%d entries in a minute", n)
		}
		granted := a.leaseCount()
		time.Sleep(5 * time.Second)
		if a.leaseCount() < granted+8 || w.getPair(w.waitLeader()).GetRight() != witnessv1.Right_RIGHT_LEASED {
			t.Errorf("%d leases in 5 s: %v", a.leaseCount()-granted, w.getPair(w.waitLeader()))
		}
	})
}

func (w *world) commitIndex() uint64 {
	w.t.Helper()
	st, err := w.localStatus(w.waitLeader())
	if err != nil {
		w.t.Fatal(err)
	}
	return st.GetCommitIndex()
}
