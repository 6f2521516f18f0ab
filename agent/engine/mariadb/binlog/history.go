package binlog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Source is a server, in one domain.
type Source struct{ Domain, Server uint32 }

// History is the last sequence number of each source in a binlog, as in gtid_binlog_state.
type History map[Source]uint64

// ParseHistory parses gtid_binlog_state.
func ParseHistory(text string) (History, error) {
	all, err := parseGTIDs(text)
	found := History{}
	for _, g := range all {
		found.add(g)
	}
	return found, err
}

func (h History) add(g GTID) {
	from := Source{g.Domain, g.Server}
	h[from] = max(h[from], g.Sequence)
}

// Has reports whether the binlog contains g.
func (h History) Has(g GTID) bool {
	return h[Source{g.Domain, g.Server}] >= g.Sequence
}

// HasAll reports whether the binlog contains every transaction up to p.
func (h History) HasAll(p Position) bool {
	for _, g := range p {
		if !h.Has(g) {
			return false
		}
	}
	return true
}

// Merge returns the union of two histories.
func (h History) Merge(other History) History {
	both := History{}
	maps.Copy(both, h)
	for from, sequence := range other {
		both[from] = max(both[from], sequence)
	}
	return both
}

// With returns the history extended to a position.
func (h History) With(p Position) History {
	more := h.Merge(nil)
	for _, g := range p {
		more.add(g)
	}
	return more
}

// UpTo returns the history as it was at a position.
func (h History) UpTo(p Position) History {
	earlier := h.Merge(nil)
	maps.DeleteFunc(earlier, func(from Source, sequence uint64) bool { return sequence >= p[from.Domain].Sequence })
	return earlier.With(p)
}

// Limit returns the sources of g's domain, with no sequence number beyond g's.
func (h History) Limit(g GTID) History {
	limited := History{}
	for from, sequence := range h {
		if from.Domain == g.Domain {
			limited[from] = min(sequence, g.Sequence)
		}
	}
	return limited
}

// sorted returns the last GTID of each source, in the order of their sequence numbers.
func (h History) sorted() []GTID {
	all := make([]GTID, 0, len(h))
	for from, sequence := range h {
		all = append(all, GTID{from.Domain, from.Server, sequence})
	}
	slices.SortFunc(all, func(a, b GTID) int {
		return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.Server, b.Server))
	})
	return all
}

// End returns the last GTID of each domain.
func (h History) End() Position {
	end := Position{}
	for _, g := range h.sorted() {
		end.Advance(g)
	}
	return end
}

// String formats the history as a value for gtid_binlog_state.
func (h History) String() string {
	var texts []string
	for _, g := range h.sorted() {
		texts = append(texts, g.String())
	}
	return strings.Join(texts, ",")
}

// Point returns the point at the end of a transaction of domain 0.
func (g GTID) Point() lineage.Point {
	return lineage.Point{Branch: uint64(g.Server), Offset: g.Sequence}
}

// Lineage converts domain 0, or returns nil if it is empty. The result counts as truncated, because a binlog does not
// show whether an earlier one was deleted.
func (h History) Lineage(exact bool) *lineage.History {
	var ends []lineage.Point
	for _, g := range h.sorted() {
		if g.Domain == 0 && g.Sequence > 0 {
			ends = append(ends, g.Point())
		}
	}
	if len(ends) == 0 {
		return nil
	}
	extra := h.End().ToEngine().Offset - ends[len(ends)-1].Offset
	return &lineage.History{Ends: ends, Extra: extra, Exact: exact, Truncated: true}
}

// PrimaryLineage is Lineage up to the last transaction with the primary's server ID. Sessions that were opened before
// the promotion keep another ID, whose transactions alternate with those of the primary's branch.
func (h History) PrimaryLineage(server uint32, exact bool) *lineage.History {
	end := h[Source{Server: server}]
	if end == 0 {
		return nil
	}
	earlier := History{}
	for from, sequence := range h {
		if from.Domain == 0 && from.Server != server && sequence >= end {
			sequence = end - 1
			exact = false
		}
		earlier[from] = sequence
	}
	return earlier.Lineage(exact)
}

// StandbyLineage is Lineage for a standby that has applied h and received more. Unless one branch leads from there to
// the received position, the ends of the others are somewhere in the relay log, and are omitted.
func (h History) StandbyLineage(received Position, primary uint32) *lineage.History {
	last := received[0]
	applied := h.End()[0]
	if !h.Has(last) && (last.Server != applied.Server || last.Server != primary) {
		h = nil
	}
	return h.With(received).Lineage(true)
}
