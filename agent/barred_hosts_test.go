package agent

import (
	"fmt"
	"testing"
	"time"
)

// As in package fencing.
const (
	departureTimeout       = 24 * time.Hour
	departureCheckInterval = 10 * time.Second
)

// wantBarred checks the current rules, and those with which a restarted agent begins.
func (h *testHost) wantBarred(when, want string) {
	h.w.t.Helper()
	guarded := h.kernel.copyState().guarded
	h.stop()
	h.start()
	time.Sleep(time.Second)
	before, after := guarded[len(guarded)-1].Barred, h.kernel.copyState().found[0].Service.Barred
	if fmt.Sprint(before) != want || fmt.Sprint(after) != want {
		h.w.t.Errorf("%s: bars %v, and %v after a restart; want %s", when, before, after, want)
	}
}

func TestReplacedHostIsBarredUntilItKnows(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.recordEpoch("db2", "db1")
		b := w.startCopy("db2")
		w.startCopy("db1")
		time.Sleep(5 * time.Second)
		w.set(func() { w.unanswered = map[string]bool{"db1": true} })
		w.recordEpoch("db2", "db3")
		time.Sleep(2 * departureCheckInterval)
		b.wantBarred("while the replaced host is unaware", "[192.0.2.1:5432]")
		w.set(func() { w.unanswered, w.departed = nil, w.unanswered })
		time.Sleep(2 * departureCheckInterval)
		b.wantBarred("after it has left", "[]")
	})
}

func TestLostHostIsNotBarredForever(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.recordEpoch("db2", "db1")
		b := w.startCopy("db2")
		time.Sleep(5 * time.Second)
		w.recordEpoch("db2", "db3")
		time.Sleep(time.Second)
		b.stop()
		w.began = w.began.Add(-departureTimeout + 2*departureCheckInterval)
		b.start()
		time.Sleep(time.Second)
		b.wantBarred("just before the timeout", "[192.0.2.1:5432]")
		time.Sleep(3 * departureCheckInterval)
		b.wantBarred("after it", "[]")
	})
}

func TestReplicaIsBarredUntilItKnowsThePrimary(t *testing.T) {
	t.Parallel()
	withReplica(t, func(t *testing.T, w *world, a, b, _ copyHost) {
		a.wantBarred("all hosts report", "[]")
		if exempt := fmt.Sprint(a.kernel.copyState().found[0].Service.Partners); exempt != "[192.0.2.2]" {
			t.Errorf("the primary exempts %s, want only its mirror", exempt)
		}
		a.stop()
		w.recordEpoch("db2", "db1", "db3")
		time.Sleep(5 * time.Second)
		w.recordEpoch("db2", "db3", "db1")
		time.Sleep(time.Second)
		b.wantBarred("the spare has replaced a former primary without an agent", "[192.0.2.1:5432]")
		a.start()
		time.Sleep(5 * time.Second)
		b.wantBarred("its agent is back", "[]")

		earlier := len(b.kernel.copyState().guarded)
		w.recordEpoch("db2", "db1", "db3")
		time.Sleep(time.Second)
		for _, s := range b.kernel.copyState().guarded[earlier:] {
			if len(s.Barred) > 0 {
				t.Errorf("an exchange cuts the readers of %v", s.Barred)
			}
		}
	})
}
