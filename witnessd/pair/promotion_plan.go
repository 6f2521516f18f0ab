package pair

import (
	"cmp"
	"fmt"
	"slices"
)

// PlanForcedPromotion describes the forced promotion of any host, and returns why it would be refused even with every
// confirmation, or nil. An empty target stands for the mirror, as in [ForcedFailoverRequest].
func PlanForcedPromotion(r Record, w Watch, target HostID, now Instant) (ReplicaPromotion, *Refusal) {
	if r.IsReplica(target) {
		plan := PlanReplicaPromotion(r, w, target, now)
		confirmed := PromoteReplicaRequest{Target: target, AcceptLoss: true, HostsOff: plan.Unreachable}
		return plan, CheckReplicaPromotion(r, w, confirmed, now)
	}
	ranking := RankCopies(r, w, now)
	if target == r.Primary {
		return ReplicaPromotion{Mirror: r.Mirror, Further: ranking.Find(target).Behind},
			CheckReplicaPromotion(r, w, PromoteReplicaRequest{Target: target, AcceptLoss: true}, now)
	}
	plan := ReplicaPromotion{Mirror: r.Primary, Further: ranking.Find(r.Mirror).Behind, Impact: *impactSoFar(r, w, now)}
	if !plan.Impact.LossMore {
		plan.LossLimit = plan.Impact.Loss
		plan.Impact.Loss = 0
	}
	if r.Right == RightSole && !w.Fresh(r, r.Primary, now) && !w.epochReleased(r) {
		plan.Unreachable = []HostID{r.Primary}
		spare := ranking.Best(func(h HostID) bool { c, _ := r.Replicas.Find(h); return r.IsLocalSpare(c) })
		if spare == "" {
			spare = ranking.Best(func(h HostID) bool { c, _ := r.Replicas.Find(h); return r.MayReplaceMirror(c) })
		}
		if spare != "" && r.Mode == ModeAutomatic && r.Policy.SpareAfter != SpareOff {
			plan.Mirror = spare // see Watch.mirrorOff
		}
	}
	bad := CheckRequest(r, w, ForcedFailoverRequest{Target: target, AcceptLoss: true, CanFence: true}, now)
	switch s := w.lastKnown(r, r.Mirror); {
	case bad != nil:
	case !w.Fresh(r, r.Mirror, now):
		bad = refuse(ReasonMirrorSilent, "", "%s", w.reportAgeText(r, r.Mirror, now))
	case !s.Report.Engine.Promotable:
		bad = refuse(ReasonNotPromotable, "", "%s %s", r.Mirror, promotableText(*s))
	}
	return plan, bad
}

// chooseNewMirror returns the mirror for a promoted replica: a living member or spare, in the replica's site if there
// is one. Only if none is left is it the old primary, whatever its state.
func chooseNewMirror(r Record, w *Watch, target HostID, lost map[HostID]bool, now Instant) HostID {
	living := slices.DeleteFunc(RankCopies(r, *w, now), func(c Copy) bool {
		replica, isReplica := r.Replicas.Find(c.Host)
		unfitReplica := isReplica && (!replica.Spare || replica.ServiceAddress == "")
		return c.Host == target || !c.Reachable || lost[c.Host] || unfitReplica
	})
	if len(living) == 0 {
		return r.Primary
	}
	site := r.SiteOf(target)
	return slices.MaxFunc(living, func(a, b Copy) int {
		return cmp.Or(compareBools(r.SiteOf(a.Host) == site, r.SiteOf(b.Host) == site),
			compareBools(a.Promotable, b.Promotable))
	}).Host
}

// checkBestCopy refuses the promotion of a copy that is known to have less than another (rule R29). off is the host
// that the operator has confirmed to be off, if any. Its last report stays fresh for a lease, but its copy is gone.
func checkBestCopy(r Record, w Watch, target, off HostID, now Instant) *Refusal {
	if off == r.Primary && !w.epochReleased(r) {
		w.Seen[r.memberIndex(off)].Heard = false
	}
	c := RankCopies(r, w, now).Find(target)
	remedy := fmt.Sprintf("compare the copies with witnessctl pair failover %s --dry-run, and name one with --to", r.Name)
	if other := w.findConflictingCopy(r, c, now); other != "" {
		return refuse(ReasonBetterCopy, remedy, "%s and %s each have commits that the other lacks", other, target)
	}
	if c.Behind == "" {
		return nil
	}
	return refuse(ReasonBetterCopy, remedy, "%s has commits that %s lacks", c.Behind, target)
}

// findConflictingCopy returns a reachable host with what an older primary has committed since it opened, if c keeps the
// commits that this primary lacks; otherwise "". Both sets were acknowledged, so only an operator can choose.
func (w *Watch) findConflictingCopy(r Record, c Copy, now Instant) HostID {
	switch {
	case !w.keepsCommits(r, &w.lastKnown(r, c.Host).Report, now):
		return ""
	case w.Host(&r, r.Primary, now).Current().Serving:
		return r.Primary
	}
	return c.Diverged
}

// passedOverText returns a clause for the history if a promotion gives up what another copy has, or else "".
func passedOverText(r Record, w *Watch, target HostID, now Instant) string {
	if bad := checkBestCopy(r, *w, target, "", now); bad != nil {
		return "; " + bad.Detail
	}
	return ""
}

// requiresBestCopy reports whether a forced promotion is running that may lose commits, and whose target no operator
// has named.
func (w *Watch) requiresBestCopy(r *Record) bool {
	p := r.Procedure
	if p == nil || p.Epoch != r.Epoch {
		return false
	}
	choosesTarget := p.Kind == KindForced || (p.Kind == KindForcedReplica && p.Campaign != "")
	return choosesTarget && p.AcceptLoss && !w.targetNamed
}

// awaitedCopy returns a standby whose next report may show that the procedure's target is not the best copy, or "".
func (w *Watch) awaitedCopy(r Record, now Instant) HostID {
	for _, m := range r.Hosts() {
		s := w.lastKnown(r, m.Host)
		outdated := w.Fresh(r, m.Host, now) && (s.At < w.ReleasedAt || (m.Host != r.Procedure.Target && s.At < w.step.Since))
		expected := r.IsReplica(m.Host) && w.Host(&r, m.Host, now).Contact == Awaited
		if m.Host != r.Primary && (outdated || expected) {
			return m.Host
		}
	}
	target := RankCopies(r, *w, now).Find(r.Procedure.Target)
	if h := w.lastKnown(r, target.Host).Report.Engine.History; h != nil && !h.Exact && target.Uncertain != "" {
		return target.Host // its agent is still searching for the end of its data
	}
	return ""
}

// checkRanking is rule R29 for the promotion of the mirror.
func (q *checklist) checkRanking(r Record, w Watch, now Instant) {
	if w.hasWholeLog(&r, w.lossIfPromoted(&r, r.Mirror, now)) {
		return
	}
	awaited := w.awaitedCopy(r, now)
	bad := checkBestCopy(r, w, r.Mirror, r.Procedure.HostOff, now)
	q.require(awaited == "" && bad == nil, "no copy has more than the mirror", ReasonBetterCopy, func() string {
		switch {
		case bad != nil:
			return bad.Detail
		case awaited != "":
			return fmt.Sprintf("%s has not reported yet what it holds", awaited)
		}
		return fmt.Sprintf("no reachable copy is known to have more than %s", r.Mirror)
	})
}
