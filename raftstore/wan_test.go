package raftstore_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/need"
)

// farGroup starts three nodes with WideTiming and the given latency.
func farGroup(t *testing.T, roundTrip time.Duration) *group {
	t.Helper()
	g := newGroup(t)
	g.network.SetLatency(roundTrip / 2)
	first := []raftstore.Server{testServer("a"), testServer("b"), testServer("c")}
	for _, s := range first {
		g.addNode(s.ID, func(o *raftstore.Options) { o.Bootstrap, o.Timing = first, raftstore.WideTiming() })
	}
	return g
}

func TestFarLeaderStays(t *testing.T) {
	need.Time(t)
	for _, roundTrip := range []time.Duration{200 * time.Millisecond, 300 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := farGroup(t, roundTrip)
				l := g.awaitLeader()
				term := l.CurrentTerm()
				time.Sleep(10 * time.Minute)

				// A confirmation takes one round trip, without first waiting for a heartbeat in flight.
				var all sync.WaitGroup
				var mu sync.Mutex
				var took []time.Duration
				for range 2000 {
					time.Sleep(7 * time.Millisecond)
					all.Go(func() {
						began := time.Now()
						if err := l.WaitConfirmed(t.Context(), term, l.Mark()); err != nil {
							t.Error(err)
						}
						mu.Lock()
						defer mu.Unlock()
						took = append(took, time.Since(began)-roundTrip)
					})
				}
				all.Wait()
				slices.Sort(took)
				timing := raftstore.WideTiming()
				if late := took[len(took)/2]; late > timing.Repeat*2/3 {
					t.Errorf("half of the requests waited at least %v beyond the round trip", late)
				}
				// After a response, raft pauses for a random time of up to a fifth of Heartbeat. The pauses of
				// both followers can coincide. Only the first requests wait longer, for new connections.
				if late := took[len(took)*95/100]; late > timing.Repeat+timing.Heartbeat/5 {
					t.Errorf("5 of 100 requests waited at least %v beyond the round trip", late)
				}
				if now := g.awaitLeader(); now != l || now.CurrentTerm() != term {
					t.Errorf("%s led term %d, now %s leads term %d", l.id, term, now.id, now.CurrentTerm())
				}
			})
		})
	}
}

// Two followers lose their leader at about the same time. If both became candidates, the split vote would cost
// seconds.
func TestFarLeaderIsReplaced(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := farGroup(t, 200*time.Millisecond)
		var took []time.Duration
		for range 200 {
			old := g.awaitLeader()
			time.Sleep(2 * time.Second)
			began := time.Now()
			g.network.Isolate(old.id)
			g.awaitLeader(old.id)
			took = append(took, time.Since(began))
			g.network.HealAll()
			time.Sleep(2 * time.Second)
		}
		slices.Sort(took)
		if late := took[len(took)*9/10]; late > 2900*time.Millisecond {
			t.Errorf("one in ten elections took at least %v", late)
		}
	})
}
