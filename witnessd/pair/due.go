package pair

import "math"

// Never is later than every other instant.
const Never = Instant(math.MaxInt64)

// Due returns the next instant at which the passage of time alone can cause a decision, given that Step has just
// run at now. A Tick before then changes nothing, so idle pairs need no CPU. Every deadline that a decision
// compares with the current time must be listed here; TestNothingHappensBeforeItIsDue finds omissions.
func Due(r Record, w Watch, now Instant) Instant {
	next := Never
	consider := func(deadlines ...Instant) {
		for _, at := range deadlines {
			switch { // some deadlines are inclusive, others exclusive
			case at > now:
				next = min(next, at)
			case at == now:
				next = now + 1
			}
		}
	}
	consider(
		w.LeaseUntil, w.Since.Add(r.LongestLease),
		w.Seen[0].freshUntil(&r.Policy), w.Seen[1].freshUntil(&r.Policy), w.Since.Add(w.InitialInterval),
		w.Seen[0].nextNudge(&r.Policy), w.Seen[1].nextNudge(&r.Policy), w.slot.until,
		w.promotionDeadline(r, now),
		w.idleSince.Add(r.Policy.PromoteTimeout),
		w.agreedSince.Add(r.LongestLease),
		w.trialSince.Add(trialTimeout), w.override.nextCheck,
		w.step.Since.Add(r.Policy.ReleaseTimeout), w.stepDeadline(r), w.drillDeadline(r), w.earliestFailback(r),
		w.downDue(r), w.idleSince.Add(r.Policy.Lease),
		w.unservedSince(r).Add(r.Policy.RTO), w.rtoDeadline(r), w.risks[0].nextDeadline(), w.risks[1].nextDeadline(),
	)
	for i := range w.replicas {
		s := &w.replicas[i].seen
		consider(s.freshUntil(&r.Policy), s.nextNudge(&r.Policy), w.SpareDue(r))
	}
	if awaitsAdoption(r, w) {
		for _, e := range takeRollCall(r, w, now).hosts {
			if e.timeLeft > 0 {
				consider(now.Add(e.timeLeft))
			}
		}
	}
	if r.Procedure != nil {
		for _, m := range r.Hosts() {
			consider(w.lostAt(r, m.Host))
		}
	}
	return next
}

// stepDeadline returns when the procedure's current step times out; 0: no procedure is running.
func (w *Watch) stepDeadline(r Record) Instant {
	switch c := &w.step.checkpoint; {
	case r.Procedure == nil:
		return 0
	case c.progress.IsRunning():
		return c.advancedAt.Add(r.Procedure.Timeout)
	default:
		return max(w.step.Since, c.releaseSince).Add(r.Procedure.Timeout)
	}
}
