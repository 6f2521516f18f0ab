package pair

import (
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Step handles one event at the given instant and returns the updated watch and the actions to take. It never
// changes the record: a change is a Propose, conditional on the current revision and term. now must not decrease
// between calls.
func Step(r Record, w Watch, ev Event, now Instant) (Watch, []Action) {
	w, acts := StepLimited(r, w, ev, now, true)
	w.slot = slot{}
	return w, acts
}

// StepLimited is [Step] for a leader that limits its work in flight. A change that needs a slot is decided only
// if a slot is available. Otherwise the pair is [Watch.Waiting], and is evaluated again when it gets [Admitted].
func StepLimited(r Record, w Watch, ev Event, now Instant, slotAvailable bool) (Watch, []Action) {
	if e, ok := ev.(Confirmed); ok {
		return answerHeartbeat(r, w, e)
	}
	w.slot.available = slotAvailable
	w.replicas = slices.Clone(w.replicas)
	w, acts := handleEvent(r, w, ev, now)
	w.slot.available = false
	w.releaseSlotIfDone(&r, now)
	_, refresh := ev.(Refresh)
	acts = w.pollHosts(&r, refresh, now, acts)
	return w, acts
}

func handleEvent(r Record, w Watch, ev Event, now Instant) (Watch, []Action) {
	var acts []Action
	switch e := ev.(type) {
	case *ReportReceived:
		w, acts = handleReport(r, w, e)
	case HooksReported:
		w, acts = decideNext(r, w, now)
		if len(acts) > 0 { // any other decision takes priority over recording hooks
			return w, acts
		}
		return handleHooks(r, w, e, now)
	case Admitted:
		w, acts = handleAdmitted(r, w, now)
	case Applied:
		waiting := w.Pending.next
		if w, acts = handleApplied(r, w, e, now); waiting != nil {
			var more []Action
			w, more = handleAdminCall(r, w, *waiting, now)
			acts = append(acts, more...)
		}
	case Dropped:
		w.Pending = Pending{}
		w = duplicateDropped(hookDropped(w))
	case Tick, Refresh:
	case AdminCall:
		return handleAdminCall(r, w, e, now)
	case FenceDone:
		if r.Procedure != nil && r.Procedure.ID == e.Procedure {
			w.fence.done = true
			w.fence.ok = e.OK
			w.fence.why = e.Detail
		}
	default:
		panic(fmt.Sprintf("pair: unknown event %T", ev))
	}
	w, more := decideNext(r, w, now)
	return w, append(acts, more...)
}

// handleReport stores a host's report and proposes the change that it requests. Of a host that the record
// lacks, only the epoch and instance are kept, and only until the pair is ready.
func handleReport(r Record, w Watch, e *ReportReceived) (Watch, []Action) {
	if !r.hasHost(e.Report.Host) || r.Stage == StageRemoved {
		w.trackUnlisted(&r, &e.Report)
		return w, nil
	}
	if !Admits(r, &w, &e.Report, e.Receipt) {
		w.trackArrival(&r, e, false)
		return handleDuplicate(r, w, e)
	}
	// A delayed report must not replace a newer one.
	seen := w.lastKnown(r, e.Report.Host)
	if last := seen.Report; last.Start == e.Report.Start && e.Report.Sequence <= last.Sequence {
		return w, nil
	}
	w.trackArrival(&r, e, true)
	trackChallenge(r, &w, &e.Report)
	w.trackMarks(&r, &e.Report)
	latest := LastReport{
		Report: e.Report, At: e.Receipt, Heard: true, due: nextReportDue(&e.Report, e.Receipt),
	}
	latest.trackReplication(seen.replicatedAt)
	latest.trackHeld(seen, &r.Policy)
	latest.trackDurability(seen.durability)
	latest.trackLocalData(&seen.Report)
	latest.trackOlderNote(seen.olderNoted)
	if r.IsReplica(e.Report.Host) {
		*seen = latest
		return announceReplica(r, w, &e.Report)
	}
	w.served = max(w.served, w.servedBefore(r, *seen, e), w.servedBetweenReports(r, e))
	w = trackOutage(r, w, e)
	*seen = latest
	trackMirror(&r, &w, e)
	w = trackNotServing(r, w, e)
	w, acts := trackRelease(r, w, e)
	if p, ok := requestedCommand(r, w, e.Report); ok && !w.Pending.Active && agentAhead(r, w) == "" {
		w, acts = propose(r, w, p, 0, acts)
	} else if m, ok := changedMember(r, e.Report); ok && !w.Pending.Active && agentAhead(r, w) == "" {
		w, acts = propose(r, w, Announce{Member: m}, 0, acts)
	}
	return w, acts
}

// trackRelease records a release reported by either host (rule R9). A release counts only if the current primary
// made it, for the current epoch.
func trackRelease(r Record, w Watch, e *ReportReceived) (Watch, []Action) {
	epoch := protocol.Epoch(0)
	relayed := e.Report.Host == r.Mirror
	switch e.Report.Host {
	case r.Primary:
		epoch = e.Report.Released
	case r.Mirror:
		epoch = e.Report.PartnerReleased
	}
	if epoch != r.Epoch || epoch == 0 {
		return w, nil
	}
	everything := !relayed && e.Report.ReleasedEverything
	if w.epochReleased(r) || (w.epochEnding(r) && relayed) {
		w.ReleasedEverything = w.ReleasedEverything || everything
		return w, nil
	}
	w.Released = epoch
	w.ReleasedEverything = everything
	w.ReleasedAt = e.Receipt
	w.releaseRelayed = relayed
	// The primary tells its mirror too, which ends the promise. The promotion needs a report that confirms this.
	return w, []Action{Nudge{Host: r.Mirror}}
}

// trackNotServing records since when the primary's agent has been reporting while its database does not serve.
func trackNotServing(r Record, w Watch, e *ReportReceived) Watch {
	switch {
	case e.Report.Host != r.Primary:
	case e.Report.Serving:
		w.idle = false
		w.hungFor = e.Report.HungFor
	case !w.idle:
		w.idle = true
		w.idleSince = e.Receipt
	}
	return w
}

// requestedCommand converts the primary's request to arm or expose into a command. The request must carry the
// record's current revision, because the agent trusts a sole right only above the revision of its last arm
// request (rule R8).
func requestedCommand(r Record, w Watch, rep Report) (Body, bool) {
	if b, ok := requestedSiteCommand(&r, &rep); ok {
		return b, true
	}
	fromPrimary := r.Stage == StageReady && rep.Host == r.Primary
	outdated := rep.Epoch != r.Epoch || rep.RequestRevision != r.Revision || w.epochEnding(r)
	if rep.Request == protocol.RequestNone || !fromPrimary || outdated {
		return nil, false
	}
	if rep.Request == protocol.RequestExpose {
		return Expose{Host: rep.Host, Cause: orNone(rep.RequestCause)}, !leasesWithheld(r)
	}
	if r.IsOutdated(r.Mirror) != r.IsOutdated(r.Primary) {
		return nil, false // the hosts have announced different versions
	}
	armable := r.Mode == ModeAutomatic && !r.procedureBlocksArming()
	return Arm{Host: rep.Host}, armable
}

// changedMember returns the details that the host announces, and whether the record must be updated with them.
func changedMember(r Record, rep Report) (Member, bool) {
	known, _ := r.Host(rep.Host)
	m := rep.Member
	if m.Instance != known.Instance || m.LinkAddress == "" || (known.LinkAddress == "" && rep.Epoch != r.Epoch) {
		return Member{}, false
	}
	// An instance that is empty or down does not know its identity; the record keeps the last one.
	if m.SystemID == "" {
		m.SystemID = known.SystemID
	}
	return m, m != known
}

// agentAhead describes an agent whose epoch or revision is higher than the record's, or returns "". Such an agent
// proves that the witness has lost history, and the witness then decides nothing for the pair (rule R15).
func agentAhead(r Record, w Watch) string {
	if r.Stage != StageReady {
		return ""
	}
	for i := range w.hostCount() {
		s := w.reportAt(i)
		if !s.Heard {
			continue
		}
		if r.lacksOverride(&s.Report) {
			return fmt.Sprintf("the witness has yet to record a break glass on %s", s.Report.EpochPrimary)
		}
		if s.Report.Epoch > r.Epoch || s.Report.Revision > r.Revision {
			return fmt.Sprintf("%s remembers epoch %d revision %v, the record holds epoch %d revision %v",
				s.Report.Host, s.Report.Epoch, s.Report.Revision, r.Epoch, r.Revision)
		}
	}
	return ""
}

// isUninformedPrimary reports whether a host is the primary of an epoch that it does not know yet. The response that
// notifies it includes a firstLease, which already counts as granted (rule R4). That saves a round trip while
// clients are waiting.
func isUninformedPrimary(r Record, w Watch, h HostID) bool {
	reported, _, hasReport := w.SeenOf(r, h, 0)
	return hasReport && r.Stage == StageReady && h == r.Primary && reported.Epoch < r.Epoch
}

// firstLease returns the part of the implicit lease that a new primary receives, or 0 if less than four fifths
// are left. If this response is that late, the next may be too, and the database would be fenced in the middle of
// its promotion.
func firstLease(whole, left time.Duration) time.Duration {
	if left < whole*4/5 {
		return 0
	}
	return min(whole, left)
}

// answerHeartbeat builds the response to a heartbeat once leadership is confirmed, and grants a lease if the
// rules allow. It checks the conditions now, not on receipt, because a change may have been decided in between
// (rule R3). The leader's method of the same name collects these responses for all pairs of a host.
func answerHeartbeat(r Record, w Watch, e Confirmed) (Watch, []Action) {
	if a, refused := refuseIncarnation(r, &w, e); refused {
		return w, []Action{a}
	}
	a := Answer{Host: e.Host, Task: orderTask(&r, &w, e.Host), Marks: w.Marks(&r)}
	a.PartnerIncarnation, a.Challenge = incumbentOf(r, &w, r.PeerOf(e.Host), e.Receipt), w.challengeOf(r, e.Host).sent
	if e.Host == r.Primary {
		a.LocalDataCheck = w.localDataCheck(&r)
	}
	if r.Policy.SiteLimit > 0 && e.Host == r.Primary {
		a.SiteCandidate = SiteCandidate(r, w, e.Receipt)
	}
	switch {
	case awaitsAdoption(r, w):
		a.Mute = true
		a.Refused = ReasonRestored
	case agentAhead(r, w) != "":
		// R18: a member that contests a break glass needs the challenge, which a mute answer does not carry.
		a.Mute = w.isPresumedOff(&r, e.Host) || !w.contestsOverride(&r, e.Host, e.Receipt)
		a.Refused = ReasonAhead
	case w.isPresumedOff(&r, e.Host):
		a.Mute = true
		a.Refused = ReasonWithheld
	case !e.AskLease && !isUninformedPrimary(r, w, e.Host):
	case r.Stage != StageReady:
		a.Refused = ReasonForming
	case e.Host != r.Primary:
		a.Refused = ReasonNotPrimary
	case w.Pending.Active && w.Pending.MovesEpoch:
		a.Refused = ReasonChangeUndecided
	case w.epochEnding(r):
		a.Refused = ReasonReleased
	case leasesWithheld(r):
		a.Refused = ReasonWithheld
	default:
		a.Lease = r.Policy.Lease
		if !e.AskLease {
			a.Lease = firstLease(a.Lease, w.LeaseUntil.Sub(e.Receipt))
		}
		// R1: the granter counts the full lease, starting at the receipt of the request.
		w.LeaseUntil = max(w.LeaseUntil, e.Receipt.Add(a.Lease))
	}
	return w, []Action{a}
}

// leasesWithheld reports whether a forced failover is waiting for the primary's leases to expire.
func leasesWithheld(r Record) bool {
	return r.Procedure != nil && r.Procedure.Kind == KindForced && r.Procedure.Epoch == r.Epoch &&
		r.Procedure.Step == StepWithhold
}

// handleApplied updates the watch after any applied command, including those that Step did not propose.
func handleApplied(r Record, w Watch, e Applied, now Instant) (Watch, []Action) {
	if _, restored := e.Body.(Restore); restored {
		// R15: earlier reports and elapsed waits belong to the history that the restore has replaced.
		w = NewWatchWithInterval(r, w.Term, now, w.InitialInterval)
		return w, nudgeAll(&r)
	}
	w.Pending = Pending{}
	if r.Epoch != e.Before.Epoch {
		// R4: a committed change of epoch counts as a grant to the new primary at the moment of its commit.
		w.LeaseUntil = now.Add(r.LongestLease)
		w.Released = 0
		w.ReleasedEverything = false
		w.ReleasedAt = 0
		w.releaseRelayed = false
		w.idle = false
		w.epochSince = now
		w.served = w.lastServed(e.Before)
	}
	updateSpareTimer(&r, &w, &e, now)
	if r.Replicas != e.Before.Replicas || r.Members != e.Before.Members {
		w = followRoles(&e.Before, &r, w)
	}
	// The time before the pair was ready is no outage, unless a restored witness has never heard from the primary.
	if r.Epoch != e.Before.Epoch && e.Before.Stage != StageReady &&
		(e.Before.Stage != StageRestored || w.lastKnown(r, r.Primary).Heard) {
		w.served = now
	}
	w, nudges := outageApplied(r, w, e.Body)
	if note, ok := e.Body.(Note); ok {
		w, more := hookApplied(r, w, note)
		return w, append(nudges, more...)
	}
	w = hookDropped(w)
	return w, nudgeAll(&r)
}

// nudgeAll asks every host of the pair for a report.
func nudgeAll(r *Record) []Action {
	acts := []Action{Nudge{Host: r.Primary}, Nudge{Host: r.Mirror}}
	for _, c := range r.Replicas.All() {
		acts = append(acts, Nudge{Host: c.Host})
	}
	return acts
}

// propose emits a command and marks it pending in the same step (rule R3). It does nothing if the command must
// wait for a slot.
func propose(r Record, w Watch, b Body, token uint64, acts []Action) (Watch, []Action) {
	if !w.slot.acquire(&r, b) {
		return w, acts
	}
	w.Pending = Pending{Active: true, MovesEpoch: MovesEpoch(b), presumesOff: presumesOff(b)}
	c := Command{Pair: r.ID, Revision: r.Revision, Term: w.Term, Body: b, Marks: w.marksFor(&r, b)}
	return w, append(acts, Propose{Command: c, Token: token})
}

// decideNext evaluates the pair's whole state and proposes at most one command.
func decideNext(r Record, w Watch, now Instant) (Watch, []Action) {
	w = trackProcedureStep(r, w, now)
	w = trackDrillStep(r, w, now)
	w = trackAgreement(r, w, now)
	w = trackTrial(r, w, now)
	if w.Pending.Active {
		return w, nil
	}
	if overrideOf(r, &w) != nil && r.Stage != StageRemoved {
		return decideRecovery(r, w, now)
	}
	w.override = overrideWatch{} // a reverted host may break glass again, with the same epoch
	if why := agentAhead(r, w); why != "" {
		return noteSuspended(r, w, why)
	}
	switch r.Stage {
	case StageForming, StageRestored:
		if awaitsAdoption(r, w) {
			if c, ok := unlistedHost(r, &w); ok {
				return propose(r, w, SetReplica{Replica: c}, 0, nil)
			}
			if m, ok := unannouncedReplica(r, &w); ok {
				return propose(r, w, Announce{Member: m}, 0, nil)
			}
			return decideRecovery(r, w, now)
		}
		if mayForm(r, w, now) {
			return propose(r, w, Begin{}, 0, nil)
		}
		return w, nil
	case StageReady:
		return decideFormed(r, w, now)
	default:
		return w, nil
	}
}

// awaitsAdoption reports whether the pair is waiting for its agents' epoch files (rule R15). If an agent knows an
// epoch of a pair that is still forming, the witness was restored from a backup taken while the pair formed.
func awaitsAdoption(r Record, w Watch) bool {
	if r.Stage != StageForming {
		return r.Stage == StageRestored
	}
	for _, s := range w.Seen {
		if s.Heard && s.Report.Epoch > 0 {
			return true
		}
	}
	return false
}

// decideFormed proposes the next command for a pair in StageReady, a failover before any other. The stage means that
// the pair has formed, not that it passes [ReadinessVerdict].
func decideFormed(r Record, w Watch, now Instant) (Watch, []Action) {
	if mayFailOver(r, w, now) {
		return propose(r, w, planPromotion(r, w, now), 0, nil)
	}
	if r.Procedure != nil {
		op := r.runningProcedure()
		next, acts := advanceProcedure(r, w, &op, now)
		if len(acts) > 0 || op.stopsPrimary {
			return next, acts
		}
		return decideRoutine(r, next, now)
	}
	if b, ok := lateService(r, w); ok {
		return propose(r, w, b, 0, nil)
	}
	if due := planRepair(r, w, now); due.body != nil {
		return propose(r, w, due.body, 0, nil)
	}
	return decideRoutine(r, w, now)
}

// decideRoutine proposes what can wait for a repair, but not for the end of a long procedure.
func decideRoutine(r Record, w Watch, now Instant) (Watch, []Action) {
	if b, ok := decideTrial(r, w, now); ok {
		return propose(r, w, b, 0, nil)
	}
	if b := advanceDrill(r, w, now); b != nil {
		return propose(r, w, b, 0, nil)
	}
	if mayLowerLongest(r, w, now) {
		return propose(r, w, LowerLongest{To: r.Policy.Lease}, 0, nil)
	}
	note := w.olderDue(&r, now)
	if note.Kind == "" {
		note = w.examinationDue(&r, now)
	}
	if note.Kind == "" {
		w, note = outageDue(r, w, now)
	}
	if note.Kind == "" {
		w, note = checkTargets(r, w, now)
	}
	if note.Kind != "" {
		return propose(r, w, note, 0, nil)
	}
	return noteWouldFailOver(r, w, now)
}

func noteSuspended(r Record, w Watch, why string) (Watch, []Action) {
	if w.noted == r.Epoch+1 {
		return w, nil
	}
	w.noted = r.Epoch + 1
	cause := "decisions suspended: " + why +
		"; this witness was restored or has lost data: see docs/guides/recovery.md, An agent is ahead of the witness"
	return propose(r, w, Note{Kind: FactDecisionsSuspended, Cause: cause}, 0, nil)
}

// noteWouldFailOver records, once per epoch, that a pair in observe mode would have failed over.
func noteWouldFailOver(r Record, w Watch, now Instant) (Watch, []Action) {
	if r.Mode != ModeObserve || w.noted == r.Epoch || now < w.LeaseUntil || !w.Seen[r.memberIndex(r.Mirror)].Heard {
		return w, nil
	}
	v := FailoverVerdict(r, w, now)
	for _, p := range v.Preconditions {
		if !p.OK && p.Reason != ReasonNotAutomatic && p.Reason != ReasonExposed {
			return w, nil
		}
	}
	w.noted = r.Epoch
	return propose(r, w, Note{Kind: FactWouldFailOver,
		Cause: fmt.Sprintf("would have failed over to %s: %s is unreachable", r.Mirror, r.Primary)}, 0, nil)
}

// trackAgreement records since when both agents' epoch files have held the current revision. A lease that an
// agent granted before it learned of a shorter policy can last for one longest lease from then on.
func trackAgreement(r Record, w Watch, now Instant) Watch {
	for _, s := range w.Seen {
		if !s.Heard || s.Report.Revision != r.Revision || s.Report.Epoch != r.Epoch {
			w.agreed = false
			w.agreedSince = 0
			return w
		}
	}
	if !w.agreed {
		w.agreed = true
		w.agreedSince = now
	}
	return w
}

// mayLowerLongest implements rule R12. One longest lease after both epoch files held the shorter policy, no
// longer lease can be outstanding. The leader's last longer grant is older still, because it preceded the commit
// of the policy.
func mayLowerLongest(r Record, w Watch, now Instant) bool {
	return r.LongestLease > r.Policy.Lease && w.agreed && now >= w.agreedSince.Add(r.LongestLease)
}
