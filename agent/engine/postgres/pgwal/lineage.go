package pgwal

import (
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// UpTo returns a copy of the history that ends at an LSN. A timeline that begins there has no WAL yet, and is omitted.
func (l History) UpTo(end LSN) History {
	n := len(l)
	for n > 1 && l[n-1].Begin >= end {
		n--
	}
	short := slices.Clone(l[:n])
	short[n-1].End = end
	return short
}

// branch has the timeline ID in its lower half and the switch point folded into its upper half, which tells apart two
// promotions that took the same ID. Marks are stored, so the formula must not change.
func (s Span) branch() uint64 {
	begin := uint64(s.Begin) / recordAlignment
	return (begin^begin>>32)<<32 | uint64(s.Timeline)
}

// Lineage converts the history to the engine-independent form. It returns nil for an unknown history.
func (l History) Lineage(systemID string, exact bool) *lineage.History {
	series, err := strconv.ParseUint(systemID, 10, 64)
	if err != nil || len(l) == 0 {
		return nil
	}
	h := &lineage.History{Exact: exact, Ends: make([]lineage.Point, len(l))}
	for i, s := range l {
		h.Ends[i] = lineage.Point{Series: series, Branch: s.branch(), Offset: uint64(s.End)}
	}
	return h
}
