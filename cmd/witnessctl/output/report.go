package output

import "github.com/witnessd/witnessd/internal/view"

type (
	// DrillReport is the output of report: the drills, undrilled pairs and real outages of a period.
	DrillReport = view.DrillReport
	// DrillResult holds the measurements of one drill.
	DrillResult = view.DrillResult
	// Incident is a failover, or an outage without one, as the event at its end records it.
	Incident = view.Incident
)

// The kinds of incidents.
const (
	IncidentFailover        = view.IncidentFailover
	IncidentForced          = view.Forced
	IncidentOutage          = view.IncidentOutage
	IncidentDrill           = view.Drill
	IncidentBreakGlass      = view.BreakGlass
	IncidentForcedPromotion = view.ForcedPromotion
	IncidentSiteFailover    = view.SiteFailover
)
