package raftstore_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// A leader stays when all messages are delayed, as on overloaded machines. Another leader would be just as slow.
func TestBusyLeaderStays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		term := l.CurrentTerm()
		g.network.SetLatency(130 * time.Millisecond)
		time.Sleep(time.Minute)
		if now := g.awaitLeader(); now != l || now.CurrentTerm() != term {
			t.Errorf("%s led term %d, now %s leads term %d", l.id, term, now.id, now.CurrentTerm())
		}
	})
}

// TestLostLeaderIsReplacedSoon fails if followers notice the loss only by raft's own timer.
func TestLostLeaderIsReplacedSoon(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		for range 10 {
			time.Sleep(30 * time.Second)
			l, began := g.awaitLeader(), time.Now()
			g.network.Isolate(l.id)
			g.awaitLeader(l.id)
			if took := time.Since(began); took > 800*time.Millisecond {
				t.Errorf("a new leader after %v", took)
			}
			g.network.HealAll()
		}
	})
}
