package raftstore_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// TestElectionTime logs how long the group is without a leader on healthy disks, in virtual time. To compare with an
// earlier commit, copy this file there.
func TestElectionTime(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.network.SetLatency(time.Millisecond)
		times := make([]time.Duration, 300)
		var sum time.Duration
		for i := range times {
			time.Sleep(3 * time.Second)
			l, began := g.awaitLeader(), time.Now()
			g.network.Isolate(l.id)
			g.awaitLeader(l.id)
			times[i] = time.Since(began)
			sum += times[i]
			g.network.HealAll()
		}
		slices.Sort(times)
		n := len(times)
		t.Logf("mean %v, median %v, 95%% %v, longest %v", sum/time.Duration(n), times[n/2], times[n*95/100], times[n-1])
		if times[n/2] > 700*time.Millisecond {
			t.Error("the median is above 700ms")
		}
	})
}
