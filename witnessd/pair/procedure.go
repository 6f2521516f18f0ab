package pair

import (
	"cmp"
	"fmt"
	"time"
)

func (req SwitchoverRequest) claim(*Record) claim {
	return claim{name: "a switchover", touches: scopeHosts, need: needPlanned, campaign: req.Campaign}
}

func (req SwitchoverRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	target := req.Target
	if target == "" {
		target = r.Mirror
	}
	if target == r.Primary {
		return nil, refuse(ReasonAlreadyPrimary, "nothing needs to be done",
			"%s is already the primary of pair %s", target, r.Name)
	}
	if r.IsReplica(target) {
		return nil, refuse(ReasonBadSpec, "make it the mirror first", "%s is a replica of pair %s", target, r.Name)
	}
	if target != r.Mirror {
		return nil, refuse(ReasonBadSpec, fmt.Sprintf("specify the mirror, %s, or omit the host", r.Mirror),
			"%s is not a host of pair %s", target, r.Name)
	}
	waived := waivers{warnings: req.AcceptWarnings, discard: req.AcceptDiscard || req.LeavesSick}
	bad := switchoverRefusal(r, w, now, waived)
	if req.LeavesSick {
		bad = cmp.Or(checkLeavesNoCommit(r, w, now), bad)
	}
	if bad != nil {
		return nil, bad
	}
	return StartProcedure{Procedure: Procedure{
		ID: r.procedureID(), Kind: KindSwitchover, Step: StepRelease, Epoch: r.Epoch, Target: target,
		Timeout: r.Policy.ReleaseTimeout, Campaign: req.Campaign, By: req.By, Reason: req.Reason,
		LeavesSick: req.LeavesSick, AcceptDiscard: req.AcceptDiscard,
	}}, nil
}

func (ForcedFailoverRequest) claim(*Record) claim {
	return claim{name: "a forced failover", touches: scopeHosts, need: needForced}
}

// plan is the first part of rule R14. It makes the checks that are possible immediately. The others
// follow after the primary has been asked to release.
func (req ForcedFailoverRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	mirror := w.lastKnown(r, r.Mirror)
	silent := !w.Fresh(r, r.Primary, now) && !w.epochReleased(r)
	lesser := checkBestCopy(r, w, r.Mirror, req.HostOff, now)
	mayLose := req.AcceptLoss || silent || mirror.Report.KeepsCommits
	switch {
	case r.Stage != StageReady:
		return nil, refuseUnformed(r, w, now)
	case w.isBarredByUpgrade(&r, r.Mirror):
		return nil, refuse(ReasonNotPromotable, "bring the primary back, or see docs/guides/postgresql-upgrade.md", "%s",
			r.outdatedText(r.Mirror))
	case req.HostOff != "" && req.HostOff != r.Primary:
		return nil, refuse(ReasonBadSpec, "type the name of the host that is off",
			"%s is not the primary of pair %s (%s is)", req.HostOff, r.Name, r.Primary)
	case req.Target != "" && req.Target != r.Mirror:
		return nil, refuse(ReasonBadSpec, "see witnessctl pair show "+r.Name, "%q is not the mirror of pair %s", req.Target,
			r.Name)
	case lesser != nil && req.Target == "" && mayLose:
		return nil, lesser
	case r.Right == RightSole && !req.AcceptLoss && silent:
		return nil, refuse(ReasonLossNotAccepted, "add --accept-loss if you accept that",
			"the mirror of pair %s may lack acknowledged commits", r.Name)
	case r.Right == RightSole && silent && req.HostOff == "" && !req.CanFence:
		return nil, refuse(ReasonHostOffUnconfirmed,
			fmt.Sprintf("make sure that %s is off or isolated from its clients, then add --host-off %s", r.Primary, r.Primary),
			"%s is unreachable and needs no lease: it may still be serving clients%s", r.Primary, req.sparedText())
	case r.Right == RightSole && silent && !r.knowsMirror():
		remedy := either(r.Replicas == nil, "remove and re-create the pair", "promote the former mirror with --to")
		return nil, refuse(ReasonPrimarySilent, "bring its agent back, or "+remedy, "%s", mirrorKnownText(r))
	case r.Right == RightSole && silent && mirror.Heard && mirror.Report.HearsPartner:
		remedy := either(w.epochEnding(r), "it has stepped down: reconnect it to the witness, or power it off",
			"use switchover")
		return nil, refuse(ReasonPrimaryHeard, remedy, "%s can still reach the agent of %s", r.Mirror, r.Primary)
	}
	return StartProcedure{Procedure: Procedure{
		ID: r.procedureID(), Kind: KindForced, Step: StepRelease, Epoch: r.Epoch, Target: r.Mirror,
		Timeout: r.forcedReleaseTimeout(), AcceptLoss: req.AcceptLoss, HostOff: req.HostOff, Limits: req.Limits,
		By: req.By, Reason: req.Reason,
	}}, nil
}

func (req ForcedFailoverRequest) sparedText() string {
	if req.Spared == "" {
		return ""
	}
	return "; " + req.Spared
}

func (RemoveRequest) claim(*Record) claim {
	return claim{name: "the removal of the pair", touches: scopeHosts, need: needPlanned}
}

func (req RemoveRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	switch {
	case r.Stage == StageForming:
		return Remove{Cause: "removed before it began, by " + req.By}, nil
	case r.Stage != StageReady:
		return nil, refuse(ReasonRestored, "", "pair %s is %v", r.Name, r.Stage)
	case req.HostOff != "" && req.HostOff != r.Primary:
		return nil, refuse(ReasonBadSpec, "type the name of the host that is off",
			"%s is not the primary of pair %s (%s is)", req.HostOff, r.Name, r.Primary)
	case req.HostOff == "" && !w.Fresh(r, r.Primary, now):
		return nil, refuse(ReasonHostOffUnconfirmed,
			fmt.Sprintf("bring its agent back, or make sure that %s is off and add --host-off %s", r.Primary, r.Primary),
			"%s is unreachable and may still be serving clients", r.Primary)
	}
	return StartProcedure{Procedure: Procedure{
		ID: r.procedureID(), Kind: KindRemove, Step: StepUnmanage, Epoch: r.Epoch, Target: r.Primary,
		Timeout: r.Policy.ReleaseTimeout, HostOff: req.HostOff, By: req.By, Reason: req.Reason,
	}}, nil
}

// procedureID returns an id that is never reused, because each revision of a pair is committed only once.
func (r Record) procedureID() string {
	return fmt.Sprintf("%.8s-%v", string(r.ID), r.Revision)
}

// forcedReleaseTimeout returns how long a forced failover waits for the primary to release before it proceeds
// anyway. That is long enough for the request to travel every path and a clean stop to be reported, and short
// enough for an emergency.
func (r Record) forcedReleaseTimeout() time.Duration { return r.Policy.Lease + 2*r.Policy.Heartbeat }

// trackProcedureStep starts the timer of a procedure step that this leader sees for the first time.
func trackProcedureStep(r Record, w Watch, now Instant) Watch {
	if r.Procedure == nil {
		w.step = stepClock{}
		return w
	}
	p := r.Procedure
	if w.step.ID != p.ID || w.step.Step != p.Step {
		w.step = stepClock{ID: p.ID, Step: p.Step, Since: now}
		w.fence = fenceProgress{}
	}
	if p.waitsForCheckpoints() {
		w.step.checkpoint.track(w.lastKnown(r, r.Primary).Report.Checkpoint, now)
	}
	return w
}

// advanceProcedure moves the running procedure to its next step, or ends it. The caller has already checked that
// no promotion is possible now.
func advanceProcedure(r Record, w Watch, op *operation, now Instant) (Watch, []Action) {
	p := r.Procedure
	if b := op.planPreemption(r, w, now); b != nil {
		return propose(r, w, b, 0, nil)
	}
	if _, bad := w.readLocalDataCheck(&r); bad != nil {
		return proposeEnd(r, w, false, bad.Reason, bad.Detail)
	}
	if w.requiresBestCopy(&r) {
		if bad := checkBestCopy(r, w, p.Target, p.HostOff, now); bad != nil {
			return proposeEnd(r, w, false, bad.Reason, bad.Detail)
		}
	}
	return op.advance(r, w, now, now >= w.stepDeadline(r))
}

// advanceRelease handles a switchover or a forced failover until the mirror may be promoted.
func advanceRelease(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	p := r.Procedure
	if p.Step == StepFence {
		return advanceFencing(r, w, late)
	}
	if p.Step == StepRelease && p.Epoch != r.Epoch {
		return proposeEnd(r, w, false, ReasonStaleEpoch, "the epoch has changed")
	}
	if why := promotionBlockedAfterRelease(r, w, now); why != "" {
		return proposeEnd(r, w, false, ReasonReleased, why)
	}
	if p.Step == StepRelease {
		if p.Kind == KindSwitchover && w.hasLostMirror(r, now) {
			return proposeEnd(r, w, false, ReasonMirrorSilent, w.reportAgeText(r, r.Mirror, now))
		}
		if p.Kind == KindForced && late {
			if w.epochReleased(r) {
				return w, nil // the mirror is the obstacle, so neither fencing nor withholding leases would help
			}
			if r.Right == RightSole && w.Fresh(r, r.Primary, now) && now.Sub(w.step.Since) < r.Policy.ReleaseTimeout {
				return w, nil // the primary is reachable and may be stopping; only its release can help
			}
			return forceWithoutRelease(r, w)
		}
	}
	if late {
		return proposeEnd(r, w, false, ReasonTimedOut, explainTimeout(r, w, now))
	}
	return w, nil
}

// explainTimeout names what a step of advanceRelease has waited for in vain.
func explainTimeout(r Record, w Watch, now Instant) string {
	p := r.Procedure
	primary := w.Host(&r, r.Primary, now)
	if p.Step != StepRelease {
		return fmt.Sprintf("step %v took longer than %v (%v)", p.Step, p.Timeout, FailoverVerdict(r, w, now))
	}
	limit := fmt.Sprintf("%v (pair set --release-timeout)", p.Timeout)
	if w.isCheckpointing(&r, now) {
		return fmt.Sprintf("step %s made no progress for %s; %s still accepts writes; check its disks and its server log",
			checkpointStep, limit, r.Primary)
	}
	var cause string
	switch complaint := primary.Current().Complaint; {
	case w.epochReleased(r):
		cause = fmt.Sprintf("%s has stopped, but %s was not promoted (%v)", r.Primary, r.Mirror, FailoverVerdict(r, w, now))
	case primary.Contact != Reporting:
		cause = w.reportAgeText(r, r.Primary, now)
	case primary.Serves():
		cause = fmt.Sprintf("%s still accepts writes: %s", r.Primary, cmp.Or(complaint, "see the log of its agent"))
	default:
		cause = fmt.Sprintf("%s has not finished its shutdown: %s", r.Primary, cmp.Or(complaint, "see its server log"))
	}
	return fmt.Sprintf("step %s took longer than %s; %s", p.Step.title(), limit, cause)
}

// promotionBlockedAfterRelease returns why a release will not lead to a promotion, or "" if it still may.
// Reinstating the primary early is better than leaving it stopped until the step times out.
func promotionBlockedAfterRelease(r Record, w Watch, now Instant) string {
	switch {
	case !w.epochReleased(r):
		return ""
	case !w.ReleasedEverything && r.Right == RightSole && !r.Procedure.AcceptLoss:
		return fmt.Sprintf("%s stopped, but %s may lack acknowledged commits", r.Primary, r.Mirror)
	case now > w.promotionDeadline(r, now):
		return fmt.Sprintf("%s stopped, but %s could not be promoted", r.Primary, r.Mirror)
	}
	return ""
}

// promotionDeadline returns until when the mirror may take over after a release. That is one lease, unless the mirror
// waits only for its promise, as after a start of its agent (rule R7). That wait has a limit too, because an agent that
// keeps restarting must not keep the pair down. A forced failover can begin long after the release, and gets that
// time anew.
func (w *Watch) promotionDeadline(r Record, now Instant) Instant {
	m := w.Host(&r, r.Mirror, now).Current()
	if m.Promise > 0 && m.Engine.Promotable && w.lastKnown(r, r.Mirror).At > w.ReleasedAt {
		return max(w.ReleasedAt, w.step.Since).Add(2 * r.LongestLease)
	}
	return w.ReleasedAt.Add(r.LongestLease)
}

// hasLostMirror reports whether both this leader and the primary have lost contact with the mirror. Clients have then
// waited for a lease already, and should not wait for another.
func (w *Watch) hasLostMirror(r Record, now Instant) bool {
	return w.isUnreachable(r, r.Mirror, now) &&
		w.Fresh(r, r.Primary, now) && !w.lastKnown(r, r.Primary).Report.HearsPartner
}

// advancePromotion waits for the new primary to serve. If that host is lost first, the procedure ends so that it
// does not block the next failover.
func advancePromotion(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	s := w.lastKnown(r, r.Primary)
	switch {
	case s.hasServed(r.Epoch):
		detail := fmt.Sprintf("%s serves epoch %d", r.Primary, r.Epoch)
		return propose(r, w, w.endPromotion(&r, r.Procedure.ID, detail), 0, nil)
	case w.epochReleased(r):
		return proposeEnd(r, w, false, ReasonReleased, fmt.Sprintf("%s stepped down from epoch %d before it accepted writes",
			r.Primary, r.Epoch))
	case now >= w.LeaseUntil && (w.isUnreachable(r, r.Primary, now) || (s.Heard && s.Report.Epoch < r.Epoch)):
		return proposeEnd(r, w, false, ReasonPrimarySilent, fmt.Sprintf("%s became unreachable before it accepted writes",
			r.Primary))
	case late:
		return proposeEnd(r, w, false, ReasonTimedOut, fmt.Sprintf(
			"%s did not accept writes within %v (pair set --promote-timeout)", r.Primary, r.Procedure.Timeout))
	}
	return w, nil
}

func advanceRemoval(r Record, w Watch, _ Instant, late bool) (Watch, []Action) {
	s := w.lastKnown(r, r.Primary)
	switch {
	case s.Heard && s.Report.Unmanaged && s.Report.Revision == r.Revision: // ignore confirmations of earlier removals
		return propose(r, w, Remove{Cause: fmt.Sprintf("%s confirmed that it is no longer managed", r.Primary)}, 0, nil)
	case w.epochReleased(r):
		return propose(r, w, Remove{Cause: fmt.Sprintf("%s stepped down in epoch %d", r.Primary, r.Epoch)}, 0, nil)
	case late && r.Procedure.HostOff == r.Primary:
		return propose(r, w, Remove{Cause: fmt.Sprintf("%s stated that %s is off", r.Procedure.By, r.Primary)}, 0, nil)
	case late:
		return proposeEnd(r, w, false, ReasonPrimarySilent,
			fmt.Sprintf("%s did not confirm within %v (pair set --release-timeout)", r.Primary, r.Procedure.Timeout))
	}
	return w, nil
}

// forceWithoutRelease continues a forced failover whose primary did not release (rule R14).
func forceWithoutRelease(r Record, w Watch) (Watch, []Action) {
	p := r.Procedure
	step := func(s ProcedureStep, timeout time.Duration, cause string) (Watch, []Action) {
		return propose(r, w, StepProcedure{ID: p.ID, Step: s, Timeout: timeout, Cause: cause}, 0, nil)
	}
	wait := 3 * r.LongestLease
	switch {
	case r.Right == RightLeased:
		return step(StepWithhold, wait, fmt.Sprintf("%s did not step down; waiting for its leases to expire", r.Primary))
	case !p.AcceptLoss:
		return proposeEnd(r, w, false, ReasonLossNotAccepted, "the mirror may lack acknowledged commits")
	case p.HostOff == r.Primary:
		return step(StepWithhold, wait, fmt.Sprintf("%s stated that %s is off", p.By, r.Primary))
	default:
		return step(StepFence, time.Minute, fmt.Sprintf("%s did not step down", r.Primary))
	}
}

// advanceFencing runs the fencing command once per leader, and proceeds only if the command succeeds.
func advanceFencing(r Record, w Watch, late bool) (Watch, []Action) {
	p := r.Procedure
	switch {
	case !w.fence.asked:
		w.fence.asked = true
		return w, []Action{RunFence{Procedure: p.ID, Host: r.Primary}}
	case w.fence.done && w.fence.ok:
		return propose(r, w, StepProcedure{ID: p.ID, Step: StepWithhold, Timeout: 3 * r.LongestLease,
			Cause: fmt.Sprintf("the fencing command cut %s off", r.Primary)}, 0, nil)
	case w.fence.done || late:
		return proposeEnd(r, w, false, ReasonFenceFailed, cmp.Or(w.fence.why, "the fencing command timed out"))
	}
	return w, nil
}

func proposeEnd(r Record, w Watch, done bool, reason Reason, detail string) (Watch, []Action) {
	return propose(r, w, EndProcedure{ID: r.Procedure.ID, Done: done, Reason: reason, Detail: detail}, 0, nil)
}

// planPromotion builds the command for a promotion that [FailoverVerdict] allows.
func planPromotion(r Record, w Watch, now Instant) Promote {
	b := Promote{To: r.Mirror, Procedure: r.failoverID(), Impact: impactSoFar(r, w, now), Reason: w.promotionReason(r)}
	if r.Procedure != nil {
		b.Procedure = r.Procedure.ID
		b.Forced = r.Procedure.AcceptLoss && (!w.mirrorWasComplete(&r) || w.lastKnown(r, r.Mirror).Report.LacksMark)
	}
	switch {
	case w.epochReleased(r) && w.lastKnown(r, r.Primary).Report.LacksMark:
		b.Cause = fmt.Sprintf("%s is older than the pair and stepped down in epoch %d", r.Primary, r.Epoch)
	case w.epochEnding(r) && r.Procedure != nil:
		b.Cause = fmt.Sprintf("%s stopped and stepped down in epoch %d", r.Primary, r.Epoch)
	case w.epochEnding(r):
		b.Cause = fmt.Sprintf("%s lost its database and stepped down in epoch %d", r.Primary, r.Epoch)
	default:
		b.Cause = fmt.Sprintf("lease of %s ended %v ago, last seen %s", r.Primary,
			round(now.Sub(w.LeaseUntil)), lastSeenText(*w.lastKnown(r, r.Primary), now))
	}
	if b.Forced {
		b.Cause += passedOverText(r, &w, r.Mirror, now)
	}
	l := w.lossIfPromoted(&r, r.Mirror, now)
	isSwitchover := r.Procedure != nil && r.Procedure.Kind == KindSwitchover
	if isSwitchover || l.hasHandedOver() {
		w.addDiscarded(&r, b.Impact, l)
	}
	if !b.Impact.OnlyUnlogged {
		b.Cause += l.warningText(&r)
	}
	return b
}

func lastSeenText(s LastReport, now Instant) string {
	if !s.Heard {
		return "by an earlier leader"
	}
	return round(now.Sub(s.At)).String() + " ago"
}

// reinstateReason returns why the same primary should get a new epoch (rule R9), or "" if it should not. A
// released epoch can never be served again, so this is the only way to recover if the mirror cannot take over.
func reinstateReason(r Record, w Watch, now Instant) string {
	p := w.Host(&r, r.Primary, now).Current()
	if !w.epochEnding(r) || p.Epoch != r.Epoch || !p.Engine.Promotable || p.LacksMark {
		return ""
	}
	switch {
	case r.Mode != ModeAutomatic:
		return fmt.Sprintf("epoch %d was ended by its primary and mode is %v", r.Epoch, r.Mode)
	case r.Right == RightSole && w.epochReleased(r) && !w.ReleasedEverything:
		return fmt.Sprintf("epoch %d was ended by its primary while only %s had all commits", r.Epoch, r.Primary)
	case now >= w.promotionDeadline(r, now), w.hasLostMirror(r, now):
		return fmt.Sprintf("epoch %d was ended by its primary and %s could not be promoted", r.Epoch, r.Mirror)
	}
	return ""
}

// planStuckPrimaryFailover returns a forced failover for a primary whose agent is healthy but whose database does
// not serve, for example because its promotion hangs. Such an agent would renew its leases forever, so they must
// be withheld. The right is leased, so no commit is lost.
func planStuckPrimaryFailover(r Record, w Watch, now Instant) (Procedure, bool) {
	stuck := w.idle && now.Sub(w.idleSince) >= r.Policy.PromoteTimeout && w.Fresh(r, r.Primary, now)
	if r.Right != RightLeased || w.epochReleased(r) || !stuck || !mayFailOverOnLoss(r, w, now) {
		return Procedure{}, false
	}
	// A stalled database still answers reads. If it could not start again, a failed promotion would end those too.
	if p := &w.lastKnown(r, r.Primary).Report; p.HungFor > 0 && p.Engine.RestartBlocked != "" &&
		w.lastKnown(r, r.Mirror).Report.Engine.NotReady != "" {
		return Procedure{}, false
	}
	return Procedure{
		ID: r.procedureID(), Kind: KindForced, Step: StepRelease, Epoch: r.Epoch, Target: r.Mirror,
		Timeout: r.forcedReleaseTimeout(),
		Reason: fmt.Sprintf("%s has not accepted writes for %v although its agent is reporting",
			r.Primary, round(now.Sub(w.idleSince))),
	}, true
}

// refuseUnformed refuses a promotion, and names what a forming or restored pair is waiting for.
func refuseUnformed(r Record, w Watch, now Instant) *Refusal {
	return refuse(ReasonForming, "see witnessctl pair explain "+r.Name, "pair %s is %v: %s", r.Name, r.Stage,
		stageText(r, w, now))
}
