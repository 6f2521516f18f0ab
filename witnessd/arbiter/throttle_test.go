package arbiter_test

import (
	"fmt"
	"sync"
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
		if _, err := o.Create(t.Context(), spec(name, pair.HostID(name+"1"), pair.HostID(name+"2"))); err != nil {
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

func TestFailoversAreDecidedAtOnceAndToldInTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		wantEpochs(t, c, o, "no new primary knows", [3]pair.Epoch{2, 2, 2})
		if got := told(all); len(got) != 1 {
			t.Fatalf("told at first: %q", got)
		}
		told(all) // the first one says that it knows
		if got := told(all); len(got) < 2 {
			t.Errorf("told then: %q", got)
		}
	})
}

// TestLongWaitCostsNoLease: a new primary that has waited for longer than a lease is not taken for lost, and gets its
// first lease with the news.
func TestLongWaitCostsNoLease(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za", "zb", "zc")
		losePrimaries(c, o, all)
		begun, last := time.Now(), time.Duration(0)
		for range 100 { // those that know keep silent, and their slots
			for _, p := range all {
				if p.mirror.said.Epoch == 2 || told([]couple{p}) == "" {
					continue
				}
				if last = time.Since(begun); last < time.Second {
					continue // its turn has come before it spoke
				}
				if lease, why := p.mirror.lease(); lease == 0 || c.look(o, p.name).Record.Procedure == nil {
					t.Errorf("%s, told after %v: lease %v (%s), or its failover was given up", p.name, last, lease, why)
				}
			}
			time.Sleep(100 * time.Millisecond)
		}
		if last < 4*time.Second || told(all) != "xyzzazbzc" {
			t.Errorf("told: %q, the last after %v", told(all), last)
		}
	})
}

func TestNextLeaderTellsInTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		c.end()
		o = c.lead()
		for _, p := range all {
			p.mirror.join(o)
		}
		if got := told(all); len(got) != 1 {
			t.Errorf("told at first: %q", got)
		}
	})
}

// TestNextLeaderOfACrowdSettlesFirst: while all hosts say everything anew, a new primary would lose its first lease.
func TestNextLeaderOfACrowdSettlesFirst(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		var created sync.WaitGroup
		for i := range 600 {
			created.Go(func() {
				if _, err := o.Create(t.Context(), spec(fmt.Sprint("p", i), hostName(i, 0), hostName(i, 1))); err != nil {
					t.Error(err)
				}
			})
		}
		created.Wait()
		losePrimaries(c, o, all)
		c.end()
		o = c.lead()
		for _, p := range all {
			p.mirror.join(o)
		}
		begun := time.Now()
		for told(all) == "" && time.Since(begun) < time.Minute {
			time.Sleep(100 * time.Millisecond)
		}
		if took := time.Since(begun); took < 3*time.Second || took > 4*time.Second {
			t.Errorf("the first new primary was told after %v", took)
		}
	})
}

// TestWhoKnowsWaitsForNoTurn: a new primary may hear of its epoch from its partner, and clients wait for its exposure.
func TestWhoKnowsWaitsForNoTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		for _, p := range all {
			is := c.look(o, p.name).Record
			settle(func() {
				p.mirror.beat(func(r *pair.Report) {
					r.Epoch, r.AskLease, r.Request, r.RequestRevision = is.Epoch, true, pair.RequestExpose, is.Revision
				})
			})
			if lease, why := p.mirror.lease(); lease == 0 || c.look(o, p.name).Record.Right != pair.RightSole {
				t.Errorf("%s: lease %v (%s), or it is not exposed", p.name, lease, why)
			}
		}
	})
}

// TestCrowdFailsOverInFewWords: the lost host is asked for nothing, and one answer tells the new primary of its exposure
// and of the end of the failover.
func TestCrowdFailsOverInFewWords(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		c.crowd(o, 2000)
		x := all[0]
		x.primary.nudges.Store(0)
		losePrimaries(c, o, all[:1])
		told(all[:1])
		c.log.set(func() { c.log.delay = 40 * time.Millisecond }) // longer than a confirmation takes
		x.mirror.beat(func(r *pair.Report) { r.Serving, r.Request, r.RequestRevision = true, pair.RequestExpose, r.Revision })
		settle(func() { time.Sleep(200 * time.Millisecond) })
		answer, _ := x.mirror.last()
		if r := answer.Pairs[0].Record; r.Right != pair.RightSole || r.Procedure != nil || x.primary.nudges.Load() > 0 {
			t.Errorf("right %v, procedure %v, %d nudges for the lost host", r.Right, r.Procedure, x.primary.nudges.Load())
		}
	})
}

// TestNoHostTakesAllSlots: not by asking again and again for what never waits.
func TestNoHostTakesAllSlots(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, _, all := narrow(t)
		for range 50 {
			settle(func() {
				all[0].primary.beat(func(r *pair.Report) { r.Request, r.RequestRevision = pair.RequestExpose, r.Revision })
				all[1].mirror.beat(nil)
				all[2].primary.beat(nil)
			})
		}
		if got := told(all); got != "y" {
			t.Errorf("the primary of y is lost; told: %q", got)
		}
	})
}
