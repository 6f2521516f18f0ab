package campaign

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// A site failover forces the promotion of a replica (rule R21) in all of its pairs at once. They are down, so no
// failure stops the others. The operator's confirmation holds for the epoch that each pair had at planning.

// promotionTimeout is how long a site failover retries pairs that cannot be promoted yet, beyond the time that their
// hosts may need to report. It is short, because the confirmation that a site is off ages.
const promotionTimeout = 15 * time.Second

// maxPromotionsPerRound lets the leader renew the leases of other pairs between rounds. It is no limit on the
// promotions in progress.
const maxPromotionsPerRound = 500

// nextSiteFailover is [Next] for a site failover.
func (c Campaign) nextSiteFailover(w Watch, s FleetView) (Watch, []Action) {
	var acts []Action
	index := c.indexSteps()
	open := false
	started := 0
	for i := range s.Pairs {
		p := &s.Pairs[i]
		j, selected := index[p.Record.ID]
		if !selected || c.Steps[j].State > Begun {
			continue
		}
		open = true
		if c.Steps[j].State == Begun || p.Watch.Pending.Active {
			continue
		}
		act := c.advancePromotion(*p, c.Steps[j], s.Now.Sub(w.since), s.Now)
		if act != nil {
			acts = append(acts, act)
		}
		if _, starts := act.(Submit); starts {
			started++
			if started == maxPromotionsPerRound {
				break
			}
		}
	}
	if open {
		return w, acts
	}
	return w, []Action{Finish{Outcome: c.summarizeFailover(s)}}
}

// advancePromotion returns the action for a pair whose promotion has not begun, or nil. waited is how long this leader
// has run the campaign.
func (c Campaign) advancePromotion(p Pair, step Step, waited time.Duration, now pair.Instant) Action {
	r := p.Record
	late := waited >= promotionTimeout+r.Policy.Lease+p.Watch.InitialInterval
	if r.Epoch != step.Epoch {
		return c.leaveAlone(p, step, late, now)
	}
	for _, host := range c.hostsOff(r) {
		// The confirmation was wrong, and must not be used if the host becomes unreachable later.
		if _, age, reported := p.Watch.SeenOf(r, host, now); reported && age < waited {
			return Move{step.withRefusal(Failed, &pair.Refusal{Reason: pair.ReasonPrimaryHeard,
				Detail: fmt.Sprintf("%s is not off: it has just reported", host)})}
		}
	}
	switch request, bad := c.planPromotion(p, now); {
	case bad == nil:
		return Submit{Pair: r.ID, Request: request}
	case late && r.Procedure == nil, bad.Reason == pair.ReasonNoSpare && c.isSiteOff(r, r.Mirror):
		return Move{step.withRefusal(Failed, bad)}
	case !p.Watch.ReportsCurrent(r, now):
		return Refresh{Pair: r.ID}
	}
	return nil
}

// leaveAlone ends the step of a pair whose epoch has changed since planning. It succeeds only if the pair accepts
// writes outside the lost site.
func (c Campaign) leaveAlone(p Pair, step Step, late bool, now pair.Instant) Action {
	r := p.Record
	step.Host = r.Primary
	switch bad := checkServing(p, now); {
	case c.isSiteOff(r, r.Primary):
		return Move{step.withRefusal(Failed, &pair.Refusal{Reason: pair.ReasonStaleEpoch,
			Detail: fmt.Sprintf("its epoch has changed from %d to %d, with primary %s", step.Epoch, r.Epoch, r.Primary)})}
	case bad == nil:
		step.State = Done
		step.Detail = fmt.Sprintf("it has already moved to %s", r.Primary)
		return Move{step}
	case late && r.Procedure == nil:
		return Move{step.withRefusal(Failed, &pair.Refusal{Reason: bad.Reason,
			Detail: fmt.Sprintf("it has already moved to %s, but %s", r.Primary, bad.Detail)})}
	}
	return nil
}

// isSiteOff reports whether a host is in the site that is off. A dry run that names none assumes the primary's.
func (c Campaign) isSiteOff(r pair.Record, host pair.HostID) bool {
	return r.SiteOf(host) == cmp.Or(c.SiteOff, r.SiteOf(r.Primary))
}

// hostsOff returns the members that the operator's confirmation covers.
func (c Campaign) hostsOff(r pair.Record) (off []pair.HostID) {
	for _, host := range [...]pair.HostID{r.Primary, r.Mirror} {
		if c.isSiteOff(r, host) {
			off = append(off, host)
		}
	}
	return off
}

// planPromotion returns the request that promotes the furthest replica among the targets, and why it must wait.
func (c Campaign) planPromotion(p Pair, now pair.Instant) (pair.PromoteReplicaRequest, *pair.Refusal) {
	r := p.Record
	eligible := func(x pair.Replica) bool { return c.isTarget(r, x.Host) }
	request := pair.PromoteReplicaRequest{
		Target: pair.FurthestReplica(r, p.Watch, now, eligible), AcceptLoss: true, HostsOff: c.hostsOff(r),
		Campaign: c.ID, By: c.By, Reason: c.requestReason(), RequireBest: !strings.HasPrefix(c.To, "host="),
	}
	if request.Target == "" {
		request.Target = chooseReplica(p, now, eligible) // to explain why it cannot be promoted
	}
	if bad := c.checkSurvivingMirror(p, request.Target, now); bad != nil {
		return request, bad
	}
	if request.Target == "" {
		return request, &pair.Refusal{Reason: pair.ReasonNoSpare, Detail: "it has no replica that matches " + c.To}
	}
	for _, x := range r.Replicas.All() {
		if eligible(x) && p.Watch.Host(&p.Record, x.Host, now).Contact == pair.Awaited {
			return request, &pair.Refusal{Reason: pair.ReasonGrace, Do: "try again",
				Detail: fmt.Sprintf("%s may have more, and has not reported to the new leader yet", x.Host)}
		}
	}
	return request, c.checkRequest(p, request, now)
}

// checkSurvivingMirror refuses to promote a replica in place of a mirror outside the lost site that has more.
func (c Campaign) checkSurvivingMirror(p Pair, target pair.HostID, now pair.Instant) *pair.Refusal {
	r := p.Record
	ranking := pair.RankCopies(r, p.Watch, now)
	mirror := ranking.Find(r.Mirror)
	switch {
	case c.isSiteOff(r, r.Mirror) || !mirror.Promotable:
	case r.Armed() && (mirror.Complete || mirror.PresumedComplete):
		return &pair.Refusal{Reason: pair.ReasonMirrorComplete,
			Detail: fmt.Sprintf("its mirror %s can take over by itself", r.Mirror)}
	case !ranking.Find(target).Promotable, ranking.Find(target).Behind == r.Mirror:
		return &pair.Refusal{Reason: pair.ReasonExposed, Do: forceMirrorCommand(r),
			Detail: fmt.Sprintf("its mirror %s has survived, and has more than any replica there", r.Mirror)}
	case !mirror.Exact && mirror.Behind == "":
		return &pair.Refusal{Reason: pair.ReasonBetterCopy,
			Detail: fmt.Sprintf("its mirror %s has survived, and may have more than %s", r.Mirror, target)}
	}
	return nil
}

func forceMirrorCommand(r pair.Record) string {
	return fmt.Sprintf("witnessctl pair failover %s --force --epoch %d --accept-loss --host-off %s", r.Name, r.Epoch,
		r.Primary)
}

// strictAloneText describes a strict pair whose mirror is in the lost site. The ledger's Apply stores it.
const strictAloneText = "the pair is strict, so commits wait until it has a mirror again"

// followPromotion adds the loss to a step whose replica was promoted, even if the procedure failed afterwards.
func (c Campaign) followPromotion(step Step, procedure string, r pair.Record) Step {
	if r.Cost != nil && r.Cost.Procedure == procedure {
		step.Impact = new(r.Cost.Impact)
	}
	if step.State == Done && r.Policy.Strict && c.isSiteOff(r, r.Mirror) {
		step.State = Failed
		step.Reason = pair.ReasonStrict
		step.Detail = strictAloneText
	}
	return step
}

// previewPromotion adds the target and the loss to a step of a dry run.
func (c Campaign) previewPromotion(p Pair, step Step, now pair.Instant) (Step, *pair.Refusal) {
	r := p.Record
	request, bad := c.planPromotion(p, now)
	step.Host = request.Target
	if !p.Watch.Fresh(r, step.Host, now) {
		return step, bad
	}
	plan := pair.PlanReplicaPromotion(r, p.Watch, step.Host, now)
	if bad == nil || bad.Reason == pair.ReasonPrimaryHeard { // a rehearsal, while the site is up
		step.Impact = &plan.Impact
	}
	if r.Policy.Strict && c.isSiteOff(r, plan.Mirror) {
		step.Detail = strictAloneText
	} else if plan.Further != "" {
		step.Detail = fmt.Sprintf("%s has commits that %s lacks", plan.Further, step.Host)
	}
	return step, bad
}

// summarizeFailover returns the outcome of a site failover whose steps have all ended.
func (c Campaign) summarizeFailover(s FleetView) Outcome {
	var promoted, moved int
	var worst time.Duration
	var failed []Step
	for _, step := range c.Steps {
		if step.State == Failed {
			failed = append(failed, step)
		}
		if step.Impact != nil {
			promoted = promoted + 1
			worst = max(worst, step.Impact.Loss)
		} else if step.State == Done {
			moved++
		}
	}
	text := "promoted: " + countText(promoted, "pair")
	if worst = worst.Truncate(time.Millisecond); worst > 0 {
		text += fmt.Sprintf("; largest loss: at least %v of commits", worst)
	}
	if moved > 0 {
		text += "; already moved: " + countText(moved, "pair")
	}
	if len(failed) == 0 {
		return Outcome{Done: true, Detail: text}
	}
	return Outcome{Reason: ReasonStepFailed,
		Detail: fmt.Sprintf("%s; failed: %s (%s)", text, countText(len(failed), "pair"), c.whatFailed(failed[0], s))}
}
