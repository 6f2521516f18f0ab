package main

import (
	"math"
	"slices"
	"time"
)

const (
	// never is the recovery time of clients that did not recover.
	never time.Duration = math.MaxInt64
	// steadyPeriod is the length of the periods in which the throughput must stay up, so that no burst counts.
	steadyPeriod = 5 * time.Second
	resolution   = 100 * time.Millisecond
)

// commits holds when each commit was acknowledged, counted from the fault and in order.
type commits []time.Duration

// rate returns the commits a second within a period.
func (c commits) rate(from, until time.Duration) float64 {
	first, _ := slices.BinarySearch(c, from)
	end, _ := slices.BinarySearch(c, until)
	return float64(end-first) / (until - from).Seconds()
}

// findRecovery returns the end of the first second that reaches a rate, and from which every steadyPeriod does too.
func (c commits) findRecovery(rate float64, until time.Duration) time.Duration {
	recovery := never
	for from := until - steadyPeriod; from >= 0 && c.rate(from, from+steadyPeriod) >= rate; from -= resolution {
		if c.rate(from, from+time.Second) >= rate {
			recovery = from + time.Second
		}
	}
	return recovery
}

// findLongestPause returns the longest time without a commit between the fault and until.
func (c commits) findLongestPause(until time.Duration) (longest time.Duration) {
	var last time.Duration
	for _, at := range c {
		if at > 0 && at < until {
			longest, last = max(longest, at-last), at
		}
	}
	return max(longest, until-last)
}
