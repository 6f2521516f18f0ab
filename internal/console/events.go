package console

import (
	"slices"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// event is one line of the history.
type event struct {
	At, Kind, Cause, By string
	Class               string
	Incident            string // path of the incident page, if any
}

func (c *Console) newEvent(e *witnessv1.Event) event {
	row := event{
		At: c.formatInstant(e.GetAt().AsTime()), Kind: e.GetKind(), Cause: table.Clean(view.Cause(e)),
		By: table.Clean(e.GetBy()), Class: cssClass(view.EventStyle(e.GetKind())),
	}
	if e.GetKind() == "OUTAGE" { // it marks the end of one
		row.Class = cssClass(table.Plain)
	}
	if e.GetKind() == "PROMOTED" && e.GetProcedure() != "" {
		row.Incident = incidentPath(e.GetProcedure(), e.GetPairName())
	}
	return row
}

// eventRows formats events as they were recorded, newest first.
func (c *Console) eventRows(events []*witnessv1.Event) (rows []event) {
	for _, e := range slices.Backward(new(view.Changes).Merge(events...)) {
		rows = append(rows, c.newEvent(e))
	}
	return rows
}

// newTitledEvent formats an event with a title in place of its kind.
func (c *Console) newTitledEvent(e *witnessv1.Event) event {
	row := c.newEvent(e)
	row.Kind = eventTitle(e)
	return row
}

// summarizeEvents tells what happened to a pair, oldest first. It omits the audit records of calls and the witness's
// bookkeeping, and keeps the first of an event that repeats.
func (c *Console) summarizeEvents(events []*witnessv1.Event) (rows []event) {
	events = slices.DeleteFunc(slices.Clone(events), func(e *witnessv1.Event) bool {
		return slices.Contains([]string{
			"CHANGE", "CHANGE_REFUSED", "ANNOUNCED", "LONGEST_LEASE_LOWERED", "PROCEDURE_STEPPED", "DRILL_STEPPED", "HOOK_DONE",
		}, e.GetKind())
	})
	for _, e := range slices.CompactFunc(events, isRepetition) {
		rows = append(rows, c.newTitledEvent(e))
	}
	return rows
}

// isRepetition reports whether two events state the same. Two outages of the same length are still two.
func isRepetition(a, b *witnessv1.Event) bool {
	return a.GetKind() == b.GetKind() && a.GetKind() != "OUTAGE" && a.GetCause() == b.GetCause() &&
		a.GetEpoch() == b.GetEpoch() && a.GetBy() == b.GetBy()
}

func eventTitle(e *witnessv1.Event) string {
	switch e.GetKind() {
	case "ARMED":
		return "Ready to fail over"
	case "EXPOSED":
		return "No synchronous standby"
	case "FORMED", "PROMOTED", "REINSTATED", "ADOPTED":
		return e.GetHost() + " became primary"
	case "OUTAGE":
		return "Writes resumed"
	case "PROCEDURE_STARTED":
		return operationName(e) + " started"
	case "PROCEDURE_STEPPED":
		return operationName(e) + " continued"
	case "PROCEDURE_DONE":
		return operationName(e) + " finished"
	case "PROCEDURE_FAILED":
		return operationName(e) + " failed"
	case "REPLICA_SET":
		return "Replica added or changed"
	case "CONFIGURATION_SHARED":
		return "Settings sent to the hosts"
	case "CONFIGURATION_KEPT":
		return "Settings applied"
	case "CONFIGURATION_TAKEN_BACK":
		return "Settings rolled back"
	default:
		return capitalize(e.GetKind())
	}
}

func operationName(e *witnessv1.Event) string {
	if kind := view.EventProcedure(e); kind != witnessv1.ProcedureKind_PROCEDURE_KIND_UNSPECIFIED {
		return capitalize(view.Kind(kind))
	}
	return "Operation"
}
