package arbiter_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// couple is the agents of an armed pair.
type couple struct {
	name            string
	primary, mirror *agent
}

// narrow is a leader with room for one change, and armed pairs: x, y, z and more.
func narrow(t *testing.T, names ...string) (*leader, *arbiter.Term, []couple) {
	t.Helper()
	c := newLeaderWith(t, 1)
	o := c.lead()
	var all []couple
	for _, name := range append([]string{"x", "y", "z"}, names...) {
		s := spec(name, pair.HostID(name+"1"), pair.HostID(name+"2"))
		s.Policy.PromoteTimeout = 4 * time.Second
		if _, err := o.Create(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		all = append(all, couple{name, c.agent(o, name+"1", "id", "1"), c.agent(o, name+"2", "id", "1")})
	}
	for range 10 * len(all) { // they take turns
		for _, p := range all {
			settle(func() {
				p.primary.beat(func(r *pair.Report) {
					r.AskLease, r.Serving, r.Request, r.RequestRevision = true, true, pair.RequestNone, r.Revision
					if !c.look(o, p.name).Record.Armed() {
						r.Request = pair.RequestArm
					}
				})
				p.mirror.beat(nil)
			})
		}
	}
	for _, p := range all {
		if r := c.look(o, p.name).Record; !r.Armed() {
			t.Fatalf("not armed: %+v", r)
		}
	}
	return c, o, all
}

func expose(r *pair.Report) { r.Request, r.RequestRevision = pair.RequestExpose, r.Revision }

// losePrimaries lets only mirrors speak, until the leases have run out.
func losePrimaries(c *leader, o *arbiter.Term, all []couple) {
	last := c.look(o, all[len(all)-1].name)
	time.Sleep(last.Watch.LeaseUntil.Sub(last.Now) - time.Second)
	for _, p := range all {
		p.mirror.beat(nil)
	}
	settle(func() { time.Sleep(time.Second) })
}

// told has all former mirrors speak, and says which of them know that they are primaries now.
func told(all []couple) (names string) {
	settle(func() {
		for _, p := range all {
			p.mirror.beat(nil)
		}
	})
	for _, p := range all {
		if p.mirror.said.Epoch == 2 {
			names += p.name
		}
	}
	return names
}

// recorded returns the names of the pairs whose record meets a condition.
func recorded(c *leader, o *arbiter.Term, all []couple, is func(pair.Record) bool) (names string) {
	for _, p := range all {
		if is(c.look(o, p.name).Record) {
			names += p.name
		}
	}
	return names
}

func promoted(r pair.Record) bool { return r.Epoch == 2 }
func exposed(r pair.Record) bool  { return r.Right == pair.RightSole }

// TestFailoversTakeTurns: a slot is freed when the new primary confirms its promotion, or after a timeout.
func TestFailoversTakeTurns(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		for _, step := range []struct {
			then func()
			want string
		}{
			{func() {}, "x"},
			{func() { told(all[:1]); told(all) }, "xy"},
			{func() { time.Sleep(time.Second) }, "xyz"},
		} {
			step.then()
			if got := recorded(c, o, all, promoted); got != step.want {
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
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		settle(func() { all[1].primary.beat(nil) })
		for range 5 {
			told(all)
		}
		if got := recorded(c, o, all, promoted); got != "xz" {
			t.Errorf("promoted: %q", got)
		}
	})
}

// TestLeasesGoBeforeExposures: primaries whose exposure is queued get a lease, and need not ask again.
func TestLeasesGoBeforeExposures(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		for _, p := range all {
			settle(func() { p.primary.beat(expose) })
			if lease, why := p.primary.lease(); lease == 0 {
				t.Errorf("%s has no lease: %q", p.name, why)
			}
		}
		if got := recorded(c, o, all, exposed); got != "x" || c.exposuresPutOff.Load() != 2 {
			t.Errorf("exposed: %q; counted as queued: %d", got, c.exposuresPutOff.Load())
		}
		time.Sleep(2 * time.Second)
		if got := recorded(c, o, all, exposed); got != "xyz" {
			t.Errorf("exposed in the end: %q", got)
		}
	})
}

// TestOtherChangesKeepNoExposureWaiting: an operator's commands can be as many as they like.
func TestOtherChangesKeepNoExposureWaiting(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za")
		for _, p := range all[1:] {
			wish := pair.WishCommand{Body: pair.SetMode{Mode: pair.ModeObserve}}
			if _, err := o.Ask(t.Context(), arbiter.Ask{Pair: p.name, Wish: wish}); err != nil {
				t.Fatal(err)
			}
		}
		settle(func() { all[0].primary.beat(expose) })
		if right := c.look(o, "x").Record.Right; right != pair.RightSole {
			t.Errorf("the right is %v", right)
		}
	})
}

// TestExposuresGoBeforeFailovers: their primaries still serve, and need leases for as long as they wait.
func TestExposuresGoBeforeFailovers(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		settle(func() { all[2].primary.beat(expose) })
		told(all[:1])
		told(all[:1])
		if p, e := recorded(c, o, all, promoted), recorded(c, o, all, exposed); p != "x" || e != "z" {
			t.Errorf("promoted: %q, exposed: %q", p, e)
		}
	})
}

// TestPairsBeginWhileHostsKeepComing: those that wait to begin cost the leader more than those that have.
func TestPairsBeginWhileHostsKeepComing(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := newLeaderWith(t, 1)
		o := c.lead()
		var first []*agent
		for i := range 10 {
			if _, err := o.Create(t.Context(), spec(fmt.Sprint("p", i), hostName(i, 0), hostName(i, 1))); err != nil {
				t.Fatal(err)
			}
			a := c.agent(o, string(hostName(i, 0)), "id", "1")
			settle(func() { a.beat(nil) })
			if i == 1 {
				first = []*agent{a, c.agent(o, string(hostName(i, 1)), "id", "1")}
			}
			for _, a := range first {
				settle(func() { a.beat(nil) })
			}
		}
		if r := c.look(o, "p1").Record; r.Epoch != 1 {
			t.Errorf("the pair whose hosts are there is %v", r.Stage)
		}
	})
}

// TestNoHostTakesAllSlots: not by asking again and again for what never waits.
func TestNoHostTakesAllSlots(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, _, all := narrow(t)
		for range 50 {
			settle(func() {
				all[0].primary.beat(expose)
				all[1].mirror.beat(nil)
				all[2].primary.beat(nil)
			})
		}
		if got := told(all); got != "y" {
			t.Errorf("the primary of y is lost; told: %q", got)
		}
	})
}
