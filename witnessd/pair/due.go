package pair

import (
	"math"
	"time"
)

// Never is later than every other instant.
const Never = Instant(math.MaxInt64)

// Due returns the next instant at which the passage of time alone can cause a decision, given that Step has just
// run at now. A Tick before then changes nothing, so idle pairs need no CPU. Every deadline that a decision
// compares with the current time must be listed here; TestNothingHappensBeforeItIsDue finds omissions.
func Due(r Record, w Watch, now Instant) Instant {
	next := Never
	deadlines := []Instant{
		w.LeaseUntil, w.Since.Add(r.LongestLease),
		w.Seen[0].freshUntil(&r.Policy), w.Seen[1].freshUntil(&r.Policy), w.Since.Add(w.InitialInterval),
		w.Seen[0].nextNudge(&r.Policy), w.Seen[1].nextNudge(&r.Policy), w.slot.until,
		w.ReleasedAt.Add(r.LongestLease),
		w.idleSince.Add(r.Policy.PromoteTimeout),
		w.agreedSince.Add(r.LongestLease),
		w.trialSince.Add(trialTimeout), w.override.nextCheck,
		w.step.Since.Add(r.Policy.ReleaseTimeout), w.stepDeadline(r), w.drillDeadline(r), w.earliestFailback(r),
		adoptionDue(r, w), w.downDue(r), w.idleSince.Add(r.Policy.Lease),
		w.unservedSince(r).Add(r.Policy.RTO), w.rtoDeadline(r), w.risks[0].nextDeadline(), w.risks[1].nextDeadline(),
	}
	for i := range w.replicas {
		s := &w.replicas[i].seen
		deadlines = append(deadlines, s.freshUntil(&r.Policy), s.nextNudge(&r.Policy), w.SpareDue(r))
	}
	if r.Stage != StageReady {
		deadlines = append(deadlines, allReportsDue(r, w))
		for _, m := range r.Hosts() {
			deadlines = append(deadlines, w.arrivalDue(&r, m.Host))
		}
	}
	if r.Procedure != nil {
		for _, m := range r.Hosts() {
			deadlines = append(deadlines, w.lostAt(r, m.Host))
		}
	}
	for _, at := range deadlines {
		switch { // some deadlines are inclusive, others exclusive
		case at > now:
			next = min(next, at)
		case at == now:
			next = now + 1
		}
	}
	return next
}

// stepDeadline returns when the procedure's current step times out; 0: no procedure is running.
func (w *Watch) stepDeadline(r Record) Instant {
	if r.Procedure == nil {
		return 0
	}
	return w.step.Since.Add(r.Procedure.Timeout)
}

// adoptionDue returns when a restored pair has waited for the longest lease.
func adoptionDue(r Record, w Watch) Instant { return w.Since.Add(w.longestKnownLease(&r)) }

// longestKnownLease returns the longest lease known to the record or to any agent.
func (w *Watch) longestKnownLease(r *Record) time.Duration {
	longest := r.LongestLease
	for i := range w.hostCount() {
		s := w.reportAt(i)
		longest = max(longest, s.Report.LongestLease)
	}
	return longest
}

// allReportsDue returns when each running host of a restored pair has reported, also one that rule R17 must first
// admit. Until then a host may still turn out to have a later epoch or newer data.
func allReportsDue(r Record, w Watch) Instant {
	due := adoptionDue(r, w).Add(w.InitialInterval + r.LongestLease)
	for _, m := range r.Hosts() {
		due = later(due, w.arrivalDue(&r, m.Host))
	}
	return due
}
