package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestPredict checks the prediction for each combination of loss and prior state. The simulation in test/sim/protocol
// compares predictions with actual outcomes.
func TestPredict(t *testing.T) {
	lost := func(hosts ...pair.HostID) pair.Lost {
		l := pair.Lost{Hosts: map[pair.HostID]bool{}}
		for _, h := range hosts {
			l.Hosts[h] = true
		}
		return l
	}
	noLeader, witness, mirrorWitness, primaryWitness := lost("a"), lost(), lost("b"), lost("a")
	noLeader.Leader, witness.Witness, mirrorWitness.Witness, primaryWitness.Witness = true, true, true, true
	sole := func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}); l.sendReports("a", "b") }
	paused := func(l *leader) { l.applyCommand(pair.SetMode{Mode: pair.ModeManual}); l.sendReports("a", "b") }
	as := func(*leader) {}
	for _, test := range []struct {
		name   string
		before func(*leader)
		loss   pair.Lost
		fate   pair.Fate
		reason pair.Reason
		detail string // a substring
		outage time.Duration
	}{
		{"nothing of it", as, lost("c"), pair.FateServes, "", "", 0},
		{"the primary", as, lost("a"), pair.FateMoves, "", "", 3500 * ms},
		{"the primary and the leader", as, noLeader, pair.FateMoves, "", "", 4200 * ms},
		{"the primary of a mirror that has much to apply", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.ServeIn = time.Minute })
		}, lost("a"), pair.FateMoves, "", "", 60500 * ms},
		{"the mirror", as, lost("b"), pair.FateServes, "", "commits wait for 2s, then a runs without a mirror", 0},
		{"both hosts", as, lost("a", "b"), pair.FateDown, pair.ReasonHostsLost, "both", 0},
		{"the witness", as, witness, pair.FateServes, "", "b grants the leases", 0},
		{"the witness and the primary", as, primaryWitness, pair.FateDown, pair.ReasonWitnessLost, "too few nodes", 0},
		{"the witness and the mirror", as, mirrorWitness, pair.FateDown, pair.ReasonWitnessLost, "loses both", 0},
		{"the witness, while the hosts do not reach each other", func(l *leader) {
			l.sendReport("a", func(r *pair.Report) { r.HearsPartner = false })
		}, witness, pair.FateDown, pair.ReasonWitnessLost, "loses both", 0},
		{"the witness and the mirror of an exposed primary", sole, mirrorWitness, pair.FateServes, "", "a mirror", 0},
		{"an exposed primary", sole, lost("a"), pair.FateDown, pair.ReasonExposed, "may lack", 0},
		{"the witness and an exposed primary", sole, primaryWitness, pair.FateDown, pair.ReasonExposed, "may lack", 0},
		{"a paused primary", paused, lost("a"), pair.FateDown, pair.ReasonNotAutomatic, "paused", 0},
		{"the mirror of a paused primary", paused, lost("b"), pair.FateServes, "", "a mirror", 0},
		{"the primary of a mirror that cannot be promoted", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.Promotable, r.Engine.NotPromotable = false, "it is a clone" })
		}, lost("a"), pair.FateDown, pair.ReasonNotPromotable, "it is a clone", 0},
		{"the primary of a mirror that may have been reverted", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.OnlyMarksChecked, r.Engine.Following = true, false })
		}, lost("a"), pair.FateUnknown, pair.ReasonNotFollowing, "since it restarted", 0},
		{"the primary of a mirror whose report is late", func(l *leader) {
			l.after(2500 * ms)
			l.sendReports("a")
		}, lost("a"), pair.FateUnknown, pair.ReasonMirrorSilent, "b reported 2.5s ago", 0},
		{"the primary of a restarted mirror that replicates", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.OnlyMarksChecked = true })
		}, lost("a"), pair.FateMoves, "", "", 3500 * ms},
		{"nothing, and the primary was not reporting lately", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.after(time.Minute)
			l.sendReports("b")
		}, lost(), pair.FateUnknown, pair.ReasonPrimarySilent, "has not reported for 1m0s", 0},
		{"the primary, in the middle of a switchover", func(l *leader) { l.mustSubmit(pair.SwitchoverRequest{}) }, lost("a"),
			pair.FateUnknown, pair.ReasonProcedureUnderWay, "switchover", 0},
		{"nothing, and the primary's database does not start", func(l *leader) {
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Complaint = false, "no space left" })
		}, lost(), pair.FateUnknown, pair.ReasonNotServing, "no space left", 0},
		{"nothing, and the primary's host is shutting down", func(l *leader) {
			l.sendReport("a", func(r *pair.Report) { r.ShuttingDown = true })
		}, lost(), pair.FateUnknown, pair.ReasonNotServing, "a is shutting down", 0},
		{"the witness, and the mirror's host is shutting down", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.ShuttingDown = true })
		}, pair.Lost{Witness: true}, pair.FateDown, pair.ReasonWitnessLost, "loses both sources", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			test.before(l)
			got := pair.Predict(l.r, l.w, l.now, test.loss)
			if got.Fate != test.fate || got.Reason != test.reason || got.Outage != test.outage ||
				!strings.Contains(got.Detail, test.detail) || test.detail == "" && got.Detail != "" {
				t.Errorf("%+v, want %d, %q, %v, %q", got, test.fate, test.reason, test.outage, test.detail)
			}
		})
	}
	if p := pair.Predict(newLeader(t).r, pair.Watch{}, 0, lost("a")); p.Fate != pair.FateUnknown {
		t.Errorf("of a pair that is forming: %+v", p)
	}
	restored := newLeader(t).r
	restored.Stage = pair.StageRestored
	if p := pair.Predict(restored, pair.Watch{}, 0, lost("a", "b")); p.Fate != pair.FateUnknown {
		t.Errorf("of a restored pair, whose primary may be a third host: %+v", p)
	}
}

func TestFailoverIsAnInterruption(t *testing.T) {
	l := armedLeader(t)
	if p := pair.PredictUninterrupted(l.r, l.w, l.now, pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}); p.Fate != pair.FateDown {
		t.Errorf("without the primary: %+v", p)
	}
	l.requestLease("a")
	l.after(2 * time.Second)
	l.reportNoPromise("b")
	l.after(2 * time.Second)
	if p := pair.PredictUninterrupted(l.r, l.w, l.now, pair.Lost{}); p.Fate != pair.FateDown || p.Reason != pair.ReasonPrimarySilent {
		t.Errorf("with an unreachable primary: %+v", p)
	}
}
