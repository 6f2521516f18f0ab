package pair_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFailoverVerdict lets each precondition of rule R5 fail alone.
func TestFailoverVerdict(t *testing.T) {
	over := 3 * time.Second // when the last lease of an armed pair has run out
	for _, test := range []struct {
		name string
		to   func(l *leader)
		want []pair.Reason
		// ready: everything holds that does not depend on the primary being lost
		ready bool
	}{
		{"all hold", func(l *leader) { l.at(over); l.wait = true; l.reportNoPromise("b"); l.dropPending() }, nil, true},
		{"lease outstanding", func(l *leader) {
			l.sendReports("a")
			l.requestLease("a")
			l.at(over - ms)
			l.reportNoPromise("b")
		}, []pair.Reason{pair.ReasonLeaseOutstanding}, true},
		{"grace of a new leader", func(l *leader) { l.startTerm(); l.reportNoPromise("b") }, []pair.Reason{pair.ReasonGrace}, true},
		{"healthy primary", func(l *leader) {
			l.sendReports("a")
			l.requestLease("a")
			l.sendReports("b")
		}, []pair.Reason{pair.ReasonLeaseOutstanding, pair.ReasonPromiseOutstanding}, true},
		{"promise outstanding: the cut is between primary and witness alone", func(l *leader) {
			l.at(over)
			l.sendReport("b", func(r *pair.Report) { r.Promise = ms })
		}, []pair.Reason{pair.ReasonPromiseOutstanding}, true},
		{"mirror not reporting to this leader", func(l *leader) { l.startTerm(); l.after(over) },
			[]pair.Reason{pair.ReasonMirrorSilent}, false},
		{"mirror silent for more than a lease", func(l *leader) { l.reportNoPromise("b"); l.at(over + ms) },
			[]pair.Reason{pair.ReasonMirrorSilent}, false},
		{"mirror does not know this leader's term", func(l *leader) {
			l.at(over)
			l.sendReport("b", func(r *pair.Report) { r.TermHeard--; r.Promise = 0 })
		}, []pair.Reason{pair.ReasonMirrorNotHeardTerm}, false},
		{"mirror does not know this epoch", func(l *leader) {
			l.applyCommand(pair.Reinstate{})
			l.after(over)
			l.sendReport("b", func(r *pair.Report) { r.Epoch--; r.Promise = 0 })
		}, []pair.Reason{pair.ReasonMirrorNotHeardTerm}, false},
		{"mirror cannot be promoted", func(l *leader) {
			l.at(over)
			l.sendReport("b", func(r *pair.Report) { r.Engine.Promotable, r.Promise = false, 0 })
		}, []pair.Reason{pair.ReasonNotPromotable}, false},
		{"right is sole", func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}); l.at(over); l.reportNoPromise("b") },
			[]pair.Reason{pair.ReasonExposed}, false},
		{"mode is manual, and so the right is sole", func(l *leader) {
			l.applyCommand(pair.SetMode{Mode: pair.ModeManual})
			l.at(over)
			l.reportNoPromise("b")
		}, []pair.Reason{pair.ReasonNotAutomatic, pair.ReasonExposed}, false},
		{"change undecided", func(l *leader) {
			l.wait = true
			l.submitRequest(pair.CommandRequest{Body: pair.SetPolicy{Policy: policyOf("fast")}})
			l.at(over)
			l.reportNoPromise("b")
		}, []pair.Reason{pair.ReasonProcedureUnderWay}, false},
		{"removal under way", func(l *leader) {
			l.mustSubmit(pair.RemoveRequest{})
			l.at(over)
			l.reportNoPromise("b")
		}, []pair.Reason{pair.ReasonProcedureUnderWay}, false},
		{"agent is ahead", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Revision++; r.Promise = 0 })
			l.at(over)
		}, []pair.Reason{pair.ReasonAhead}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.requestLease("a")
			l.sendReports("b")
			test.to(l)
			v := pair.FailoverVerdict(l.r, l.w, l.now)
			var got []pair.Reason
			for _, p := range v.Preconditions {
				if !p.OK {
					got = append(got, p.Reason)
				}
				if p.Name == "" || p.Detail == "" || p.OK != (p.Reason == pair.ReasonNone) {
					t.Errorf("precondition %+v", p)
				}
			}
			if len(got) != len(test.want) {
				t.Fatalf("got %v, want %v", got, test.want)
			}
			for i := range got {
				if got[i] != test.want[i] {
					t.Errorf("got %v, want %v", got, test.want)
				}
			}
			if v.OK() != (len(got) == 0) || v.Ready() != test.ready {
				t.Errorf("OK %t, ready %t", v.OK(), v.Ready())
			}
			if bad := v.Refusal(); (bad == nil) != v.OK() || bad != nil && bad.Reason != test.want[0] {
				t.Errorf("refusal %v", bad)
			}
		})
	}
}

// dropPending forgets what is pending, as if it had never been put into the log.
func (l *leader) dropPending() {
	l.t.Helper()
	if l.pending == nil {
		l.t.Fatal("nothing is pending")
	}
	l.pending = nil
	// Dropped would trigger a new decision.
	l.w.Pending = pair.Pending{}
}

func TestSwitchoverVerdict(t *testing.T) {
	for _, test := range []struct {
		name string
		to   func(l *leader)
		want pair.Reason
	}{
		{"may begin", func(*leader) {}, pair.ReasonNone},
		{"may begin while paused", func(l *leader) { l.applyCommand(pair.SetMode{Mode: pair.ModeManual}) }, pair.ReasonNone},
		{"may begin while exposed, if the mirror follows", func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}) }, pair.ReasonNone},
		{"primary is silent", func(l *leader) { l.at(3*time.Second + ms); l.sendReports("b") }, pair.ReasonPrimarySilent},
		{"mirror is silent", func(l *leader) { l.at(3*time.Second + ms); l.sendReports("a") }, pair.ReasonMirrorSilent},
		{"mirror does not follow", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.Following = false })
		}, pair.ReasonNotFollowing},
		{"mirror cannot be promoted", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.Promotable = false })
		}, pair.ReasonNotPromotable},
		{"another change", func(l *leader) { l.mustSubmit(pair.ForcedFailoverRequest{}) }, pair.ReasonProcedureUnderWay},
		{"restored", func(l *leader) { l.applyCommand(pair.Restore{Generation: 1}) }, pair.ReasonForming},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			test.to(l)
			wantRefusal(t, pair.SwitchoverVerdict(l.r, l.w, l.now).Refusal(), test.want)
			wantRefusal(t, l.submitRequest(pair.SwitchoverRequest{}), test.want)
		})
	}
	t.Run("to the primary, to an unknown host", func(t *testing.T) {
		l := armedLeader(t)
		wantRefusal(t, l.submitRequest(pair.SwitchoverRequest{Target: "a"}), pair.ReasonAlreadyPrimary)
		wantRefusal(t, l.submitRequest(pair.SwitchoverRequest{Target: "z"}), pair.ReasonBadSpec)
	})
}

// TestSilentHost checks that a stale report satisfies no precondition.
func TestSilentHost(t *testing.T) {
	for _, silent := range []pair.HostID{"a", "b"} {
		l := armedLeader(t)
		l.sendReports("a", "b")
		l.after(4 * time.Second)
		l.sendReports(l.r.Partner(silent))
		for _, v := range append(pair.Explain(l.r, l.w, l.now), pair.DrillVerdict(l.r, l.w, l.now)) {
			for _, p := range v.Preconditions {
				if p.OK && strings.HasPrefix(p.Detail, string(silent)+" ") {
					t.Errorf("%s is silent, and %q holds: %s", silent, p.Name, p.Detail)
				}
			}
		}
		if v := pair.DrillVerdict(l.r, l.w, l.now); !strings.Contains(v.String(), string(silent)+" has not reported for 4s (limit 3s)") {
			t.Errorf("a drill: %v", v)
		}
	}
}

func TestExplainAnswersForEachStage(t *testing.T) {
	for _, test := range []struct {
		name string
		l    func(t *testing.T) *leader
		want int
	}{
		{"forming", newLeader, 1},
		{"ready", armedLeader, 3},
		{"restored", func(t *testing.T) *leader { l := armedLeader(t); l.applyCommand(pair.Restore{Generation: 1}); return l }, 1},
		{"removed", func(t *testing.T) *leader { l := newLeader(t); l.mustSubmit(pair.RemoveRequest{}); return l }, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := test.l(t)
			got := pair.Explain(l.r, l.w, l.now)
			if len(got) != test.want {
				t.Errorf("got %d verdicts, want %d", len(got), test.want)
			}
			for _, v := range got {
				if v.Question == "" || v.String() == "" || len(v.Preconditions) == 0 {
					t.Errorf("verdict %+v", v)
				}
			}
		})
	}
}

func TestSeenOf(t *testing.T) {
	l := armedLeader(t)
	l.at(700 * ms)
	if r, ago, hasReport := l.w.SeenOf(l.r, "b", l.now); !hasReport || ago != 700*ms || r.Host != "b" {
		t.Errorf("got %v, %v, %v", r.Host, ago, hasReport)
	}
	if _, _, hasReport := l.w.SeenOf(l.r, "z", l.now); hasReport {
		t.Error("an unknown host has reported")
	}
}

// TestServeIn checks that the verdict includes the mirror's expected time to serve.
func TestServeIn(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("b", func(r *pair.Report) { r.Engine.ServeIn = 27200 * time.Millisecond })
	for _, ask := range []func(pair.Record, pair.Watch, pair.Instant) pair.Verdict{
		pair.FailoverVerdict, pair.SwitchoverVerdict,
	} {
		want := "b can be promoted, would serve in about 27s"
		v := ask(l.r, l.w, l.now)
		if !slices.ContainsFunc(v.Preconditions, func(c pair.Precondition) bool { return c.Detail == want }) {
			t.Errorf("%q is not in %+v", want, v)
		}
	}
}

func TestVerdictsSayWhy(t *testing.T) {
	bounded := func(r *pair.Report) { r.Engine.LossBound = time.Second }
	forceOverSpare := func(l *leader, c func(*leader)) {
		l.after(time.Minute)
		l.reportCutOff("b", holding(1, 10))
		c(l)
		l.applyCommand(startOf(pair.KindForced, pair.StepWithhold, "b"))
	}
	for want, change := range map[string]func(*leader){
		"unless a confirms that it stopped": func(l *leader) { l.sendReport("b", bounded) },
		"a stepped down in epoch 1":         func(l *leader) { l.sendReport("b", bounded); l.sendReport("a", steppedDown) },
		"an operator accepted the loss": func(l *leader) {
			l.sendReport("b", bounded)
			l.applyCommand(startOf(pair.KindForced, pair.StepWithhold, "b"))
		},
		"has not checked its database": func(l *leader) { l.sendReport("b", afterPowerLoss, func(r *pair.Report) { r.Starting = true }) },
		"c has commits that b lacks":   func(l *leader) { forceOverSpare(l, func(l *leader) { l.reportCutOff("c", holding(1, 20)) }) },
		"c has not reported yet what it holds": func(l *leader) {
			forceOverSpare(l, func(l *leader) { l.startTerm(); l.reportCutOff("b", holding(1, 10)) })
		},
	} {
		l := leaderWithSpare(t, "c")
		l.wait = true
		change(l)
		v := pair.FailoverVerdict(l.r, l.w, l.now)
		if !slices.ContainsFunc(v.Preconditions, func(p pair.Precondition) bool { return strings.Contains(p.Detail, want) }) {
			t.Errorf("got %+v, want %q", v.Preconditions, want)
		}
	}
}

func TestFailedCheckDoesNotRuleOutAFailover(t *testing.T) {
	l := armedLeader(t)
	e := pair.EstimateOf(l.r, l.w, l.now, &pair.Precondition{Reason: pair.ReasonCheckFailed, Detail: "no slot"})
	if !strings.Contains(e.Outage.Open, "would be attempted") || e.Outage.AtLeast == 0 {
		t.Errorf("got %+v", e.Outage)
	}
}

func TestWatchedInstanceFormsNoPair(t *testing.T) {
	l := newLeader(t)
	l.sendReport("b", func(r *pair.Report) { r.Engine.Watched = true })
	l.sendReports("a")
	if bad := pair.FormVerdict(l.r, l.w, l.now).Refusal(); bad == nil || !strings.Contains(bad.Detail, "is only watched") {
		t.Errorf("got %v", bad)
	}
}
