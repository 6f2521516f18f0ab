package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func startOf(kind pair.ProcedureKind, step pair.ProcedureStep, target pair.HostID) pair.StartProcedure {
	return pair.StartProcedure{Procedure: pair.Procedure{
		ID: "x", Kind: kind, Step: step, Epoch: 1, Target: target, Timeout: time.Minute, AcceptLoss: true,
	}}
}

// TestLogRefuses has commands that no leader proposes in that state. Apply is the last guard, on every node.
func TestLogRefuses(t *testing.T) {
	member := func(h pair.HostID) pair.Member { return pair.Member{Host: h, Instance: "db"} }
	create := func(change func(*pair.Create)) pair.Create { c := createCommand(); change(&c); return c }
	addC := pair.SetReplica{Replica: pair.Replica{Member: member("c"), Spare: true}}
	withC := applied(soleRecord(), addC)
	busy := applied(withC, startOf(pair.KindSwitchover, pair.StepRelease, "b"))
	promotingC := applied(withC, startOf(pair.KindForcedReplica, pair.StepRelease, "c"))
	withoutC := promotingC
	withoutC.Replicas = nil
	drill := pair.StartDrill{Drill: pair.Drill{ID: "d", Epoch: 1, Home: "a", Writer: "b"}}
	const underWay, badSpec = pair.ReasonProcedureUnderWay, pair.ReasonBadSpec
	for name, tt := range map[string]struct {
		to   pair.Record
		body pair.Body
		want pair.Reason
	}{
		"invalid host":              {emptyRecord(), create(func(c *pair.Create) { c.Members[1].Host = "b c" }), badSpec},
		"strict from the start":     {emptyRecord(), create(func(c *pair.Create) { c.Policy.Strict = true }), badSpec},
		"no mode":                   {emptyRecord(), create(func(c *pair.Create) { c.Mode = 0 }), badSpec},
		"drill while forming":       {formingRecord(), drill, pair.ReasonForming},
		"drill in a procedure":      {busy, drill, underWay},
		"second drill":              {applied(leasedRecord(), drill), drill, pair.ReasonDrillUnderWay},
		"drill of an earlier epoch": {applied(leasedRecord(), pair.Reinstate{}), drill, pair.ReasonStaleEpoch},
		"step without a drill":      {leasedRecord(), pair.StepDrill{ID: "d"}, pair.ReasonNoDrill},
		"end of another drill":      {applied(leasedRecord(), drill), pair.EndDrill{ID: "e"}, pair.ReasonNoDrill},
		"replica as a new mirror":   {withC, pair.ReplaceMirror{Member: member("c")}, badSpec},
		"replica in a procedure":    {busy, addC, underWay},
		"removal in a procedure":    {busy, pair.RemoveReplica{Host: "c"}, underWay},
		"removal while restored":    {restoredRecord(), pair.RemoveReplica{Host: "c"}, pair.ReasonForming},
		"exchange while restored":   {restoredRecord(), pair.ExchangeMirror{Host: "c"}, pair.ReasonForming},
		"exchange in a procedure":   {busy, pair.ExchangeMirror{Host: "c"}, underWay},
		"exchange with a stranger":  {withC, pair.ExchangeMirror{Host: "d"}, badSpec},
		"exchange while armed":      {applied(withC, pair.Arm{Host: "a"}), pair.ExchangeMirror{Host: "c"}, pair.ReasonRightSole},
		"promoted replica has left": {withoutC, pair.PromoteReplica{To: "c", Mirror: "b"}, badSpec},
		"replica as its own mirror": {promotingC, pair.PromoteReplica{To: "c", Mirror: "c"}, badSpec},
		"break glass of a stranger": {leasedRecord(), pair.Adopt{Override: true, Epoch: 9, Primary: "d"}, pair.ReasonStaleRevision},
		"the same rule twice":       {soleRecord(), pair.Share{Logins: []string{"host all", "host all"}}, badSpec},
		"settling without a change": {soleRecord(), pair.SettleShared{Keep: true}, badSpec},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := tt.to.Apply(pair.Command{Pair: "p1", Revision: tt.to.Revision, Term: 1, Body: tt.body}, 1)
			wantRefusal(t, asRefusal(err), tt.want)
		})
	}
}

// TestFactsNameTheChange has texts that Apply stores, and which must therefore never change.
func TestFactsNameTheChange(t *testing.T) {
	drills := pair.DefaultPolicy()
	drills.Drills = pair.Window{Degree: pair.DegreePlug, Day: 1, From: 60, To: 120}
	shared := applied(soleRecord(), pair.Share{Settings: []pair.Setting{{Name: "work_mem", Value: "1MB"}}, Logins: []string{"old"}})
	postgres := applied(leasedRecord(), pair.Announce{Member: pair.Member{Host: "b", Instance: "db", Engine: "postgres"}})
	for want, tt := range map[string]struct {
		to   pair.Record
		body pair.Body
	}{
		"mode is now manual: patching": {soleRecord(), pair.SetMode{Mode: pair.ModeManual, Pause: pair.Pause{Reason: "patching"}}},
		", drills off":                 {applied(soleRecord(), pair.SetPolicy{Policy: drills}), pair.SetPolicy{Policy: pair.DefaultPolicy()}},
		"work_mem as each host has it, with login rule new, without login rule old": {
			applied(shared, pair.SettleShared{Keep: true}), pair.Share{Logins: []string{"new"}},
		},
		"(7 bytes of log)": {
			applied(postgres, pair.Promote{To: "b", Procedure: "f", Impact: &pair.Impact{LossMore: true, Log: 7}}),
			pair.EndProcedure{ID: "f", Done: true},
		},
		"saved": {soleRecord(), pair.Note{Kind: pair.FactCommitsSaved, Cause: "saved", Impact: &pair.Impact{LossMore: true}}},
	} {
		_, facts, err := tt.to.Apply(pair.Command{Pair: "p1", Revision: tt.to.Revision, Term: 1, Body: tt.body}, 1)
		if err != nil || !strings.Contains(facts[0].Cause, want) {
			t.Errorf("got %+v, %v; want %q", facts, err, want)
		}
	}
}

func TestRequestsThatNameTheWrongThing(t *testing.T) {
	l := armedLeader(t)
	wantRefusal(t, l.submitRequest(pair.DrillRequest{}), pair.ReasonBadSpec)
	wantRefusal(t, l.submitRequest(pair.ForcedFailoverRequest{Target: "z"}), pair.ReasonBadSpec)
	if c := pair.RankCopies(l.r, l.w, l.now).Find("z"); c.Promotable || c.Complete {
		t.Errorf("a stranger is ranked as %+v", c)
	}
}

func TestCheckModeChange(t *testing.T) {
	l := armedLeader(t)
	wantRefusal(t, pair.CheckModeChange(l.r, l.w, l.now), pair.ReasonNone)
	l.mustSubmit(pair.SwitchoverRequest{})
	wantRefusal(t, pair.CheckModeChange(l.r, l.w, l.now), pair.ReasonProcedureUnderWay)
	wantRefusal(t, pair.CheckModeChange(removedRecord(), l.w, l.now), pair.ReasonRemoved)
}

func TestDryRunNeedsTheMirror(t *testing.T) {
	l := armedLeader(t)
	l.after(time.Minute)
	_, bad := pair.PlanForcedPromotion(l.r, l.w, "b", l.now)
	wantRefusal(t, bad, pair.ReasonMirrorSilent)
	l.sendReport("b", refusingStart)
	_, bad = pair.PlanForcedPromotion(l.r, l.w, "b", l.now)
	wantRefusal(t, bad, pair.ReasonNotPromotable)
}

// The primary may have released its commits after its last report, so waiting commits prove nothing for a promotion.
func TestDryRunOfPausedPair(t *testing.T) {
	l := armedLeader(t)
	l.pauseSynchronous()
	if plan, _ := pair.PlanForcedPromotion(l.r, l.w, "b", l.now); !plan.Impact.LossMore {
		t.Errorf("the dry run states %+v", plan.Impact)
	}
}

func TestUnknownEventPanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the event was ignored")
		}
	}()
	l := armedLeader(t)
	pair.Step(l.r, l.w, struct{ pair.Tick }{}, l.now)
}
