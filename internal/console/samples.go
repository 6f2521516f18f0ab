package console

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/witnessd/witnessd/internal/console/samples"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// sampleWindow holds a pair's samples of consecutive intervals. An interval without a sample has nil.
type sampleWindow struct {
	first   samples.Bucket
	samples []*witnessv1.PairSample
}

// loadCharts draws the samples of the connected node, which needs no leader for them.
func (c *Console) loadCharts(ctx context.Context, p *witnessv1.Pair, seen *snapshot, events []*witnessv1.Event) charts {
	m, err := c.adminClient().ListSamples(ctx, &witnessv1.ListSamplesRequest{Pair: p.GetId()})
	if err != nil {
		return charts{Missing: errorText(err)}
	}
	now := samples.BucketAt(seen.estimateTime())
	w := sampleWindow{now - samples.Count + 1, make([]*witnessv1.PairSample, samples.Count)}
	for _, round := range m.GetRounds() {
		from := int(samples.BucketAt(round.GetAt().AsTime()) - w.first)
		to := from + max(1, int(round.GetPeriod().AsDuration()/samples.Interval))
		for i := max(from, 0); i < min(to, samples.Count) && len(round.GetPairs()) > 0; i++ {
			w.samples[i] = round.GetPairs()[0]
		}
	}
	w.samples[samples.Count-1] = nil // the last point is the present, which only current reports tell
	if seen.isCurrent() {
		w.samples[samples.Count-1] = samples.Measure(p)
	}
	if !w.fitToData() {
		return charts{Missing: "this node has no samples of the last hour"}
	}
	return c.drawCharts(p, w, events)
}

// fitToData drops the time before the first sample, and reports whether there is one.
func (w *sampleWindow) fitToData() bool {
	i := slices.IndexFunc(w.samples, func(s *witnessv1.PairSample) bool { return s != nil })
	if i >= 0 {
		w.first = w.first + samples.Bucket(i)
		w.samples = w.samples[i:]
	}
	return i >= 0
}

// series holds one figure for each interval of a window.
type series []float64

// noData marks a gap in a series. It is below every value.
const noData = -1

// limitPeak returns the highest value, or less if rare peaks would flatten the rest. It is never below the latest
// value. The series must have a value.
func (s series) limitPeak() float64 {
	const percentile, headroom = 90, 4
	values := slices.DeleteFunc(slices.Sorted(slices.Values(s)), func(v float64) bool { return v == noData })
	usual := values[(len(values)-1)*percentile/100]
	return max(min(slices.Max(values), headroom*usual), s[len(s)-1])
}

// extractSeries returns one figure of all samples. figure returns nil if a sample lacks it.
func (w *sampleWindow) extractSeries(figure func(*witnessv1.PairSample) *float32) series {
	values := slices.Repeat(series{noData}, len(w.samples))
	for i, s := range w.samples {
		if s != nil && figure(s) != nil {
			values[i] = float64(*figure(s))
		}
	}
	return values
}

// outageEndedBy returns the write downtime that ended with an event. A change of primary has none of its own: its
// length is in the event that finishes the procedure.
func outageEndedBy(e *witnessv1.Event) (figures view.Incident, found bool) {
	switch e.GetKind() {
	case "PROMOTED", "REINSTATED":
		found = true
	case "OUTAGE", "PROCEDURE_DONE":
		found = json.Unmarshal([]byte(e.GetRequest()), &figures) == nil && figures.OutageMs > 0
	}
	return figures, found
}

// extractStates returns the state of each interval. Events add a loss of protection between two samples. An interval in
// which a measured outage ended takes the next state, because that outage is drawn at its own length.
func (w *sampleWindow) extractStates(events []*witnessv1.Event) []health {
	states := make([]health, len(w.samples))
	for i, s := range w.samples {
		if h := health(s.GetHealth()); h > healthUnknown && h <= healthDown { // a later release may add classes
			states[i] = h
		}
	}
	for _, e := range events {
		i := int(samples.BucketAt(e.GetAt().AsTime()) - w.first)
		if i < 0 || i >= len(states) {
			continue
		}
		figures, measured := outageEndedBy(e)
		switch {
		case figures.OutageMs > 0 && states[i] == healthDown && i+1 < len(states):
			states[i] = states[i+1]
		case e.GetKind() == "EXPOSED":
			states[i] = max(states[i], healthUnprotected)
		case e.GetKind() == "OUTAGE" && !measured: // an earlier release recorded it
			states[i] = healthDown
		}
	}
	return states
}
