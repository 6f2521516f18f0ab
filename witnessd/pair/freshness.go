package pair

import (
	"slices"
	"time"
)

// In a large fleet a healthy host reports only every few seconds, and announces that in Report.Interval. It reports
// every change at once, so its last report holds until the next one is overdue. Whenever the leader needs to know
// sooner that the host is still there, it brings that deadline forward and nudges the host until a report arrives.

// reportTimeout returns how long after its last report a host counts as reachable.
func (w *Watch) reportTimeout(r Record, h HostID) time.Duration {
	s := w.lastKnown(r, h)
	return s.freshUntil(&r.Policy).Sub(s.At)
}

// ReportsCurrent reports whether waiting would tell nothing new about the hosts: each has reported within a third of a
// lease, or reports that often anyway, or is unreachable. An operator's request should wait for this after a [Refresh]:
// a switchover to a mirror that was lost since its last report would stop the primary for nothing.
func (w *Watch) ReportsCurrent(r Record, now Instant) bool {
	for i := range w.hostCount() {
		if !w.isCurrent(w.reportAt(i), &r.Policy, now) {
			return false
		}
	}
	return true
}

// ReportsCurrentFor is [Watch.ReportsCurrent] for the hosts on which a request depends.
func (w *Watch) ReportsCurrentFor(r Record, req AdminRequest, now Instant) bool {
	c := req.claim(&r)
	return c.ignoresReports ||
		(w.areMembersCurrent(&r, now) && (!r.IsReplica(c.replica) || w.isCurrent(w.lastKnown(r, c.replica), &r.Policy, now)))
}

func (w *Watch) areMembersCurrent(r *Record, now Instant) bool {
	return w.isCurrent(&w.Seen[0], &r.Policy, now) && w.isCurrent(&w.Seen[1], &r.Policy, now)
}

func (w *Watch) isCurrent(s *LastReport, p *Policy, now Instant) bool {
	if !s.Heard {
		return now >= w.Since.Add(w.InitialInterval)
	}
	return s.due == 0 || now.Sub(s.At) <= pollInterval(p) || now > s.freshUntil(p)
}

func pollInterval(p *Policy) time.Duration { return p.Lease / 3 }

// freshUntil leaves a late report two thirds of a lease, whatever the host's interval.
func (s *LastReport) freshUntil(p *Policy) Instant {
	if s.due == 0 {
		return s.At.Add(p.Lease)
	}
	return max(s.At.Add(p.Lease), s.due.Add(p.Lease-pollInterval(p)))
}

// isLate reports whether a host may be gone, although its last report can still be fresh. No prediction relies on it.
func (s *LastReport) isLate(p *Policy, now Instant) bool {
	return now > s.freshUntil(p).Add(-p.Lease/3)
}

func nextReportDue(rep *Report, receipt Instant) Instant {
	if rep.Interval == 0 {
		return 0
	}
	return receipt.Add(rep.Interval)
}

// nextNudge returns when to request the host's next report; 0: never.
func (s *LastReport) nextNudge(p *Policy) Instant {
	at := max(s.due, s.At.Add(pollInterval(p)))
	if s.nudgedAt != 0 {
		at = max(at, s.nudgedAt.Add(pollInterval(p)))
	}
	if s.due == 0 || at >= s.freshUntil(p) {
		return 0
	}
	return at
}

// pollHosts adds a nudge for each host whose report is due or needed, unless acts has one.
func (w *Watch) pollHosts(r *Record, refresh bool, now Instant, acts []Action) []Action {
	needed := refresh || r.Procedure != nil || r.Drill != nil || overrideOf(*r, w) != nil
	siteAlarm := r.SiteStandby != "" && w.Fresh(*r, r.SiteStandby, now) &&
		!w.lastKnown(*r, r.SiteStandby).Report.HearsPartner
	for i := range w.Seen {
		partner := &w.Seen[1-i]
		partnerUrgent := partner.Report.Urgent && now <= partner.freshUntil(&r.Policy)
		acts = w.Seen[i].pollHost(r, needed || partnerUrgent || siteAlarm, now, acts)
	}
	if w.mirrorFollowed > now { // a report holds only until the next is due, which a poll brings forward
		w.mirrorFollowed = min(w.mirrorFollowed, max(now, w.lastKnown(*r, r.Mirror).due))
	}
	for i := range w.replicas {
		acts = w.replicas[i].seen.pollHost(r, needed, now, acts)
	}
	return acts
}

func (s *LastReport) pollHost(r *Record, needed bool, now Instant, acts []Action) []Action {
	if s.due == 0 {
		return acts
	}
	if needed || s.Report.Revision < r.Revision {
		s.due = min(s.due, max(now, s.At.Add(pollInterval(&r.Policy))))
	}
	if at := s.nextNudge(&r.Policy); at == 0 || now < at {
		return acts
	}
	s.nudgedAt = now
	if nudge := Action(Nudge{Host: s.Report.Host}); !slices.Contains(acts, nudge) {
		acts = append(acts, nudge)
	}
	return acts
}
