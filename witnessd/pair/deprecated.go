package pair

import "time"

// Pulse holds the fields of a report that change between heartbeats of a healthy host.
type Pulse struct {
	Promise  time.Duration
	Position uint64
	Shown    any
}

// Steady reports, after a Step at now, whether the pair is healthy and idle: the primary serves and its mirror
// grants it leases. An unchanged report then causes no decision before [Due].
//
// Deprecated: every report goes through [Step].
func Steady(r Record, w Watch, now Instant) bool {
	p, m := &w.lastReport(r, r.Primary).Report, &w.lastReport(r, r.Mirror).Report
	return r.Stage == StageReady && r.Procedure == nil && r.Drill == nil && r.Former == nil && !w.Pending.Active &&
		r.LongestLease == r.Policy.Lease && !w.epochReleased(r) && w.Fresh(r, r.Primary, now) && w.Fresh(r, r.Mirror, now) &&
		p.Serving && p.Epoch == r.Epoch && p.Request == RequestNone && m.Promise > 0
}

// Repeated is a report that differs from the host's previous report only in its Pulse.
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

// Repeat is a cheaper Step for a repeated report of a Steady pair. The pair stays steady, and no deadline moves
// forward. If the report does contain a change, Repeat does nothing and returns false. TestRepeatIsStep checks
// that the two agree.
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

// MayRest reports whether a host counts as reachable for longer than a lease after its last report.
//
// Deprecated: hosts announce their interval in [Report.Interval].
func (w *Watch) MayRest(r Record, h HostID, _ Instant) bool {
	return w.reportTimeout(r, h) > r.Policy.Lease
}

// Postpone restarts the implicit lease (rule R4) and the promote timeout of a new primary that has not been
// notified yet. Assuming a longer lease is always safe.
//
// Deprecated: [StepLimited] delays the decision instead.
func (w *Watch) Postpone(r Record, now Instant) {
	w.LeaseUntil = later(w.LeaseUntil, now.Add(r.LongestLease))
	w.step.Since, w.idle = now, false
}
