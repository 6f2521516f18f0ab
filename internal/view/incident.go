package view

import (
	"encoding/json"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// The kinds of incidents.
const (
	IncidentFailover = "failover"
	IncidentForced   = "forced failover"
	IncidentOutage   = "outage" // the primary recovered without a failover
	IncidentDrill    = "drill"  // a failover that a drill has caused
	// IncidentBreakGlass has no figures: it happened while the witness was unreachable.
	IncidentBreakGlass = "break glass"
)

// Incident is a failover, or an outage without one, as the event at its end records it.
type Incident struct {
	Pair      string    `json:"pair"`
	Ended     time.Time `json:"ended"`
	Kind      string    `json:"kind"`
	Host      string    `json:"host"`      // the primary afterwards
	Procedure string    `json:"procedure"` // empty: an outage or a break glass
	Detail    string    `json:"detail"`
	Event     uint64    `json:"event"`

	// Measured is set if the event has the figures below. They are missing for a failed failover, and for events
	// recorded while a node ran an earlier release.
	Measured   bool  `json:"measured"`
	OutageMs   int64 `json:"outage_ms"`
	OutageMore bool  `json:"outage_more"`
	LossMs     int64 `json:"loss_ms"`
	LossMore   bool  `json:"loss_more"`
	RTOMs      int64 `json:"rto_ms"`
	RPOMs      int64 `json:"rpo_ms"`
}

// Missed reports whether the incident is known to have cost more than a target.
func (i Incident) Missed() bool { return i.OutageMs > i.RTOMs || i.LossMs > i.RPOMs }

// Result compares the incident with its targets: met, missed, or not known.
func (i Incident) Result() string {
	switch {
	case i.Missed():
		return "missed"
	case !i.Measured || i.OutageMore || i.LossMore:
		return "not known"
	default:
		return "met"
	}
}

// IncidentsOf extracts the incidents from events, in order. If a failover timed out and later succeeded, the last
// event counts.
func IncidentsOf(events []*witnessv1.Event) []Incident {
	list, byProcedure := []Incident{}, map[string]int{}
	for _, e := range events {
		i, ok := incidentOf(e)
		switch at, again := byProcedure[i.Procedure]; {
		case !ok:
		case again && i.Procedure != "":
			list[at] = i
		default:
			byProcedure[i.Procedure] = len(list)
			list = append(list, i)
		}
	}
	return list
}

func incidentOf(e *witnessv1.Event) (Incident, bool) {
	var i Incident
	kind := incidentKind(e)
	if kind == "" {
		return i, false
	}
	i.Measured = json.Unmarshal([]byte(e.GetRequest()), &i) == nil && i.OutageMs > 0
	i.Pair, i.Ended, i.Kind, i.Host = e.GetPairName(), e.GetAt().AsTime(), kind, e.GetHost()
	i.Procedure, i.Detail, i.Event = e.GetProcedure(), e.GetCause(), e.GetSequence()
	return i, true
}

// incidentKind is empty for an event that ends no incident. Stored events name the kind of their procedure only at the
// start of their text.
func incidentKind(e *witnessv1.Event) string {
	switch e.GetKind() {
	case "OUTAGE":
		return IncidentOutage
	case "BREAK_GLASS":
		return IncidentBreakGlass
	case drillDone, drillFailed:
		if d := parseDrillResult(e); d.Degree == "plug" && d.OutageMs > 0 {
			return IncidentDrill
		}
	case "PROCEDURE_DONE", "PROCEDURE_FAILED":
		for _, kind := range []string{IncidentFailover, IncidentForced} {
			if strings.HasPrefix(e.GetCause(), kind) && !OfDrill(e.GetProcedure()) {
				return kind
			}
		}
	}
	return ""
}

// OfDrill reports whether a procedure's id is that of a drill, or of one of its changes of primary.
func OfDrill(procedure string) bool { return strings.HasPrefix(procedure, "drill-") }

// exactDuration prints a measured outage as the history does.
func exactDuration(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).Round(10 * time.Millisecond).String()
}

// IncidentDowntime formats an incident's write downtime.
func (i Incident) IncidentDowntime() string {
	switch {
	case i.Kind == IncidentBreakGlass:
		return "not known"
	case !i.Measured:
		return "-"
	case i.OutageMore:
		return "at least " + exactDuration(i.OutageMs)
	default:
		return exactDuration(i.OutageMs)
	}
}
