package lease

import "math"

// Never is later than every other instant.
const Never = Instant(math.MaxInt64)

// Next returns the first instant after now at which the passage of time alone can change a decision of [Step]. A
// Tick before then does nothing. Every deadline that Step or [State.Urgent] compares with now must be listed here.
func (s *State) Next(now Instant) Instant {
	if !s.Known {
		return Never
	}
	lease := s.File.Timing.Lease
	next := Never
	for _, at := range [...]Instant{
		s.run.mark.Until, s.promise, s.epoch.witnessLease, s.epoch.partnerLease, s.leaseEnd().Add(-s.File.Timing.Heartbeat),
		s.nextShutdownDeadline(now), s.epoch.crashWaitUntil, s.partnerLeaseOverdue(),
		s.epoch.proof.notUntil, s.claim.blocked, s.overrideAt, s.epoch.retryAt, s.followSeen.Add(reattachTimeout),
		s.site.promise, s.site.lease, s.siteDisarmDue(), s.peer.sickDisk.until, s.Started.Add(s.File.Longest),
		// These stay valid for one lease, inclusive.
		s.epoch.orderAt.Add(lease + 1), s.peer.seen.Add(lease + 1), s.termSent.Add(lease + 1),
	} {
		if at > now {
			next = min(next, at)
		}
	}
	return next
}
