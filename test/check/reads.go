package check

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/witnessd/witnessd/test/workload"
)

// searchTimeout ends Porcupine's search in one list, which is then inconclusive.
const searchTimeout = 30 * time.Second

// access is what a transaction did to one list. A read appends 0.
type access struct{ seen, appended int64 }

// checkLinearizable runs Porcupine on each list, over the commits that the primary holds and the reads that a primary
// has answered. Other rules judge the values that have vanished.
func (j *judge) checkLinearizable() {
	model := porcupine.Model{
		Init: func() any { return int64(0) },
		Step: func(last, input, _ any) (bool, any) {
			a := input.(access)
			if a.appended == 0 {
				return a.seen == last, last
			}
			return a.seen == last, a.appended
		},
	}
	var lists [workload.Keys][]porcupine.Operation
	for _, op := range j.ops {
		for i, key := range op.Keys {
			a, ok := j.accessOf(op, i)
			if !ok || j.forked[key] {
				continue
			}
			if a.seen < j.First {
				a.seen = 0
			}
			end := int64(math.MaxInt64) // an unanswered commit may take effect at any later time
			if op.Outcome == workload.OK {
				end = op.End.UnixNano()
			}
			lists[key] = append(lists[key], porcupine.Operation{Input: a, Call: op.Start.UnixNano(), Return: end})
		}
	}
	for key, list := range lists {
		switch porcupine.CheckOperationsTimeout(model, list, searchTimeout) {
		case porcupine.Illegal:
			j.add(Safety, "list %d is not linearizable: a primary has answered from stale data", key)
			return
		case porcupine.Unknown:
			j.add(Inconclusive, "the search for a linearization of list %d was cut off", key)
		case porcupine.Ok:
		}
	}
}

func (j *judge) accessOf(op workload.Op, i int) (access, bool) {
	switch permit, _ := j.permitFor(op); {
	case op.Kind == workload.Insert:
		return access{}, false
	case j.final.Has(op.ID):
		return access{j.final.Effects[op.ID].Prior[op.Keys[i]], op.ID}, true
	default:
		return access{seen: op.Seen[i]}, isRead(op) && !op.Standby && !permit.StaleReads && !j.hasVanished(op.Seen[i]) &&
			!j.followsUndoneLoss(op, i, op.Host)
	}
}

// undonePromotion is a promotion that could lose commits, after which the pair continued with another host's data.
type undonePromotion struct {
	Permit
	undoneAt time.Time // the end of that host's first commit
}

// findUndonePromotions judges by the commits that were kept, because the operator who undoes a promotion has no permit.
func (j *judge) findUndonePromotions() {
	for _, p := range j.Permits {
		next := slices.IndexFunc(j.ops, func(op workload.Op) bool { return op.Start.After(p.Until) && j.isKept(op) })
		if p.Primary != "" && next >= 0 && j.ops[next].Host != p.Primary {
			j.undone = append(j.undone, undonePromotion{p, j.ops[next].End})
		}
	}
}

func (j *judge) isKept(op workload.Op) bool { return op.IsAcknowledged() && j.final.Has(op.ID) }

// followsUndoneLoss reports whether a read may lack a commit to its list i that the promotion of a primary gave up, and
// that came back when that promotion was undone.
func (j *judge) followsUndoneLoss(read workload.Op, i int, primary string) bool {
	return slices.ContainsFunc(j.undone, func(p undonePromotion) bool {
		// Clients can reach the new primary before Until, which is when the lab saw the promotion.
		isMeanwhile := p.Primary == primary && p.From.Before(read.End) && read.Start.Before(p.undoneAt)
		return isMeanwhile && slices.ContainsFunc(j.ops, func(w workload.Op) bool {
			isNextValue := w.Keys[i] == read.Keys[i] && j.final.Has(w.ID) &&
				j.final.Effects[w.ID].Prior[w.Keys[i]] == read.Seen[i]
			return isNextValue && j.mayLack(read, w, i, p)
		})
	})
}

// mayLack reports whether a read can show the data of the primary that p has promoted, without the commit w to its
// list i.
func (j *judge) mayLack(read, w workload.Op, i int, p undonePromotion) bool {
	permitted := p.covers(w) || j.mayBeCanceled(w) && w.Start.Before(p.Until)
	if w.Host == p.Primary || !permitted {
		return false
	}
	later := filterOps(j.ops, func(op workload.Op) bool {
		return cmp.Or(op.Host, op.Target) == p.Primary && !op.Standby &&
			op.Start.After(w.End) && op.Start.Before(p.undoneAt)
	})
	// A standby can show the data of that primary only once it has served.
	showsPrimary := !read.Standby || slices.ContainsFunc(later, func(op workload.Op) bool {
		return op.Outcome == workload.OK && op.Start.Before(read.End)
	})
	// The primary had w if it has shown it, or if a commit of its own was kept.
	hadCommit := slices.ContainsFunc(later, func(op workload.Op) bool {
		return j.final.Has(op.ID) || isRead(op) && op.Seen[i] == w.ID && op.End.Before(read.Start)
	})
	return showsPrimary && !hadCommit
}

// isRead reports whether a transaction has read its lists without changing them.
func isRead(op workload.Op) bool {
	return op.Outcome == workload.OK && (op.Kind == workload.Read || op.Kind == workload.Rollback)
}

func (j *judge) hasVanished(value int64) bool { return value >= j.First && !j.final.Has(value) }

// checkReads judges each read by itself, on primaries and standbys.
func (j *judge) checkReads(at positions) {
	var dirty, torn, stale []workload.Op
	commits := map[int][]workload.Op{} // acknowledged and kept, by list, in the order of their ends
	for _, op := range j.ops {
		if j.isKept(op) {
			for _, key := range op.Keys {
				commits[key] = append(commits[key], op)
			}
		}
	}
	// lacks reports whether a read has missed a commit to its list i that was acknowledged before an instant.
	lacks := func(read workload.Op, i int, instant time.Time) bool {
		key, list := read.Keys[i], commits[read.Keys[i]]
		n := sort.Search(len(list), func(n int) bool { return !list[n].End.Before(instant) })
		return n > 0 && at[element{key, read.Seen[i]}] < at[element{key, list[n-1].ID}]
	}
	// isTorn reports whether a read has a commit in list i, but lacks it or an earlier one in the other list.
	isTorn := func(read workload.Op, i int) bool {
		value, other := read.Seen[i], read.Keys[1-i]
		return value >= j.First &&
			(lacks(read, 1-i, j.byID[value].Start) || at[element{other, read.Seen[1-i]}] < at[element{other, value}])
	}
	// isStale reports whether a standby lacks a commit that it has promised, and that its primary had at the time.
	isStale := func(read workload.Op, i int) bool {
		return lacks(read, i, j.promisedTo(read)) &&
			!slices.ContainsFunc(j.Primaries, func(primary string) bool { return j.followsUndoneLoss(read, i, primary) })
	}
	for _, read := range filterOps(j.ops, isRead) {
		switch {
		case j.isDirty(read, 0) || j.isDirty(read, 1):
			dirty = append(dirty, read)
		case j.hasVanished(read.Seen[0]) || j.hasVanished(read.Seen[1]):
		case j.mayShowFailedWrite(read):
		case isTorn(read, 0) || isTorn(read, 1):
			torn = append(torn, read)
		case isStale(read, 0) || isStale(read, 1):
			stale = append(stale, read)
		}
	}
	j.addOps(Safety, "reads of a value that was not committed", dirty)
	j.addOps(Safety, "reads that show no prefix of the commits", torn)
	j.addOps(Safety, "reads on a standby that are older than its stated lag", stale)
}

// shortestRestart is a lower bound on the time in which a server restarts unnoticed by a waiting client.
const shortestRestart = 300 * time.Millisecond

// isDirty reports whether a read shows a value that it must not. The manual allows a commit to be visible and then to
// vanish in a permitted loss, on a replica, and after its wait for the mirror was ended by a crash or a cancellation.
func (j *judge) isDirty(read workload.Op, i int) bool {
	if read.Seen[i] < j.First {
		return false
	}
	w, sent := j.byID[read.Seen[i]]
	if !sent || w.Keys[i] != read.Keys[i] || w.Kind == workload.Rollback || w.Outcome == workload.Refused ||
		w.Start.After(read.End) {
		return true
	}
	_, permitted := j.permitFor(w)
	waiting := w.Outcome == workload.Unknown && w.End.After(read.End) && read.End.Sub(w.Start) < shortestRestart
	return waiting && j.hasVanished(w.ID) && !read.Standby && !permitted && !j.mayBeCanceled(w)
}

// lagValidity is for how long a stated lag is applied. A standby that restarts may go back to its last checkpoint.
const lagValidity = shortestRestart

// promisedTo returns the instant up to which a standby had stated to have all commits, just before the read.
func (j *judge) promisedTo(read workload.Op) time.Time {
	if !read.Standby {
		return time.Time{}
	}
	n := sort.Search(len(j.Lags), func(n int) bool { return j.Lags[n].At.After(read.Start) })
	for _, l := range slices.Backward(j.Lags[:n]) {
		if read.End.Sub(l.At) > lagValidity {
			break
		}
		if l.Host == read.Host {
			return l.Has
		}
	}
	return time.Time{}
}
