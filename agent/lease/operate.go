package lease

import (
	"fmt"
	"strings"
	"time"
)

// promoteAttempts is how often a leased primary tries to start its database before it releases the epoch.
const promoteAttempts = 2

// maxPromoteAttempts applies instead while the partner seems unable to take over. The host still releases in the
// end, because the witness may know better.
const maxPromoteAttempts = 5

// reattachTimeout is how long a mirror may try to reconnect by itself before its agent intervenes. PostgreSQL
// retries every few seconds.
const reattachTimeout = 5 * time.Second

// driveEngine chooses the next engine operation and starts it.
func (s *State) driveEngine(now Instant, o *out) {
	s.checkSeries()
	s.considerRelease(now, o)
	s.considerShutdown(now, o)
	s.considerSkippingHandOver(now, o)
	s.considerRestart(now, o)
	s.updateFence(now, o)
	s.failInterruptedReclone()
	s.failUncheckedConversion()
	s.advanceMarks(now, o)
	// OpLetGo hands a serving database back. A database that fails to start is left as it is.
	failsToStart := s.engine.Role != RolePrimary && s.epoch.failures > 0 && s.op == OpNone
	if s.mayLetGo() && failsToStart {
		s.epoch.unmanaged = true
	}
	op := s.nextOp(now)
	retriesHandOver := s.failedOp == OpHandOver && s.wantsSwitchover()
	idle := op == OpNone && s.op == OpNone && !retriesHandOver
	if idle && s.complaint != s.hung.complaint && s.isHealthy(now) {
		s.complaint = "" // the problem has been fixed
	}
	if op == s.failedOp && now < s.epoch.retryAt && op != OpHandOver { // considerRelease delays only a switchover
		op = OpNone
	}
	if op == s.op || (s.op != OpNone && !s.mayPreempt(op)) {
		return
	}
	s.opBegan = now
	s.startOp(op, o)
}

// mayLetGo reports whether a removal may hand the database back. That needs a sole right, so that no other host can
// take over (rule R16).
func (s *State) mayLetGo() bool {
	return s.epoch.order == OrderUnmanage && s.isPrimary() && s.trustedSole()
}

// isHealthy reports whether the database is serving as the primary or replicating as the mirror.
func (s *State) isHealthy(now Instant) bool {
	return s.isServing(now) || (s.File.Primary != s.Self && s.isFollowing() && !s.foreign)
}

func (s *State) startOp(op Op, o *out) {
	if s.op == OpPromote {
		s.hung.resetSilence(0)
	}
	s.op = op
	s.opID++
	s.epoch.holdTried = s.epoch.holdTried || op == OpHold
	if op == OpReleaseCommits {
		// Commits may stop waiting at any moment now, so the next arm request needs a new proof.
		s.epoch.proof = syncProof{notUntil: s.epoch.proof.notUntil}
	}
	do := Do{Op: op, ID: s.opID, Peer: s.File.Peer, InPlace: op == OpHandOver && !s.epoch.release.begun}
	do.Switchover = op == OpHandOver && s.epoch.release.asked && s.wantsSwitchover()
	s.epoch.release.switchover = do.Switchover
	if op == OpPromote {
		do.Alone = s.epoch.exposeNow || s.prepareAgain
		do.KeepReleased = s.prepareAgain && s.isPrepared() && s.trustedSole() && !s.strict
	}
	if op == OpTask {
		do.Task = s.beginTask(o)
	}
	if (op == OpFollow || op == OpTask) && (s.File.Hosts != nil || s.IsReplica()) {
		do.Async, do.Delay = s.IsReplica(), s.File.delayOf(s.Self)
		do.Verify = s.File.Followed != s.File.Epoch || s.primaryRebooted
	} else if op == OpFollow {
		// A standby that this agent has not attached, such as a removed replica, may have missed several primaries.
		do.Verify = s.engine.Role == RoleMirror && !s.File.Data.Joined
	}
	s.addMarks(&do)
	s.opEpoch = s.File.Epoch
	s.opKeepsReleased = do.KeepReleased
	s.opAsync = do.Async
	o.add(do)
}

// mayPreempt reports whether op may cancel the running operation. Stops and role changes may; OpHold must wait.
func (s *State) mayPreempt(op Op) bool {
	switch op {
	case OpStop, OpHandOver, OpFollow, OpTask:
		return true
	case OpPromote:
		return s.op == OpFollow || s.op == OpStop || s.op == OpHandOver
	case OpReleaseCommits:
		return s.op == OpHold
	case OpNone:
		return (s.op == OpPromote && !s.allowed) || s.leftAlone()
	default:
		return false
	}
}

// nextOp returns the operation that the engine should be running now. The first matching case wins.
func (s *State) nextOp(now Instant) Op {
	switch {
	case !s.managesDatabase():
		return OpNone
	case s.mayBeCopy() && (s.engine.Running || s.op != OpNone):
		return OpStop // as a mirror it would acknowledge commits in the original's place
	case s.mayBeCopy():
		return OpNone
	case s.epoch.release.begun && !s.epoch.release.stopped:
		return s.releaseOp()
	case s.shutdown.stopping:
		return s.nextShutdownOp()
	case s.shutdown.begun && !s.isPrimary():
		return OpNone
	case s.op == OpTask || s.taskIsDue(now):
		return OpTask
	case s.taskBlocksEngine():
		return OpNone
	case s.leftAlone() && s.mayLetGo():
		return OpLetGo // leave it stopped; the operator starts it as a standalone database
	case s.leftAlone():
		return OpNone
	case s.isPrimary() && s.allowed:
		return s.nextPrimaryOp(now)
	case s.File.Primary != s.Self:
		return s.nextMirrorOp(now)
	case s.File.Released == s.File.Epoch && s.engine.Running:
		return OpStop
	}
	return OpNone
}

// leftAlone reports whether an operator has stopped the database while the pair is paused. The agent does not
// start it until the pair is resumed, but the operator may.
func (s *State) leftAlone() bool { return s.stopped && !s.automatic }

// nextPrimaryOp returns the next operation of a primary that may serve. OpPromote also starts a stopped database, and
// prepares one that is already a primary.
func (s *State) nextPrimaryOp(now Instant) Op {
	e := s.engine
	// A promotion that needs a login is tried only so that its failure lets the partner take over.
	waitsForLogin := !e.Promotable && (s.epoch.right == RightSole || s.epoch.failures >= promoteAttempts)
	switch {
	case !s.engineObserved:
		return OpNone
	case s.run.mark != Mark{}:
		// R10: a mark only keeps a serving database open. It does not permit starting or changing anything.
		return OpNone
	case e.Running && s.epoch.restart != "" && s.epoch.restart == e.Run && !s.awaitsLocalDataCheck():
		return OpStop // a restart procedure; the database is then started in place
	case s.epoch.crashWaitUntil != 0:
		return OpNone
	case s.vanished:
		return OpNone // wait to learn whether it crashed, in which case a failover may be quicker
	case e.Refused != "" && (e.Role == RolePrimary || waitsForLogin):
		return s.nextOpWithoutLogin(now)
	case !e.Running || e.Role != RolePrimary || s.run.prepared != e.Run || s.prepareAgain:
		return OpPromote
	case s.wantHeld(now):
		if proved := e.Commits == CommitsHeld && s.epoch.proof.run == e.Run; !proved && e.MirrorAttached {
			return OpHold
		}
		return OpNone
	case e.Commits != CommitsAlone:
		return OpReleaseCommits
	case s.epoch.order == OrderUnmanage:
		return OpLetGo
	}
	return OpNone
}

// nextOpWithoutLogin handles a running database that rejects the agent's login. Operations that need a login must
// wait. Releasing commits needs none, and is done once per run.
func (s *State) nextOpWithoutLogin(now Instant) Op {
	switch e := s.engine; {
	case e.Role != RolePrimary || s.wantHeld(now):
		return OpNone
	case s.asyncRun != e.Run:
		return OpReleaseCommits
	case s.epoch.order == OrderUnmanage:
		return OpLetGo
	}
	return OpNone
}

// nextMirrorOp returns OpFollow, unless the mirror is already replicating or may reconnect by itself.
func (s *State) nextMirrorOp(now Instant) Op {
	e := s.engine
	running := e.Running && e.Role == RoleMirror
	switch {
	case s.foreign || !s.engineObserved || s.File.Peer.ServiceAddress == "":
		return OpNone
	case !s.incarnationAccepted():
		return OpNone // a copy of the mirror would acknowledge commits that the mirror lacks
	case s.op == OpFollow:
		return OpFollow
	case running && e.Refused != "":
		return OpNone // leave it running until the agent can log in
	case (running || s.op == OpStop) && s.epoch.restart != "" && s.epoch.restart == e.Run:
		return OpStop // a stopping server has no role; OpFollow then starts it again
	case s.IsReplica() && !s.primaryAdmitsReplica(now):
		return OpNone
	case s.partnerReachable(now) && s.peer.role == RoleMirror:
		return OpNone // there is no primary to replicate from; the partner reports when that changes
	case running && s.followedEpoch == s.File.Epoch && (e.Following || now.Sub(s.followSeen) < reattachTimeout):
		return OpNone
	}
	return OpFollow
}

// handleEngineExited handles a database exit that the agent did not cause. A leased primary whose mirror can take
// over releases its epoch, because a failover is quicker. Without a witness lease it may first wait for one; see
// considerCrashRelease. Otherwise the database is restarted in place.
func (s *State) handleEngineExited(e EngineExited, now Instant, o *out) {
	was := s.engine
	if was.Role == RoleNone && e.Run != "" && e.Run == s.lastRunning.Run {
		was = s.lastRunning // an observation of the dying process arrived before this event
	}
	s.engine = Observation{Began: now}
	s.lastRunning = Observation{}
	s.vanished = false
	if !s.Known {
		return
	}
	o.note(true, "database process ended: %s", e.Reason)
	s.stopped = e.Stopped
	if s.leftAlone() {
		o.note(true, "leaving the database stopped: it was stopped manually, and the pair is paused")
		e.Soon = false
	}
	if s.File.Primary != s.Self {
		s.backOffAfterCrash(e, OpFollow, now)
		return
	}
	if s.File.Released == s.File.Epoch {
		return
	}
	s.epoch.proof = syncProof{notUntil: s.epoch.proof.notUntil}
	// A restart in place takes longer than a failover, but is better than one to a copy that lacks tables.
	hasIntactMirror := was.MirrorAttached && s.partnerCanTakeOver(now) && !s.peer.damaged
	replaceable := was.Role == RolePrimary && hasIntactMirror && !s.trustedSole()
	switch {
	case s.epoch.release.begun:
	case replaceable && s.hasWitnessLease(now):
		s.beginRelease(false, "the database crashed", o)
	default:
		s.closeRestartGate(now)
		s.backOffAfterCrash(e, OpPromote, now)
		if replaceable && s.witnessExpected(now) {
			s.epoch.crashWaitUntil = now.Add(s.File.Timing.Lease)
			o.add(SendWitness{})
		}
	}
}

// handleEngineDone handles the result of an engine operation.
func (s *State) handleEngineDone(e EngineDone, now Instant, o *out) {
	if e.Op != s.op || e.ID != s.opID {
		return // the operation was canceled
	}
	s.shutdownOpDone(e, now)
	s.op = OpNone
	if e.Op == OpPromote {
		s.hung.resetSilence(0)
	}
	if e.Cut {
		return
	}
	s.noteDataResult(&e, o)
	if e.Op == OpTask {
		s.finishTask(e.Err)
	}
	if e.Err != "" {
		s.handleOpFailure(e, now, o)
		return
	}
	s.complaint = ""
	s.foreign = false
	s.epoch.retryAt = 0
	s.backoff = backoff{}
	switch e.Op {
	case OpNone, OpTask:
	case OpPromote:
		s.run.prepared = e.Engine.Run
		s.epoch.failures = 0
		s.prepareAgain = s.opKeepsReleased && s.strict // the pair has become strict meanwhile
	case OpHold:
		p := &s.epoch.proof
		p.run = e.Engine.Run
		p.since = e.Engine.Began
		p.based = false
		p.synced = false
		s.asyncRun = ""
	case OpReleaseCommits:
		s.epoch.proof = syncProof{}
		s.asyncRun = e.Engine.Run
		if s.epoch.holdTried { // so that a flapping mirror cannot keep stalling commits
			s.epoch.proof.notUntil = now.Add(s.File.Timing.MirrorTimeout)
		}
	case OpFollow:
		if (s.File.Hosts == nil && !s.opAsync) || s.opEpoch == s.File.Epoch { // otherwise the role may have changed
			s.followedEpoch = s.File.Epoch
			s.primaryRebooted = false
		}
	case OpLetGo:
		s.epoch.unmanaged = true
	case OpHandOver, OpStop:
		s.epoch.release.stopped = s.epoch.release.begun
		s.epoch.release.everything = e.Everything
	}
	s.handleObservation(e.Engine, now)
	s.vanished = false // if the database is down, this operation stopped it
}

// failureText names the operation once. Most errors of engines begin with it, as in "follow db2: connection refused".
func (e EngineDone) failureText() string {
	if op := e.Op.String(); strings.HasPrefix(e.Err, op+":") || strings.HasPrefix(e.Err, op+" ") {
		return DescribeFailure(e.Err)
	}
	return fmt.Sprintf("%v: %s", e.Op, e.Err)
}

// DescribeFailure words an engine's error, which begins with the operation that failed, in the terms of the manual.
func DescribeFailure(err string) string {
	for _, op := range []struct{ name, action string }{
		{"follow ", "replicate from "},
		{"promote: step start_server: start the server:", "start the database:"},
		{"release commits:", "turn synchronous replication off:"},
		{"hold commits:", "turn synchronous replication on:"},
	} {
		if cause, ok := strings.CutPrefix(err, op.name); ok {
			return "cannot " + op.action + cause
		}
	}
	return "cannot " + err
}

func (s *State) handleOpFailure(e EngineDone, now Instant, o *out) {
	s.backoff = s.backoff.addFailure(e.Op, s.File, e.Err)
	wait := s.backoff.nextDelay(now.Sub(s.opBegan))
	s.failedOp, s.epoch.retryAt = e.Op, now.Add(wait)
	s.foreign = e.Foreign
	if s.foreign {
		s.foreignID = s.engine.SystemID
	}
	s.complaint = e.failureText()
	if !e.Foreign && (e.Op != OpTask || isRetried(s.epoch.task.running.Kind)) {
		s.complaint += s.backoff.retryText(wait)
	}
	if s.backoff.shouldLog() {
		o.note(true, "%s", s.complaint)
	}
	switch e.Op {
	case OpNone, OpHold, OpReleaseCommits, OpStop, OpLetGo, OpTask:
	case OpFollow:
		s.followedEpoch = 0 // the engine must finish its repair, even if the standby reconnects by itself
	case OpPromote:
		s.epoch.failures++
	case OpHandOver:
		s.handleHandOverFailure()
	}
}
