package protocol

import (
	"slices"
	"sort"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file simulates what rules R27 and R28 work on: histories, timeline IDs, logged marks and reverted disks.

// The failures of operations that the agent treats specially.
const (
	failedOlder = "this copy is older than the pair"
	failedKeeps = "this copy has acknowledged commits that the primary lacks"
)

// branch is what one promotion began. Branches are numbered from 1, in order.
type branch struct {
	host     string
	timeline uint64 // chosen as by PostgreSQL
}

// history returns what the copy holds. That of a primary is unknown until it has written.
func (d *database) history() *lineage.History {
	branchAt := func(i int) uint64 { return d.h.w.branchOf[d.log[i]-1] }
	if !d.data || len(d.log) == 0 || d.primary && branchAt(len(d.log)-1) != d.branch {
		return nil
	}
	h, series := &lineage.History{Exact: true}, uint64(0)
	if d.system == upgradedSystem {
		series = 1
	}
	for n := len(d.log); n > 0; {
		b := branchAt(n - 1)
		h.Ends = append(h.Ends, lineage.Point{Series: series, Branch: b, Offset: uint64(n)})
		n = sort.Search(n, func(i int) bool { return branchAt(i) == b })
	}
	slices.Reverse(h.Ends)
	return h
}

func (d *database) observeData(e *lease.Observation) {
	if !d.opaque || d.running {
		e.History, e.UsedTimeline = d.history(), d.usedTimeline()
	}
	if m := d.attachedMirror(); m != nil && m.isPrefixOf(d) {
		e.Confirmed = m.history().End()
	}
}

// usedTimeline returns the highest timeline ID that the copy has begun or received.
func (d *database) usedTimeline() uint64 {
	w, used := d.h.w, uint64(1)
	if d.branch > 0 {
		used = w.branches[d.branch-1].timeline
	}
	if n := len(d.log); n > 0 {
		used = max(used, w.branches[w.branchOf[d.log[n-1]-1]-1].timeline)
	}
	return used
}

func (d *database) beginBranch() {
	w := d.h.w
	w.branches = append(w.branches, branch{d.h.name, max(d.usedElsewhere, d.usedTimeline()) + 1})
	d.branch = uint64(len(w.branches))
	if w.reverted { // as in the real engines, the promotion itself writes, so that the history is known at once
		d.appendWrite()
		d.done = len(d.log)
	}
}

func (d *database) appendWrite() {
	w := d.h.w
	w.wrote++
	d.log, w.branchOf = append(d.log, w.wrote), append(w.branchOf, d.branch)
}

// recovered returns the history that the engine reads during an operation.
func (d *database) recovered() *lineage.History {
	stopped := *d
	stopped.primary = false
	return stopped.history()
}

// refusesPromotion is the engine's part of rule R27. It must never hit a copy that was not reverted, unless a commit's
// wait was canceled.
func (d *database) refusesPromotion(do lease.Do) bool {
	older := !d.primary && (d.recovered().Lacks(do.Mark) || d.recovered().Predates(do.Mark))
	if w := d.h.w; older && !w.reverted && !w.hasCanceled {
		w.violate("R27: a mark refuses the promotion of %s, although no disk went back", d.h.name)
	}
	return older
}

// refusesRejoin is the engine's part of rule R28. It too must never hit an ordinary rejoin. The mark of a
// canceled commit can arrive after the promotion, and then protects that commit like any other.
func (d *database) refusesRejoin(do lease.Do, p *database) bool {
	w := d.h.w
	isMarked := lineage.WouldDiscard(d.recovered(), p.recovered(), do.Keep[:]...)
	keeps := isMarked || (do.Joined && p.recovered().Lacks(d.recovered().End()))
	keepsCanceled := isMarked && d.hasWrite(d.canceled) && !p.hasWrite(d.canceled)
	isExplained := w.reverted || keepsCanceled
	if keeps && !isExplained && p.h == w.primary() && uint64(d.h.opEpoch) == uint64(w.record.Epoch) {
		w.violate("R28: %s refuses to rejoin, although no disk went back", d.h.name)
	}
	return keeps
}

// checkDiscard checks that an automatic rejoin gives up no acknowledged write, unless its loss was accepted. After a site
// failover no operator has seen that loss, so the engine must keep the writes in files and warn.
func (w *world) checkDiscard(do lease.Do, d, primary *database) {
	c := w.record.Cost
	if c != nil && c.Kind == pair.KindSiteFailover && uint64(d.h.opEpoch) == uint64(w.record.Epoch) &&
		slices.ContainsFunc(d.log, func(id int) bool { return w.forgiven[id] && !primary.hasWrite(id) }) {
		if d.savedWrites = do.LossAccepted; !d.savedWrites {
			w.violate("R28: %s may delete writes that the site failover has lost", d.h.name)
		}
	}
	if w.reverted && slices.ContainsFunc(w.missingWrites(primary), d.hasWrite) {
		w.violate("R28: %s discards acknowledged writes that %s lacks", d.h.name, primary.h.name)
	}
}

// logMarks stands in for the leader's batches.
func (r *leadership) logMarks() {
	all := r.e.now >= r.nextMarks
	if all {
		r.nextMarks = r.e.now + timing.MarkInterval(len(r.leaders))
	}
	for i, l := range r.leaders {
		if w := r.e.pairs[i]; !r.deposed && (all || l.watch.MarksAreUrgent(&w.record, w.record.Marks, r.instant())) {
			w.record.Marks = l.watch.Marks(&w.record)
		}
	}
}

// snapshotDisks returns a function that cuts the host's power and puts its disks back to their present state.
func (a *agent) snapshotDisks() (revert func()) {
	var hosts []host
	var databases []database
	for _, h := range a.parts {
		hosts, databases = append(hosts, *h), append(databases, *h.db)
	}
	return func() {
		a.powerOff()
		for i, was := range hosts {
			h, db := a.parts[i], &databases[i]
			void := h.hasUnrecordedOverride() // no other machine has marks of it; see docs/known-limits.md
			h.file, h.known, h.w.reverted = was.file, was.known, true
			h.db.log, h.db.data, h.db.branch, h.db.done = slices.Clip(db.log), db.data, db.branch, len(db.log)
			h.db.system, h.db.pending, h.db.timeline, h.db.damagedAt = db.system, db.pending, db.timeline, h.w.now
			h.w.acceptLoss(slices.DeleteFunc(h.w.missingWrites(h.db), func(id int) bool { // no copy has them any more
				return !void && slices.ContainsFunc(h.w.parts, func(other *host) bool { return other.db.hasWrite(id) })
			}))
		}
		a.reverts++
		a.e.logf("the disks of %s go back to a snapshot", a.name)
	}
}
