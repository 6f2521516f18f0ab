package pair

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/lineage"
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
	// PresumedComplete is set on a mirror that is complete unless its disks went back, of which no copy shows a sign.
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
			cmp.Compare(b.report.Engine.knownEnd(), a.report.Engine.knownEnd()),
			compareBools(b.mirror, a.mirror), compareBools(b.spare, a.spare))
	})
	ranking := make(Ranking, len(copies))
	for i, c := range copies {
		ranking[i] = c.compareWithAll(copies)
		ranking[i].PresumedComplete = c.mirror && c.Promotable && ranking[i].Behind == "" && ranking[i].Diverged == "" &&
			w.mirrorWasComplete(&r) && w.doubtAboutMirror(&r) == staleMark
	}
	return ranking
}

func describeCopy(r Record, w *Watch, h HostID, now Instant) *rankedCopy {
	s := w.lastKnown(r, h)
	e := &s.Report.Engine
	replica, isReplica := r.Replicas.Find(h)
	c := &rankedCopy{report: &s.Report, primary: h == r.Primary, mirror: h == r.Mirror, spare: replica.Spare}
	c.Host, c.Reachable, c.Exact = h, w.Fresh(r, h, now), e.hasExactEnd()
	if p := &w.lastKnown(r, r.Primary).Report.Engine; p.SystemID == e.SystemID {
		c.Unreplicated = e.measureUnreplicated(p)
	}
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
		c.Promotable, c.Complete = c.Reachable && e.Promotable && !w.isBarredByUpgrade(&r, h), w.isMirrorComplete(r, now)
	}
	return c
}

// isMirrorComplete reports whether the mirror can take over with every acknowledged commit. Whatever another copy has
// beyond it was then never acknowledged.
func (w *Watch) isMirrorComplete(r Record, now Instant) bool {
	return w.mirrorWasComplete(&r) && w.Fresh(r, r.Mirror, now) && w.mirrorDoubt(r, now) == ""
}

// mirrorDoubt returns why even a synchronous mirror may lack acknowledged commits, or "".
func (w *Watch) mirrorDoubt(r Record, now Instant) string {
	if doubt := w.doubtAboutMirror(&r); doubt != certain {
		return doubt.text(r)
	}
	if !w.lastKnown(r, r.Mirror).Report.Engine.Promotable {
		return fmt.Sprintf("%s cannot be promoted", r.Mirror)
	}
	for i := range w.hostCount() {
		if rep := &w.reportAt(i).Report; w.keepsCommits(r, rep, now) {
			return fmt.Sprintf("%s has acknowledged commits that %s lacks", rep.Host, r.Primary)
		}
	}
	return ""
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
		switch g := c.measureGap(other); {
		case other.outranks(c):
			result.Behind, result.Diverged, result.Lacks = other.Host, "", g.size
			return result
		case g.proved && result.Diverged == "":
			result.Diverged, result.Lacks = other.Host, g.size
		case !g.proved && !g.excluded:
			result.Uncertain = cmp.Or(result.Uncertain, other.Host)
		}
	}
	return result
}

// isComparedWith reports whether another host may hold acknowledged commits of the same database that c lacks.
func (c *rankedCopy) isComparedWith(other *rankedCopy) bool {
	related := !c.report.Engine.isOtherDatabase(&other.report.Engine) ||
		other.report.Followed > c.report.Followed // a major upgrade changes the identity
	return c != other && c.Reachable && other.Reachable && !c.Complete && related
}

// outranks reports whether c is known to have more than other. If each has commits of its own, the acknowledged ones
// count, and then those of the later epoch: the earlier ones were given up when that epoch began.
func (c *rankedCopy) outranks(other *rankedCopy) bool {
	if !other.isComparedWith(c) || !other.measureGap(c).proved {
		return false
	}
	a, b := c.report, other.report
	return c.Complete || c.measureGap(other).excluded || cmp.Or(compareBools(a.KeepsCommits, b.KeepsCommits),
		compareBools(b.LacksMark, a.LacksMark), cmp.Compare(a.Followed, b.Followed),
		compareBools(c.primary, other.primary)) >= 0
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

// isGrowing reports whether the copy may have grown since its report, so that even an exact end is a lower bound.
func (c *rankedCopy) isGrowing() bool { return c.Receiving || c.report.Serving }

// gap tells whether one copy lacks what another is known to hold. If neither flag is set, that is unknown.
type gap struct {
	proved, excluded bool
	size             uint64 // 0: unknown
}

// measureGap returns what c lacks of other.
func (c *rankedCopy) measureGap(other *rankedCopy) gap {
	own, its := &c.report.Engine, &other.report.Engine
	end, otherEnd := own.History.End(), its.History.End()
	switch {
	case end.IsZero() || otherEnd.IsZero() || end.Series != otherEnd.Series:
		return c.measureGapByPosition(other)
	case end == otherEnd && own.History.Extra < its.History.Extra:
		if !c.Exact || c.isGrowing() {
			return gap{}
		}
		return gap{proved: true, size: its.History.Extra - own.History.Extra}
	case own.History.Contains(otherEnd):
		return gap{excluded: true}
	case !own.History.Lacks(otherEnd), c.isGrowing() && !other.report.KeepsCommits:
		return gap{}
	}
	if common := findCommonEnd(own.History, its.History); common > 0 && common < otherEnd.Offset {
		return gap{proved: true, size: otherEnd.Offset - common}
	}
	return gap{proved: true}
}

// measureGapByPosition is measureGap without histories. Positions can be compared only within one epoch.
func (c *rankedCopy) measureGapByPosition(other *rankedCopy) gap {
	a, b := c.report, other.report
	end, otherEnd := a.Engine.knownEnd(), b.Engine.knownEnd()
	switch {
	case otherEnd == 0, a.Followed == 0 && a.Engine.Timeline != b.Engine.Timeline:
		return gap{}
	case a.Followed > b.Followed, a.Followed == b.Followed && end >= otherEnd:
		return gap{excluded: true}
	case c.isGrowing(), other.primary: // some engines fetch the rest from a stopped primary when they promote
		return gap{}
	case a.Followed < b.Followed:
		return gap{proved: true}
	case !c.Exact:
		return gap{}
	}
	return gap{proved: true, size: otherEnd - end}
}

// findCommonEnd returns the offset up to which two copies hold the same data; 0: unknown.
func findCommonEnd(a, b *lineage.History) (offset uint64) {
	for _, end := range a.Ends {
		offset = max(offset, min(end.Offset, b.EndOf(end).Offset))
	}
	return offset
}

// knownEnd returns how far the data is known to reach, in the units of Position; 0: unknown.
func (e *Engine) knownEnd() uint64 {
	if end := e.History.End(); !end.IsZero() {
		return end.Offset + e.History.Extra
	}
	return e.Position
}

// hasExactEnd reports whether the data ends at knownEnd. A stopped server's Position is only that of its last
// checkpoint.
func (e *Engine) hasExactEnd() bool {
	if !e.History.End().IsZero() {
		return e.History.Exact
	}
	return e.Position > 0 && !e.Stopped
}

// measureLoss returns the least that the copy lacks of the data up to end; 0: nothing, or unknown.
func (e *Engine) measureLoss(end uint64) uint64 {
	if !e.hasExactEnd() {
		return 0
	}
	return end - min(end, e.knownEnd())
}

// measureUnreplicated is measureLoss for the primary's data. If the two have diverged, it counts from where they did.
func (e *Engine) measureUnreplicated(primary *Engine) uint64 {
	if end := primary.History.End(); e.History.Lacks(end) {
		if common := findCommonEnd(e.History, primary.History); common > 0 && common < e.History.End().Offset {
			return end.Offset - min(end.Offset, common)
		}
	}
	return e.measureLoss(primary.knownEnd())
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
