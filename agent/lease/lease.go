package lease

import (
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// FenceTime is how long a fence may take to stop service. It equals the witness's MinimumGuard
// (docs/reference/timing.md).
const FenceTime = 200 * time.Millisecond

// Mark is the fence deadline that the agent's previous start left behind (rule R10). A database that is already
// serving that epoch may keep serving until then.
type Mark struct {
	Epoch   protocol.Epoch
	Until   Instant
	Endless bool
}

// New returns the state of an agent that has just started. known is set if an epoch file was found.
func New(self string, file File, known bool, mark Mark, now Instant) State {
	s := State{Self: self, Started: now, File: file, Known: known, mirrorAdvancedAt: now}
	s.run = runState{gateClosedAt: now, mark: mark}
	if known && !(file.Primary == self && (mark.Epoch == file.Epoch || file.Epoch == 0)) {
		// R7: a restarted agent assumes that it had just granted a lease. The exception is a mark for the file's
		// epoch, which proves that this host has served that epoch and so has already waited out its promise.
		// A forming pair's primary must keep running, but its mirror's file may have been reverted to that time.
		s.assumePromise(file.Longest)
	}
	s.claim.established = mark.Epoch > 0
	s.data = newDataState(file.Data)
	s.site = newSiteState(file, mark, now)
	if s.isOverridden() {
		s.epoch.right = RightSole
	}
	return s
}

// Stopped returns the initial state for an agent whose previous start saw an operator stop the database.
func (s State) Stopped() State { s.stopped = true; return s }

// LeftStopped reports whether an operator stopped the database and it has not been started since. The caller must
// keep this across a restart of the agent, but not across a reboot: a host that boots starts its databases.
func (s State) LeftStopped() bool { return s.stopped }

// Step handles one event and returns the new state and the actions, which the caller must execute in order.
func Step(s State, ev Event, now Instant) (State, []Action) {
	o := &out{}
	s.expireRefusal(now)
	switch e := ev.(type) {
	case WitnessResponse:
		s.handleWitnessResponse(e, now, o)
	case WitnessLease:
		s.handleWitnessLease(e, now)
	case PartnerResponse:
		s.handlePartnerResponse(e, now, o)
	case PartnerRequest:
		s.handlePartnerRequest(e, now, o)
	case EngineObserved:
		s.handleObservation(e.Engine, now)
		s.noteManualPromotion(now, o)
	case ObservationFailed:
		s.handleObservationFailed(e, now)
	case HealthJudged:
		s.health = e.Verdict
	case EngineExited:
		s.handleEngineExited(e, now, o)
	case EngineDone:
		s.handleEngineDone(e, now, o)
	case HandOverProgress:
		s.handleHandOverProgress(e)
	case LocalDataChecked:
		s.epoch.localDataChecked = e
	case Fenced:
		s.handleFenced(e, now, o)
	case Forget:
		s.handleForget(e, o)
	case ShutDown:
		s.beginShutdown(now)
	case Contested:
		s.handleContested(e, now, o)
	case Override:
		s.scheduleOverride(now)
	case Tick:
	default:
		panic(fmt.Sprintf("hold: unknown event %T", ev))
	}
	if s.Known {
		s.beginOverride(now, o)
		s.updateFence(now, o)
		s.updateRequest(now, o)
		s.updateSiteRequest(now, o)
		s.updateFence(now, o)
		s.saveFollowed(o)
		s.driveEngine(now, o)
	}
	// Compare with what was last sent, not with the state before this event: promises and leases also expire
	// between events.
	if n := s.currentWitnessTrigger(now); n != s.sentToWitness {
		s.sentToWitness = n
		o.add(SendWitness{})
	}
	if n := s.currentPartnerTrigger(now); n != s.sentToPartner {
		s.sentToPartner = n
		o.add(SendPartner{})
	}
	return s, o.actions
}

// out collects actions in order.
type out struct{ actions []Action }

func (o *out) add(a Action) { o.actions = append(o.actions, a) }

func (o *out) note(warn bool, format string, args ...any) {
	o.add(Note{Text: fmt.Sprintf(format, args...), Warn: warn})
}

// isPrimary reports whether this host is the primary of the epoch in its file and has not released that epoch.
func (s *State) isPrimary() bool {
	member := s.Known && s.File.Epoch > 0 && !s.File.Duplicate
	return member && s.File.Primary == s.Self && s.File.Released < s.File.Epoch
}

// saveFile emits a Save, so that the epoch file is on disk before any later action (rule R7).
func (s *State) saveFile(o *out) {
	s.Known = true
	s.addDataToEarlierSaves(o)
	for i, a := range slices.Backward(o.actions) {
		if _, ok := a.(Save); ok { // nothing has acted on it yet, so one sync covers both
			o.actions[i] = Save{File: s.File}
			return
		}
		if _, ok := a.(Note); !ok {
			break
		}
	}
	o.add(Save{File: s.File})
}

// trustedSole reports whether the host may act on a sole right. That requires a revision above that of every arm
// request sent, because a delayed request could otherwise still arm the pair (rule R8).
func (s *State) trustedSole() bool {
	return (s.haveRecord && s.epoch.right == RightSole && s.File.Revision > s.armSent) || s.isOverridden()
}

// ServeUntil reports whether this host may admit clients at now, and until when. No other code decides this.
func (s *State) ServeUntil(now Instant) (until Instant, endless, ok bool) {
	until, endless, ok = s.rightUntil(now)
	switch {
	case !ok || !s.needsSiteLease():
		return until, endless, ok
	case now >= s.site.lease: // R23
		return 0, false, false
	case endless:
		return s.site.lease, false, true
	}
	return min(until, s.site.lease), false, true
}

// rightUntil is ServeUntil without the site lease.
func (s *State) rightUntil(now Instant) (until Instant, endless, ok bool) {
	if !s.isPrimary() || (s.epoch.release.begun && !s.handingOver()) {
		return 0, false, false
	}
	if s.epoch.unmanaged {
		return 0, true, true
	}
	if m := s.run.mark; m.Epoch == s.File.Epoch && (m.Endless || now < m.Until) {
		until = m.Until
		endless = m.Endless
		ok = true
	}
	// R7: a mirror that was told to promote waits until its own promise has run out.
	if now < s.promise || !s.restartGateOpen(now) {
		return until, endless, ok
	}
	if s.trustedSole() {
		return 0, true, true
	}
	if lease := s.leaseEnd(); now < lease {
		return max(until, lease), endless, true
	}
	return until, endless, ok
}

// restartGateOpen reports whether this start may act on a right: it has received a response (rule R10), and the witness
// does not suspect it of being a copy (rule R17). A break glass waives both conditions (rule R18).
func (s *State) restartGateOpen(now Instant) bool {
	return (s.run.gatePassed && now >= s.claim.blocked) || s.isOverridden()
}

// leaseEnd returns the end of the later of the two leases.
func (s *State) leaseEnd() Instant { return max(s.epoch.witnessLease, s.epoch.partnerLease) }

// holderDeadline returns when the holder must stop using a lease (rule R1). The lease counts from when the
// request was sent, minus the guard, so that even the slowest fence finishes in time. The granter may learn of a
// longer lease before this host does. The guard in the epoch file may then be too short to cover the clock drift
// (1 % each way), hence the minimum.
func (s *State) holderDeadline(sent Instant, lease time.Duration) Instant {
	return sent.Add(lease - max(s.File.Timing.Guard, FenceTime+lease/50))
}

// updateFence renews or triggers the fence. It must run before any action that depends on the fence's state.
func (s *State) updateFence(now Instant, o *out) {
	own := s.restartGateOpen(now) && now >= s.promise && (s.trustedSole() || now < s.leaseEnd())
	if own && (s.haveRecord || !s.run.mark.Endless || s.isOverridden()) {
		// This start has its own right, so the previous start's mark is no longer needed. An endless mark is not
		// traded for a partner's lease, because only the witness can end a sole right.
		s.run.mark = Mark{}
	}
	until, endless, ok := s.ServeUntil(now)
	switch {
	case ok:
		r := Renew{Epoch: s.File.Epoch, Until: until, Endless: endless}
		if r != s.renewed {
			s.renewed = r
			o.add(r)
		}
	case s.allowed || (s.engineObserved && s.runsAsPrimary() && s.File.Epoch > 0):
		// While the pair is forming (epoch 0), the agent leaves a serving database alone.
		s.fenceNow("no write lease for epoch "+fmt.Sprint(s.File.Epoch), now, o)
	}
	s.allowed = ok
	s.claim.established = s.claim.established || ok
}

// fenceNow stops service immediately. Serving again requires a response to a request sent after this (rule R10).
func (s *State) fenceNow(why string, now Instant, o *out) {
	s.cancelOp(o)
	o.add(Fence{Why: why})
	s.closeRestartGate(now)
	s.resetAfterFence(now)
}

// resetAfterFence discards what was known about the database before it was fenced.
func (s *State) resetAfterFence(now Instant) {
	s.allowed = false
	s.renewed = Renew{}
	s.engine = Observation{Began: now}
	s.lastRunning = Observation{}
	s.epoch.proof = syncProof{}
	s.hung.resetSilence(0)
}

// cancelOp cancels the running operation, so that its failure is not counted against the database.
func (s *State) cancelOp(o *out) {
	if s.op != OpNone {
		s.startOp(OpNone, o)
	}
}

// closeRestartGate ends what has entitled the database's last run to serve (rule R10).
func (s *State) closeRestartGate(now Instant) { s.run = runState{gateClosedAt: now} }

// handleFenced records that the fence has stopped service on its own timer.
func (s *State) handleFenced(e Fenced, now Instant, o *out) {
	s.cancelOp(o)
	s.closeRestartGate(now)
	s.resetAfterFence(now)
	o.note(true, "fenced: %s", e.Why)
}

// witnessTrigger holds the state whose change triggers an immediate heartbeat to the witness.
type witnessTrigger struct {
	epoch, released, partnerOver protocol.Epoch
	revision                     protocol.Revision
	promised, serving, unmanaged bool
	promotable, following        bool
	shuttingDown, asksSwitchover bool
	mirrorOptional, targetLost   bool
	duplicate, lacksMark         bool
	timeline                     uint64
	request                      protocol.Request
	complaint                    string
	term                         uint64
	siteRequest                  protocol.SiteRequest
	sitePromised, commitsWait    bool
	task                         protocol.TaskResult
}

func (s *State) currentWitnessTrigger(now Instant) witnessTrigger {
	return witnessTrigger{
		epoch: s.File.Epoch, released: s.File.Released, partnerOver: s.partnerReleased, revision: s.File.Revision,
		promised: now < s.promise, serving: s.takesWrites(now), unmanaged: s.epoch.unmanaged,
		promotable: s.engine.Promotable && !s.stateDiskHangs(), following: s.isFollowing(), task: s.epoch.task.result,
		siteRequest: s.site.request, sitePromised: now < s.site.promise, commitsWait: s.commitsWait(now),
		shuttingDown: s.shutdown.begun, asksSwitchover: s.asksSwitchover(now), mirrorOptional: s.mirrorOptional(now),
		request: s.epoch.request, complaint: s.problemText(), term: s.TermHeard, duplicate: s.File.Duplicate,
		targetLost: s.epoch.order == OrderHandOver && !s.partnerReachable(now),
		lacksMark:  s.lacksMark(), timeline: s.data.timeline,
	}
}

// partnerTrigger holds the state whose change triggers an immediate heartbeat to the partner.
type partnerTrigger struct {
	epoch, released, asked       protocol.Epoch
	role                         Role
	shuttingDown, mirrorOptional bool
	replicasWait                 bool
}

func (s *State) currentPartnerTrigger(now Instant) partnerTrigger {
	return partnerTrigger{
		epoch: s.File.Epoch, released: s.File.Released, asked: s.releaseAsked(), role: s.engine.Role,
		replicasWait: s.engine.ReplicasWait,
		shuttingDown: s.shutdown.begun, mirrorOptional: s.mirrorOptional(now),
	}
}

// releaseAsked returns the epoch that a forced failover wants released, to be relayed to the partner (rule R14).
func (s *State) releaseAsked() protocol.Epoch {
	if s.epoch.order.isForced() {
		return s.epoch.orderEpoch
	}
	return 0
}

func (s *State) isServing(now Instant) bool {
	_, _, ok := s.ServeUntil(now)
	return ok && s.runsAsPrimary() && (s.run.prepared == s.engine.Run || s.engine.Refused != "")
}

// runsAsPrimary reports whether the last observation found the database running as a primary, with or without a right.
func (s *State) runsAsPrimary() bool { return s.engine.Running && s.engine.Role == RolePrimary }

// isPrepared reports whether OpPromote has succeeded for the database's current run.
func (s *State) isPrepared() bool { return s.run.prepared != "" && s.run.prepared == s.engine.Run }

// managesDatabase reports whether the database is the agent's to stop and start: the pair has begun, and has not been
// handed back.
func (s *State) managesDatabase() bool { return s.File.Epoch > 0 && !s.epoch.unmanaged }

// isLeaving reports whether this host is stepping down or shutting down.
func (s *State) isLeaving() bool { return s.epoch.release.begun || s.shutdown.begun }

// handleForget stops managing a pair that was removed.
func (s *State) handleForget(e Forget, o *out) {
	o.note(true, "pair %s was removed; its instance is no longer managed", s.File.Name)
	if s.op != OpNone {
		o.add(Do{Op: OpNone})
	}
	// A lease that the witness has never backed may come from a partner that was reverted to before this host left.
	unconfirmed := !s.haveRecord && s.run.mark == Mark{}
	holdsRight := s.allowed && !s.isOverridden() && !unconfirmed
	lacksRight := e.Superseded || (!holdsRight && !e.Unmanaged)
	copying := s.engine.Running && s.engine.Role == RoleMirror
	if s.File.Epoch > 0 && !copying && lacksRight {
		// Removing the pair must not open a database that may be running as a primary without a right. A pair that
		// never began has not touched the database, so nothing is fenced then.
		o.add(Fence{Why: "the pair was removed, and this host had no write lease for it"})
	}
	*s = State{
		Self: s.Self, Incarnation: s.Incarnation, Started: s.Started, TermHeard: s.TermHeard,
		engine: s.engine, engineObserved: s.engineObserved,
	}
}
