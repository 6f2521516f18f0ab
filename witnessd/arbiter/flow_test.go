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

// TestRepeatedReports: heartbeats that say nothing new keep a pair where it is, and their end is noticed in time.
func TestRepeatedReports(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, a, b := formed(t)
		promise := time.Second
		again := func(h *agent, reports []arbiter.Report, promise time.Duration) {
			h.sequence++
			h.session.Heartbeat(arbiter.Heartbeat{Sequence: h.sequence, TermHeard: h.term, Reports: reports,
				Pulses: []pair.Pulse{{Promise: promise, Position: h.sequence}}})
		}
		ofA, ofB := []arbiter.Report{{Pair: a.id, Said: a.said}}, []arbiter.Report{{Pair: b.id, Said: b.said}}
		for range 100 {
			settle(func() { again(a, ofA, 0); again(b, ofB, promise) })
			live := c.look(o, "sales")
			said, ago, _ := live.Watch.SeenOf(live.Record, "a", live.Now)
			if lease, why := a.lease(); lease != 3*time.Second || ago > 200*time.Millisecond || said.Engine.Position != a.sequence {
				t.Fatalf("lease %v %s, heard %v ago at position %d", lease, why, ago, said.Engine.Position)
			}
		}
		live := c.look(o, "sales")
		ends := time.Now().Add(live.Watch.LeaseUntil.Sub(live.Now))
		for time.Until(ends) > 200*time.Millisecond {
			settle(func() { again(b, ofB, promise) })
		}
		again(b, ofB, 0)
		time.Sleep(time.Until(ends) - time.Millisecond)
		if c.happened(pair.FactPromoted) {
			t.Fatal("promoted before the lease's end")
		}
		if settle(func() {}); !c.happened(pair.FactPromoted) {
			t.Error("not promoted")
		}
	})
}
