package leader_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// newArmedPair returns a leader with the armed pair sales: a is the primary and requests leases, b is its mirror.
func newArmedPair(t *testing.T) (c *testLeader, o *leader.Term, a, b *agent) {
	t.Helper()
	c = newLeader(t)
	o = c.startTerm()
	c.createPair(o)
	a, b = c.newAgent(o, "a", "id-a", "1"), c.newAgent(o, "b", "id-b", "1")
	runAndSettle(func() { a.sendHeartbeat(nil); b.sendHeartbeat(nil) }) // the first epoch
	runAndSettle(func() { a.sendHeartbeat(nil); b.sendHeartbeat(nil) }) // announcements
	runAndSettle(func() { a.sendHeartbeat(nil); b.sendHeartbeat(nil) })
	runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.AskLease = true }); b.sendHeartbeat(nil) })
	runAndSettle(func() {
		a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, r.Revision })
	})
	runAndSettle(func() {
		a.sendHeartbeat(func(r *pair.Report) { r.Request, r.Serving = protocol.RequestNone, true })
		b.sendHeartbeat(nil)
	})
	if r := c.readPair(o, "sales").Record; r.Epoch != 1 || r.Right != pair.RightLeased {
		t.Fatalf("pair is not armed: %+v", r)
	}
	return c, o, a, b
}

// runAndSettle runs do and waits for its effects.
func runAndSettle(do func()) {
	do()
	synctest.Sleep(100 * time.Millisecond)
}

func TestAnswersWaitForConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, _ := newArmedPair(t)
		c.log.set(func() { c.log.held = true })
		before := len(a.answers)
		runAndSettle(func() { a.sendHeartbeat(nil) })
		synctest.Sleep(time.Second)
		if got := len(a.answers); got != before {
			t.Fatalf("%d answers without confirmation", got-before)
		}
		runAndSettle(func() { c.log.set(func() { c.log.held = false }) })
		if lease, why := a.lastLease(); len(a.answers) != before+1 || lease != 3*time.Second {
			t.Errorf("%d answers after confirmation, lease %v %s; want 1 answer with 3s", len(a.answers)-before, lease, why)
		}
	})
}

// TestRecheckOnConfirmation checks rule R3: a request that was received before a change of epoch was decided, and
// is confirmed after it, gets no lease.
func TestRecheckOnConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		c.log.set(func() { c.log.held, c.log.delay = true, 10*time.Second })
		runAndSettle(func() { a.sendHeartbeat(nil) })
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Released, r.ReleasedEverything = 1, true }) })
		runAndSettle(func() { b.sendHeartbeat(nil) }) // the promotion is decided and takes 10 s
		runAndSettle(func() { c.log.set(func() { c.log.held = false }) })
		for _, answer := range a.answers[len(a.answers)-2:] {
			if p := answer.Pairs[0]; p.Lease != 0 || p.Refused != pair.ReasonChangeUndecided {
				t.Errorf("answer %d: lease %v, refused %q; want none, %s", answer.Sequence, p.Lease, p.Refused,
					pair.ReasonChangeUndecided)
			}
		}
		synctest.Sleep(10 * time.Second)
		if !c.hasEvent(pair.FactPromoted) {
			t.Error("not promoted")
		}
	})
}

// TestOutcomeUnknown: a change stays pending while its outcome is unknown (rule R3).
func TestOutcomeUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		c.log.set(func() { c.log.fail = errLost })
		runAndSettle(func() {
			a.sendHeartbeat(func(r *pair.Report) { r.Released, r.ReleasedEverything, r.AskLease = 1, true, false })
		})
		runAndSettle(func() { b.sendHeartbeat(nil) })
		// The restarted agent does not know of its release, so the mark alone must withhold the lease.
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.AskLease, r.Released = true, 0 }) })
		if lease, why := a.lastLease(); lease != 0 || why != pair.ReasonChangeUndecided {
			t.Errorf("lease %v, refused %q; want none, %s", lease, why, pair.ReasonChangeUndecided)
		}
		time.Sleep(6 * time.Second)
		if err := <-c.ended; !errors.Is(err, leader.ErrOutcomeUnknown) {
			t.Errorf("the term ended with %v, want %v", err, leader.ErrOutcomeUnknown)
		}
		c.cancel()
		c.cancel = nil
	})
}

func TestNotProposedIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		c.log.set(func() { c.log.fail = fmt.Errorf("%w: handing over", leader.ErrNotProposed) })
		_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.SwitchoverRequest{By: "me"}})
		if !errors.Is(err, leader.ErrBusy) {
			t.Errorf("ask: %v, want %v", err, leader.ErrBusy)
		}
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Released, r.ReleasedEverything = 1, true }) })
		runAndSettle(func() { b.sendHeartbeat(nil) })
		time.Sleep(2 * time.Second)
		runAndSettle(func() { b.sendHeartbeat(nil) })
		if c.hasEvent(pair.FactPromoted) {
			t.Fatal("promoted without a log")
		}
		runAndSettle(func() { c.log.set(func() { c.log.fail = nil }) })
		synctest.Sleep(time.Second)
		if !c.hasEvent(pair.FactPromoted) {
			t.Errorf("not promoted after the log came back: %v", c.eventKinds())
		}
	})
}

// TestGraceAfterTakeover checks rule R4: a new leader counts as if its predecessor had granted a lease just now.
func TestGraceAfterTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _, b := newArmedPair(t)
		c.endTerm()
		o := c.startTerm()
		start := time.Now()
		b.join(o)
		for time.Since(start) < 2950*time.Millisecond {
			b.sendHeartbeat(nil)
			time.Sleep(50 * time.Millisecond)
		}
		b.sendHeartbeat(nil)
		synctest.Sleep(2999*time.Millisecond - time.Since(start))
		if c.hasEvent(pair.FactPromoted) {
			t.Fatalf("promoted within %v of the takeover", time.Since(start))
		}
		synctest.Sleep(100 * time.Millisecond)
		if !c.hasEvent(pair.FactPromoted) {
			t.Errorf("not promoted %v after the takeover", time.Since(start))
		}
	})
}

// TestTermEndForgets: reports from an earlier term do not count, not even a release.
func TestTermEndForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		c.log.set(func() { c.log.fail = fmt.Errorf("%w: full", leader.ErrNotProposed) })
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Released, r.ReleasedEverything = 1, true }) })
		c.endTerm()
		c.log.set(func() { c.log.fail = nil })
		o := c.startTerm()
		live := c.readPair(o, "sales")
		if _, _, reported := live.Watch.SeenOf(live.Record, "a", live.Now); reported || live.Watch.Released != 0 {
			t.Errorf("the new term has old state: reported %v, released %d", reported, live.Watch.Released)
		}
		if a.session.Heartbeat(leader.Heartbeat{}) {
			t.Error("a session of the former term took a heartbeat")
		}
		b.join(o)
		runAndSettle(func() { b.sendHeartbeat(nil) })
		runAndSettle(func() { b.sendHeartbeat(nil) })
		if c.hasEvent(pair.FactPromoted) {
			t.Error("promoted on a release that this term has not received")
		}
	})
}

func TestReleasePromotesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		nudges := b.nudges.Load()
		a.sendHeartbeat(func(r *pair.Report) { r.Released, r.ReleasedEverything, r.AskLease = 1, true, false })
		synctest.Sleep(5 * time.Millisecond)
		if b.nudges.Load() == nudges && !c.hasEvent(pair.FactPromoted) {
			t.Error("mirror was not nudged")
		}
		b.sendHeartbeat(nil)
		synctest.Sleep(5 * time.Millisecond)
		if !c.hasEvent(pair.FactPromoted) {
			t.Errorf("not promoted within 10 ms of the release: %v", c.eventKinds())
		}
	})
}

// TestExposureInItsAnswer: the answer includes the exposure, because commits wait until the primary receives it.
func TestExposureInItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		expose := func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision }
		c.log.set(func() { c.log.delay = 50 * time.Millisecond })
		before := len(a.answers)
		runAndSettle(func() { a.sendHeartbeat(expose) })
		if got := a.answers[before:]; len(got) != 1 || got[0].Pairs[0].Record.Right != pair.RightSole {
			t.Errorf("the answer lacks the requested exposure: %+v", got)
		}

		runAndSettle(func() {
			a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, r.Revision })
		})
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Request = protocol.RequestNone }) })
		if right := c.readPair(o, "sales").Record.Right; right != pair.RightLeased {
			t.Fatalf("the pair is not armed again: %v", right)
		}
		c.log.set(func() { c.log.delay = 10 * time.Second })
		before = len(a.answers)
		a.sendHeartbeat(expose)
		time.Sleep(time.Second)
		runAndSettle(func() { a.sendHeartbeat(nil) })
		if got := a.answers[before:]; len(got) != 2 {
			t.Errorf("%d of 2 answers while the log is slow", len(got))
		}
	})
}

func TestLostPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		a.sendHeartbeat(nil)
		granted := time.Now()
		for time.Since(granted) < 2990*time.Millisecond {
			time.Sleep(10 * time.Millisecond)
			b.sendHeartbeat(nil)
		}
		synctest.Wait()
		if c.hasEvent(pair.FactPromoted) {
			t.Fatalf("promoted %v after the last lease was asked for", time.Since(granted))
		}
		// The mirror's next heartbeat must arrive while the promotion is being recorded, not a round trip later.
		c.log.set(func() { c.log.delay = 30 * time.Millisecond })
		nudges := b.nudges.Load()
		synctest.Sleep(20 * time.Millisecond)
		if b.nudges.Load() == nudges || c.hasEvent(pair.FactPromoted) {
			t.Errorf("%d nudges before the promotion is recorded", b.nudges.Load()-nudges)
		}
		synctest.Sleep(30 * time.Millisecond)
		if !c.hasEvent(pair.FactPromoted) {
			live := c.readPair(o, "sales")
			t.Errorf("not promoted %v after the last lease was asked for: %v", time.Since(granted),
				pair.Explain(live.Record, live.Watch, live.Now)[0])
		}
	})
}

func TestHostClaimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		early := c.newAgent(o, "a", "other", "1")
		runAndSettle(func() { early.sendHeartbeat(nil) })
		if early.ended == nil || early.ended.Reason != leader.ReasonHostClaimed || len(early.answers) > 0 {
			t.Fatalf("ended by %v after %d answers, want %s", early.ended, len(early.answers), leader.ReasonHostClaimed)
		}
		time.Sleep(10 * time.Second)
		other := c.newAgent(o, "a", "other", "1")
		runAndSettle(func() { other.sendHeartbeat(nil) })
		if a.ended == nil {
			t.Error("the silent agent's session was not ended")
		}
		if _, answered := other.lastAnswer(); !answered {
			t.Error("the new agent was not answered")
		}
	})
}

func TestNewStartReplacesOlder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		newer := c.newAgent(o, "a", "id-a", "2")
		runAndSettle(func() { a.sendHeartbeat(nil) })
		if a.ended != nil {
			t.Error("a session without a heartbeat replaced an active one")
		}
		runAndSettle(func() { newer.sendHeartbeat(nil) })
		if a.ended == nil || a.ended.Reason != leader.ReasonSessionReplaced {
			t.Errorf("older start: %v, want %s", a.ended, leader.ReasonSessionReplaced)
		}
		before := len(a.answers)
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Engine.Run = "late" }) })
		if len(a.answers) != before {
			t.Error("a report of the older start was answered")
		}
		live := c.readPair(o, "sales")
		if report, _, _ := live.Watch.SeenOf(live.Record, "a", live.Now); report.Start != "2" || live.Agents[0].Start != "2" {
			t.Errorf("report of start %q, agent of start %q; want 2", report.Start, live.Agents[0].Start)
		}
	})
}

func TestHostWithoutPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newArmedPair(t)
		x := c.newAgent(o, "x", "id-x", "1")
		runAndSettle(func() { x.sendHeartbeat(nil) })
		if answer, ok := x.lastAnswer(); !ok || len(answer.Pairs) != 0 || answer.Sequence != 1 || answer.Term != 1 {
			t.Errorf("got %+v, want an empty answer to heartbeat 1", answer)
		}
	})
}

func TestAgentLearnsOfRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		id := a.id
		reply, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.RemoveRequest{By: "me"}})
		if err != nil || reply.Procedure == "" {
			t.Fatalf("remove: %+v, %v", reply, err)
		}
		runAndSettle(func() { a.sendHeartbeat(nil) }) // it learns of the removal
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Unmanaged = true }) })
		runAndSettle(func() { a.sendHeartbeat(nil); b.sendHeartbeat(nil) })
		for _, agent := range []*agent{a, b} {
			if answer, _ := agent.lastAnswer(); (len(answer.Superseded) == 1) != (agent == b) {
				t.Errorf("%s is superseded in %v", agent.who.Host, answer.Superseded)
			}
			if answer, _ := agent.lastAnswer(); len(answer.Pairs) != 0 || len(answer.Removed) != 1 || answer.Removed[0] != id {
				t.Errorf("%s received %+v, want pair %s removed", agent.who.Host, answer, id)
			}
		}
		if r := c.readPair(o, string(id)).Record; r.Stage != pair.StageRemoved {
			t.Errorf("stage %v, want removed", r.Stage)
		}
		_, err = o.Ask(t.Context(), leader.AdminRequest{Pair: string(id), Request: pair.RemoveRequest{By: "me"}})
		wantRefusal(t, err, pair.ReasonRemoved)
		// The name and the instances are free again, and the new pair ignores reports on the old one.
		if r := c.createPair(o); r.ID == id {
			t.Error("id was used twice")
		}
		runAndSettle(func() { a.sendHeartbeat(nil); b.sendHeartbeat(nil) })
		if r := c.readPair(o, "sales").Record; r.Stage != pair.StageForming {
			t.Errorf("formed with agents that remember another pair: %v", r.Stage)
		}
		forget := func(r *pair.Report) { *r = pair.Report{Member: r.Member, Engine: r.Engine} }
		a.id, b.id = "", ""
		runAndSettle(func() { a.sendHeartbeat(forget); b.sendHeartbeat(forget) }) // they learn of the new pair
		known := func(r *pair.Report) { r.FileKnown = true }
		runAndSettle(func() { a.sendHeartbeat(known); b.sendHeartbeat(known) })
		if r := c.readPair(o, "sales").Record; r.Stage != pair.StageReady {
			t.Errorf("not formed with free agents: %v", r.Stage)
		}
	})
}

func wantRefusal(t *testing.T, err error, reason pair.Reason) {
	t.Helper()
	var refusal *pair.Refusal
	if !errors.As(err, &refusal) || refusal.Reason != reason {
		t.Errorf("got %v, want refusal %s", err, reason)
	}
}
