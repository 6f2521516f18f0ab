package pair

import "time"

// arrival is an agent that has contacted the leader of a restored pair, but has shown neither an epoch file nor its
// data: it is not admitted yet (rule R17), or its first health check is outstanding. It may have a later epoch or newer
// data, so the pair is not adopted meanwhile. The wait is bounded, because a host without data reports the same.
type arrival struct {
	start string  // as in Report
	since Instant // the first contact of that start; 0: no agent is arriving
}

// firstCheckTimeout leaves a starting agent time to repeat a health check that has timed out.
const firstCheckTimeout = 5 * time.Second

// trackArrival begins or ends a host's arrival.
func (w *Watch) trackArrival(r *Record, e *ReportReceived, admitted bool) {
	rep := &e.Report
	showsData := rep.Engine.showsData()
	switch h := w.hostState(r, rep.Host); {
	case r.Stage == StageReady || (admitted && (rep.FileKnown || showsData)):
		*h.arrival = arrival{}
	case !rep.Duplicate && (h.arrival.since == 0 || h.arrival.start != rep.Start):
		*h.arrival = arrival{start: rep.Start, since: e.Receipt}
	}
}

// timeLeft returns how much longer the host is awaited; 0: it is not. Admission may take one lease for the host's
// former incarnation, and one for a partner that has just started.
func (a *arrival) timeLeft(longestLease, reportInterval time.Duration, now Instant) time.Duration {
	if a.since == 0 {
		return 0
	}
	return max(0, a.since.Add(2*longestLease+reportInterval+firstCheckTimeout).Sub(now))
}
