package pair_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestGrant checks rules R1 and R3: who is given a lease, how long it counts, and when none is given.
func TestGrant(t *testing.T) {
	for _, test := range []struct {
		name string
		run  func(l *leader) pair.Answer
		want pair.Reason
	}{
		{"to a leased primary", func(l *leader) pair.Answer { return l.confirmHeartbeat("a", l.now) }, pair.ReasonNone},
		{"to a sole primary, which needs one before it asks to arm", func(l *leader) pair.Answer {
			l.applyCommand(pair.Expose{Host: "a"})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonNone},
		{"to a primary that hands over", func(l *leader) pair.Answer {
			l.mustSubmit(pair.SwitchoverRequest{})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonNone},
		{"not to the mirror", func(l *leader) pair.Answer { return l.confirmHeartbeat("b", l.now) }, pair.ReasonNotPrimary},
		{"not to an unknown host",
			func(l *leader) pair.Answer { return l.confirmHeartbeat("z", l.now) }, pair.ReasonNotPrimary},
		{"not after a release", func(l *leader) pair.Answer {
			l.wait = true
			l.sendReport("a", func(r *pair.Report) { r.Released = 1 })
			l.pending = nil
			l.step(pair.Dropped{})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonReleased},
		{"not while a change of epoch is undecided", func(l *leader) pair.Answer {
			l.at(4 * time.Second)
			l.wait = true
			l.reportNoPromise("b")
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonChangeUndecided},
		{"not to a request that came before that change was decided", func(l *leader) pair.Answer {
			l.at(4 * time.Second)
			receipt := l.now
			l.after(ms)
			l.wait = true
			l.reportNoPromise("b")
			return l.confirmHeartbeat("a", receipt)
		}, pair.ReasonChangeUndecided},
		{"again after that change was dropped", func(l *leader) pair.Answer {
			l.at(4 * time.Second)
			l.wait = true
			l.reportNoPromise("b")
			l.wait, l.pending = false, nil
			l.sendReports("b") // so that it is not decided again
			l.step(pair.Dropped{})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonNone},
		{"while another change is undecided", func(l *leader) pair.Answer {
			l.wait = true
			l.submitRequest(pair.SwitchoverRequest{})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonNone},
		{"not while a forced failover withholds it", func(l *leader) pair.Answer {
			l.mustSubmit(pair.ForcedFailoverRequest{})
			l.applyCommand(pair.StepProcedure{ID: l.r.Procedure.ID, Step: pair.StepWithhold, Timeout: time.Minute})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonWithheld},
		{"not by a restored witness", func(l *leader) pair.Answer {
			l.applyCommand(pair.Restore{Generation: 1})
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonRestored},
		{"not by a leader that an agent is ahead of", func(l *leader) pair.Answer {
			l.sendReport("b", func(r *pair.Report) { r.Epoch = 2 })
			return l.confirmHeartbeat("a", l.now)
		}, pair.ReasonAhead},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			got := test.run(l)
			want := time.Duration(0)
			if test.want == pair.ReasonNone {
				want = l.r.Policy.Lease
			}
			mute := test.want == pair.ReasonRestored || test.want == pair.ReasonAhead
			if got.Refused != test.want || got.Lease != want || got.Mute != mute {
				t.Errorf("got %+v, want a lease of %v, refused %q, mute %t", got, want, test.want, mute)
			}
		})
	}
	t.Run("while forming", func(t *testing.T) {
		if got := newLeader(t).confirmHeartbeat("a", 0); got.Lease != 0 || got.Refused != pair.ReasonForming || got.Mute {
			t.Errorf("got %+v", got)
		}
	})
	t.Run("not asked for", func(t *testing.T) {
		l := armedLeader(t)
		acts := l.step(pair.Confirmed{Host: "a", Receipt: l.now})
		if got := acts[0].(pair.Answer); got.Lease != 0 || got.Refused != pair.ReasonNone {
			t.Errorf("got %+v", got)
		}
	})
}

// TestPromotedWhenTheLeaseHasRunOut checks each of the witness's deadlines to the millisecond: the promotion
// happens at the deadline and not before.
func TestPromotedWhenTheLeaseHasRunOut(t *testing.T) {
	for _, test := range []struct {
		name  string
		begin func(l *leader) // setup before the timer under test starts
		want  time.Duration   // after the beginning
	}{
		{"R1: a lease counts from the receipt of its request, in full", func(l *leader) {
			receipt := l.now
			l.after(100 * ms)
			l.confirmHeartbeat("a", receipt)
		}, 3 * time.Second},
		{"R1: the latest of several leases counts", func(l *leader) {
			l.requestLease("a")
			l.at(500 * ms)
			l.requestLease("a")
			l.confirmHeartbeat("a", l.base)
		}, 3500 * ms},
		{"R4: a new leader assumes a lease granted a moment before", func(l *leader) { l.startTerm() }, 3 * time.Second},
		{"R4: also one that led before and granted none", func(l *leader) {
			l.at(-2 * time.Second)
			l.startTerm()
			l.at(0)
			l.startTerm()
		}, 3 * time.Second},
		{"R4, R12: the longest lease that may be outstanding", func(l *leader) {
			l.applyCommand(pair.SetPolicy{Policy: policyOf("patient")})
			l.applyCommand(pair.SetPolicy{Policy: policyOf("default")})
			l.startTerm()
		}, 12 * time.Second},
		{"R4: a commit of an epoch counts as a grant to its primary", func(l *leader) {
			l.applyCommand(pair.Promote{To: "b", Procedure: "x"})
			l.applyCommand(pair.EndProcedure{ID: "x"})
		}, 3 * time.Second},
		{"R4: also to the same primary", func(l *leader) { l.applyCommand(pair.Reinstate{}) }, 3 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.at(10 * time.Second) // earlier leases have long expired
			l.sendReports("a")
			l.base = l.now
			test.begin(l)
			l.proposed = nil
			epoch := l.r.Epoch
			l.at(test.want - ms)
			l.reportNoPromise(l.r.Mirror)
			if l.r.Epoch != epoch {
				t.Fatalf("promoted %v too early or more: %v", ms, l.proposed)
			}
			l.at(test.want)
			l.tick()
			if l.r.Epoch != epoch+1 {
				t.Errorf("not promoted at %v: %v", test.want, pair.FailoverVerdict(l.r, l.w, l.now))
			}
		})
	}
}

// TestReportsOutOfOrder: when answers are late, agents send through every node, so reports can be reordered.
func TestReportsOutOfOrder(t *testing.T) {
	l := armedLeader(t)
	older := l.buildReport("a")
	older.Request, older.RequestRevision = protocol.RequestExpose, l.r.Revision
	l.sendReport("a")
	l.step(&pair.ReportReceived{Report: older, Receipt: l.now})
	if l.r.Right != pair.RightLeased {
		t.Error("an overtaken report was acted on")
	}
	l.sendReport("a", func(r *pair.Report) {
		r.Start, r.Sequence = "2", 1
		r.Request, r.RequestRevision = protocol.RequestExpose, l.r.Revision
	})
	if l.r.Right != pair.RightSole {
		t.Error("the report of a new start was taken for an overtaken one")
	}
	nonMember := l.buildReport("a")
	nonMember.Host = "z"
	l.step(&pair.ReportReceived{Report: nonMember, Receipt: l.now})
}

// TestRequestNamesTheRevision checks the witness's half of rule R8.
func TestRequestNamesTheRevision(t *testing.T) {
	arm := func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, r.Revision }
	for _, test := range []struct {
		name   string
		before func(l *leader)
		change func(*pair.Report)
		armed  bool
	}{
		{"present revision", nil, arm, true},
		{"older revision", nil, func(r *pair.Report) { arm(r); r.RequestRevision-- }, false},
		{"older epoch", nil, func(r *pair.Report) { arm(r); r.Epoch-- }, false},
		{"paused", func(l *leader) { l.applyCommand(pair.SetMode{Mode: pair.ModeManual}) }, arm, false},
		{"release is asked", func(l *leader) { l.mustSubmit(pair.ForcedFailoverRequest{}) }, arm, false},
		{"change undecided", func(l *leader) { l.wait = true; l.submitRequest(pair.SwitchoverRequest{}) }, arm, false},
		{"agent is ahead", func(l *leader) { l.sendReport("b", func(r *pair.Report) { r.Revision += 9 }) }, arm, false},
		{"released", func(l *leader) {
			l.wait = true
			l.sendReport("a", func(r *pair.Report) { r.Released = 1 })
			l.step(pair.Dropped{})
			l.wait = false
		}, arm, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := formedLeader(t)
			if test.before != nil {
				test.before(l)
			}
			l.sendReport("a", test.change)
			if (l.r.Right == pair.RightLeased) != test.armed {
				t.Errorf("right is %v", l.r.Right)
			}
		})
	}
	t.Run("each goes through the log though nothing changes", func(t *testing.T) {
		l := armedLeader(t)
		before := l.r.Revision
		l.sendReport("a", arm)
		if l.r.Revision != before+1 {
			t.Errorf("revision went from %v to %v", before, l.r.Revision)
		}
	})
	t.Run("not by the mirror", func(t *testing.T) {
		l := formedLeader(t)
		l.sendReport("b", arm)
		if l.r.Right != pair.RightSole {
			t.Error("armed")
		}
	})
}

// TestFirstLease checks that a new primary that is notified late gets no lease rather than a short one.
func TestFirstLease(t *testing.T) {
	for late, want := range map[time.Duration]time.Duration{0: 3 * time.Second, 600 * ms: 2400 * ms, 601 * ms: 0} {
		l := armedLeader(t)
		l.at(4 * time.Second)
		l.reportNoPromise("b")
		l.wantEpoch("b", 2)
		l.after(late)
		if got := l.step(pair.Confirmed{Host: "b", Receipt: l.now})[0].(pair.Answer).Lease; got != want {
			t.Errorf("%v late: %v, want %v", late, got, want)
		}
	}
}
