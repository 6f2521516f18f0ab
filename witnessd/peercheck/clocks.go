package peercheck

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// clockTolerance is far more than synchronized clocks differ, and well below the five minutes that certificates and
	// the ten that schedules allow.
	clockTolerance = time.Minute
	// clockSampleTimeout is how long the clock of a node that has stopped still breaks a tie between the others. Clocks
	// whose rates differ by 1 % drift by less than clockTolerance in that time.
	clockSampleTimeout = time.Hour

	clockRemedy = "check the time synchronization (timedatectl, chronyc tracking) on the nodes"
)

// clockSample is a reading of another node's wall clock.
type clockSample struct {
	wall        time.Time
	taken       time.Time     // only its monotonic part is used, which setting this node's clock does not change
	uncertainty time.Duration // half the round trip
}

// offset returns how far the sampled clock is now ahead of wall, in Unix milliseconds.
func (s clockSample) offset(wall int64) time.Duration {
	const limit = 100 * 365 * 24 * time.Hour // so that differences of offsets do not overflow
	return min(max(s.wall.Add(clock.Since(s.taken)).Sub(time.UnixMilli(wall)), -limit), limit)
}

// clockReading is how far a voter's clock is ahead of this node's.
type clockReading struct {
	node                string
	offset, uncertainty time.Duration
}

func (r clockReading) agrees(other clockReading) bool {
	return (r.offset - other.offset).Abs() <= clockTolerance+r.uncertainty+other.uncertainty
}

// ClockVerdict says whether a node may act by its wall clock. The zero value is that of a clock that has not been
// compared.
type ClockVerdict struct {
	// Trusted is true if a majority of the voters agrees with the clock. A sole voter is its own majority.
	Trusted bool
	// Successors are the voters whose clocks a majority agrees with, if it does not agree with this one.
	Successors []string

	differing []clockReading // empty if Trusted
}

// judgeClock takes the readings of the voters whose clocks are known, including this node if it votes.
func judgeClock(readings []clockReading, voters int) (v ClockVerdict) {
	hasMajority := func(r clockReading) bool {
		agreeing := 0
		for _, other := range readings {
			if r.agrees(other) {
				agreeing++
			}
		}
		return agreeing > voters/2
	}
	var own clockReading
	if hasMajority(own) {
		return ClockVerdict{Trusted: true}
	}
	for _, r := range readings {
		if !r.agrees(own) {
			v.differing = append(v.differing, r)
		}
		if hasMajority(r) {
			v.Successors = append(v.Successors, r.node)
		}
	}
	return v
}

// Disagrees reports whether the clock lacks a majority and is known to differ from another.
func (v ClockVerdict) Disagrees() bool { return len(v.differing) > 0 }

// Reason says why the clock is not trusted, as the rest of a sentence that begins with the node's name.
func (v ClockVerdict) Reason() string {
	if !v.Disagrees() {
		return "has not been able to compare its clock with a majority of the nodes"
	}
	var parts []string
	for _, r := range v.differing {
		parts = append(parts, describeOffset(-r.offset, r.node))
	}
	text := "has a clock that is " + strings.Join(parts, " and ")
	if len(v.Successors) == 0 {
		text += " (no majority shows which is right)"
	}
	return text
}

// Remedy says what to do about a clock that is not trusted.
func (v ClockVerdict) Remedy() string {
	if !v.Disagrees() {
		return "retry in a few seconds; if this persists, see witnessctl status"
	}
	return clockRemedy
}

func (v ClockVerdict) problem() protocol.NodeProblem {
	kind := protocol.ProblemKind{Code: protocol.ProblemClock, Unreliable: true}
	return kind.With(v.Reason()+", so it schedules and signs nothing", v.Remedy())
}

// describeOffset words how far a clock is ahead of that of another node.
func describeOffset(ahead time.Duration, other string) string {
	direction := "ahead of"
	if ahead < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("%v %s %s", ahead.Abs().Round(time.Second), direction, other)
}
