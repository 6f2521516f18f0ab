package hold

import "math"

// Never is an instant that does not come.
const Never = Instant(math.MaxInt64)

// Next is the first instant after now at which [Step] may decide otherwise because time has passed and for no other
// reason; until then a Tick does nothing. Whatever Step or [State.Urgent] compares now with must be here.
func (s *State) Next(now Instant) Instant {
	if !s.Known {
		return Never
	}
	lease, next := s.File.Timing.Lease, Never
	for _, at := range [...]Instant{
		s.mark.Until, s.promise, s.witnessLease, s.partnerLease, s.leaseEnd().Add(-s.File.Timing.Heartbeat),
		s.nextShutdownDeadline(now), s.crashWaitUntil, s.partnerLeaseOverdue(),
		s.hold.notUntil, s.claim.blocked, s.overrideAt, s.retryAt, s.followSeen.Add(reattachTime),
		// These last until they are older than a lease.
		s.askAt.Add(lease + 1), s.partnerSeen.Add(lease + 1), s.termSent.Add(lease + 1),
	} {
		if at > now {
			next = min(next, at)
		}
	}
	return next
}
