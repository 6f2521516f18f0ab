package check

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/workload"
)

// checkCopies requires intact and equal copies of whole transactions. A standby that is only behind has made too little
// progress, but has no wrong data.
func (j *judge) checkCopies() {
	for i, c := range j.Copies {
		if c.Damage != "" {
			j.add(Safety, "the copy on %s is damaged: %s", c.Host, c.Damage)
		}
		if i > 0 && c.Equal(j.final) {
			continue
		}
		j.checkTransactions(c)
		if i == 0 {
			continue
		}
		extra := filterOps(j.ops, func(op workload.Op) bool { return c.Has(op.ID) && !j.final.Has(op.ID) })
		missing := filterOps(j.ops, func(op workload.Op) bool { return !c.Has(op.ID) && j.final.Has(op.ID) })
		switch {
		case len(extra) > 0 && len(missing) == 0 && len(filterOps(extra, j.mayStillWait)) == len(extra):
			j.addOps(Progress, "commits on "+c.Host+" that may still wait for the mirror", extra)
		case len(extra) > 0:
			j.addOps(Safety, "commits on "+c.Host+" that the primary lacks", extra)
		case len(missing) == 0:
			j.add(Safety, "%s has the same commits as the primary, but other data", c.Host)
		case j.hasSkipped(c, missing):
			j.addOps(Safety, "commits that "+c.Host+" has skipped", missing)
		default:
			j.addOps(Progress, "commits that "+c.Host+" has yet to apply", missing)
		}
	}
}

// mayStillWait reports whether the primary may have logged a commit without showing it yet. A replica can apply such a
// commit first.
func (j *judge) mayStillWait(op workload.Op) bool {
	return op.Outcome == workload.Unknown && (op.Target == "" || op.Target == j.final.Host) &&
		len(j.listCommitsAfter(op)) == 0
}

// hasSkipped reports whether the copy has a transaction that began after a missing one was acknowledged.
func (j *judge) hasSkipped(c workload.Copy, missing []workload.Op) bool {
	i := slices.IndexFunc(missing, workload.Op.IsAcknowledged)
	return i >= 0 && slices.ContainsFunc(j.ops, func(op workload.Op) bool {
		return c.Has(op.ID) && op.Database == missing[i].Database && op.Start.After(missing[i].End)
	})
}

// checkTransactions requires that a copy has each transaction whole or not at all, and none that did not commit.
func (j *judge) checkTransactions(c workload.Copy) {
	var partial, aborted, renumbered []workload.Op
	numbers := map[int64]bool{}
	for _, id := range slices.Sorted(maps.Keys(c.Effects)) {
		e := c.Effects[id]
		op, sent := j.byID[id]
		switch op.ID = id; {
		case j.commitsTwice(op) && !e.Row && len(e.Prior) == 0:
			// Only its table was committed.
		case !sent || op.Outcome == workload.Refused || op.Kind == workload.Rollback:
			aborted = append(aborted, op)
		case !isWhole(op, e):
			partial = append(partial, op)
		case e.Number != 0 && numbers[e.Number] && !j.OldClone:
			renumbered = append(renumbered, op)
		}
		numbers[e.Number] = true
	}
	j.addOps(Safety, "transactions on "+c.Host+" that were refused, rolled back or never sent", aborted)
	j.addOps(Safety, "partial transactions on "+c.Host, partial)
	j.addOps(Safety, "values of the sequence that "+c.Host+" has twice", renumbered)
}

func isWhole(op workload.Op, e *workload.Effect) bool {
	if op.Kind == workload.Insert {
		return e.Row
	}
	for i, key := range op.Keys {
		if prior, ok := e.Prior[key]; !ok || op.Outcome == workload.OK && prior != op.Seen[i] {
			return false
		}
	}
	return e.Row && len(e.Prior) == len(op.Keys) && (e.Parts == workload.LargeParts) == (op.Kind == workload.Large) &&
		(e.Number != 0) == (op.Kind == workload.Sequence) && e.Table == (op.Kind == workload.DDL)
}

// element is a value in a list.
type element struct {
	key   int
	value int64
}

// positions numbers the values of this run in each of the primary's lists, from 1.
type positions map[element]int

// findFailedWrites applies a known limit of MariaDB, if the product has reported it. A commit that is canceled on a
// full disk is rolled back with its whole group, but its events stay in the binlog. A standby may then apply them, or
// skip later commits, until it is recloned. If it is promoted, a failed commit and its successor in a list follow the
// same value.
func (j *judge) findFailedWrites() {
	for _, op := range j.ops {
		if !j.BinlogSuspect || !strings.Contains(op.Error, "Error writing file") {
			continue
		}
		j.failedWrites = append(j.failedWrites, op.End)
		if j.final.Has(op.ID) && j.changesPrimaryAfter(op.Start) {
			j.forked[op.Keys[0]], j.forked[op.Keys[1]] = true, true
		}
	}
}

// changesPrimaryAfter reports whether another host became the primary after t.
func (j *judge) changesPrimaryAfter(t time.Time) bool {
	var primary string
	for _, op := range filterOps(j.ops, workload.Op.IsAcknowledged) {
		if op.Start.Before(t) {
			primary = op.Host
		} else if op.Host != primary {
			return true
		}
	}
	return j.final.Host != primary
}

// mayShowFailedWrite reports whether the limit of findFailedWrites covers a read. A forked list has no known order even
// before the failure.
func (j *judge) mayShowFailedWrite(read workload.Op) bool {
	isUnrepaired := func(failed time.Time) bool {
		return failed.Before(read.End) &&
			!slices.ContainsFunc(j.Reclones, func(t time.Time) bool { return t.After(failed) && t.Before(read.Start) })
	}
	standbyMayDiffer := read.Standby && slices.ContainsFunc(j.failedWrites, isUnrepaired)
	return standbyMayDiffer || j.forked[read.Keys[0]] || j.forked[read.Keys[1]]
}

// checkLists requires that each list has every value once that was appended to it. A lost update, or a transaction that
// was applied twice, breaks the chain.
func (j *judge) checkLists() (positions, bool) {
	lengths, at := map[int]int{}, positions{}
	for _, e := range j.final.Effects {
		for key := range e.Prior {
			lengths[key]++
		}
	}
	for key := range workload.Keys {
		value, n := j.final.Heads[key], lengths[key]
		for ; n > 0 && j.final.Has(value); n-- {
			at[element{key, value}] = n
			value = j.final.Effects[value].Prior[key]
		}
		if (n > 0 || value >= j.First) && !j.forked[key] {
			j.add(Safety, "list %d on %s breaks at value %d, with %d of %d values left", key, j.final.Host, value, n,
				lengths[key])
			return nil, false
		}
	}
	return at, true
}

// commitsTwice reports whether a request makes two commits. MariaDB commits DDL implicitly, before the rest.
func (j *judge) commitsTwice(op workload.Op) bool {
	return j.Engine == "mariadb" && op.Kind == workload.DDL
}
