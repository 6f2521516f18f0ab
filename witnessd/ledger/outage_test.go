package ledger

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestIncidents: failovers and outages are kept with their measurements, and switchovers are excluded. While a
// node runs an older release, the measurements stay out of the hash chain, which must be the same on that node.
func TestIncidents(t *testing.T) {
	n := newNode(t)
	n.applyEntry(EncodeRaise(levelDrills))
	n.createReadyPair("id", "books")
	moves := func(procedure string, to pair.HostID) {
		n.mustApply("id", pair.Promote{To: to, Procedure: procedure, Impact: &pair.Impact{Outage: 3 * time.Second}})
		n.mustApply("id", pair.EndProcedure{ID: procedure, Done: true})
	}
	moves("old", "beta")
	n.applyEntry(EncodeRaise(levelOutages))
	moves("new", "alpha")
	n.mustApply("id", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "planned", Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 3, Target: "beta"}})
	moves("planned", "beta")
	n.mustApply("id", pair.Note{Kind: pair.FactOutage, Impact: &pair.Impact{Outage: 5500 * time.Millisecond}})

	l := restoreFrom(t, n.snapshotBytes())
	events := l.Events(EventFilter{Incidents: true})
	if len(events) != 3 || events[0].Asked.Request != "" ||
		!strings.HasPrefix(events[1].Asked.Request, `{"kind":"failover","outage_ms":3`) ||
		!strings.HasPrefix(events[2].Asked.Request, `{"kind":"outage","outage_ms":5500,`) {
		t.Errorf("incidents: %+v", events)
	}
	if r, _ := l.Pair("id"); r.Cost.Outage != 5500*time.Millisecond || r.Cost.To != "beta" {
		t.Errorf("last cost: %+v", r.Cost)
	}

	n.mustApply("id", pair.Adopt{Epoch: 1_000_005, Primary: "alpha", Override: true})
	events = restoreFrom(t, n.snapshotBytes()).Events(EventFilter{Incidents: true, Lasting: true})
	if len(events) != 4 || events[3].Fact.Kind != pair.FactBreakGlass || events[3].Asked.Request != "" {
		t.Errorf("incidents after a break glass: %+v", events)
	}
}

// writeExamination logs a failover without a known loss, and the rejoin that confirms it.
func (n *node) writeExamination() {
	n.applyEntry(EncodeRaise(levelExaminations))
	n.createReadyPair("id-examined", "examined")
	n.mustApply("id-examined", pair.Promote{To: "beta", Procedure: "f1",
		Impact: &pair.Impact{Former: "alpha", FormerEpoch: 1}})
	n.mustApply("id-examined", pair.EndProcedure{ID: "f1", Done: true})
	n.mustApply("id-examined", pair.Note{Kind: pair.FactLossChecked, Host: "alpha"})
}

func TestExaminationIsStored(t *testing.T) {
	n := newNode(t)
	n.writeExamination()
	if r, _ := restoreFrom(t, n.snapshotBytes()).Pair("id-examined"); r.Cost.Former != "alpha" || !r.Cost.Examined {
		t.Errorf("cost %+v", r.Cost)
	}
	events := n.Events(EventFilter{})
	done, checked := events[len(events)-2], events[len(events)-1]
	if !strings.HasSuffix(done.Asked.Request, `"unexamined":true}`) || strings.Contains(checked.Asked.Request, "unexamined") {
		t.Errorf("figures of the failover: %s; of the rejoin: %s", done.Asked.Request, checked.Asked.Request)
	}
}
