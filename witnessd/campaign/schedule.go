package campaign

import (
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// startTimeout is how late a scheduled campaign may begin. A witness that was down all night must not restart
	// databases in the morning.
	startTimeout = 10 * time.Minute
	// maxScheduleDays catches a mistyped year.
	maxScheduleDays = 90
	// maxScheduled leaves room for drains among the retained campaigns.
	maxScheduled = MaxRetained / 2
)

// IsScheduled reports whether the campaign has a start time and has not begun a step.
func (c Campaign) IsScheduled() bool {
	return c.At != 0 && c.UnderWay() && !slices.ContainsFunc(c.Steps, func(s Step) bool { return s.State != Waiting })
}

// IsEarly reports whether the campaign's start is still ahead at wall, in Unix milliseconds.
func (c Campaign) IsEarly(wall int64) bool { return wall < c.At && c.IsScheduled() }

// IsUnattendedIn reports whether the campaign's operator could not have known of a pair's pause. An undrain or a site
// switch that was not scheduled still completes a pair that it has begun, whose roles would otherwise stay halfway.
func (c Campaign) IsUnattendedIn(p *Pair) bool {
	last := p.Record.Last
	halfway := (c.Kind == Undrain || c.Kind == SiteSwitch) && last != nil && last.Procedure.Campaign == c.ID
	return c.At != 0 || p.PausedAt > c.Started && !halfway
}

// CheckSchedule returns why the campaign cannot be scheduled for c.At, or nil. A drain cannot, because it takes effect
// as soon as it is recorded, nor can a site failover, because the operator confirms the state of the moment.
func (c Campaign) CheckSchedule(wall int64) *pair.Refusal {
	switch {
	case c.Kind != Switchover && c.Kind != SiteSwitch && c.Kind != Restart:
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "only switchovers and restarts can be scheduled"}
	case c.At <= wall || c.At > wall+(maxScheduleDays*24*time.Hour).Milliseconds():
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: "check the date and the time zone",
			Detail: fmt.Sprintf("%s is not within the next %d days; the witness's clock shows %s",
				formatWall(c.At), maxScheduleDays, formatWall(wall))}
	}
	return nil
}

// CheckScheduleLimit refuses a scheduled campaign if too many others are waiting.
func (c Campaign) CheckScheduleLimit(all []Campaign) *pair.Refusal {
	waiting := 0
	for _, other := range all {
		if other.IsScheduled() {
			waiting++
		}
	}
	if c.At == 0 || waiting < maxScheduled {
		return nil
	}
	return &pair.Refusal{Reason: ReasonTooMany, Detail: fmt.Sprintf("%d campaigns are already scheduled", waiting),
		Do: "schedule many pairs together, with witnessctl fleet restart or fleet switchover"}
}

// DescribeStart returns the start time, if any, and the reason. The ledger's Apply stores it, so keep its wording.
func (c Campaign) DescribeStart() string {
	if c.At == 0 {
		return c.Reason
	}
	return "scheduled for " + formatWall(c.At) + " " + c.Why()
}

// awaitStart reports whether the campaign may take steps. It ends one that no longer can.
func (c Campaign) awaitStart(s FleetView) (_ []Action, due bool) {
	switch {
	case !c.IsScheduled():
		return nil, true
	case c.IsEarly(s.Wall):
		return nil, false
	case s.Wall > c.At+startTimeout.Milliseconds():
		return []Action{Finish{Outcome: Outcome{Reason: ReasonMissed, Detail: fmt.Sprintf(
			"it could not begin within %v of %s, and has changed nothing", startTimeout, formatWall(c.At))}}}, false
	case len(s.Pairs) == 0:
		return []Action{Finish{Outcome: Outcome{Reason: pair.ReasonRemoved, Detail: "none of its pairs is left"}}}, false
	}
	return nil, true
}

// finishIfServing ends a switchover once a current report shows its target accepting writes. The record is not enough:
// a failover may have promoted the target long ago.
func (c Campaign) finishIfServing(w Watch, s FleetView) []Action {
	for _, p := range s.Pairs {
		switch bad := checkServing(p, s.Now); {
		case !p.Watch.ReportsCurrent(p.Record, s.Now):
			return []Action{Refresh{Pair: p.Record.ID}}
		case bad != nil && s.Now.Sub(w.checkingSince) < readyTimeout:
			return nil
		case bad != nil:
			return []Action{Finish{Outcome: Outcome{Reason: ReasonNotReady, Detail: p.Record.Name + ": " + bad.Detail}}}
		}
	}
	return []Action{Finish{Outcome: Outcome{Done: true, Detail: c.whatWasDone()}}}
}

func formatWall(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05 UTC") }
