package pgwal

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// HistoryName returns the name of a timeline's history file.
func HistoryName(timeline uint32) string { return fmt.Sprintf("%08X.history", timeline) }

// Span is the range of WAL on one timeline, up to the next switch point or the end of the WAL.
type Span struct {
	Timeline   uint32
	Begin, End LSN
}

// History is a timeline history, oldest span first. Equal WAL implies equal histories, but independently promoted hosts
// can have equal histories and different WAL, so the engine also compares bytes.
type History []Span

// ParseHistory parses the history file ("" for timeline 1) of WAL that reaches end.
func ParseHistory(history string, end Point) (History, error) {
	var log History
	begin := LSN(0)
	for line := range strings.Lines(history) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return nil, fmt.Errorf("history of timeline %d: line %q has no switch point", end.Timeline, line)
		}
		timeline, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil {
			return nil, fmt.Errorf("history of timeline %d: %w", end.Timeline, err)
		}
		to, err := ParseLSN(fields[1])
		if err != nil {
			return nil, fmt.Errorf("history of timeline %d: %w", end.Timeline, err)
		}
		log = append(log, Span{Timeline: uint32(timeline), Begin: begin, End: to})
		begin = to
	}
	return append(log, Span{Timeline: end.Timeline, Begin: begin, End: end.At}), nil
}

// End returns where the WAL ends.
func (l History) End() Point {
	last := l[len(l)-1]
	return Point{Timeline: last.Timeline, At: last.End}
}

// Before returns the span that contains the byte before p.
func (l History) Before(p LSN) Span {
	for _, s := range l {
		if p <= s.End {
			return s
		}
	}
	return l[len(l)-1]
}

// Relation describes how a mirror's WAL relates to its upstream's.
type Relation struct {
	// Common is the point of divergence, or the end of the shorter WAL.
	Common Point
	// Discard is how many bytes the mirror has beyond common.
	Discard uint64
	// Diverged is false if the mirror's WAL is a prefix of the upstream's, so that it can stream.
	Diverged bool
	// SameTimeline is true if both end on the timeline on which they diverge. pg_rewind compares only timelines, so it
	// would do nothing and leave wrong pages.
	SameTimeline bool
}

// Relate compares two histories. The upstream's last timeline counts only up to its current LSN: a mirror with more got
// it from another server.
func Relate(own, upstream History) Relation {
	r := Relation{}
	for i := range min(len(own), len(upstream)) {
		mine := own[i]
		theirs := upstream[i]
		if mine.Timeline != theirs.Timeline || mine.Begin != theirs.Begin {
			break
		}
		r.Common = Point{Timeline: mine.Timeline, At: min(mine.End, theirs.End)}
		r.SameTimeline = i == len(own)-1 && i == len(upstream)-1
		if mine.End != theirs.End {
			break
		}
	}
	end := own.End()
	if end.At > r.Common.At {
		r.Discard = uint64(end.At - r.Common.At)
	}
	r.Diverged = r.Discard > 0 || end.Timeline != r.Common.Timeline
	r.SameTimeline = r.SameTimeline && r.Diverged
	return r
}

// Mark returns p together with the span that contains the byte before it.
func (l History) Mark(p LSN) Mark {
	s := l.Before(p)
	return Mark{Timeline: s.Timeline, Begin: s.Begin, At: p}
}

// Holds reports whether the WAL contains everything up to m. Its actual end counts, even if the history file has a
// later switch point.
func (l History) Holds(m Mark) bool {
	if l.End().At < m.At {
		return false
	}
	for _, s := range l {
		if s.Timeline == m.Timeline {
			return s.Begin == m.Begin && m.At <= s.End
		}
	}
	return false
}

// Continues reports whether this history includes every promotion of the other one.
func (l History) Continues(other History) bool {
	return len(other) <= len(l) && slices.EqualFunc(l[:len(other)], other, func(a, b Span) bool {
		return a.Timeline == b.Timeline && a.Begin == b.Begin
	})
}

// Passes reports whether p is on this history, whose last timeline is still growing.
func (l History) Passes(p Point) bool {
	for i, s := range l {
		if s.Timeline == p.Timeline {
			return p.At <= s.End || i == len(l)-1
		}
	}
	return false
}

// Mark is an LSN with the timeline of the preceding byte and that timeline's start, which distinguish it from the same
// LSN in another history.
type Mark struct {
	Timeline uint32 `json:"timeline"`
	Begin    LSN    `json:"begin"`
	At       LSN    `json:"at"`
}

// String formats the LSN with its timeline.
func (m Mark) String() string { return Point{Timeline: m.Timeline, At: m.At}.String() }
