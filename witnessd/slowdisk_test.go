package witnessd_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// The leader and a primary are lost together, and all nodes have slow disks.
func TestFailoverOnSlowDisks(t *testing.T) {
	for syncTime, limit := range map[time.Duration]time.Duration{
		100 * time.Millisecond: 15 * time.Second,
		250 * time.Millisecond: 25 * time.Second,
		500 * time.Millisecond: 35 * time.Second,
		950 * time.Millisecond: 50 * time.Second,
	} {
		t.Run(syncTime.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, "n1", "n2", "n3")
				leader, follower := w.waitLeader(), w.anyFollower()
				w.createSales(leader)
				a, b := w.startAgent("a", leader), w.startAgent("b", follower)
				w.untilArmed()
				time.Sleep(5 * time.Second)
				for _, disk := range w.disks {
					disk.SetSyncTime(syncTime)
				}
				a.setSilent(true)
				w.net.Isolate(leader)
				lost := time.Now()
				w.waitUntil("b has a lease", limit, func() bool { return b.leaseCount() > 0 })
				t.Logf("failover after %v", time.Since(lost))
			})
		})
	}
}
