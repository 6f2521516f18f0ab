package raftstore_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/virtualtime"
)

// farGroup is three nodes with the wide timing, so far apart.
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
	for _, roundTrip := range []time.Duration{200 * time.Millisecond, 300 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := farGroup(t, roundTrip)
				l := g.awaitLeader()
				term := l.CurrentTerm()
				time.Sleep(10 * time.Minute)

				// Questions that come at any time need one round trip, and not the rest of another before it.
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
				if late := took[len(took)*95/100]; late > 100*time.Millisecond {
					t.Errorf("of 100 questions 5 wait for %v and more besides the round trip", late)
				}
				if now := g.awaitLeader(); now != l || now.CurrentTerm() != term {
					t.Errorf("%s led term %d, now %s leads term %d", l.id, term, now.id, now.CurrentTerm())
				}
			})
		})
	}
}

// Two followers miss their leader at about the same time. If both stand for election, nobody wins and seconds go by.
func TestFarLeaderIsReplaced(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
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
			t.Errorf("of ten elections one takes %v and more", late)
		}
	})
}
