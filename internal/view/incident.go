package view

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// IncidentsOf extracts the incidents from events, in order. If a failover timed out and later succeeded, the last
// event counts. A later rejoin confirms or corrects the loss.
func IncidentsOf(events []*witnessv1.Event) []Incident {
	list := []Incident{}
	byProcedure := map[string]int{}
	for _, e := range events {
		i, ok := incidentOf(e)
		switch at, again := byProcedure[i.Procedure]; {
		case !ok:
			reviseLoss(list, e)
		case again && i.Procedure != "":
			list[at] = i
		default:
			byProcedure[i.Procedure] = len(list)
			list = append(list, i)
		}
	}
	return list
}

// reviseLoss applies the event of a rejoin, which repeats the figures of the incident that it concerns.
func reviseLoss(list []Incident, e *witnessv1.Event) {
	var revised Incident
	isRejoin := e.GetKind() == "COMMITS_SAVED" || e.GetKind() == "LOSS_CHECKED"
	if !isRejoin || json.Unmarshal([]byte(e.GetRequest()), &revised) != nil {
		return
	}
	for n, i := range slices.Backward(list) {
		if i.Pair == e.GetPairName() && i.Measured && i.OutageMs == revised.OutageMs {
			i.LossMs = revised.LossMs
			i.LossMore = revised.LossMore
			i.Unexamined = revised.Unexamined
			if i.LossMore {
				i.Detail = e.GetCause()
			}
			list[n] = i
			return
		}
	}
}

func incidentOf(e *witnessv1.Event) (Incident, bool) {
	var i Incident
	kind := incidentKind(e)
	if kind == "" {
		return i, false
	}
	i.Measured = json.Unmarshal([]byte(e.GetRequest()), &i) == nil && i.OutageMs > 0
	i.Pair, i.Ended, i.Kind, i.Host = e.GetPairName(), e.GetAt().AsTime(), kind, e.GetHost()
	i.Procedure = e.GetProcedure()
	i.Detail = e.GetCause()
	i.Event = e.GetSequence()
	return i, true
}

// incidentKind is empty for an event that ends no incident.
func incidentKind(e *witnessv1.Event) string {
	switch e.GetKind() {
	case "OUTAGE":
		return IncidentOutage
	case "BREAK_GLASS":
		return BreakGlass
	case drillDone, drillFailed:
		if d := parseDrillResult(e); d.Degree == "plug" && d.OutageMs > 0 {
			return Drill
		}
	case "PROCEDURE_DONE", "PROCEDURE_FAILED":
		for _, kind := range []string{
			IncidentFailover, Forced, ForcedPromotion, SiteFailover,
		} {
			if Kind(EventProcedure(e)) == kind && !OfDrill(e.GetProcedure()) {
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
func IncidentDowntime(i Incident) string {
	switch {
	case i.Kind == BreakGlass:
		return "not known"
	case !i.Measured:
		return "-"
	case i.OutageMore:
		return "at least " + exactDuration(i.OutageMs)
	default:
		return exactDuration(i.OutageMs)
	}
}

// EventImpact describes the downtime and data loss that an event records, or returns "".
func EventImpact(e *witnessv1.Event) string {
	var i Incident
	// Only the text has what a switchover has discarded.
	isSwitchover := EventProcedure(e) == witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER
	if isSwitchover || json.Unmarshal([]byte(e.GetRequest()), &i) != nil || i.OutageMs == 0 {
		return CutImpact(e.GetCause())
	}
	i.Measured = true
	if i.LossMs > 0 || i.LossMore {
		return e.GetCause() // only the text has the size of the loss
	}
	if i.Unexamined {
		return "clients were without a primary for " + IncidentDowntime(i) + "; no loss is known"
	}
	return "clients were without a primary for " + IncidentDowntime(i) + " and lost no logged commit"
}
