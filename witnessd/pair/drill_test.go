package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// drillingLeader leads an armed pair that is being drilled, up to the writer's first row.
func drillingLeader(t *testing.T, degree pair.Degree) *leader {
	t.Helper()
	l := armedLeader(t)
	l.requestLease("a")
	l.mustSubmit(pair.DrillRequest{Degree: degree, By: "test"})
	l.sendReports("a")
	l.wantDrill(pair.DrillWriter)
	l.sendReport("b", writerStarted(l))
	return l
}

func writerStarted(l *leader) func(*pair.Report) {
	return func(r *pair.Report) { r.Drill.Drill, r.Drill.Writing = l.r.Drill.ID, true }
}

// writerCounted is the writer's final report.
func writerCounted(l *leader, lost int) func(*pair.Report) {
	return func(r *pair.Report) {
		r.Drill = pair.DrillReport{Drill: l.r.Drill.ID, Counted: true, Rows: 100, Lost: lost, Away: 3 * time.Second,
			Home: 300 * ms}
	}
}

func (l *leader) wantDrill(step pair.DrillStep) {
	l.t.Helper()
	if d := l.r.Drill; d == nil || d.Step != step {
		l.t.Fatalf("drill %+v, want step %v; facts %v", d, step, l.facts)
	}
}

// wantDrilled checks how the drill has ended.
func (l *leader) wantDrilled(kind pair.FactKind, wantText string) {
	l.t.Helper()
	last := l.facts[len(l.facts)-1]
	if l.r.Drill != nil || last.Kind != kind || !strings.Contains(last.Cause, wantText) {
		l.t.Errorf("drill %+v, last fact %+v; want %s with %q", l.r.Drill, last, kind, wantText)
	}
}

// completeSwitchover lets the primary hand over to its mirror, which then serves.
func (l *leader) completeSwitchover() {
	l.t.Helper()
	from, to := l.r.Primary, l.r.Mirror
	if p := l.r.Procedure; p == nil || p.Kind != pair.KindSwitchover {
		l.t.Fatalf("no switchover is under way: %+v", p)
	}
	l.sendReport(from, withRelease(true))
	l.sendReport(to, partnerReleased(true))
	l.sendReports(to)
	l.sendReports(from, to)
}

// armAgain arms the pair, as a new primary does once its mirror replicates.
func (l *leader) armAgain() {
	l.t.Helper()
	l.sendReport(l.r.Primary, func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, l.r.Revision })
	l.sendReport(l.r.Primary, func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, l.r.Revision })
	l.sendReports("a", "b")
	l.after(5 * time.Second)
	l.sendReports("a", "b")
}

func TestDrillThereAndBack(t *testing.T) {
	l := drillingLeader(t, pair.DegreeSwitchover)
	l.wantDrill(pair.DrillAway)
	l.completeSwitchover()
	l.wantEpoch("b", 2)
	l.armAgain()
	l.wantDrill(pair.DrillHome)
	l.startTerm() // the next leader resumes
	l.sendReports("a", "b")
	l.completeSwitchover()
	l.wantEpoch("a", 3)
	l.armAgain()
	l.wantDrill(pair.DrillCount)
	l.sendReport("b", writerCounted(l, 0))
	l.wantDrilled(pair.FactDrillDone, "3s, and for 300ms")
}

// TestPlugCountsFromTheSilence: the writer's gap begins only when the lease ends, so the drill reports the failover's
// cost.
func TestPlugCountsFromTheSilence(t *testing.T) {
	l := drillingLeader(t, pair.DegreePlug)
	l.after(3400 * ms)
	l.reportNoPromise("b")
	l.sendReports("b")
	l.mustSubmit(pair.StopDrillRequest{})
	l.sendReport("b", writerCounted(l, 0), func(r *pair.Report) { r.Drill.Away = 800 * ms })
	measured := l.proposed[len(l.proposed)-1].(pair.EndDrill).Measured
	if history := l.factsOf(pair.FactProcedureDone); !strings.Contains(history[0], "for 3.4s") ||
		!strings.Contains(measured, `"outage_ms":3400,`) || !strings.Contains(measured, `"writer_gap_ms":800`) {
		t.Errorf("the history has %q, and the report gets %s", history, measured)
	}
}

func TestDrillPullsThePlug(t *testing.T) {
	l := drillingLeader(t, pair.DegreePlug)
	l.wantDrill(pair.DrillAway)
	if got := l.r.DrillTaskOf("a"); got != pair.TaskFall || l.r.Procedure != nil {
		t.Fatalf("the primary's order is %v, procedure %+v", got, l.r.Procedure)
	}
	l.after(l.r.LongestLease)
	l.reportNoPromise("b")
	l.wantEpoch("b", 2)
	if got := l.r.DrillTaskOf("a"); got == pair.TaskFall {
		t.Error("the former primary is ordered to go silent again")
	}
	l.sendReports("b")
	l.wantDrill(pair.DrillReturn)
	l.sendReports("a", "b")
	l.armAgain()
	l.wantDrill(pair.DrillHome)
	l.completeSwitchover()
	l.armAgain()
	l.wantDrill(pair.DrillCount)
	l.sendReport("b", writerCounted(l, 0))
	l.wantDrilled(pair.FactDrillDone, "all 100 acknowledged rows are present")
}

// TestDrillRefused: whatever is wrong with the pair, no drill begins.
func TestDrillRefused(t *testing.T) {
	for _, test := range []struct {
		name  string
		fault func(l *leader)
		want  pair.Reason
	}{
		{"healthy", func(*leader) {}, pair.ReasonNone},
		{"exposed", func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}) }, pair.ReasonExposed},
		{"paused", func(l *leader) { l.mustSubmit(pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}) },
			pair.ReasonNotAutomatic},
		{"other procedure", func(l *leader) { l.mustSubmit(pair.SwitchoverRequest{}) }, pair.ReasonProcedureUnderWay},
		{"other drill", func(l *leader) { l.mustSubmit(pair.DrillRequest{Degree: pair.DegreePlug}) }, pair.ReasonDrillUnderWay},
		{"mirror lags", func(l *leader) { l.sendReport("b", func(r *pair.Report) { r.Engine.ServeIn = 5 * time.Second }) },
			pair.ReasonNotFollowing},
		{"mirror silent", func(l *leader) { l.after(4 * time.Second); l.sendReports("a") }, pair.ReasonMirrorSilent},
		{"certificate about to expire", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.Warning = "its certificate expires in 3 days" })
		}, pair.ReasonHostWarns},
		{"engine without a writer", func(l *leader) { l.sendReport("a", func(r *pair.Report) { r.Drill.Unable = "no writer" }) },
			pair.ReasonDrillUnknown},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			test.fault(l)
			wantRefusal(t, l.submitRequest(pair.DrillRequest{Degree: pair.DegreeSwitchover}), test.want)
		})
	}
}

func TestOnlyPulledPlugNeedsRejoin(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("b", func(r *pair.Report) { r.Engine.RejoinBlocked = "a file is unreadable" })
	wantRefusal(t, l.submitRequest(pair.DrillRequest{Degree: pair.DegreePlug}), pair.ReasonHostWarns)
	l.mustSubmit(pair.DrillRequest{Degree: pair.DegreeSwitchover})
}

// TestDrillGivenUp checks that a failure aborts the drill without moving the primary again.
func TestDrillGivenUp(t *testing.T) {
	for _, test := range []struct {
		name     string
		fault    func(l *leader)
		wantText string
		reason   pair.Reason
	}{
		{"stopped by a person", func(l *leader) { l.mustSubmit(pair.StopDrillRequest{By: "ops"}) }, "stopped by ops",
			pair.ReasonAborted},
		{"paused", func(l *leader) { l.mustSubmit(pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}) },
			"automatic failover was switched off", pair.ReasonNotAutomatic},
		{"writer lost", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Drill.Drill, r.Drill.Trouble = l.r.Drill.ID, "the agent was restarted" })
		}, "the agent was restarted", pair.ReasonDrillPart},
		{"moved from outside the drill", func(l *leader) {
			l.mustSubmit(pair.SwitchoverRequest{})
			l.completeSwitchover()
		}, "not part of the drill", pair.ReasonStaleEpoch},
		{"former primary does not come back", func(l *leader) {
			for range 16 {
				l.after(time.Minute)
				l.requestLease("b")
				l.sendReports("b")
			}
		}, "may lack", pair.ReasonExposed},
		{"rows lost", func(l *leader) {
			l.armAgain()
			l.completeSwitchover()
			l.armAgain()
			l.sendReport("b", writerCounted(l, 3))
		}, "3 are lost", pair.ReasonNone},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := drillingLeader(t, pair.DegreeSwitchover)
			l.completeSwitchover()
			l.wantDrill(pair.DrillReturn)
			l.applyCommand(pair.Expose{Host: "b"})
			test.fault(l)
			if l.r.Drill != nil {
				l.wantDrill(pair.DrillCount)
				epoch := l.r.Epoch
				l.sendReport("b", writerCounted(l, 0))
				if l.r.Epoch != epoch {
					t.Error("the primary was moved once more")
				}
			}
			l.wantDrilled(pair.FactDrillFailed, test.wantText)
			if end := l.lastProposal().(pair.EndDrill); !strings.Contains(end.Measured, `"reason":"`+string(test.reason)+`"`) {
				t.Errorf("machine-readable result %s, want reason %q", end.Measured, test.reason)
			}
		})
	}
}

// TestDrillOfAnotherPair: a restore of the witness ends a drill.
func TestDrillOfAnotherPair(t *testing.T) {
	l := drillingLeader(t, pair.DegreePlug)
	l.term, l.now = l.term+1, l.now+1
	if bad := l.applyCommand(pair.Restore{Generation: 1}); bad != nil {
		t.Fatal(bad)
	}
	if l.r.Drill != nil {
		t.Errorf("%+v", l.r.Drill)
	}
}

func TestCanceledPlugDrillIsNotReady(t *testing.T) {
	for _, pulled := range []bool{true, false} {
		l := drillingLeader(t, pair.DegreePlug)
		l.mustSubmit(pair.CancelRequest{})
		l.sendReport("a", func(r *pair.Report) { r.Revision-- }) // sent before the order arrived
		counted := writerCounted(l, 0)
		l.sendReport("b", counted)
		if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Protection == pair.ProtectionReady {
			t.Fatalf("ready although the plug may be pulled: %+v", c)
		}
		if pulled {
			l.after(4 * time.Second)
			l.reportNoPromise("b")
			l.sendReport("b", counted)
			l.wantDrilled(pair.FactDrillFailed, "b stays primary")
			continue
		}
		l.sendReports("a")
		if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Protection != pair.ProtectionReady || l.r.Drill != nil {
			t.Errorf("after the primary's report: %+v", c)
		}
	}
}

func TestDrillEstimate(t *testing.T) {
	l := armedLeader(t)
	planned, home := pair.DrillEstimate(l.r, l.w, pair.DegreeSwitchover)
	if plug, _ := pair.DrillEstimate(l.r, l.w, pair.DegreePlug); planned != home || plug != planned+l.r.Policy.Guard {
		t.Errorf("away %v, or %v without notice, and home %v", planned, plug, home)
	}
}

func TestDrillGivesUpBeforeItMoves(t *testing.T) {
	for want, writer := range map[string]func(*pair.Report){
		"took longer than": func(r *pair.Report) { r.Drill.Writing = false },
		"no space":         func(r *pair.Report) { r.Engine.RejoinBlocked = "no space" },
	} {
		l := armedLeader(t)
		l.mustSubmit(pair.DrillRequest{Degree: pair.DegreePlug})
		for l.r.Drill != nil && l.now < l.base.Add(time.Hour) {
			l.after(time.Second)
			l.sendReport("b", writerStarted(l), writer)
			l.sendReports("a")
		}
		l.wantDrilled(pair.FactDrillFailed, want)
		l.wantDrilled(pair.FactDrillFailed, "has not reported its writer's results")
		l.wantEpoch("a", 1)
	}
}

func TestDrillNeedsItsEvidence(t *testing.T) {
	for want, armed := range map[string]bool{"not ready to take over again": false, "has not seen both changes": true} {
		l := armedLeader(t)
		l.mustSubmit(pair.DrillRequest{Degree: pair.DegreeSwitchover})
		l.applyCommand(pair.StepDrill{ID: l.r.Drill.ID, Step: pair.DrillCount})
		if !armed {
			l.applyCommand(pair.Expose{Host: "a"})
		}
		for l.r.Drill != nil && l.now < l.base.Add(time.Hour) {
			l.after(time.Second)
			l.sendReports("a")
			if l.r.Drill != nil {
				l.sendReport("b", writerCounted(l, 0), func(r *pair.Report) { r.Drill.Home = 0 })
			}
		}
		l.wantDrilled(pair.FactDrillFailed, want)
	}
}

func TestDrillMoveMeetsAnObstacle(t *testing.T) {
	begin := func(obstacle func(*leader)) *leader {
		l := leaderWithSpare(t, "c")
		l.armAgain()
		l.sendAllReports()
		l.mustSubmit(pair.DrillRequest{Degree: pair.DegreeSwitchover})
		obstacle(l)
		l.applyCommand(pair.StepDrill{ID: l.r.Drill.ID, Step: pair.DrillAway})
		return l
	}
	l := begin(func(l *leader) { l.sendReport("b", complaining) })
	if l.r.Drill.Trouble == nil || l.r.Procedure != nil {
		t.Errorf("with a broken mirror: drill %+v, procedure %+v", l.r.Drill, l.r.Procedure)
	}
	l = begin(func(l *leader) { l.applyCommand(startOf(pair.KindReclone, pair.StepClone, "c")) })
	if p := l.r.Procedure; p == nil || p.Kind != pair.KindSwitchover || l.r.Last.Reason != pair.ReasonAborted {
		t.Errorf("after a replica's clone: procedure %+v", p)
	}
}
