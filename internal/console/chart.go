package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// chartHeight is the height of a chart's viewBox. Its width is bucketCount.
const chartHeight = 100

// lastHour is a pair's charts and its state over time, on one time axis.
type lastHour struct {
	Times  []string // evenly spaced labels
	Zone   string
	States []stateSpan
	Charts []chart
}

// stateSpan is a run of buckets in the same state.
type stateSpan struct {
	X, Width int
	Health   health
	From     string
}

type chart struct {
	Title, About string
	Scale        []string // labels, from top to bottom
	Lines        []line   // empty if there are no samples
	Tooltips     []string // by bucket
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
		roundUp: func(v float64) float64 { return math.Exp2(math.Ceil(math.Log2(max(v, 2)))) },
	}
}

func durationUnit() unit {
	return unit{
		format: func(v float64) string {
			if d := time.Duration(v); d.Round(time.Millisecond) >= time.Second {
				return view.Duration(d)
			}
			return fmt.Sprintf("%.3gms", v/float64(time.Millisecond))
		},
		roundUp: func(v float64) float64 {
			v = max(v, float64(time.Millisecond))
			step := math.Pow(10, math.Floor(math.Log10(v)))
			return math.Ceil(v/step) * step
		},
	}
}

// drawLastHour draws the hour before now, which is by the leader's clock.
func (c *Console) drawLastHour(p *witnessv1.Pair, now time.Time) lastHour {
	s, end := c.samples.copySamples(p.GetId()), bucketAt(now)
	times := make([]string, bucketCount)
	timeOf := func(i int) time.Time { return (end - bucketCount + 1 + bucket(i)).startTime().In(c.view.Zone) }
	for i := range times {
		times[i] = timeOf(i).Format("15:04:05 MST")
	}
	h := lastHour{Zone: now.In(c.view.Zone).Format("MST"), States: mergeStates(s.health.endingAt(end), times)}
	for i := 0; i <= bucketCount; i += bucketCount / 4 {
		h.Times = append(h.Times, timeOf(i).Format("15:04"))
	}
	newLine := func(name string, s series) line { return line{Name: name, samples: s.endingAt(end)} }
	h.Charts = []chart{
		chart{Title: "Mirror lag", About: "Not yet on the mirror's disk (flush), or not yet applied (replay)"}.
			withLines(distanceUnit(p), times, newLine("flush", s.flushLag), newLine("replay", s.replayLag)),
		chart{Title: "Commit wait", About: "How long synchronous commits wait for the mirror"}.
			withLines(durationUnit(), times, newLine("wait", s.commitWait)),
	}
	var replicas []line
	for _, r := range p.GetReplicas() {
		replicas = append(replicas, newLine(view.ReplicaHost(r), s.replicaLag[view.ReplicaHost(r)]))
	}
	if len(replicas) > 0 {
		h.Charts = append(h.Charts, chart{Title: "Replica lag", About: "Age of what readers see, beyond any set delay"}.
			withLines(durationUnit(), times, replicas...))
	}
	return h
}

func mergeStates(s series, times []string) (spans []stateSpan) {
	for i, value := range s.values {
		if i == 0 || value != s.values[i-1] {
			spans = append(spans, stateSpan{X: i, Health: health(value), From: times[i]})
		}
		spans[len(spans)-1].Width++
	}
	return spans
}

// withLines scales and draws the lines that have samples. times labels the buckets.
func (c chart) withLines(u unit, times []string, lines ...line) chart {
	c.Lines = slices.DeleteFunc(lines, func(l line) bool { return !slices.Contains(l.samples.known[:], true) })
	var top float64
	for i, l := range c.Lines {
		peak := float64(slices.Max(l.samples.values[:]))
		top, c.Lines[i].Peak = max(top, u.roundUp(peak)), u.format(peak)
	}
	c.Scale, c.Tooltips = []string{u.format(top), u.format(top / 2), "0"}, slices.Clone(times)
	for i := range c.Lines {
		l := &c.Lines[i]
		l.Path, l.Area = tracePaths(&l.samples, top)
		for x, value := range l.samples.values {
			l.Latest = "no data"
			if l.samples.known[x] {
				l.Latest = u.format(float64(value))
			}
			c.Tooltips[x] += "\n" + l.Name + ": " + l.Latest
		}
	}
	return c
}

// tracePaths returns a line and the area below it. Both are interrupted at every bucket without a sample.
func tracePaths(s *series, top float64) (path, area string) {
	var strokes, fills, run strings.Builder
	start := 0
	for x, value := range s.values {
		if !s.known[x] {
			continue
		}
		y := chartHeight * (1 - float64(value)/top)
		if run.Len() == 0 {
			start = x
			fmt.Fprintf(&run, "M%d %.1f", x, y)
		}
		fmt.Fprintf(&run, "L%d.5 %.1f", x, y)
		if x == bucketCount-1 || !s.known[x+1] {
			fmt.Fprintf(&strokes, "%sH%d", &run, x+1)
			fmt.Fprintf(&fills, "%sH%dV%dH%dZ", &run, x+1, chartHeight, start)
			run.Reset()
		}
	}
	return strokes.String(), fills.String()
}
