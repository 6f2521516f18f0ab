package check

import (
	"math"
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/internal/workload"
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
		j.result.Lost++
		switch permit, permitted := j.permitFor(op); {
		case !permitted && !j.mayBeCanceled(op):
			forbidden = append(forbidden, op)
		case !permit.Unstated:
			tail = append(tail, op)
		}
	}
	j.checkStatement(tail)
	j.addOps(Safety, "lost acknowledged commits", forbidden)
}

// mayBeCanceled reports whether a client's timeout may have ended the commit's wait for the mirror. The manual says
// that such a commit can be lost, and that it is reported. On MariaDB, a cancellation also releases other sessions.
func (j *judge) mayBeCanceled(op workload.Op) bool {
	if op.Canceled || j.Engine != "mariadb" {
		return op.Canceled
	}
	return slices.ContainsFunc(j.canceled, func(other workload.Op) bool {
		return other.Start.Before(op.End) && other.End.After(op.Start)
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
	saved := 0
	for _, s := range j.Saves {
		if s.Host == first.Host && s.At.After(first.Start) {
			if saved += s.Commits; s.Commits < 0 {
				saved = math.MaxInt32
			}
		}
	}
	if saved > 0 && saved < len(lost) {
		j.add(Safety, "%s has lost %d acknowledged commits, but reports only %d", first.Host, len(lost), saved)
	}
	// A rejoin's report corrects a stated loss of nothing, but no stated limit.
	var stated time.Duration
	for _, l := range j.Losses {
		if l.At.After(first.Start) {
			if stated = max(stated, l.Span); l.Unknown {
				return
			}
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
