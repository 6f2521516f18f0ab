// Package lineage describes what a copy of a database holds, in terms that are the same for every engine, so that
// agents and witness can compare copies. It is pure.
//
// A branch is what one server wrote between its promotion and its stop: a timeline in PostgreSQL, a server_id in
// MariaDB. Two copies that hold a branch up to the same offset have the same commits up to there.
//
// # Marks
//
// A [Mark] is the last position known to be acknowledged. The partner and the witness keep it to detect a host whose
// disks went back. Neither a commit nor a promotion waits for a mark, so marks lag behind the latest commit:
//
//   - in the partner's agent, by one health check and one heartbeat, which is about 0.6 s by default;
//   - in the witness's leader, by one health check and one report interval;
//   - in the Raft log, by a further 5 s, or 10 ms times the number of pairs if that is more. Marks are also logged
//     with every change of the pair, and when the primary stops reporting;
//   - in a restored witness, by the age of its backup, until an agent that has kept running reports a later mark.
//
// A revert by less than the lag of the marks that a host can reach is not detected in time. A failover or switchover
// therefore reports an unknown loss if the mirror restarted between its last replication and the end of its promotion.
//
// An accepted loss voids the marks, as does a restore of the witness if a remaining host has no epoch file. Until the
// new primary's first mark, no revert of that host is detected. A site failover closes this gap by marking what the
// spare last reported.
package lineage

import "slices"

// Point is the end of a complete WAL record or transaction. The zero value is no point, which every copy contains.
type Point struct {
	// Series increases when the engine restarts its numbering, as in pg_upgrade. Different series cannot be compared.
	Series uint64
	Branch uint64
	// Offset keeps growing from one branch to the next.
	Offset uint64
}

// IsZero reports whether p is no point.
func (p Point) IsZero() bool { return p.Offset == 0 }

// SameBranch reports whether both are points of one branch.
func (p Point) SameBranch(o Point) bool {
	return !p.IsZero() && !o.IsZero() && p.Series == o.Series && p.Branch == o.Branch
}

// MaxReported is how many of its newest branches a copy reports to other machines.
const MaxReported = 8

// History is what one copy holds. A nil History is unknown. It is never changed in place.
type History struct {
	// Ends has the last point that the copy holds of each branch, oldest first. All are of one series.
	Ends []Point
	// Extra is what the copy's position counts beyond its last offset: in MariaDB, the GTID domains other than 0.
	// It orders copies that have the same last end.
	Extra uint64
	// Exact is set if the copy held nothing beyond its last end. Otherwise that end is only a lower bound.
	Exact bool
	// Truncated is set if Ends omits older branches.
	Truncated bool
	// LossAccepted is set if an operator has told the engine, on the host, to use this copy whatever it lacks.
	LossAccepted bool
}

// End returns the last point that the copy is known to hold.
func (h *History) End() Point {
	if h == nil || len(h.Ends) == 0 {
		return Point{}
	}
	return h.Ends[len(h.Ends)-1]
}

// EndOf returns the last point that the copy is known to hold of p's branch.
func (h *History) EndOf(p Point) Point {
	if h != nil {
		for _, end := range slices.Backward(h.Ends) {
			if end.SameBranch(p) {
				return end
			}
		}
	}
	return Point{}
}

// Contains reports whether the copy is known to hold everything up to p.
func (h *History) Contains(p Point) bool { return h.EndOf(p).Offset >= p.Offset }

// Lacks reports whether the copy is known not to hold p. If neither it nor Contains is true, the answer is unknown.
func (h *History) Lacks(p Point) bool {
	end := h.End()
	switch {
	case end.IsZero() || end.Series != p.Series || h.Contains(p):
		return false
	case p.Offset > end.Offset:
		return h.Exact
	}
	// The copy went past p on another branch, unless p's branch was omitted.
	return !h.Truncated || p.Offset > h.Ends[0].Offset
}

// Predates reports whether the copy is from before the major upgrade that p has followed.
func (h *History) Predates(p Point) bool { return !h.End().IsZero() && h.End().Series < p.Series }

// Newest returns the history with at most MaxReported branches.
func (h *History) Newest() *History {
	if h == nil || len(h.Ends) <= MaxReported {
		return h
	}
	short := *h
	short.Ends = h.Ends[len(h.Ends)-MaxReported:]
	short.Truncated = true
	return &short
}
