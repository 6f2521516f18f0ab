// Package check judges the history of a run. It is pure, so a saved history can be judged again.
//
// No safety rule has a timeout: a busy machine can make a run late or inconclusive, but it can neither cause nor hide a
// finding of the class [Safety].
package check

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/workload"
)

// Class is the kind of a finding.
type Class string

// The classes, from the most serious.
const (
	Safety       Class = "safety"       // wrong data, two writers, a false statement about data, or a panic
	Progress     Class = "progress"     // something never happened, or not as documented
	Timing       Class = "timing"       // it happened, but late
	Inconclusive Class = "inconclusive" // too little was observed to tell
)

// Finding is one reason why a run has not passed.
type Finding struct {
	Class Class  `json:"class"`
	Text  string `json:"text"`
}

func (f Finding) Error() string { return fmt.Sprintf("%s: %s", f.Class, f.Text) }

// Result is the verdict on a run. It has passed if there are no findings.
type Result struct {
	Findings []Finding `json:"findings,omitempty"`
	Commits  int       `json:"commits"` // acknowledged
	Reads    int       `json:"reads"`
	// Lost counts the acknowledged commits that the primary lacks, even if that was permitted.
	Lost     int           `json:"lost,omitempty"`
	LostSpan time.Duration `json:"lost_span,omitempty"` // the longest of one change of primary
	// OutOfTurn counts the responses of a primary to requests that were sent after its successor had responded.
	OutOfTurn int `json:"out_of_turn,omitempty"`
	// Ending is how an [Incident] or a [DoubleLoss] has ended, and Excused what would otherwise have been findings.
	Ending  Ending    `json:"ending,omitempty"`
	Excused []Finding `json:"excused,omitempty"`
}

// Has reports whether there is a finding of the class.
func (r Result) Has(class Class) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Class == class })
}

// Err returns all findings, or nil if the run has passed.
func (r Result) Err() error {
	var errs []error
	for _, f := range r.Findings {
		errs = append(errs, f)
	}
	return errors.Join(errs...)
}

// minCommits is the least that makes a run conclusive.
const minCommits = 10

// judge holds what the rules share.
type judge struct {
	*History
	result   Result
	ops      []workload.Op // in the order of their ends
	byID     map[int64]workload.Op
	final    workload.Copy // the primary's
	canceled []workload.Op // those that may have waited for the mirror
	undone   []undonePromotion

	// Set by findFailedWrites.
	failedWrites []time.Time         // their ends
	forked       [workload.Keys]bool // the lists whose order is unknown
}

// Judge applies every rule.
func Judge(h *History) Result {
	j := &judge{History: h, ops: sortByEnd(h.Ops), byID: map[int64]workload.Op{}}
	j.result.Findings = slices.Clone(h.Findings)
	j.canceled = filterOps(j.ops, func(op workload.Op) bool {
		return op.Canceled && op.Kind != workload.Read && op.Kind != workload.Rollback && op.Outcome != workload.Refused
	})
	for _, op := range j.ops {
		switch j.byID[op.ID] = op; {
		case op.IsAcknowledged():
			j.result.Commits++
		case op.Kind == workload.Read && op.Outcome == workload.OK:
			j.result.Reads++
		}
	}
	j.checkWriters()
	if h.Incident == nil {
		j.checkService()
	} else {
		j.checkIncident(h.Incident)
	}
	return j.result
}

// checkService requires that the workload has gone on, with every acknowledged commit and equal copies.
func (j *judge) checkService() {
	if j.Unreadable != "" {
		j.add(Progress, "%s", j.Unreadable)
	}
	if j.result.Commits < minCommits {
		j.add(Inconclusive, "only %d commits were acknowledged", j.result.Commits)
	}
	for _, c := range j.Claims {
		j.checkClaim(c)
	}
	if j.DoubleLoss != nil {
		j.checkDoubleLoss(j.DoubleLoss)
	}
	if len(j.Copies) == 0 {
		j.add(Inconclusive, "no primary could be read at the end")
		return
	}
	j.final = j.Copies[0]
	j.checkLoss()
	j.checkCopies()
	j.findFailedWrites()
	j.findUndonePromotions()
	if positions, ok := j.checkLists(); ok {
		j.checkLinearizable()
		j.checkReads(positions)
	}
}

func sortByEnd(ops []workload.Op) []workload.Op {
	return slices.SortedStableFunc(slices.Values(ops), func(a, b workload.Op) int { return a.End.Compare(b.End) })
}

func (j *judge) add(class Class, format string, args ...any) {
	j.result.Findings = append(j.result.Findings, Finding{class, fmt.Sprintf(format, args...)})
}

// addOps adds one finding for all transactions that break a rule, if there are any.
func (j *judge) addOps(class Class, what string, ops []workload.Op) {
	if len(ops) > 0 {
		op := ops[0]
		j.add(class, "%s: %d; the first is %s %d on %q, from %s to %s", what, len(ops), op.Kind, op.ID, op.Host,
			formatTime(op.Start), formatTime(op.End))
	}
}

func formatTime(t time.Time) string { return t.UTC().Format("15:04:05.000") }

func filterOps(ops []workload.Op, keep func(workload.Op) bool) (kept []workload.Op) {
	for _, op := range ops {
		if keep(op) {
			kept = append(kept, op)
		}
	}
	return kept
}

// permitFor returns what all permits that cover the transaction allow together.
func (j *judge) permitFor(op workload.Op) (all Permit, found bool) {
	for _, p := range j.Permits {
		if p.covers(op) {
			all.Unstated, all.StaleReads, found = all.Unstated || p.Unstated, all.StaleReads || p.StaleReads, true
		}
	}
	return all, found
}

// checkClaim requires service after the fault that followed a "ready" or "safe".
func (j *judge) checkClaim(c Claim) {
	first, found := j.findCommitAfter(c.From)
	switch waited := c.Until.Sub(c.From); {
	case found && first.Sub(c.From) <= c.Limit, waited <= c.Limit:
	case found && first.Before(c.Until):
		j.add(Timing, "%s, but writes resumed only after %v; the limit is %v", c.Text,
			first.Sub(c.From).Round(time.Millisecond), c.Limit)
	default:
		j.add(Progress, "%s, but no write succeeded in the %v after %s", c.Text, waited.Round(time.Millisecond),
			formatTime(c.From))
	}
}

// findCommitAfter returns when the first commit that was sent after an instant was acknowledged.
func (j *judge) findCommitAfter(from time.Time) (at time.Time, found bool) {
	i := slices.IndexFunc(j.ops, func(op workload.Op) bool { return op.IsAcknowledged() && op.Start.After(from) })
	if i < 0 {
		return time.Time{}, false
	}
	return j.ops[i].End, true
}
