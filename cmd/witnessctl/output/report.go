package output

import "github.com/witnessd/witnessd/proto/view/incident"

type (
	// DrillReport is the output of report: the drills, undrilled pairs and real outages of a period.
	DrillReport = incident.DrillReport
	// DrillResult holds the measurements of one drill.
	DrillResult = incident.DrillResult
	// Incident is a failover, or an outage without one, as the event at its end records it.
	Incident = incident.Incident
)

// The kinds of incidents.
const (
	IncidentFailover        = incident.Failover
	IncidentForced          = incident.Forced
	IncidentOutage          = incident.Outage
	IncidentDrill           = incident.Drill
	IncidentBreakGlass      = incident.BreakGlass
	IncidentForcedPromotion = incident.ForcedPromotion
	IncidentSiteFailover    = incident.SiteFailover
)
