package pgwal

import (
	"fmt"
	"strconv"
	"strings"
)

func HistoryName(timeline uint32) string { return fmt.Sprintf("%08X.history", timeline) }

// Span is the part of a log that was written on one timeline: from where the timeline began to where
// the next one left it, or to where the log ends.
type Span struct {
	Timeline   uint32
	Begin, End LSN
}

// History is a whole log, oldest stretch first. Two logs with the same bytes have the same lineage, but not
// the other way round: two hosts that were promoted apart may number their timelines alike, so a match is
// checked against the bytes (tail.go).
type History []Span

// ParseHistory reads a timeline's history file ("" for timeline 1, which has none) of a log that ends at end.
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

// End is where the log ends.
func (l History) End() Point {
	last := l[len(l)-1]
	return Point{Timeline: last.Timeline, At: last.End}
}

// Before names the stretch that holds the byte before p.
func (l History) Before(p LSN) Span {
	for _, s := range l {
		if p <= s.End {
			return s
		}
	}
	return l[len(l)-1]
}

// A Relation says how a mirror's own log relates to the log of the server that it shall follow.
type Relation struct {
	// Common is where the two logs part, or where the shorter one ends.
	Common Point
	// Discard is how many bytes the mirror has beyond common.
	Discard uint64
	// Diverged is false if the mirror's log is the beginning of the upstream's: it can simply go on.
	Diverged bool
	// SameTimeline is true if the logs part on a timeline that both end on. pg_rewind compares timelines
	// only, would find nothing to do, and leave the mirror with wrong pages.
	SameTimeline bool
}

// Relate compares two logs. Of the upstream's last timeline only the part written so far counts: a mirror
// that has more of it got it from somebody else.
func Relate(own, upstream History) Relation {
	r := Relation{}
	for i := range min(len(own), len(upstream)) {
		mine, theirs := own[i], upstream[i]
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

// Mark is the place p as a part of this log: the stretch that holds the byte before it tells which history p
// belongs to.
func (l History) Mark(p LSN) Mark {
	s := l.Before(p)
	return Mark{Timeline: s.Timeline, Begin: s.Begin, At: p}
}

// Holds says whether this log contains everything up to m. Its own end counts, also on a stretch that its
// history would let go further: the log may not have come that far.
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

// Passes says whether this log, which goes on, has gone through a place.
func (l History) Passes(p Point) bool {
	for i, s := range l {
		if s.Timeline == p.Timeline {
			return p.At <= s.End || i == len(l)-1
		}
	}
	return false
}

// A Mark is a place in a log, with what tells the log from others that have the same numbers: the timeline that
// the byte before it is on, and where that timeline began.
type Mark struct {
	Timeline uint32 `json:"timeline"`
	Begin    LSN    `json:"begin"`
	At       LSN    `json:"at"`
}

// String prints a mark as people who know PostgreSQL write it.
func (m Mark) String() string { return Point{Timeline: m.Timeline, At: m.At}.String() }
