package view

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Events returns the header of an event list, with a note if the list is empty.
func (v View) Events(a *witnessv1.ListEventsResponse) string {
	text := v.renderHeader(a.GetAsOf()) + "\n"
	if len(a.GetEvents()) == 0 {
		text += "no events\n"
	}
	return text
}

// minCauseWidth is the width that a cause needs to fit next to the other columns.
const minCauseWidth = 60

// Event formats one event. Column widths are fixed, so that streamed events line up. On a narrow screen the cause
// goes on the next line.
func (v View) Event(e *witnessv1.Event) string {
	cause := Cause(e) + requestSubjects(e.GetRequest())
	switch {
	case e.GetBy() != "" && e.GetFrom() != "" && e.GetCall() == "": // see Changes
		cause += " (requested by " + e.GetBy() + " from " + e.GetFrom() + ")"
	case e.GetBy() != "":
		cause += " (requested by " + e.GetBy() + ")"
	}
	// the event belongs to no pair.
	name := "(the witness)"
	epoch := ""
	if e.GetPairName() != "" {
		name = e.GetPairName()
		epoch = fmt.Sprint("epoch ", e.GetEpoch())
	}
	at := v.formatTime(e.GetAt()) + "  "
	facts := table.Clean(fmt.Sprintf("%s#%-6d %-16s %-11s %-22s ", at, e.GetSequence(), name, epoch, e.GetKind()))
	indent := len(facts)
	if v.Screen.Width > 0 && v.Screen.Width < indent+minCauseWidth {
		indent = len(at)
		facts = strings.TrimRight(facts, " ") + "\n" + strings.Repeat(" ", indent)
	}
	text := facts + table.Wrap(cause, v.Screen.Width, strings.Repeat(" ", indent))
	return v.Screen.Paint(text, EventStyle(e.GetKind()))
}

// requestSubjects extracts the host, node and certificate serial from an audited request. The request is untrusted and
// may be truncated, so only valid names are shown; -o json has the rest.
func requestSubjects(request string) string {
	d := json.NewDecoder(strings.NewReader(request))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return ""
	}
	var b strings.Builder
	for d.More() {
		key, err := d.Token()
		var value any
		if err != nil || d.Decode(&value) != nil {
			break
		}
		field, _ := key.(string)
		text, _ := value.(string)
		if slices.Contains([]string{"host", "id", "to", "serial"}, field) && protocol.CheckName(field, text) == nil {
			b.WriteString(", " + field + " " + text)
		}
	}
	return b.String()
}

// EventStyle makes a change of primary, a move of a vote and a failure stand out.
func EventStyle(kind string) table.Style {
	switch kind {
	case "PROMOTED", "REINSTATED", "ADOPTED", "CLUSTER_VOTE_MOVED", "CLUSTER_FORCED":
		return table.Strong
	case "EXPOSED", "WOULD_FAIL_OVER", "TARGET_AT_RISK", "MODE_CHANGED", "CHANGE_REFUSED", "SITE_DISARMED",
		"COMMITS_SAVED":
		return table.Warn
	case "PROCEDURE_FAILED", drillFailed, "DUPLICATE_HOST", "BREAK_GLASS",
		"DECISIONS_SUSPENDED", "RESTORED", "HOOK_FAILED", "TARGET_MISSED",
		"CAMPAIGN_FAILED", "OUTAGE", "PRIMARY_DOWN", "CLUSTER_NO_VOTE":
		return table.Bad
	default:
		return table.Plain
	}
}
