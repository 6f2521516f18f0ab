package arbiter_test

import (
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

// narrow is a leader with room for one change, and three armed pairs.
func narrow(t *testing.T) (*leader, *arbiter.Term, []couple) {
	t.Helper()
	c := newLeaderWith(t, 1)
	o := c.lead()
	var all []couple
	for _, name := range []string{"x", "y", "z"} {
		if _, err := o.Create(t.Context(), spec(name, pair.HostID(name+"1"), pair.HostID(name+"2"))); err != nil {
			t.Fatal(err)
		}
		all = append(all, couple{name, c.agent(o, name+"1", "id", "1"), c.agent(o, name+"2", "id", "1")})
	}
	for range 30 { // they take turns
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

// losePrimaries lets only mirrors speak, until the leases have run out.
func losePrimaries(c *leader, o *arbiter.Term, all []couple) {
	last := c.look(o, all[len(all)-1].name)
	time.Sleep(last.Watch.LeaseUntil.Sub(last.Now) - time.Second)
	for _, p := range all {
		p.mirror.beat(nil)
	}
	settle(func() { time.Sleep(time.Second) })
}

func wantEpochs(t *testing.T, c *leader, o *arbiter.Term, when string, want [3]pair.Epoch) {
	t.Helper()
	var got [3]pair.Epoch
	for i, name := range []string{"x", "y", "z"} {
		got[i] = c.look(o, name).Record.Epoch
	}
	if got != want {
		t.Fatalf("%s: epochs %v, want %v", when, got, want)
	}
}

func TestFailoversTakeTurns(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		wantEpochs(t, c, o, "no new primary knows", [3]pair.Epoch{2, 1, 1})
		settle(func() { all[0].mirror.beat(nil) }) // hears of it
		settle(func() { all[0].mirror.beat(nil) }) // and says so
		wantEpochs(t, c, o, "the first one knows", [3]pair.Epoch{2, 2, 1})
		settle(func() { time.Sleep(time.Second) })
		wantEpochs(t, c, o, "the second one is silent", [3]pair.Epoch{2, 2, 2})
	})
}

func TestPrimaryIsBackBeforeItsTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		settle(func() { all[1].primary.beat(nil) })
		if lease, why := all[1].primary.lease(); lease == 0 {
			t.Errorf("no lease: %s", why)
		}
		settle(func() { time.Sleep(time.Second) })
		wantEpochs(t, c, o, "all had their turn", [3]pair.Epoch{2, 1, 2})
	})
}

func TestExposureWaitsForNoTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		settle(func() { all[2].primary.beat(func(r *pair.Report) { r.Request = pair.RequestExpose }) })
		if r := c.look(o, "z").Record; r.Right != pair.RightSole {
			t.Errorf("right is %v", r.Right)
		}
	})
}

// TestNoHostTakesAllSlots: not by asking again and again for what never waits.
func TestNoHostTakesAllSlots(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		for range 50 {
			settle(func() {
				all[0].primary.beat(func(r *pair.Report) { r.Request, r.RequestRevision = pair.RequestExpose, r.Revision })
				all[1].mirror.beat(nil)
				all[2].primary.beat(nil)
			})
		}
		wantEpochs(t, c, o, "the second pair's primary is lost", [3]pair.Epoch{1, 2, 1})
	})
}
