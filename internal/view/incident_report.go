package view

import "time"

// This file describes drills, failovers and outages for reports and screens. witnessctl prints these types as
// JSON, so their fields may be added to, but are never renamed or removed.

// DrillReport is the output of report: the drills, undrilled pairs and real outages of a period.
type DrillReport struct {
	From       time.Time     `json:"from"`
	Until      time.Time     `json:"until"`
	Drills     []DrillResult `json:"drills"`
	NotDrilled []string      `json:"not_drilled"` // pairs without a completed drill
	// Outages are the unplanned failovers and outages.
	Outages []Incident `json:"outages"`
}

// DrillResult holds the measurements of one drill.
type DrillResult struct {
	Pair   string    `json:"pair"`
	Ended  time.Time `json:"ended"`
	Result string    `json:"result"` // met, missed, rows lost, not finished
	By     string    `json:"by"`     // empty for a scheduled drill
	Detail string    `json:"detail"`
	Event  uint64    `json:"event"`
	Hash   string    `json:"hash"` // of the event, in the chain

	Degree   string `json:"degree"`
	Reason   string `json:"reason"`    // reason code if the drill was aborted
	OutageMs int64  `json:"outage_ms"` // when the mirror took over
	HomeMs   int64  `json:"home_outage_ms"`
	Rows     int64  `json:"rows"`
	Lost     int64  `json:"lost"`
	Twice    int64  `json:"twice"`
	LossMs   int64  `json:"loss_ms"`
	RTOMs    int64  `json:"rto_ms"`
	RPOMs    int64  `json:"rpo_ms"`
	RTOMet   bool   `json:"rto_met"`
	RPOMet   bool   `json:"rpo_met"`
}

// The kinds of incidents.
const (
	IncidentFailover = "failover"
	Forced           = "forced failover"
	IncidentOutage   = "outage" // the primary recovered without a failover
	Drill            = "drill"  // a failover that a drill has caused
	// BreakGlass has no figures: it happened while the witness was unreachable.
	BreakGlass = "break glass"
	// ForcedPromotion is the promotion of a replica by an operator. Its loss is a lower bound.
	ForcedPromotion = "forced promotion"
	// SiteFailover is the automatic promotion of a replica. Its loss is an upper bound, or unknown.
	SiteFailover = "site failover"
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
	// Unexamined is set if no loss was known, but only the former primary's rejoin could confirm that.
	Unexamined bool `json:"unexamined,omitempty"`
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
