package pair

import "math"

// Never is the instant of what does not come by itself.
const Never = Instant(math.MaxInt64)

// Due is when Step, which has just looked at the pair at now, can next decide something by the passing of time alone.
// Until then a Tick changes nothing, so that thousands of pairs for which nothing is due cost nothing. Every instant
// that a decision compares the time with has its place here; TestNothingHappensBeforeItIsDue finds one that is missing.
func Due(r Record, w Watch, now Instant) Instant {
	next := Never
	for _, at := range [...]Instant{
		w.LeaseUntil,
		w.Seen[0].freshUntil(&r.Policy), w.Seen[1].freshUntil(&r.Policy), w.Since.Add(w.InitialInterval),
		w.Seen[0].nextNudge(&r.Policy), w.Seen[1].nextNudge(&r.Policy), w.slot.until,
		w.ReleasedAt.Add(r.LongestLease),
		w.idleSince.Add(r.Policy.PromoteTimeout),
		w.agreedSince.Add(r.LongestLease),
		w.trialSince.Add(trialTime),
		w.step.Since.Add(r.Policy.ReleaseTimeout), w.stepEnds(r), w.drillEnds(r), w.drillRests(r),
		adoptionDue(r, w), w.downDue(r), w.idleSince.Add(r.Policy.Lease),
		w.unservedSince(r).Add(r.Policy.RTO), w.outageLong(r), w.risks[0].due(), w.risks[1].due(),
	} {
		switch { // some waits include their last instant, some do not
		case at > now:
			next = min(next, at)
		case at == now:
			next = now + 1
		}
	}
	return next
}

// stepEnds is when the procedure's step is late.
func (w *Watch) stepEnds(r Record) Instant {
	if r.Procedure == nil {
		return 0
	}
	return w.step.Since.Add(r.Procedure.Timeout)
}

// adoptionDue is when a restored pair has waited for one longest lease, as far as its agents have told of one.
func adoptionDue(r Record, w Watch) Instant {
	longest := r.LongestLease
	for _, s := range w.Seen {
		longest = max(longest, s.Report.LongestLease)
	}
	return w.Since.Add(longest)
}
