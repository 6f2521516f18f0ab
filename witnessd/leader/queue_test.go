package leader_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// pairAgents is the agents of an armed pair.
type pairAgents struct {
	name            string
	primary, mirror *agent
}

// newOneSlotLeader returns a leader with one change slot, and armed pairs with the given names.
func newOneSlotLeader(t *testing.T, names ...string) (*testLeader, *leader.Term, []pairAgents) {
	t.Helper()
	c := newLeaderWith(t, 1)
	o := c.startTerm()
	var all []pairAgents
	for _, name := range append([]string{"x", "y", "z"}, names...) {
		s := pairSpec(name, pair.HostID(name+"1"), pair.HostID(name+"2"))
		s.Policy.PromoteTimeout = 4 * time.Second
		if _, err := o.Create(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		all = append(all, pairAgents{name, c.newAgent(o, name+"1", "id", "1"), c.newAgent(o, name+"2", "id", "1")})
	}
	for range 10 * len(all) { // they take turns
		for _, p := range all {
			runAndSettle(func() {
				p.primary.sendHeartbeat(func(r *pair.Report) {
					r.AskLease, r.Serving, r.Request, r.RequestRevision = true, true, protocol.RequestNone, r.Revision
					if !c.readPair(o, p.name).Record.Armed() {
						r.Request = protocol.RequestArm
					}
				})
				p.mirror.sendHeartbeat(nil)
			})
		}
	}
	for _, p := range all {
		if r := c.readPair(o, p.name).Record; !r.Armed() {
			t.Fatalf("not armed: %+v", r)
		}
	}
	return c, o, all
}

func requestExpose(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision }

// losePrimaries lets only mirrors report until the leases have expired.
func losePrimaries(c *testLeader, o *leader.Term, all []pairAgents) {
	last := c.readPair(o, all[len(all)-1].name)
	time.Sleep(last.Watch.LeaseUntil.Sub(last.Now) - time.Second)
	for _, p := range all {
		p.mirror.sendHeartbeat(nil)
	}
	runAndSettle(func() { time.Sleep(time.Second) })
}

// notifiedPrimaries sends a heartbeat from each former mirror, and returns those that have learned of their promotion.
func notifiedPrimaries(all []pairAgents) (names string) {
	runAndSettle(func() {
		for _, p := range all {
			p.mirror.sendHeartbeat(nil)
		}
	})
	for _, p := range all {
		if p.mirror.pairReport.Epoch == 2 {
			names += p.name
		}
	}
	return names
}

// pairsWhere returns the names of the pairs whose record meets a condition.
func pairsWhere(c *testLeader, o *leader.Term, all []pairAgents, is func(pair.Record) bool) (names string) {
	for _, p := range all {
		if is(c.readPair(o, p.name).Record) {
			names += p.name
		}
	}
	return names
}

func isPromoted(r pair.Record) bool { return r.Epoch == 2 }
func isExposed(r pair.Record) bool  { return r.Right == pair.RightSole }

// TestFailoversTakeTurns: a slot is freed when the new primary confirms its promotion, or after a timeout.
func TestFailoversTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, all := newOneSlotLeader(t)
		losePrimaries(c, o, all)
		for _, step := range []struct {
			then func()
			want string
		}{
			{func() {}, "x"},
			{func() { notifiedPrimaries(all[:1]); notifiedPrimaries(all) }, "xy"},
			{func() { time.Sleep(time.Second) }, "xyz"},
		} {
			step.then()
			if got := pairsWhere(c, o, all, isPromoted); got != step.want {
				t.Fatalf("promoted: %q, want %q", got, step.want)
			}
		}
		if got := c.failoversPutOff.Load(); got != 2 {
			t.Errorf("%d failovers counted as queued, want 2", got)
		}
	})
}

// TestPrimaryReturnsWhileQueued: nothing is decided before its turn, so the primary keeps its role.
func TestPrimaryReturnsWhileQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, all := newOneSlotLeader(t)
		losePrimaries(c, o, all)
		runAndSettle(func() { all[1].primary.sendHeartbeat(nil) })
		for range 5 {
			notifiedPrimaries(all)
		}
		if got := pairsWhere(c, o, all, isPromoted); got != "xz" {
			t.Errorf("promoted: %q", got)
		}
	})
}

// TestLeasesGoBeforeExposures: primaries whose exposure is queued get a lease, and need not ask again.
func TestLeasesGoBeforeExposures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, all := newOneSlotLeader(t)
		for _, p := range all {
			runAndSettle(func() { p.primary.sendHeartbeat(requestExpose) })
			if lease, why := p.primary.lastLease(); lease == 0 {
				t.Errorf("%s has no lease: %q", p.name, why)
			}
		}
		if got := pairsWhere(c, o, all, isExposed); got != "x" || c.exposuresPutOff.Load() != 2 {
			t.Errorf("exposed: %q; counted as queued: %d", got, c.exposuresPutOff.Load())
		}
		time.Sleep(2 * time.Second)
		if got := pairsWhere(c, o, all, isExposed); got != "xyz" {
			t.Errorf("exposed in the end: %q", got)
		}
	})
}

// TestOtherChangesKeepNoExposureWaiting: no number of operator commands delays an exposure.
func TestOtherChangesKeepNoExposureWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, all := newOneSlotLeader(t, "za")
		for _, p := range all[1:] {
			adminRequest := pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeObserve}}
			if _, err := o.Ask(t.Context(), leader.AdminRequest{Pair: p.name, Request: adminRequest}); err != nil {
				t.Fatal(err)
			}
		}
		runAndSettle(func() { all[0].primary.sendHeartbeat(requestExpose) })
		if right := c.readPair(o, "x").Record.Right; right != pair.RightSole {
			t.Errorf("the right is %v", right)
		}
	})
}

// TestExposuresGoBeforeFailovers: their primaries still serve, and need leases for as long as they wait.
func TestExposuresGoBeforeFailovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, all := newOneSlotLeader(t)
		losePrimaries(c, o, all)
		runAndSettle(func() { all[2].primary.sendHeartbeat(requestExpose) })
		notifiedPrimaries(all[:1])
		notifiedPrimaries(all[:1])
		if p, e := pairsWhere(c, o, all, isPromoted), pairsWhere(c, o, all, isExposed); p != "x" || e != "z" {
			t.Errorf("promoted: %q, exposed: %q", p, e)
		}
	})
}

// TestPairsBeginWhileHostsKeepComing: forming pairs cost the leader more than ready ones, so they must not starve.
func TestPairsBeginWhileHostsKeepComing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLeaderWith(t, 1)
		o := c.startTerm()
		var first []*agent
		for i := range 10 {
			if _, err := o.Create(t.Context(), pairSpec(fmt.Sprint("p", i), hostName(i, 0), hostName(i, 1))); err != nil {
				t.Fatal(err)
			}
			a := c.newAgent(o, string(hostName(i, 0)), "id", "1")
			runAndSettle(func() { a.sendHeartbeat(nil) })
			if i == 1 {
				first = []*agent{a, c.newAgent(o, string(hostName(i, 1)), "id", "1")}
			}
			for _, a := range first {
				runAndSettle(func() { a.sendHeartbeat(nil) })
			}
		}
		if r := c.readPair(o, "p1").Record; r.Epoch != 1 {
			t.Errorf("the pair whose hosts are there is %v", r.Stage)
		}
	})
}

// TestNoHostTakesAllSlots: repeating requests that bypass the queue does not exhaust the slots.
func TestNoHostTakesAllSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, all := newOneSlotLeader(t)
		for range 50 {
			runAndSettle(func() {
				all[0].primary.sendHeartbeat(requestExpose)
				all[1].mirror.sendHeartbeat(nil)
				all[2].primary.sendHeartbeat(nil)
			})
		}
		if got := notifiedPrimaries(all); got != "y" {
			t.Errorf("the primary of y is lost; notified: %q", got)
		}
	})
}
