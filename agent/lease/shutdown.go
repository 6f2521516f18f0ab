package lease

import "time"

// A host that shuts down prepares each pair first, so that clients notice as little as possible:
//
//   - a primary asks the witness for a switchover, and serves until that begins;
//   - a mirror waits until its primary has released commits (optional_mirror.go);
//   - then the database is stopped cleanly, whether or not that has happened, and nothing starts it again.
//
// No step takes or extends a right, and a primary keeps asking for leases until its database has stopped.

// The limits of a shutdown. The first two count from its beginning.
const (
	// ShutdownWaitTimeout bounds each wait for the witness or the partner. It leaves room for an election.
	ShutdownWaitTimeout = 5 * time.Second
	// ShutdownHandOverTimeout is when a handover that is still running gives way to a plain stop.
	ShutdownHandOverTimeout = 45 * time.Second
	// ShutdownTimeout is when the agent exits in any case. It leaves an engine's stop its 30 s after the handover.
	ShutdownTimeout = 90 * time.Second
)

// ShutDown reports that the host is shutting down. It cannot be taken back.
type ShutDown struct{}

func (ShutDown) isEvent() {}

// shutdown is the progress of the host's shutdown for one pair. It is empty while the host keeps running.
type shutdown struct {
	begun      bool
	since      Instant
	wasPrimary bool
	stopping   bool    // the wait before the stop is over
	noHandOver bool    // a handover has ended, or has taken too long
	stopped    bool    // an OpStop has succeeded
	stoppedAt  Instant // when the OpStop succeeded
}

func (s *State) beginShutdown(now Instant) {
	if !s.shutdown.begun {
		s.shutdown = shutdown{begun: true, since: now, wasPrimary: s.isPrimary()}
	}
}

// ShutdownDone reports whether this pair no longer holds up the host's shutdown.
func (s *State) ShutdownDone(now Instant) bool {
	d := s.shutdown
	switch {
	case !d.begun || !s.Known || !s.managesDatabase() || s.foreign:
		return true // the database is not the agent's to stop
	case s.mayBeCopy():
		return s.engineObserved && !s.engine.Running && s.op == OpNone
	case !d.stopped || s.epoch.release.begun:
		return false
	}
	// The release must reach the witness, and this agent may be the only one that can resume a paused PgBouncer.
	awaitsSuccessor := d.wasPrimary && !s.isPrimary() && !s.peer.plans.alone && !s.peer.plans.shuttingDown
	return !awaitsSuccessor || now.Sub(d.stoppedAt) >= ShutdownWaitTimeout
}

// nextShutdownDeadline is the shutdown's part of Next.
func (s *State) nextShutdownDeadline(now Instant) Instant {
	switch d := s.shutdown; {
	case !d.begun:
		return 0
	case d.stopped:
		return d.stoppedAt.Add(ShutdownWaitTimeout)
	case now.Sub(d.since) < ShutdownWaitTimeout:
		return d.since.Add(ShutdownWaitTimeout)
	default:
		return d.since.Add(ShutdownHandOverTimeout)
	}
}

// asksSwitchover reports whether the witness should move this primary away now.
func (s *State) asksSwitchover(now Instant) bool {
	waiting := s.shutdown.begun && !s.shutdown.stopping
	return waiting && !s.epoch.release.begun && !s.epoch.unmanaged && s.isServing(now)
}

// considerShutdown ends the wait before the stop.
func (s *State) considerShutdown(now Instant, o *out) {
	d := &s.shutdown
	if !d.begun || !s.managesDatabase() {
		return
	}
	d.noHandOver = d.noHandOver || now.Sub(d.since) >= ShutdownHandOverTimeout
	if d.stopping || s.epoch.release.begun || (now.Sub(d.since) < ShutdownWaitTimeout && s.waitsBeforeStop(now)) {
		return
	}
	d.stopping = true
	replaceable := s.epoch.right == RightLeased && s.hasWitnessLease(now) && s.peer.met && s.partnerCanTakeOver(now)
	switch {
	case s.isPrimary() && replaceable:
		// The mirror would be promoted when the leases have run out. The witness acts on a release at once.
		s.beginRelease(false, "the host is shutting down, and no switchover has begun", o)
		s.epoch.release.planned = true
	case s.isPrimary():
		// Without a release this host can serve again on its mirror's lease, even if the witness is still away.
		o.note(true, "the host is shutting down without a switchover: %s", s.noSwitchoverReason(now))
	case s.File.Primary != s.Self && s.primaryNeedsMirror(now) && !s.peer.plans.shuttingDown:
		o.note(true, "the host is shutting down, and %s has not released commits: it cannot reach the witness",
			s.File.Primary)
	}
}

// waitsBeforeStop reports whether clients gain from leaving the database running for another moment.
func (s *State) waitsBeforeStop(now Instant) bool {
	switch {
	case !s.isPrimary():
		// An interrupted rewind would cost a clone.
		return s.op == OpFollow || (s.File.Primary != s.Self && s.primaryNeedsMirror(now))
	case !s.haveRecord || !s.engineObserved || s.op == OpPromote:
		return true
	case !s.isServing(now):
		return false
	case !s.engine.MirrorAttached:
		return s.engine.Commits != CommitsAlone // MariaDB cannot stop cleanly while commits wait
	}
	return s.automatic && !s.partnerShuttingDown(now)
}

// primaryNeedsMirror reports whether the partner's commits may wait for this mirror. A primary that is shutting down
// needs it to the end, for its leases and so that both copies are equal. A strict primary never releases commits, so
// waiting for that is pointless.
func (s *State) primaryNeedsMirror(now Instant) bool {
	willRelease := !s.peer.plans.mirrorOptional && !s.strict
	return !s.IsReplica() && s.partnerRunsAsPrimary(now) && (willRelease || s.peer.plans.shuttingDown)
}

func (s *State) noSwitchoverReason(now Instant) string {
	switch {
	case s.partnerShuttingDown(now):
		return "the mirror's host is shutting down too"
	case !s.haveRecord || now.Sub(s.termSent) > s.File.Timing.Lease+s.reportInterval:
		return "the witness is unreachable"
	case !s.automatic:
		return "the pair is paused"
	case !s.isServing(now):
		return "the database does not accept writes"
	default:
		return "the mirror is not ready to take over"
	}
}

// nextShutdownOp returns the operation for a host whose wait is over. A handover is the cleanest way to stop a
// primary even if the epoch is kept: the mirror gets every commit, so a failover during the downtime needs no
// rewind afterwards.
func (s *State) nextShutdownOp() Op {
	e := s.engine
	switch {
	case s.shutdown.stopped || s.foreign:
		return OpNone
	case s.shutdown.noHandOver || s.op == OpStop:
		return OpStop
	case s.op == OpHandOver, s.allowed && e.Running && e.Role == RolePrimary && e.MirrorAttached:
		return OpHandOver
	}
	return OpStop
}

// shutdownOpDone records the end of an operation, successful or not.
func (s *State) shutdownOpDone(e EngineDone, now Instant) {
	switch d := &s.shutdown; {
	case d.begun && e.Op == OpHandOver:
		d.noHandOver = true
	case d.stopping && e.Op == OpStop && e.Err == "" && !e.Cut:
		d.stopped = true
		d.stoppedAt = now
	}
}

// stopsForShutdown reports whether the release under way is a planned one of a host that is shutting down. Such a
// release keeps the right until the database has stopped, because the fence would kill it.
func (s *State) stopsForShutdown() bool {
	return s.shutdown.begun && (s.epoch.release.asked || s.epoch.release.planned)
}

// reportedEngine returns the database's state as reported to the witness and the partner. Neither may count on a
// host that is shutting down to take over, and every release understands "not promotable".
func (s *State) reportedEngine() Observation {
	e := s.engine
	e.Following = s.isFollowing()
	awaitsPromotion := s.isPrimary() && (s.prepareAgain || !s.isPrepared())
	if awaitsPromotion && e.Commits == CommitsHeld {
		e.Commits = CommitsUnknown // they may still wait for a former mirror, which proves nothing about this one
	}
	if e.Promotable && s.stateDiskHangs() {
		e.Promotable = false
		e.NotPromotable = stateDiskMessage
	}
	if s.shutdown.begun {
		e.Promotable = false
		e.NotPromotable = "its host is shutting down"
	}
	return e
}
