package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/console/samples"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// chartHeight is the height of a chart's viewBox. Its width is the number of intervals.
	chartHeight = 100
	// maxTooltips limits the size of the page. A tooltip that covers several intervals shows their peak.
	maxTooltips = 120
	// maxTicks limits the labels of the time axis to what fits a phone.
	maxTicks = 4
)

// charts shows a pair's figures and its state over time, on one time axis.
type charts struct {
	Missing      string // why there are none
	Width        int    // in intervals
	Length, Zone string
	Ticks        []tick
	States       []stateSpan
	Outages      []outageMark
	Legend       []health // the states that occur
	Charts       []chart
	Empty        []chart // those without samples
}

// tick is a label of the time axis.
type tick struct {
	X, Label string // X is a percentage
}

// outageMark is drawn over the states, at its measured length: an outage is often shorter than an interval.
type outageMark struct {
	X, Width float64 // in intervals
	Text     string
}

// stateSpan is a run of intervals in the same state.
type stateSpan struct {
	X, Width int
	Health   health
	From     string
}

type chart struct {
	Title, About string
	WhyEmpty     string
	clipsPeaks   bool     // rare peaks do not set the scale
	Scale        []string // labels, from top to bottom
	Lines        []line   // only those with samples
	Tooltips     []tooltip
}

type tooltip struct {
	X, Width int
	Text     string
}

type line struct {
	Name, Latest, Peak string
	Path, Area         string // SVG path data
	samples            series
}

// unit formats the values of a chart, and rounds the highest up to a value that is easy to read, also when halved.
type unit struct {
	format  func(float64) string
	roundUp func(float64) float64
}

func distanceUnit(p *witnessv1.Pair) unit {
	return unit{
		format:  func(v float64) string { return view.Distance(p, uint64(v)) },
		roundUp: func(v float64) float64 { return math.Exp2(math.Ceil(math.Log2(max(v, 4)))) },
	}
}

func secondsUnit() unit {
	return unit{
		format: func(v float64) string {
			if d := time.Duration(v * float64(time.Second)).Round(time.Millisecond); d >= time.Second {
				return view.Duration(d)
			}
			return fmt.Sprintf("%.3gms", v*1000)
		},
		roundUp: func(v float64) float64 { return roundUpToOneDigit(max(v, time.Millisecond.Seconds())) },
	}
}

func rateUnit() unit {
	return unit{
		format: func(v float64) string {
			if v < 10 {
				return fmt.Sprintf("%.2g/s", v)
			}
			return fmt.Sprintf("%.0f/s", v)
		},
		roundUp: func(v float64) float64 { return roundUpToOneDigit(max(v, 10)) },
	}
}

func roundUpToOneDigit(v float64) float64 {
	step := math.Pow(10, math.Floor(math.Log10(v)))
	return math.Ceil(v/step) * step
}

func (u unit) formatSample(v float64) string {
	if v == noData {
		return "no data"
	}
	return u.format(v)
}

func (c *Console) drawCharts(p *witnessv1.Pair, w sampleWindow, events []*witnessv1.Event) charts {
	start := w.first.Start().In(c.view.Zone)
	length := time.Duration(len(w.samples)) * samples.Interval
	times := make([]string, len(w.samples))
	for i := range times {
		times[i] = start.Add(time.Duration(i) * samples.Interval).Format("15:04:05 MST")
	}
	h := charts{
		Width: len(times), Length: view.Duration(length), Zone: start.Add(length).Format("MST"),
		Ticks: labelTimes(start, length), States: mergeStates(w.extractStates(events), times),
		Outages: c.markOutages(w, events),
	}
	h.Legend = h.listStates()
	newLine := func(name string, figure func(*witnessv1.PairSample) *float32) line {
		return line{Name: name, samples: w.extractSeries(figure)}
	}
	flush := newLine("flush", func(s *witnessv1.PairSample) *float32 { return s.FlushLag })
	replay := newLine("replay", func(s *witnessv1.PairSample) *float32 { return s.ReplayLag })
	wait := newLine("wait", func(s *witnessv1.PairSample) *float32 { return s.CommitWaitSeconds })
	rate := newLine("commits", func(s *witnessv1.PairSample) *float32 { return s.CommitRate })
	h.add(chart{
		Title: "Commit rate", About: "Write transactions per second on the primary",
		WhyEmpty: "the primary was down, or its engine or agent does not count commits",
	}.withLines(rateUnit(), times, rate))
	h.add(chart{
		Title: "Commit latency", About: "Only the wait for the mirror, not the primary's own disk", clipsPeaks: true,
		WhyEmpty: "no commit waited for the mirror, or the engine or agent does not measure the wait",
	}.withLines(secondsUnit(), times, wait))
	h.add(chart{
		Title: "Mirror lag", About: "Not yet on its disk (flush), or not applied (replay)",
		WhyEmpty: "the positions of primary and mirror were not both known",
	}.withLines(distanceUnit(p), times, flush, replay))
	var replicas []line
	for _, r := range p.GetReplicas() {
		replicas = append(replicas, newLine(view.ReplicaHost(r), func(s *witnessv1.PairSample) *float32 {
			if lag, known := s.GetReplicaLagSeconds()[view.ReplicaHost(r)]; known {
				return &lag
			}
			return nil
		}))
	}
	if len(replicas) > 0 {
		h.add(chart{
			Title: "Replica lag", About: "Age of what readers see, beyond any set delay", WhyEmpty: "no replica reported it",
		}.withLines(secondsUnit(), times, replicas...))
	}
	return h
}

func (h *charts) add(c chart) {
	if len(c.Lines) == 0 {
		h.Empty = append(h.Empty, c)
	} else {
		h.Charts = append(h.Charts, c)
	}
}

func (h *charts) listStates() (states []health) {
	for _, s := range h.States {
		states = append(states, s.Health)
	}
	if len(h.Outages) > 0 {
		states = append(states, healthDown)
	}
	slices.Sort(states)
	return slices.Compact(states)
}

func (c *Console) markOutages(w sampleWindow, events []*witnessv1.Event) (marks []outageMark) {
	position := func(t time.Time) float64 { return float64(t.Sub(w.first.Start())) / float64(samples.Interval) }
	for _, e := range events {
		figures, found := outageEndedBy(e)
		end := e.GetAt().AsTime()
		length := time.Duration(figures.OutageMs) * time.Millisecond
		if !found || position(end) < 0 {
			continue
		}
		text := "change of primary"
		switch {
		case length > 0 && figures.OutageMore:
			text = "down for at least " + view.Duration(length)
		case length > 0:
			text = "down for " + view.Duration(length)
		}
		const minWidth = 0.01 // a shape without a width gets no outline
		x := max(0, position(end.Add(-length)))
		marks = append(marks, outageMark{
			x, max(position(end)-x, minWidth), text + ", " + end.Add(-length).In(c.view.Zone).Format("15:04:05 MST"),
		})
	}
	return marks
}

// labelTimes labels round times on an axis that ends at the present. It leaves room at the ends for the label "now" and
// for the width of the text.
func labelTimes(start time.Time, length time.Duration) (ticks []tick) {
	const firstPercent, lastPercent = 4, 82
	var step time.Duration
	for _, seconds := range []int{10, 30, 60, 120, 300, 600, 900} {
		if step = time.Duration(seconds) * time.Second; length <= maxTicks*step {
			break
		}
	}
	layout := "15:04"
	if step < time.Minute {
		layout = time.TimeOnly
	}
	for t := start.Truncate(step); t.Sub(start) < length; t = t.Add(step) {
		if x := 100 * float64(t.Sub(start)) / float64(length); x >= firstPercent && x <= lastPercent {
			ticks = append(ticks, tick{fmt.Sprintf("%.1f%%", x), t.Format(layout)})
		}
	}
	return ticks
}

func mergeStates(states []health, times []string) (spans []stateSpan) {
	for i, state := range states {
		if i == 0 || state != states[i-1] {
			spans = append(spans, stateSpan{X: i, Health: state, From: times[i]})
		}
		spans[len(spans)-1].Width++
	}
	return spans
}

// withLines scales and draws the lines that have samples. times labels the intervals.
func (c chart) withLines(u unit, times []string, lines ...line) chart {
	c.Lines = slices.DeleteFunc(lines, func(l line) bool { return slices.Max(l.samples) == noData })
	var top, peak float64
	for _, l := range c.Lines {
		highest := slices.Max(l.samples)
		peak = max(peak, highest)
		if c.clipsPeaks {
			highest = l.samples.limitPeak()
		}
		top = max(top, u.roundUp(highest))
	}
	c.Scale = []string{u.format(top), u.format(top / 2), "0"}
	if peak > top {
		c.Scale[0] = "≥ " + c.Scale[0]
	}
	for i := range c.Lines {
		l := &c.Lines[i]
		l.Path, l.Area = tracePaths(l.samples, top)
		l.Latest, l.Peak = u.formatSample(l.samples[len(times)-1]), u.format(slices.Max(l.samples))
	}
	step := (len(times) + maxTooltips - 1) / maxTooltips
	for x := 0; x < len(times); x += step {
		width := min(step, len(times)-x)
		texts := []string{times[x]}
		for _, l := range c.Lines {
			texts = append(texts, l.Name+": "+u.formatSample(slices.Max(l.samples[x:x+width])))
		}
		c.Tooltips = append(c.Tooltips, tooltip{x, width, strings.Join(texts, "\n")})
	}
	return c
}

// tracePaths returns a line and the area below it. Both are interrupted at every interval without a sample.
func tracePaths(s series, top float64) (path, area string) {
	var strokes, fills, run strings.Builder
	start := 0
	for x, value := range s {
		if value == noData {
			continue
		}
		y := chartHeight * (1 - min(value/top, 1))
		if run.Len() == 0 {
			start = x
			fmt.Fprintf(&run, "M%d %.1f", x, y)
		}
		fmt.Fprintf(&run, "L%d.5 %.1f", x, y)
		if x == len(s)-1 || s[x+1] == noData {
			fmt.Fprintf(&strokes, "%sH%d", &run, x+1)
			fmt.Fprintf(&fills, "%sH%dV%dH%dZ", &run, x+1, chartHeight, start)
			run.Reset()
		}
	}
	return strokes.String(), fills.String()
}
