package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/samples"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// chartHeight is the height of a chart's viewBox. Its width is the number of intervals.
	chartHeight = 100
	// maxTooltips limits the size of the page. A tooltip that covers several intervals shows their peak.
	maxTooltips = 120
	// axisSteps is the number of spaces between the labels of the time axis.
	axisSteps = 3
)

// charts shows a pair's figures and its state over time, on one time axis.
type charts struct {
	Missing      string // why there are none
	Width        int    // in intervals
	Length, Zone string
	Times        []string // evenly spaced labels
	States       []stateSpan
	Charts       []chart
}

// stateSpan is a run of intervals in the same state.
type stateSpan struct {
	X, Width int
	Health   health
	From     string
}

type chart struct {
	Title, About string
	Scale        []string // labels, from top to bottom
	Lines        []line   // empty if there are no samples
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
	start, length := w.first.Start().In(c.view.Zone), time.Duration(len(w.samples))*samples.Interval
	times := make([]string, len(w.samples))
	for i := range times {
		times[i] = start.Add(time.Duration(i) * samples.Interval).Format("15:04:05 MST")
	}
	h := charts{
		Width: len(times), Length: view.Duration(length), Zone: start.Add(length).Format("MST"),
		Times: labelTimes(start, length), States: mergeStates(w.extractStates(events), times),
	}
	newLine := func(name string, figure func(*witnessv1.PairSample) *float32) line {
		return line{Name: name, samples: w.extractSeries(figure)}
	}
	flush := newLine("flush", func(s *witnessv1.PairSample) *float32 { return s.FlushLag })
	replay := newLine("replay", func(s *witnessv1.PairSample) *float32 { return s.ReplayLag })
	wait := newLine("wait", func(s *witnessv1.PairSample) *float32 { return s.CommitWaitSeconds })
	rate := newLine("commits", func(s *witnessv1.PairSample) *float32 { return s.CommitRate })
	h.Charts = []chart{
		chart{Title: "Commit rate", About: "Write transactions per second on the primary"}.
			withLines(rateUnit(), times, rate),
		chart{Title: "Commit latency", About: "Only the wait for the mirror, not the primary's own disk"}.
			withLines(secondsUnit(), times, wait),
		chart{Title: "Mirror lag", About: "Not yet on its disk (flush), or not applied (replay)"}.
			withLines(distanceUnit(p), times, flush, replay),
	}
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
		h.Charts = append(h.Charts, chart{Title: "Replica lag", About: "Age of what readers see, beyond any set delay"}.
			withLines(secondsUnit(), times, replicas...))
	}
	return h
}

// labelTimes labels an axis that ends at the present.
func labelTimes(start time.Time, length time.Duration) (labels []string) {
	layout := "15:04"
	if length < 15*time.Minute {
		layout = time.TimeOnly
	}
	for i := range axisSteps {
		labels = append(labels, start.Add(length*time.Duration(i)/axisSteps).Format(layout))
	}
	return append(labels, "now")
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
	var top float64
	for _, l := range c.Lines {
		top = max(top, u.roundUp(slices.Max(l.samples)))
	}
	c.Scale = []string{u.format(top), u.format(top / 2), "0"}
	for i := range c.Lines {
		l := &c.Lines[i]
		l.Path, l.Area = tracePaths(l.samples, top)
		l.Latest, l.Peak = u.formatSample(l.samples[len(times)-1]), u.format(slices.Max(l.samples))
	}
	step := (len(times) + maxTooltips - 1) / maxTooltips
	for x := 0; x < len(times); x += step {
		width, texts := min(step, len(times)-x), []string{times[x]}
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
		y := chartHeight * (1 - value/top)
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
