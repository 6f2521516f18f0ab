package check

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/workload"
)

// checkLoss compares the real loss with the permitted and the stated one.
func (j *judge) checkLoss() {
	if missing := j.Earlier - j.final.Earlier; missing > 0 {
		j.add(Safety, "%d transactions from before this run are lost", missing)
	}
	var forbidden, tail []workload.Op
	for _, op := range filterOps(j.ops, workload.Op.IsAcknowledged) {
		kept := j.final.Has(op.ID)
		if len(tail) > 0 && (op.Host != tail[0].Host) != kept {
			// The host has committed again for good, or this loss is another host's.
			j.checkStatement(tail)
			tail = nil
		}
		if kept {
			continue
		}
		j.result.Lost += j.countLostCommits(op)
		switch permit, permitted := j.permitFor(op); {
		case !permitted && !j.isInCancelWindow(op):
			forbidden = append(forbidden, op)
		case !permit.Unstated:
			tail = append(tail, op)
		}
	}
	j.checkStatement(tail)
	j.addOps(Safety, "lost acknowledged commits", forbidden)
}

// countLostCommits returns how many commits of lost requests the primary lacks.
func (j *judge) countLostCommits(lost ...workload.Op) int {
	tables := filterOps(lost, func(op workload.Op) bool { return j.commitsTwice(op) && j.final.Effects[op.ID] == nil })
	return len(lost) + len(tables)
}

// isInCancelWindow reports whether a commit's wait was canceled while no agent could withhold its answer. The manual
// says that such a commit can be lost, and that it is reported.
func (j *judge) isInCancelWindow(op workload.Op) bool {
	return j.mayBeCanceled(op) && slices.ContainsFunc(j.AgentOutages, func(p Permit) bool { return p.covers(op) })
}

// mayBeCanceled reports whether a client's timeout may have ended the commit's wait for the mirror. On MariaDB, a
// cancellation releases its group commit.
func (j *judge) mayBeCanceled(op workload.Op) bool {
	if op.Canceled || j.Engine != "mariadb" {
		return op.Canceled
	}
	return slices.ContainsFunc(j.canceled, func(other workload.Op) bool {
		a, b := cmp.Or(op.Host, op.Target), cmp.Or(other.Host, other.Target)
		return (a == b || a == "" || b == "") && cmp.Or(other.Deadline, other.Start).Before(op.End) &&
			other.End.After(op.Start)
	})
}

// checkStatement requires that the product has told the truth about consecutive lost commits of one host.
func (j *judge) checkStatement(lost []workload.Op) {
	if len(lost) == 0 {
		return
	}
	// The commits happened at least this far apart, however slow the clients were.
	first, last := lost[0], lost[len(lost)-1]
	span := max(0, last.Start.Sub(first.End))
	j.result.LostSpan = max(j.result.LostSpan, span)
	later := j.listCommitsAfter(last)
	saved := j.countSaved(first, later)
	if commits := j.countLostCommits(lost...); saved > 0 && saved < commits {
		j.add(Safety, "%s has lost %d acknowledged commits, but reports only %d", first.Host, commits, saved)
	}
	// A rejoin's report corrects a stated loss of nothing, but no stated limit.
	var stated time.Duration
	for _, l := range j.listStatements(first, later) {
		if stated = max(stated, l.Span); l.Unknown {
			return
		}
	}
	switch {
	case stated == 0 && saved == 0:
		j.addOps(Safety, "lost acknowledged commits that no event states", lost)
	case stated > 0 && span > stated:
		j.add(Safety, "%s has lost the commits of %v from %s on, but the stated loss is at most %v", first.Host,
			span.Round(time.Millisecond), formatTime(first.End), stated)
	}
}

// listCommitsAfter returns the acknowledged commits that follow a lost one, beginning with the first that was kept.
func (j *judge) listCommitsAfter(lost workload.Op) []workload.Op {
	for i, kept := range j.ops {
		if j.isKept(kept) && kept.Start.After(lost.End) {
			return filterOps(j.ops[i:], func(op workload.Op) bool {
				return op.IsAcknowledged() && !op.Start.Before(kept.Start)
			})
		}
	}
	return nil
}

// countSaved returns how many commits the host of a lost commit has saved before it was the primary again.
func (j *judge) countSaved(lost workload.Op, later []workload.Op) (saved int) {
	back := slices.IndexFunc(later, func(op workload.Op) bool { return op.Host == lost.Host })
	for _, s := range j.Saves {
		if s.Host == lost.Host && s.At.After(lost.Start) && (back < 0 || s.At.Before(later[back].End)) {
			if s.Commits < 0 {
				return math.MaxInt
			}
			saved += s.Commits
		}
	}
	return saved
}

// listStatements returns the statements that can be about a lost commit. They end when its successor, the next host
// whose commits were kept, is replaced or loses commits too. Only the successor's first statement may come later,
// because the witness records it after that host has opened.
func (j *judge) listStatements(lost workload.Op, later []workload.Op) []StatedLoss {
	list := slices.DeleteFunc(slices.Clone(j.Losses), func(l StatedLoss) bool { return !l.At.After(lost.Start) })
	end := slices.IndexFunc(later, func(op workload.Op) bool { return op.Host != later[0].Host || !j.final.Has(op.ID) })
	if end < 0 || j.Primaries == nil {
		return list
	}
	own := slices.IndexFunc(list, func(l StatedLoss) bool { return l.Primary == later[0].Host })
	for i, l := range list {
		if l.At.After(later[end-1].End) && i != own {
			return list[:i]
		}
	}
	return list
}
