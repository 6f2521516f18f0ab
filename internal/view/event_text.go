package view

import (
	"cmp"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file reads and rewords the text of stored events. Nodes cannot do that: they must return an event as it was
// stored, or the history would differ from its earlier exports. Fix any other text where it is made.

// Cause is the text of an event for people. A call of Configure only proposes settings, and the protocol's terms give
// way to the manual's.
func Cause(e *witnessv1.Event) string {
	text := e.GetCause()
	switch e.GetKind() {
	case "CHANGE":
		if e.GetCall() == "Configure" && (e.GetOutcome() == "OK" || e.GetOutcome() == "STARTED") {
			return "Configure from " + e.GetFrom() + ": passed on to the hosts, which may refuse it"
		}
	case "MODE_CHANGED":
		if rest, paused := strings.CutPrefix(text, "mode is now manual"); paused {
			return "mode is now paused" + rest
		}
	case "EXPOSED":
		return strings.Replace(text, " serves alone: ", " runs without a synchronous standby: ", 1)
	case "PRIMARY_DOWN":
		return strings.Replace(text, "; no failover: pair is exposed: ", "; no failover, because ", 1)
	case "PROMOTED", "REINSTATED", "REMOVED", "WOULD_FAIL_OVER", "PROCEDURE_STEPPED", "PROCEDURE_DONE",
		"PROCEDURE_FAILED", "DRILL_STEPPED", "DRILL_FAILED", "CAMPAIGN_FAILED":
		return replaceProtocolTerms(text)
	}
	return text // Other kinds may quote a user's reason, a setting or the output of a script.
}

// IncidentDetail is the text of the event that ended an incident, without the incident's kind for a break glass.
func IncidentDetail(i Incident) string {
	return replaceProtocolTerms(strings.TrimPrefix(i.Detail, BreakGlass+": "))
}

// replaceProtocolTerms leaves a user's reason, and whatever follows it, as it is.
func replaceProtocolTerms(text string) string {
	end := len(text)
	for _, beforeReason := range []string{"canceled by ", " is drained (", " replaced by replica "} {
		if i := strings.Index(text[:end], beforeReason); i >= 0 {
			end = i
		}
	}
	return strings.NewReplacer(
		" released epoch ", " stepped down in epoch ",
		" was released and ", " was ended by its primary and ",
		" was released while ", " was ended by its primary while ",
		"step release", "step demote",
		": release (", ": demote (",
		"right is sole", "pair is exposed",
		"right is leased", "replication is synchronous",
		" (right: sole)", "",
	).Replace(text[:end]) + text[end:]
}

// CutImpact returns the part of an event's text that states downtime and loss, or "".
func CutImpact(text string) string {
	if i := strings.Index(text, "clients were "); i >= 0 {
		return text[i:]
	}
	return ""
}

// EventProcedure returns the kind of an event's procedure.
func EventProcedure(e *witnessv1.Event) witnessv1.ProcedureKind {
	if kind := e.GetProcedureKind(); kind != witnessv1.ProcedureKind_PROCEDURE_KIND_UNSPECIFIED {
		return kind
	}
	return witnessv1.ProcedureKind(protocol.StoredProcedureKind(e.GetKind(), e.GetCause()))
}

// EventReason returns an event's reason code, or "". Early releases stored only the text.
func EventReason(e *witnessv1.Event) string {
	if e.GetKind() == "PROMOTED" && strings.Contains(e.GetCause(), "released epoch") {
		return cmp.Or(e.GetReason(), "EPOCH_RELEASED")
	}
	return e.GetReason()
}
