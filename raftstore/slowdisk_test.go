package raftstore_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// timeElection loses the leader, and returns the time until another has committed an entry.
func (g *group) timeElection() time.Duration {
	g.t.Helper()
	lost, began := g.awaitLeader(), time.Now()
	g.network.Isolate(lost.id)
	var next *node
	g.waitUntil(func() bool {
		for _, next = range g.followersOf(lost) {
			if next.State() == raftstore.Leader && next.Read(g.t.Context()) == nil {
				return true
			}
		}
		return false
	}, func() string { return "no leader" })
	took, term := time.Since(began), next.CurrentTerm()
	g.network.HealAll()
	g.propose(next, "x")
	time.Sleep(10 * time.Second)
	if next.State() != raftstore.Leader || next.CurrentTerm() != term {
		g.t.Errorf("%s has lost the leadership of term %d", next.id, term)
	}
	return took
}

func TestElectionOnSlowDisks(t *testing.T) {
	for _, test := range []struct {
		syncMillis []int // of each node
		limit      time.Duration
	}{
		{[]int{100, 100, 100}, 6 * time.Second},
		{[]int{250, 250, 250}, 15 * time.Second},
		{[]int{500, 500, 500}, 20 * time.Second},
		{[]int{950, 950, 950}, 30 * time.Second},
		{[]int{0, 500, 500}, 20 * time.Second},
		{[]int{0, 0, 500, 500, 500}, 30 * time.Second},
	} {
		t.Run(fmt.Sprintf("%d", test.syncMillis), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ids := []string{"a", "b", "c", "d", "e"}[:len(test.syncMillis)]
				g := newGroup(t, ids...)
				g.network.SetLatency(time.Millisecond)
				g.finalEntries()
				for i, id := range ids {
					g.nodes[id].disk.SetSyncTime(time.Duration(test.syncMillis[i]) * time.Millisecond)
				}
				var times []time.Duration
				for range 4 {
					took := g.timeElection()
					if times = append(times, took.Round(100*time.Millisecond)); took > test.limit {
						t.Errorf("a new leader after %v", took)
					}
				}
				t.Log(times)
				g.noFaults()
			})
		})
	}
}

// Neither earlier failed elections nor a long time without a quorum slow the next election.
func TestBackoffEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.finalEntries()
		setSyncTime := func(d time.Duration) {
			for _, n := range g.nodes {
				n.disk.SetSyncTime(d)
			}
		}
		setSyncTime(900 * time.Millisecond)
		g.timeElection()
		setSyncTime(0)
		if took := g.timeElection(); took > 2*time.Second {
			t.Errorf("after slow elections: a new leader after %v", took)
		}

		setSyncTime(900 * time.Millisecond)
		l := g.awaitLeader()
		term := l.CurrentTerm()
		g.network.Isolate(l.id)
		f := g.followersOf(l)[0]
		g.waitUntil(func() bool { return f.CurrentTerm() > term }, func() string { return "no election" })
		g.network.Isolate(f.id)
		setSyncTime(0)
		time.Sleep(time.Minute)
		for _, n := range g.nodes {
			if got := n.ElectionTimeout(); got != raftstore.DefaultTiming().Election {
				t.Errorf("without a quorum, the election timeout of %s is %v", n.id, got)
			}
		}
	})
}
