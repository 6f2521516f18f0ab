package pair

import (
	"cmp"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Rule R29: copies are ranked by the data that they hold, not by their roles. A copy is known to have less than another
// only if the end of its own data is exact. A lower bound proves what a copy has, and never what it lacks.

// Copy is one host's data, compared with that of the other reachable hosts.
type Copy struct {
	Host       HostID
	Reachable  bool // otherwise the copy is not compared
	Promotable bool // it is a standby that a forced promotion could use now
	Complete   bool // it is a mirror that has every acknowledged commit
	Exact      bool // the end of its data is known
	Receiving  bool // it still replicates from a running primary, so its report is already outdated
	// PresumedComplete is set on a synchronous mirror that has restarted, or of whose rows a host warns, although no copy
	// is known to have more.
	PresumedComplete bool
	// Behind is the best copy that is known to have more; empty: none.
	Behind HostID
	// Diverged is a copy that ranks no higher, but has commits that this one lacks; empty: none.
	Diverged HostID
	// Lacks is the least that Behind, or else Diverged, has beyond this copy, in the units of Engine.Position; 0: unknown.
	Lacks uint64
	// Unreplicated is the least that it lacks of the last report of the primary, reachable or not; 0: nothing, or unknown.
	Unreplicated uint64
	// Uncertain is a copy that may have more, because the two cannot be compared; empty: none.
	Uncertain HostID
	// ReplicatedAgo is how long ago this leader last saw the copy replicate; 0: it never did.
	ReplicatedAgo time.Duration
}

// Ranking lists all copies of a pair, the best first.
type Ranking []Copy

// Find returns the copy on a host.
func (k Ranking) Find(h HostID) Copy {
	if i := slices.IndexFunc(k, func(c Copy) bool { return c.Host == h }); i >= 0 {
		return k[i]
	}
	return Copy{}
}

// Best returns the best promotable standby among those that eligible accepts, or "".
func (k Ranking) Best(eligible func(HostID) bool) HostID {
	for _, c := range k {
		if c.Promotable && eligible(c.Host) {
			return c.Host
		}
	}
	return ""
}

// rankedCopy is a Copy with what the comparison needs.
type rankedCopy struct {
	Copy
	report                 *Report
	primary, mirror, spare bool
	outranked              int // by how many copies
	loss                   loss
	hasWholeLog            bool // see Watch.hasWholeLog
}

// RankCopies compares the primary, the mirror and the replicas. Where the data does not decide, the mirror goes first,
// because commits may have waited for it.
func RankCopies(r Record, w Watch, now Instant) Ranking {
	var copies []*rankedCopy
	for _, m := range r.Hosts() {
		copies = append(copies, describeCopy(r, &w, m.Host, now))
	}
	for _, c := range copies {
		for _, other := range copies {
			if other.outranks(c) {
				c.outranked++
			}
		}
	}
	slices.SortStableFunc(copies, func(a, b *rankedCopy) int {
		return cmp.Or(compareBools(b.Reachable, a.Reachable), compareBools(a.isBlank(), b.isBlank()),
			cmp.Compare(a.outranked, b.outranked),
			compareBools(b.report.KeepsCommits, a.report.KeepsCommits), compareBools(a.report.LacksMark, b.report.LacksMark),
			compareBools(b.primary, a.primary), compareBools(b.isFavoredMirror(), a.isFavoredMirror()),
			cmp.Compare(b.holding().End(), a.holding().End()),
			compareBools(b.mirror, a.mirror), compareBools(b.spare, a.spare))
	})
	ranking := make(Ranking, len(copies))
	for i, c := range copies {
		ranking[i] = c.compareWithAll(copies)
		onlySuspected := c.loss.doubt.kind == staleMark || c.loss.doubt.isWarning()
		unrivaled := ranking[i].Behind == "" && ranking[i].Diverged == ""
		wasComplete := c.mirror && w.mirrorWasComplete(&r)
		ranking[i].PresumedComplete = wasComplete && c.Promotable && onlySuspected && unrivaled
	}
	return ranking
}

func describeCopy(r Record, w *Watch, h HostID, now Instant) *rankedCopy {
	s := w.lastKnown(r, h)
	e := &s.Report.Engine
	replica, isReplica := r.Replicas.Find(h)
	c := &rankedCopy{report: &s.Report, primary: h == r.Primary, mirror: h == r.Mirror, spare: replica.Spare}
	c.Host, c.Reachable, c.Exact = h, w.Fresh(r, h, now), e.holding().HasExactEnd()
	c.Unreplicated = w.measureUnreplicated(&r, h)
	if s.replicatedAt != 0 {
		c.ReplicatedAgo = max(1, now.Sub(s.replicatedAt))
	}
	if w.epochReleased(r) {
		c.Receiving = e.Following && s.At < w.ReleasedAt
	} else {
		c.Receiving = e.Following && (w.Fresh(r, r.Primary, now) || s.Report.HearsPartner)
	}
	if isReplica {
		q := checklist{brief: true}
		q.checkPromotableReplica(r, w, h, now)
		c.Promotable = !q.failed
	} else if c.mirror {
		c.Promotable = c.Reachable && e.Promotable && !w.isBarredByUpgrade(&r, h)
		c.loss = w.lossIfPromoted(&r, h, now)
		c.Complete, c.hasWholeLog = c.loss.isSynchronous(), w.hasWholeLog(&r, c.loss)
	}
	return c
}

// hasWholeLog reports whether a mirror with this loss can take over with every acknowledged commit of the WAL or
// binlog. Whatever another copy has beyond it was then never acknowledged.
func (w *Watch) hasWholeLog(r *Record, l loss) bool {
	return l.isSynchronous() || (l.doubt.kind == unreplicatedRows && w.mirrorWasComplete(r))
}

// measureUnreplicated returns the least that a host lacks of the primary's last report; 0: nothing, or unknown.
func (w *Watch) measureUnreplicated(r *Record, h HostID) uint64 {
	own := &w.lastKnown(*r, h).Report.Engine
	primary := &w.lastKnown(*r, r.Primary).Report.Engine
	if own.SystemID != primary.SystemID {
		return 0
	}
	return lineage.Shortfall(own.holding(), primary.holding())
}

// keepsCommits reports whether a standby currently refuses to rejoin the primary (rule R28).
func (w *Watch) keepsCommits(r Record, rep *Report, now Instant) bool {
	return rep.KeepsCommits && rep.Epoch == r.Epoch && w.Fresh(r, rep.Host, now)
}

// compareWithAll completes the copy from the sorted list of all copies.
func (c *rankedCopy) compareWithAll(sorted []*rankedCopy) Copy {
	result := c.Copy
	for _, other := range sorted {
		if !c.isComparedWith(other) {
			continue
		}
		switch gap := c.measureGap(other); {
		case other.outranks(c):
			result.Behind = other.Host
			result.Diverged = ""
			result.Lacks = gap.Size
			return result
		case gap.Relation == lineage.LacksSome && result.Diverged == "":
			result.Diverged = other.Host
			result.Lacks = gap.Size
		case gap.Relation == lineage.Unknown:
			result.Uncertain = cmp.Or(result.Uncertain, other.Host)
		}
	}
	return result
}

// isComparedWith reports whether another host may hold acknowledged commits of the same database that c lacks.
func (c *rankedCopy) isComparedWith(other *rankedCopy) bool {
	related := !c.report.Engine.isOtherDatabase(&other.report.Engine) ||
		other.report.Followed > c.report.Followed // a major upgrade changes the identity
	reachable := c.Reachable && other.Reachable
	return c != other && reachable && related && !c.hasWholeLog
}

// outranks reports whether c is known to have more than other. If each has commits of its own, the acknowledged ones
// count, and then those of the later epoch: the earlier ones were given up when that epoch began.
func (c *rankedCopy) outranks(other *rankedCopy) bool {
	if !other.isComparedWith(c) || other.measureGap(c).Relation != lineage.LacksSome {
		return false
	}
	if c.hasWholeLog || c.measureGap(other).Relation == lineage.HasAll {
		return true
	}
	a := c.report
	b := other.report
	return cmp.Or(compareBools(a.KeepsCommits, b.KeepsCommits), compareBools(b.LacksMark, a.LacksMark),
		cmp.Compare(a.Followed, b.Followed), compareBools(c.primary, other.primary)) >= 0
}

// isBlank reports whether a reachable host shows no data. That proves no gap, because its disk may only be unmounted,
// but it must not be offered as the best one.
func (c *rankedCopy) isBlank() bool {
	return c.Reachable && !c.Promotable && !c.report.Engine.showsData()
}

// isFavoredMirror reports whether c is the mirror, and goes before replicas that may have more. A mirror that refuses a
// promotion and cannot tell where its data ends, as after a power loss, may have lost what it acknowledged.
func (c *rankedCopy) isFavoredMirror() bool {
	return c.mirror && (!c.Reachable || c.Promotable || c.Exact)
}

func (c *rankedCopy) holding() lineage.Holding {
	h := c.report.Engine.holding()
	h.Epoch = uint64(c.report.Followed)
	h.Growing = c.Receiving || c.report.Serving
	return h
}

// measureGap returns what c lacks of other, and will not receive from it.
func (c *rankedCopy) measureGap(other *rankedCopy) lineage.Gap {
	own := c.holding()
	if own.History.IsComparable(other.report.Engine.History) {
		own.Growing = own.Growing && !other.report.KeepsCommits // no primary sends what a standby keeps
	} else if other.primary {
		own.Growing = true // some engines fetch the rest from a stopped primary when they promote
	}
	return lineage.Compare(own, other.holding())
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
