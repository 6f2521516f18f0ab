package pair

import "time"

// Pulse is all that changes in a report from one heartbeat to the next while nothing is new.
type Pulse struct {
	Promise  time.Duration
	Position uint64
	Shown    any
}

// Steady says, after a Step at now, that nothing is under way or amiss: the primary serves and its mirror vouches for
// it. Until something is Due, a report that says nothing new then decides nothing.
//
// Deprecated: every report goes through [Step].
func Steady(r Record, w Watch, now Instant) bool {
	p, m := &w.seen(r, r.Primary).Report, &w.seen(r, r.Mirror).Report
	return r.Stage == StageReady && r.Procedure == nil && r.Drill == nil && r.Former == nil && !w.Pending.Active &&
		r.LongestLease == r.Policy.Lease && !w.released(r) && w.Fresh(r, r.Primary, now) && w.Fresh(r, r.Mirror, now) &&
		p.Serving && p.Epoch == r.Epoch && p.Request == RequestNone && m.Promise > 0
}

// Repeated is a report that repeats the last one of its host, but for its pulse.
//
// Deprecated: every report goes through [Step].
type Repeated struct {
	Member    int // index of the host in Record.Members
	Sequence  uint64
	TermHeard Term
	Receipt   Instant
	Slower    int
	Pulse
}

// Repeat is Step for such a report of a Steady pair, at a fraction of the cost; it stays so, and nothing is due sooner.
// False: the report is news after all, and nothing was done. TestRepeatIsStep holds the two together.
//
// Deprecated: every report goes through [Step].
func (w *Watch) Repeat(a Repeated) bool {
	s := &w.Seen[a.Member]
	if a.Sequence <= s.Report.Sequence || a.TermHeard != s.Report.TermHeard || a.Slower != s.Slower ||
		a.Receipt < s.At || (a.Promise > 0) != (s.Report.Promise > 0) {
		return false
	}
	s.At, s.Report.Sequence = a.Receipt, a.Sequence
	s.due = nextReportDue(&s.Report, a.Receipt)
	s.Report.Promise, s.Report.Engine.Position, s.Report.Shown = a.Promise, a.Position, a.Shown
	return true
}

// MayRest says whether a host is believed to be there for longer than a lease.
//
// Deprecated: hosts announce their interval in [Report.Interval].
func (w *Watch) MayRest(r Record, h HostID, _ Instant) bool {
	return w.silence(r, h) > r.Policy.Lease
}

// Postpone is for a new primary that has not been told yet: the lease that comes with its epoch (rule R4), and the time
// that it has to serve, begin now. To believe a lease longer is always safe.
//
// Deprecated: [StepLimited] delays the decision instead.
func (w *Watch) Postpone(r Record, now Instant) {
	w.LeaseUntil = later(w.LeaseUntil, now.Add(r.LongestLease))
	w.step.Since, w.idle = now, false
}
