package supervisor

import "time"

// This file turns a primary's count of transactions into a rate, for display.

const (
	// window is the least time over which a rate is averaged. The most is about twice that, the interval of the charts.
	window = 5 * time.Second
	// firstWindow replaces window on a new primary, so that the rate is not missing for long after a change of roles.
	firstWindow = time.Second
)

type reading struct {
	count uint64
	at    time.Time
}

// CommitMeter averages over the last few seconds. The zero value is ready. Calls must not overlap.
type CommitMeter struct {
	timeline     uint64
	older, newer reading
}

// Add records the count, and returns transactions per second, or nil until firstWindow has passed. A count from another
// timeline or a lower one begins anew.
func (m *CommitMeter) Add(timeline, count uint64, at time.Time) *float32 {
	now := reading{count, at}
	switch {
	case m.newer.at.IsZero() || timeline != m.timeline || count < m.newer.count:
		*m = CommitMeter{timeline: timeline, older: now, newer: now}
	case at.Sub(m.newer.at) >= window:
		m.older = m.newer
		m.newer = now
	}
	if at.Sub(m.older.at) < firstWindow {
		return nil
	}
	return new(float32(float64(count-m.older.count) / at.Sub(m.older.at).Seconds()))
}
