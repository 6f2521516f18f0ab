package pair

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Rule R21: an operator promotes a replica. That is rule R14 for both members: the mirror may have been the primary a
// moment ago and not know that it was replaced.

// ReplicaPromotion describes what a forced promotion would do now.
type ReplicaPromotion struct {
	Mirror HostID // the new mirror
	// Further is the best copy that is known to have more than the target; empty: none.
	Further HostID
	// Unreachable lists the members that an operator must confirm to be off, or the fencing command must cut off.
	Unreachable []HostID
	Impact      Impact // the downtime so far, and the least that would be lost
	// LossLimit is the most that would be lost; 0: there is no bound.
	LossLimit time.Duration
}

// PlanReplicaPromotion describes the promotion of a replica, whether or not it is allowed.
func PlanReplicaPromotion(r Record, w Watch, target HostID, now Instant) ReplicaPromotion {
	plan := ReplicaPromotion{Mirror: chooseNewMirror(r, &w, target, nil, now), Impact: replicaImpact(r, &w, target, now)}
	if l := w.lossIfPromoted(&r, target, now); l.isProved() {
		plan.LossLimit = l.span
	}
	plan.Further = RankCopies(r, w, now).Find(target).Behind
	for _, h := range [...]HostID{r.Primary, r.Mirror} {
		if !w.Fresh(r, h, now) && !(h == r.Primary && w.epochReleased(r)) {
			plan.Unreachable = append(plan.Unreachable, h)
		}
	}
	return plan
}

// FurthestReplica returns the promotable replica that has the most among those that eligible accepts, or "".
func FurthestReplica(r Record, w Watch, now Instant, eligible func(Replica) bool) HostID {
	return RankCopies(r, w, now).Best(func(h HostID) bool {
		c, isReplica := r.Replicas.Find(h)
		return isReplica && eligible(c)
	})
}

// replicaImpact returns a lower bound of the loss, from the primary's last known position. Replicas report that too,
// because the leader may have been lost with the primary.
func replicaImpact(r Record, w *Watch, target HostID, now Instant) Impact {
	served := w.lastServed(r)
	end := uint64(0)
	for i := range w.hostCount() {
		s := w.reportAt(i)
		if rep := &s.Report; rep.Epoch == r.Epoch && rep.Followed == r.Epoch {
			end = max(end, rep.Engine.holding().End(), rep.PrimaryPosition)
			if rep.Lag.Contact > 0 {
				served = max(served, s.At.Add(-rep.Lag.Contact))
			}
		}
	}
	t := Impact{Outage: max(0, now.Sub(cmp.Or(served, w.Since))), OutageMore: served == 0, LossMore: true}
	s := w.lastKnown(r, target)
	own := s.Report.Engine.holding()
	t.Log = lineage.Shortfall(own, lineage.Holding{Position: end})
	// The agent derives the lag from Position, which may be far before the end of a stopped server's data.
	lagIsKnown := own.Position >= own.End() && s.Report.Lag.Missing > 0
	if t.Log > 0 && lagIsKnown && served != 0 {
		t.Loss = max(0, served.Sub(s.At.Add(-s.Report.Lag.Missing)))
	}
	return t
}

// CheckReplicaPromotion returns why a request to promote a replica would be refused now, or nil.
func CheckReplicaPromotion(r Record, w Watch, req PromoteReplicaRequest, now Instant) *Refusal {
	return CheckRequest(r, w, req, now)
}

func (req PromoteReplicaRequest) claim(*Record) claim {
	return claim{name: "a forced promotion", touches: scopeHosts, need: needForced, replica: req.Target}
}

func (req PromoteReplicaRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	switch {
	case r.Stage != StageReady:
		return nil, refuseUnformed(r, w, now)
	case req.Target == r.Primary:
		return planOlderPrimary(r, w, req, now)
	case !r.IsReplica(req.Target):
		return nil, r.refuseNoReplica(req.Target)
	}
	switch primary := w.Host(&r, r.Primary, now); {
	case w.keepsCommits(r, &w.lastKnown(r, req.Target).Report, now): // no switchover can reach it
	case primary.Serves() && primary.Current().CommitsWait:
		return nil, refuse(ReasonPrimaryHeard, fmt.Sprintf("witnessctl pair replace-mirror %s --host %s loses nothing",
			r.Name, req.Target), "%s is running, and its commits wait for a mirror", r.Primary)
	case primary.Serves():
		return nil, refuse(ReasonPrimaryHeard, fmt.Sprintf("witnessctl pair switchover %s --to %s loses nothing", r.Name,
			req.Target), "%s accepts writes: %s", r.Primary, w.reportAgeText(r, r.Primary, now))
	}
	var q checklist
	q.checkReplicaTakeover(r, &w, req.Target, now)
	if bad := q.verdict.Refusal(); bad != nil {
		return nil, bad
	}
	if bad := checkBestCopy(r, w, req.Target, "", now); bad != nil && req.RequireBest {
		return nil, bad
	}
	p := Procedure{
		ID: r.procedureID(), Kind: KindForcedReplica, Step: StepRelease, Epoch: r.Epoch, Target: req.Target,
		Timeout: r.Policy.ReleaseTimeout, AcceptLoss: true, Limits: req.Limits, Campaign: req.Campaign, By: req.By,
		Reason: req.Reason,
	}
	for _, h := range req.HostsOff {
		if !r.hasHost(h) {
			return nil, refuse(ReasonBadSpec, "type the names of the hosts that are off",
				"%s is not a host of pair %s", h, r.Name)
		}
		if w.Fresh(r, h, now) {
			return nil, refuse(ReasonPrimaryHeard, "check that it is off, and retry", "%s", w.reportAgeText(r, h, now))
		}
	}
	for _, h := range PlanReplicaPromotion(r, w, req.Target, now).Unreachable {
		p.Off = append(p.Off, h)
		if !slices.Contains(req.HostsOff, h) {
			p.Fence = append(p.Fence, h)
			p.Step = StepFence
			p.Timeout = 2 * time.Minute
		}
	}
	switch {
	case !req.AcceptLoss:
		return nil, refuse(ReasonLossNotAccepted, "add --accept-loss if you accept that; --dry-run estimates the loss",
			"replica %s may lack acknowledged commits", req.Target)
	case len(p.Fence) > 0 && !req.CanFence:
		return nil, refuse(ReasonHostOffUnconfirmed,
			"switch off what may still be running, then add --host-off "+joinHosts(p.Fence, " --host-off "),
			"%s cannot be reached, and may still be serving clients%s", joinHosts(p.Fence, " and "),
			ForcedFailoverRequest{Spared: req.Spared}.sparedText())
	}
	return StartProcedure{Procedure: p}, nil
}

func joinHosts(hosts []HostID, separator string) string {
	names := make([]string, len(hosts))
	for i, h := range hosts {
		names[i] = string(h)
	}
	return strings.Join(names, separator)
}

// checkReplicaTakeover adds the preconditions of a forced promotion that waiting would not change.
func (q *checklist) checkReplicaTakeover(r Record, w *Watch, target HostID, now Instant) {
	mirror := RankCopies(r, *w, now).Find(r.Mirror)
	better := mirror.Complete || mirror.PresumedComplete
	q.require(!better, "mirror cannot take over without loss", ReasonMirrorComplete, func() string {
		if mirror.PresumedComplete {
			return fmt.Sprintf("%s was synchronous, and no replica is known to have more", r.Mirror)
		}
		return fmt.Sprintf("%s %s take over without loss", r.Mirror, either(better, "can", "cannot"))
	})
	q.checkPromotableReplica(r, w, target, now)
	if w.Fresh(r, r.Primary, now) || w.epochReleased(r) {
		return
	}
	for _, m := range r.Hosts() {
		s := w.lastKnown(r, m.Host)
		q.require(!w.Fresh(r, m.Host, now) || !s.Report.HearsPartner, "no host can reach the primary", ReasonPrimaryHeard,
			func() string { return fmt.Sprintf("%s %s", m.Host, partnerContactText(*s, r.Primary)) })
	}
}

// awaitedMember returns a member that is not known to have stopped serving, or "". A mirror that has the current
// record knows that it is no primary.
func awaitedMember(r Record, w *Watch, now Instant) HostID {
	off := func(h HostID) bool { return slices.Contains(r.Procedure.Off, h) && w.isUnreachable(r, h, now) }
	switch {
	case !w.epochReleased(r) && !(off(r.Primary) && now >= w.LeaseUntil):
		return r.Primary
	case !off(r.Mirror) && !w.knowsRecord(r, r.Mirror):
		return r.Mirror
	}
	return ""
}

// advanceForcedReplica promotes the replica once both members have stepped down or are off.
func advanceForcedReplica(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	p := r.Procedure
	for _, h := range p.Off {
		if w.Fresh(r, h, now) {
			return proposeEnd(r, w, false, ReasonPrimaryHeard, fmt.Sprintf("%s is running: it has just reported", h))
		}
	}
	if p.Step == StepFence {
		return advanceFencingAll(r, w, late)
	}
	awaited := awaitedMember(r, &w, now)
	if !w.knowsRecord(r, p.Target) {
		awaited = p.Target
	}
	if awaited == "" && w.requiresBestCopy(&r) {
		awaited = w.awaitedCopy(r, now)
	}
	var q checklist
	q.checkReplicaTakeover(r, &w, p.Target, now)
	switch bad := q.verdict.Refusal(); {
	case bad != nil && (awaited == "" || late || bad.Reason == ReasonMirrorComplete):
		return proposeEnd(r, w, false, bad.Reason, bad.Detail)
	case awaited == "":
		cause := fmt.Sprintf("%s stepped down", r.Primary)
		if len(p.Off) > 0 {
			cause = "confirmed to be off: " + joinHosts(p.Off, ", ")
		}
		cause += passedOverText(r, &w, p.Target, now)
		plan := PlanReplicaPromotion(r, w, p.Target, now)
		return propose(r, w, PromoteReplica{To: p.Target, Mirror: plan.Mirror, Cause: cause, Impact: &plan.Impact}, 0, nil)
	case late:
		return proposeEnd(r, w, false, ReasonTimedOut, fmt.Sprintf("%s did not confirm within %v", awaited, p.Timeout))
	}
	return w, nil
}

// advanceFencingAll runs the fencing command against one host after the other.
func advanceFencingAll(r Record, w Watch, late bool) (Watch, []Action) {
	p := r.Procedure
	if w.fence.done && w.fence.ok {
		w.fence = fenceProgress{hosts: w.fence.hosts + 1}
	}
	switch {
	case w.fence.hosts == len(p.Fence):
		return propose(r, w, StepProcedure{ID: p.ID, Step: StepRelease, Timeout: r.Policy.ReleaseTimeout,
			Cause: "the fencing command cut off " + joinHosts(p.Fence, " and ")}, 0, nil)
	case !w.fence.asked:
		w.fence.asked = true
		return w, []Action{RunFence{Procedure: p.ID, Host: p.Fence[w.fence.hosts]}}
	case late || w.fence.done:
		return proposeEnd(r, w, false, ReasonFenceFailed, fmt.Sprintf("%s: %s", p.Fence[w.fence.hosts],
			cmp.Or(w.fence.why, "the fencing command timed out")))
	}
	return w, nil
}

// isPresumedOff reports whether a promotion relies on a host being off. If that host boots, an answer would open its
// database (rule R22), and the next leader would not know of it.
// As in rule R3, that holds from the moment of the proposal.
func (w *Watch) isPresumedOff(r *Record, h HostID) bool {
	return (w.Pending.presumesOff && !r.IsReplica(h)) || (r.promotesReplica() && slices.Contains(r.Procedure.Off, h))
}

// presumesOff reports whether a command starts a procedure that relies on a member being off.
func presumesOff(b Body) bool {
	start, _ := b.(StartProcedure)
	return len(start.Procedure.Off) > 0
}
