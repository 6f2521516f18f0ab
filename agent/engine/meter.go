package engine

import (
	"time"
)

// meterWindow is the averaging window: long enough to smooth bursts, short enough to show a change of rate.
const meterWindow = 10 * time.Second

// minMeterSpan is the shortest span of samples that yields a rate.
const minMeterSpan = time.Second

// Meter estimates the rate and remaining time of a step. The zero value is ready to use.
type Meter struct {
	step    string
	samples []sample // oldest first
}

type sample struct {
	at          time.Time
	done, total int64
}

// Measure records a sample and returns p with Rate and Left filled in. Left is based on how fast the remaining work
// shrinks, because the primary keeps writing while the mirror catches up.
func (m *Meter) Measure(p Progress, at time.Time) Progress {
	if p.Step != m.step {
		m.step = p.Step
		m.samples = nil
	}
	if p.Total <= 0 {
		return p
	}
	now := sample{at: at, done: p.Done, total: p.Total}
	if n := len(m.samples); n > 0 && (p.Done < m.samples[n-1].done || at.Before(m.samples[n-1].at)) {
		m.samples = nil // the step restarted, or the clock moved back
	}
	m.samples = append(m.samples, now)
	for len(m.samples) > 2 && at.Sub(m.samples[1].at) >= meterWindow {
		m.samples = m.samples[1:]
	}
	first := m.samples[0]
	took := at.Sub(first.at)
	if took < minMeterSpan {
		return p
	}
	p.Rate = int64(float64(now.done-first.done) / took.Seconds())
	left := now.total - now.done
	closed := (first.total - first.done) - left
	switch {
	case left <= 0:
	case closed > 0:
		p.Left = time.Duration(float64(took) / float64(closed) * float64(left))
	default:
		p.Left = -1
	}
	return p
}
