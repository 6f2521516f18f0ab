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
	halfway := (c.Kind == Undrain || c.Kind == SiteSwitch) && c.hasBegunIn(p)
	return c.At != 0 || (p.PausedAt > c.Started && !halfway)
}

func (c Campaign) hasBegunIn(p *Pair) bool {
	return p.Record.Last != nil && p.Record.Last.Procedure.Campaign == c.ID
}

// CheckSkipped refuses a pair that was paused between the scheduled time and its turn. A resume does not lift that,
// because the operator was told at the pause that the pair would be skipped.
func (c Campaign) CheckSkipped(p *Pair) *pair.Refusal {
	if c.At == 0 || c.hasBegunIn(p) || (p.Record.Mode == pair.ModeAutomatic && p.ResumedAt <= c.At) {
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonNotAutomatic, Do: "repeat the command",
		Detail: fmt.Sprintf("pair %s is skipped, because it was paused when this was due", p.Record.Name)}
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
	case !slices.ContainsFunc(s.Pairs, func(p Pair) bool { return c.CheckSkipped(&p) == nil }):
		return []Action{c.finishSkipped()}, false
	}
	return nil, true
}

// finishSkipped ends a scheduled campaign that has to skip all its pairs.
func (c Campaign) finishSkipped() Finish {
	why := &pair.Refusal{Reason: pair.ReasonNotAutomatic, Detail: "skipped, because of a pause at the scheduled time"}
	f := Finish{Outcome: Outcome{Reason: ReasonNotReady, Detail: why.Detail}}
	for _, step := range c.Steps[:min(len(c.Steps), maxLeftSteps)] {
		f.Left = append(f.Left, step.withRefusal(Left, why))
	}
	return f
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
