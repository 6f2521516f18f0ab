package arbiter_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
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

func TestFailoversAreDecidedAtOnceAndToldInTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		for _, p := range all {
			if r := c.look(o, p.name).Record; r.Epoch != 2 {
				t.Errorf("%s is in epoch %d", p.name, r.Epoch)
			}
		}
		if got := told(all); len(got) != 1 {
			t.Fatalf("told at first: %q", got)
		}
		told(all) // the first one says that it knows
		if got := told(all); len(got) < 2 {
			t.Errorf("told then: %q", got)
		}
		if c.failoversPutOff.Load() == 0 {
			t.Error("no failover is said to have waited")
		}
	})
}

// TestLongWaitCostsNoLease: a new primary that has waited for longer than a lease, and than it has to serve, is
// not given up, and gets its first lease with the news.
func TestLongWaitCostsNoLease(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za", "zb", "zc")
		losePrimaries(c, o, all)
		begun, last := time.Now(), time.Duration(0)
		for range 100 { // told primaries stay silent, so each holds its slot for a second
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

func changeLeader(c *leader, all []couple) {
	c.end()
	o := c.lead()
	for _, p := range all {
		p.mirror.join(o)
	}
}

// TestUntoldPrimaryIsLost: the former one takes over again after a lease, however long the queue is.
func TestUntoldPrimaryIsLost(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za", "zb", "zc", "zd", "ze")
		losePrimaries(c, o, all)
		last, others := all[len(all)-1], all[:len(all)-1]
		for begun := time.Now(); c.look(o, last.name).Record.Epoch == 2; {
			if time.Since(begun) > 6*time.Second {
				t.Fatal("not within two leases")
			}
			told(slices.DeleteFunc(slices.Clone(others), func(p couple) bool { return p.mirror.said.Epoch == 2 }))
			last.primary.beat(func(r *pair.Report) { r.Serving, r.AskLease = false, false })
		}
	})
}

// TestUntoldPrimariesOutlastASilence: a leader that hears nobody for a while neither gives them up nor lets their turns
// pass at once, for then all would be told together.
func TestUntoldPrimariesOutlastASilence(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za", "zb", "zc", "zd", "ze", "zf", "zg")
		losePrimaries(c, o, all)
		settle(func() { time.Sleep(6200 * time.Millisecond) })
		failed := 0
		for _, kind := range c.facts() {
			if kind == pair.FactProcedureFailed {
				failed++
			}
		}
		if failed == 0 || failed > 5 { // one has its turn each second, and is given up a lease later
			t.Errorf("%d failovers were given up, want those whose turn was a lease ago", failed)
		}
	})
}

// TestLostPrimariesGoLast: new primaries that are lost in the queue do not keep one waiting that is there.
func TestLostPrimariesGoLast(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za", "zb", "zc", "zd", "ze", "zf", "zg")
		losePrimaries(c, o, all)
		for begun := time.Now(); told(all[len(all)-1:]) == ""; {
			if time.Since(begun) > 4*time.Second {
				t.Fatal("not told within a second after the others were found silent")
			}
		}
	})
}

// TestToldPrimaryStaysTold: also where the term has missed a change of its pair.
func TestToldPrimaryStaysTold(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		first := told(all)
		p := all[slices.IndexFunc(all, func(p couple) bool { return p.name == first })]
		r := c.look(o, first).Record
		p.mirror.beat(func(r *pair.Report) { r.AskLease = true })
		synctest.Wait()
		c.miss(pair.Command{Pair: r.ID, Revision: r.Revision, Term: 1, Body: pair.Expose{Host: r.Primary, Cause: "x"}})
		settle(func() {})
		if lease, why := p.mirror.lease(); lease == 0 {
			t.Errorf("no lease: %q", why)
		}
	})
}

func TestNextLeaderTellsInTurn(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t)
		losePrimaries(c, o, all)
		changeLeader(c, all)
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
		changeLeader(c, all)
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

// TestCrowdFailsOverInFewWords: the lost host is asked for nothing, and one answer tells the new primary of its
// exposure and of the end of the failover.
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

// TestLeasesGoBeforeExposures: of many primaries that ask at once, some are exposed, and the rest get a lease.
func TestLeasesGoBeforeExposures(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za", "zb")
		for _, want := range []int{2, 4, 5} {
			for _, p := range all {
				if c.look(o, p.name).Record.Right == pair.RightSole {
					p.primary.beat(func(r *pair.Report) { r.Request = pair.RequestNone })
				}
			}
			settle(func() {
				for _, p := range all {
					p.primary.beat(expose)
				}
			})
			exposed := 0
			for _, p := range all {
				if c.look(o, p.name).Record.Right == pair.RightSole {
					exposed++
				} else if lease, why := p.primary.lease(); lease == 0 {
					t.Errorf("%s is not exposed, and has no lease: %q", p.name, why)
				}
			}
			if exposed != want {
				t.Errorf("%d are exposed, want %d", exposed, want)
			}
			if putOff := int(c.exposuresPutOff.Swap(0)); putOff != len(all)-want {
				t.Errorf("%d exposures were said to wait, want %d", putOff, len(all)-want)
			}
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

// TestExposuresGoBeforeFailovers: where they are many, for their primaries still serve.
func TestExposuresGoBeforeFailovers(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, all := narrow(t, "za")
		x := all[0]
		last := c.look(o, x.name)
		time.Sleep(last.Watch.LeaseUntil.Sub(last.Now) - 500*time.Millisecond)
		x.mirror.beat(nil)
		for _, p := range all[1:] {
			p.primary.beat(expose)
		}
		for _, want := range []pair.Epoch{1, 2} {
			time.Sleep(600 * time.Millisecond)
			settle(func() { x.mirror.beat(nil) })
			if got := c.look(o, x.name).Record.Epoch; got != want {
				t.Errorf("epoch %d, want %d", got, want)
			}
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
