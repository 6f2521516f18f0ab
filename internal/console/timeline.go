package console

import (
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxTimelineRatio limits the time axis to a multiple of the failover's length. A rejoin may take hours.
const maxTimelineRatio = 2

// timeline draws the phases of an incident as bars on one time axis.
type timeline struct {
	Start  string
	Times  []string // evenly spaced labels
	Phases []phase
}

type phase struct {
	Name, Length string
	Style        table.Style
	X, Width     string // percentages
	Continues    bool   // beyond the axis
	from, to     time.Time
}

func newPhase(name string, style table.Style, from, to time.Time) phase {
	return phase{Name: name, Style: style, Length: view.Duration(max(0, to.Sub(from))), from: from, to: to}
}

// findEvent returns the first event of one of the kinds, or nil.
func findEvent(events []*witnessv1.Event, kinds ...string) *witnessv1.Event {
	for _, e := range events {
		if slices.Contains(kinds, e.GetKind()) {
			return e
		}
	}
	return nil
}

// measuredOutage returns the write downtime, or zero if it is unknown.
func (a *incidentRecord) measuredOutage() (outage time.Duration, atLeast bool) {
	if a.cost.GetServed() {
		return a.cost.GetOutage().AsDuration(), a.cost.GetOutageMore()
	}
	if list := view.IncidentsOf(a.events); len(list) > 0 {
		return time.Duration(list[0].OutageMs) * time.Millisecond, list[0].OutageMore
	}
	return 0, false
}

// listPhases returns the phases that the events show, and when the procedure began and ended. A phase without an end
// has a zero time there.
func (a *incidentRecord) listPhases() (phases []phase, start, end time.Time) {
	start = a.events[0].GetAt().AsTime()
	end = a.events[len(a.events)-1].GetAt().AsTime()
	promoted := findEvent(a.events, "PROMOTED")
	done := findEvent(a.events, "PROCEDURE_DONE")
	if promoted == nil {
		return []phase{newPhase("No promotion", table.Warn, start, end)}, start, end
	}
	decided := promoted.GetAt().AsTime()
	promotion := phase{Name: "Promotion of " + promoted.GetHost(), Length: "not finished", Style: table.Bad, from: decided}
	if done != nil {
		end = done.GetAt().AsTime()
		promotion = newPhase(promotion.Name, table.Plain, decided, end)
		if outage, atLeast := a.measuredOutage(); outage > 0 {
			down := newPhase("Write downtime", table.Bad, end.Add(-outage), end)
			if atLeast {
				down.Length = "at least " + down.Length
			}
			phases = append(phases, down)
			start = slices.MinFunc([]time.Time{start, down.from}, time.Time.Compare)
		}
	}
	if start.Before(decided) {
		name := "Detection and fencing"
		if steppedDown(promoted) {
			name = "Old primary steps down"
		}
		phases = append(phases, newPhase(name, table.Plain, start, decided))
	}
	phases = append(phases, promotion)
	switch {
	case done == nil:
	case a.armed == nil:
		phases = append(phases, phase{Name: "Until armed again", Length: "no end recorded", Style: table.Warn, from: end})
	case a.armed.GetAt().AsTime().After(end):
		phases = append(phases, newPhase("Until armed again", table.Warn, end, a.armed.GetAt().AsTime()))
	}
	return phases, start, end
}

func (c *Console) drawTimeline(a *incidentRecord) timeline {
	const ticks, precision = 4, 100 * time.Millisecond
	phases, start, end := a.listPhases()
	length := max(end.Sub(start), precision) * maxTimelineRatio
	if last := phases[len(phases)-1]; last.to.After(start) {
		length = min(length, last.to.Sub(start))
	}
	step := precision
	if length >= 2*ticks*time.Second { // longer durations are printed in whole seconds
		step = time.Second
	}
	step += ((length - 1) / ticks).Truncate(step)
	percent := func(t time.Time) float64 { return min(max(100*float64(t.Sub(start))/float64(ticks*step), 0), 100) }
	t := timeline{Start: c.formatInstant(start), Phases: phases}
	for offset := time.Duration(0); offset <= ticks*step; offset += step {
		t.Times = append(t.Times, view.Duration(offset))
	}
	for i := range phases {
		p := &phases[i]
		from := percent(p.from)
		to := percent(p.to)
		p.Continues = p.to.IsZero() || p.to.Sub(start) > ticks*step
		if p.Continues {
			to = 100
		}
		const minWidth = 0.5 // keeps an instant visible
		p.X = fmt.Sprintf("%.1f%%", from)
		p.Width = fmt.Sprintf("%.1f%%", max(to-from, minWidth))
	}
	return t
}
