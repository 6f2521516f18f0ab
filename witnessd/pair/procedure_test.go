package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func (l *leader) wantStep(step pair.ProcedureStep) {
	l.t.Helper()
	if p := l.r.Procedure; p == nil || p.Step != step {
		l.t.Fatalf("procedure %+v, last %+v; want step %v", p, l.r.Last, step)
	}
}

func (l *leader) wantEnded(done bool, reason pair.Reason) {
	l.t.Helper()
	last := l.r.Last
	if l.r.Procedure != nil || last == nil || last.Done != done || last.Reason != reason {
		l.t.Fatalf("procedure %+v, last %+v; want it ended: done %t, reason %q", l.r.Procedure, last, done, reason)
	}
}

func TestSwitchover(t *testing.T) {
	lostPartner := func(r *pair.Report) { r.HearsPartner = false }
	for _, test := range []struct {
		name  string
		story func(l *leader)
	}{
		{"primary hands over, the mirror serves: done", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			l.wantStep(pair.StepPromote)
			l.wantEpoch("b", 2)
			l.sendReports("b")
			l.wantEnded(true, pair.ReasonNone)
		}},
		{"primary is lost instead: promoted when its lease is over", func(l *leader) {
			l.at(3 * time.Second)
			l.reportNoPromise("b")
			l.wantEpoch("b", 2)
		}},
		{"nothing happens: failed at the timeout, not before", func(l *leader) {
			for at := time.Second; at < 30*time.Second; at += time.Second {
				l.at(at)
				l.sendReports("a", "b")
				l.requestLease("a")
			}
			l.wantStep(pair.StepRelease)
			l.at(30 * time.Second)
			l.sendReports("a")
			l.wantEnded(false, pair.ReasonTimedOut)
			l.wantEpoch("a", 1)
		}},
		{"a new leader restarts the step's timeout", func(l *leader) {
			l.at(20 * time.Second)
			l.startTerm()
			l.sendReports("a", "b")
			l.at(49 * time.Second)
			l.sendReports("a", "b")
			l.wantStep(pair.StepRelease)
			l.at(50 * time.Second)
			l.sendReports("a", "b")
			l.wantEnded(false, pair.ReasonTimedOut)
		}},
		{"stopped without a promotion, as the mirror may lack commits: failed and reinstated at once", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReport("a", withRelease(false))
			l.wantEnded(false, pair.ReasonReleased)
			l.wantEpoch("a", 2)
		}},
		{"a relayed release does not rule out a promotion", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReports("a")
			l.sendReport("b", partnerReleased(false))
			l.wantStep(pair.StepRelease)
			l.sendReport("a", withRelease(true))
			l.wantEpoch("b", 2)
		}},
		{"stopped, and the mirror cannot be promoted: failed and reinstated after one longest lease", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.at(3 * time.Second)
			l.sendReport("a", withRelease(true))
			l.wantStep(pair.StepRelease)
			l.at(3*time.Second + ms)
			l.sendReport("a", withRelease(true))
			l.wantEnded(false, pair.ReasonReleased)
			l.wantEpoch("a", 2)
		}},
		{"the target is lost: failed after one lease, if the primary has lost it too", func(l *leader) {
			l.at(3 * time.Second)
			l.sendReport("a", lostPartner)
			l.wantStep(pair.StepRelease)
			l.sendReports("a")
			l.at(3*time.Second + ms)
			l.sendReports("a")
			l.wantStep(pair.StepRelease)
			l.sendReport("a", lostPartner)
			l.wantEnded(false, pair.ReasonMirrorSilent)
			l.wantEpoch("a", 1)
		}},
		{"the target is lost before the release: reinstated one lease after the loss", func(l *leader) {
			l.at(2 * time.Second)
			l.sendReport("a", withRelease(false))
			l.at(3*time.Second + ms)
			l.sendReport("a", withRelease(false), lostPartner)
			l.wantEnded(false, pair.ReasonMirrorSilent)
			l.wantEpoch("a", 2)
		}},
		{"a new leader waits for the target's first report", func(l *leader) {
			l.startTerm()
			l.sendReport("a", lostPartner)
			l.wantStep(pair.StepRelease)
		}},
		{"new primary releases before it serves: failed, and the old one takes over again", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			l.sendReport("b", withRelease(false))
			l.wantEnded(false, pair.ReasonReleased)
			l.sendReport("a", partnerReleased(false))
			l.wantEpoch("a", 3)
		}},
		{"new primary is lost before it serves: failed when its lease is over", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			l.at(3*time.Second + ms)
			l.tick()
			l.wantEnded(false, pair.ReasonPrimarySilent)
		}},
		{"new primary never serves: failed at the timeout", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			for at := time.Second; at <= 60*time.Second; at += time.Second {
				l.at(at)
				l.wantStep(pair.StepPromote)
				l.sendReport("b", func(r *pair.Report) { r.Serving = false })
				l.requestLease("b")
			}
			l.wantEnded(false, pair.ReasonTimedOut)
		}},
		{"new primary is reporting, but receives nothing: failed when its lease is over", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			deaf := func(r *pair.Report) { r.Epoch, r.Revision, r.AskLease, r.Serving = 1, 1, false, false }
			l.at(3*time.Second - ms)
			l.sendReport("b", deaf)
			l.wantStep(pair.StepPromote)
			l.at(3 * time.Second)
			l.sendReport("b", deaf)
			l.wantEnded(false, pair.ReasonPrimarySilent)
			l.sendReport("a", func(r *pair.Report) { r.Promise = 0 })
			l.wantEpoch("a", 3)
		}},
		{"serving another epoch is not serving this one", func(l *leader) {
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			l.sendReport("b", func(r *pair.Report) { r.Epoch = 1 })
			l.wantStep(pair.StepPromote)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.sendReports("a", "b")
			l.requestLease("a")
			l.mustSubmit(pair.SwitchoverRequest{By: "op"})
			l.wantStep(pair.StepRelease)
			test.story(l)
		})
	}
}

// TestForced checks rule R14.
func TestForced(t *testing.T) {
	sole := func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}) }
	silent := func(l *leader) { l.after(4 * time.Second); l.reportNoPromise("b") }
	for _, test := range []struct {
		name         string
		before       []func(l *leader)
		adminRequest pair.ForcedFailoverRequest
		want         pair.Reason // of the refusal
		story        func(l *leader)
	}{
		{"leased: asked, then leases are withheld, then promoted", nil, pair.ForcedFailoverRequest{}, pair.ReasonNone, func(l *leader) {
			l.at(4*time.Second - ms)
			l.sendReports("a", "b")
			l.requestLease("a")
			l.wantStep(pair.StepRelease)
			l.at(4 * time.Second)
			l.sendReports("a", "b")
			l.wantStep(pair.StepWithhold)
			if l.requestLease("a") {
				l.t.Error("a lease was granted")
			}
			l.at(7*time.Second - 2*ms)
			l.sendReports("a")
			l.reportNoPromise("b")
			l.wantEpoch("a", 1)
			l.at(7*time.Second - ms)
			l.sendReports("a")
			l.reportNoPromise("b")
			l.wantEpoch("b", 2)
		}},
		{"leased, and the mirror goes on to promise: fails in the end, and leases are granted again", nil, pair.ForcedFailoverRequest{},
			pair.ReasonNone, func(l *leader) {
				for at := time.Second; at <= 13*time.Second; at += time.Second {
					l.at(at)
					l.sendReports("a", "b")
				}
				l.wantEnded(false, pair.ReasonTimedOut)
				if !l.requestLease("a") {
					l.t.Error("no lease")
				}
			}},
		{"sole and reporting, loss not accepted: asked, then given up", []func(*leader){sole}, pair.ForcedFailoverRequest{},
			pair.ReasonNone, func(l *leader) {
				l.at(30*time.Second - ms)
				l.sendReports("a", "b")
				l.wantStep(pair.StepRelease)
				l.at(30 * time.Second)
				l.sendReports("a", "b")
				l.wantEnded(false, pair.ReasonLossNotAccepted)
			}},
		{"sole and reporting, then silent: no longer waited for", []func(*leader){sole}, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"},
			pair.ReasonNone, func(l *leader) {
				l.at(3 * time.Second)
				l.reportNoPromise("b")
				l.at(4 * time.Second)
				l.reportNoPromise("b")
				l.wantEpoch("b", 2)
			}},
		{"sole, loss accepted, released without everything: promoted at once, and the loss is recorded",
			[]func(*leader){sole}, pair.ForcedFailoverRequest{AcceptLoss: true}, pair.ReasonNone, func(l *leader) {
				l.sendReport("a", withRelease(false))
				l.sendReport("b", partnerReleased(false))
				l.wantEpoch("b", 2)
				if p, ok := l.proposed[len(l.proposed)-1].(pair.Promote); !ok || !p.Forced {
					l.t.Errorf("proposed %+v", l.proposed[len(l.proposed)-1])
				}
			}},
		{"sole, loss accepted, released with everything: no loss", []func(*leader){sole}, pair.ForcedFailoverRequest{AcceptLoss: true},
			pair.ReasonNone, func(l *leader) {
				l.sendReport("a", withRelease(true))
				l.sendReport("b", partnerReleased(true))
				if p, ok := l.lastProposal().(pair.Promote); !ok || p.Forced {
					l.t.Errorf("proposed %+v", l.lastProposal())
				}
			}},
		{"sole and silent, loss not accepted: refused", []func(*leader){sole, silent}, pair.ForcedFailoverRequest{},
			pair.ReasonLossNotAccepted, nil},
		{"sole and silent, not stated off: refused", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true}, pair.ReasonHostOffUnconfirmed, nil},
		{"sole and silent, but reachable from the mirror: refused", []func(*leader){sole, silent, func(l *leader) { l.sendReports("b") }},
			pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonPrimaryHeard, nil},
		{"another host stated off: refused", []func(*leader){sole, silent}, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "b"},
			pair.ReasonBadSpec, nil},
		{"stated off: asked, then withheld, then promoted with loss", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonNone, func(l *leader) {
				l.after(4*time.Second - ms)
				l.reportNoPromise("b")
				l.wantStep(pair.StepRelease)
				l.after(ms)
				l.reportNoPromise("b")
				l.wantEpoch("b", 2)
				if p, ok := l.lastProposal().(pair.Promote); !ok || !p.Forced {
					l.t.Errorf("proposed %+v", l.lastProposal())
				}
			}},
		{"stated off, and a new leader: grace is waited for", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonNone, func(l *leader) {
				l.after(4 * time.Second)
				l.startTerm()
				l.tick()
				l.base = l.now
				l.at(3*time.Second - ms)
				l.reportNoPromise("b")
				l.wantEpoch("a", 1)
				l.at(5 * time.Second)
				l.reportNoPromise("b")
				l.wantEpoch("b", 2)
			}},
		{"stated off, but the mirror reaches it after all: fails", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonNone, func(l *leader) {
				for range 30 {
					l.after(time.Second)
					l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
				}
				l.wantEnded(false, pair.ReasonTimedOut)
				l.wantEpoch("a", 1)
			}},
		{"stated off, but this leader reaches it after all: fails", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonNone, func(l *leader) {
				for range 60 {
					l.after(time.Second)
					l.reportNoPromise("b")
					l.sendReports("a")
				}
				l.wantEnded(false, pair.ReasonTimedOut)
				l.wantEpoch("a", 1)
			}},
		{"stated off, but it has not learned of its mirror: refused", []func(*leader){sole, func(l *leader) {
			l.applyCommand(pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}})
			l.after(4 * time.Second)
			l.reportNoPromise("c")
		}}, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonPrimarySilent, nil},
		{"fencing command succeeds: promoted", []func(*leader){sole, silent}, pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true},
			pair.ReasonNone, func(l *leader) {
				l.after(4 * time.Second)
				l.reportNoPromise("b")
				l.wantStep(pair.StepFence)
				if l.tick(); l.fencing != 1 {
					l.t.Errorf("the command ran %d times", l.fencing)
				}
				l.step(pair.FenceDone{Procedure: "another", OK: true})
				l.wantStep(pair.StepFence)
				l.step(pair.FenceDone{Procedure: l.r.Procedure.ID, OK: true})
				l.reportNoPromise("b")
				l.wantEpoch("b", 2)
			}},
		{"fencing command fails: nothing moves", []func(*leader){sole, silent}, pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true},
			pair.ReasonNone, func(l *leader) {
				l.after(4 * time.Second)
				l.reportNoPromise("b")
				l.step(pair.FenceDone{Procedure: l.r.Procedure.ID, Detail: "no power switch"})
				l.wantEnded(false, pair.ReasonFenceFailed)
				l.wantEpoch("a", 1)
			}},
		{"fencing command reports nothing: nothing moves", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true}, pair.ReasonNone, func(l *leader) {
				l.after(4 * time.Second)
				l.reportNoPromise("b")
				l.after(time.Minute)
				l.reportNoPromise("b")
				l.wantEnded(false, pair.ReasonFenceFailed)
			}},
		{"fencing command runs once for each leader", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true}, pair.ReasonNone, func(l *leader) {
				l.after(4 * time.Second)
				l.reportNoPromise("b")
				l.startTerm()
				l.tick()
				l.tick()
				if l.fencing != 2 {
					l.t.Errorf("the command ran %d times", l.fencing)
				}
			}},
		{"released during the fencing: promoted, but not on the mirror's report", []func(*leader){sole, silent},
			pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true}, pair.ReasonNone, func(l *leader) {
				l.after(4 * time.Second)
				l.reportNoPromise("b")
				l.sendReport("b", partnerReleased(false), func(r *pair.Report) { r.HearsPartner = false })
				l.wantEpoch("a", 1)
				l.sendReport("a", withRelease(false), func(r *pair.Report) { r.Engine.Promotable = false })
				l.wantEpoch("b", 2)
			}},
		{"restored: refused", []func(*leader){func(l *leader) { l.applyCommand(pair.Restore{Generation: 1}) }},
			pair.ForcedFailoverRequest{}, pair.ReasonForming, nil},
		{"another change: refused", []func(*leader){func(l *leader) { l.mustSubmit(pair.SwitchoverRequest{}) }},
			pair.ForcedFailoverRequest{}, pair.ReasonProcedureUnderWay, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.sendReports("a", "b")
			l.requestLease("a")
			for _, before := range test.before {
				before(l)
			}
			wantRefusal(t, l.submitRequest(test.adminRequest), test.want)
			if test.story != nil && l.r.Procedure != nil {
				l.wantStep(pair.StepRelease)
				test.story(l)
			}
		})
	}
}

// TestExposeWhileWithheld: a sole right never expires, so it must not be granted while the witness waits for a
// lease to expire.
func TestExposeWhileWithheld(t *testing.T) {
	l := armedLeader(t)
	l.mustSubmit(pair.ForcedFailoverRequest{AcceptLoss: true})
	l.applyCommand(pair.StepProcedure{ID: l.r.Procedure.ID, Step: pair.StepWithhold, Timeout: time.Minute})
	l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
	if l.r.Right != pair.RightLeased || proposedAny[pair.Expose](l) {
		t.Errorf("right is %v, proposed %v", l.r.Right, l.proposed)
	}
}

// TestOutdatedRequestIsRefused checks that a request with an outdated revision or epoch is refused.
func TestOutdatedRequestIsRefused(t *testing.T) {
	for _, test := range []struct {
		name string
		ask  func(l *leader) pair.AdminCall
		want pair.Reason
	}{
		{"as it is", func(l *leader) pair.AdminCall { return pair.AdminCall{Revision: l.r.Revision, Epoch: l.r.Epoch} }, pair.ReasonNone},
		{"whatever it is", func(*leader) pair.AdminCall { return pair.AdminCall{} }, pair.ReasonNone},
		{"another revision", func(l *leader) pair.AdminCall { return pair.AdminCall{Revision: l.r.Revision - 1} }, pair.ReasonStaleRevision},
		{"another epoch", func(l *leader) pair.AdminCall { return pair.AdminCall{Epoch: l.r.Epoch + 1} }, pair.ReasonStaleEpoch},
		{"while a change is undecided", func(l *leader) pair.AdminCall {
			l.wait = true
			l.submitRequest(pair.CommandRequest{Body: pair.SetPolicy{Policy: policyOf("fast")}})
			return pair.AdminCall{}
		}, pair.ReasonChangeUndecided},
		{"while an agent is ahead", func(l *leader) pair.AdminCall {
			l.sendReport("b", func(r *pair.Report) { r.Revision++ })
			return pair.AdminCall{}
		}, pair.ReasonAhead},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			ask := test.ask(l)
			ask.Token, ask.Request = 99, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}
			l.step(ask)
			wantRefusal(t, l.replies[99], test.want)
			if l.wait = false; (l.r.Mode == pair.ModeManual) != (test.want == pair.ReasonNone) {
				t.Errorf("mode is %v", l.r.Mode)
			}
		})
	}
	t.Run("of a removed pair", func(t *testing.T) {
		l := newLeader(t)
		l.mustSubmit(pair.RemoveRequest{})
		wantRefusal(t, l.submitRequest(pair.SwitchoverRequest{}), pair.ReasonRemoved)
	})
}

// TestRemove checks the end of rule R16.
func TestRemove(t *testing.T) {
	unmanaged := func(r *pair.Report) { r.Unmanaged = true }
	for _, test := range []struct {
		name         string
		adminRequest pair.RemoveRequest
		story        func(l *leader)
		want         pair.Stage
	}{
		{"confirmed by the primary", pair.RemoveRequest{}, func(l *leader) { l.sendReport("a", unmanaged) }, pair.StageRemoved},
		{"released by the primary", pair.RemoveRequest{}, func(l *leader) { l.sendReport("a", withRelease(false)) }, pair.StageRemoved},
		{"confirmed of an earlier revision: not yet", pair.RemoveRequest{}, func(l *leader) {
			l.sendReport("a", unmanaged, func(r *pair.Report) { r.Revision-- })
		}, pair.StageReady},
		{"confirmed by the mirror: not yet", pair.RemoveRequest{}, func(l *leader) { l.sendReport("b", unmanaged) }, pair.StageReady},
		{"late: given up", pair.RemoveRequest{}, func(l *leader) {
			l.at(30 * time.Second)
			l.sendReports("a")
			l.wantEnded(false, pair.ReasonPrimarySilent)
		}, pair.StageReady},
		{"late, and the host is stated off", pair.RemoveRequest{HostOff: "a"}, func(l *leader) {
			l.at(30*time.Second - ms)
			l.tick()
			if l.r.Stage == pair.StageRemoved {
				l.t.Error("removed early")
			}
			l.at(30 * time.Second)
			l.tick()
		}, pair.StageRemoved},
		{"no failover meanwhile", pair.RemoveRequest{}, func(l *leader) {
			l.at(20 * time.Second)
			l.reportNoPromise("b")
			l.wantEpoch("a", 1)
		}, pair.StageReady},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.mustSubmit(test.adminRequest)
			test.story(l)
			if l.r.Stage != test.want {
				t.Errorf("pair is %v, want %v", l.r.Stage, test.want)
			}
		})
	}
	t.Run("refusals", func(t *testing.T) {
		l := armedLeader(t)
		wantRefusal(t, l.submitRequest(pair.RemoveRequest{HostOff: "b"}), pair.ReasonBadSpec)
		l.at(3*time.Second + ms)
		wantRefusal(t, l.submitRequest(pair.RemoveRequest{}), pair.ReasonHostOffUnconfirmed)
		l.applyCommand(pair.Restore{Generation: 1})
		wantRefusal(t, l.submitRequest(pair.RemoveRequest{HostOff: "a"}), pair.ReasonRestored)
	})
}

// TestRelief checks that a healthy agent whose database does not serve loses its leases if the mirror can take
// over.
func TestRelief(t *testing.T) {
	idle := func(r *pair.Report) { r.Serving = false }
	for _, test := range []struct {
		name string
		// Each second, for a minute.
		each func(l *leader)
		want bool
	}{
		{"does not serve", func(l *leader) { l.sendReport("a", idle); l.sendReports("b") }, true},
		{"served in between", func(l *leader) {
			l.sendReport("a", idle)
			l.sendReports("b")
			if l.now.Sub(l.base) == 30*time.Second {
				l.sendReports("a")
			}
		}, false},
		{"mirror cannot be promoted", func(l *leader) {
			l.sendReport("a", idle)
			l.sendReport("b", func(r *pair.Report) { r.Engine.Promotable = false })
		}, false},
		{"mirror is silent", func(l *leader) { l.sendReport("a", idle) }, false},
		{"right is sole", func(l *leader) {
			if l.r.Right == pair.RightLeased {
				l.applyCommand(pair.Expose{Host: "a"})
			}
			l.sendReport("a", idle)
			l.sendReports("b")
		}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			for s := range 61 {
				l.at(time.Duration(s) * time.Second)
				if s < 60 && l.r.Procedure != nil {
					t.Fatalf("began after %ds", s)
				}
				l.requestLease("a")
				test.each(l)
			}
			if (l.r.Procedure != nil) != test.want {
				t.Fatalf("procedure %+v", l.r.Procedure)
			}
			if p := l.r.Procedure; p != nil && (p.Kind != pair.KindForced || p.AcceptLoss || p.Step != pair.StepRelease ||
				!strings.Contains(p.Reason, "1m0s")) {
				t.Errorf("procedure %+v", p)
			}
		})
	}
}

func TestProcedureIDsAreOfRevisions(t *testing.T) {
	l := armedLeader(t)
	l.mustSubmit(pair.SwitchoverRequest{})
	first := l.r.Procedure.ID
	l.applyCommand(pair.EndProcedure{ID: first})
	l.mustSubmit(pair.SwitchoverRequest{})
	if second := l.r.Procedure.ID; second == first || !strings.HasPrefix(second, "p1-long-") {
		t.Errorf("ids %q and %q", first, second)
	}
}

func TestProcedureEndsWithItsEpoch(t *testing.T) {
	for kind, step := range map[pair.ProcedureKind]pair.ProcedureStep{pair.KindSwitchover: pair.StepRelease, pair.KindRestart: pair.StepRestart} {
		l := leaderRunning(t, kind, step, "b")
		l.applyCommand(pair.Reinstate{})
		l.wantEnded(false, pair.ReasonStaleEpoch)
	}
}

func TestRestartedMirrorMustPassItsChecks(t *testing.T) {
	l := leaderRunning(t, pair.KindRestart, pair.StepRestart, "b")
	for l.isWorking() && l.now < l.base.Add(time.Hour) {
		l.after(time.Second)
		l.sendReport("a", withReplicaFields)
		l.sendReport("b", withReplicaFields, func(r *pair.Report) { r.Engine.Run, r.Engine.SwitchoverBlocked = "2", "no slot" })
	}
	l.wantEnded(false, pair.ReasonCheckFailed)
}

func TestForcedReplicaMustConfirm(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.after(time.Minute)
	l.reportCutOff("c")
	l.mustSubmit(pair.PromoteReplicaRequest{Target: "c", AcceptLoss: true, HostsOff: []pair.HostID{"a", "b"}})
	for l.r.Procedure != nil && l.now < l.base.Add(time.Hour) {
		l.after(time.Second)
		l.reportCutOff("c", func(r *pair.Report) { r.Revision = 1 })
	}
	l.wantEnded(false, pair.ReasonTimedOut)
}
