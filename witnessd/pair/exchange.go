package pair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Rule R20: the mirror and a replica change places. That is a replacement of the mirror (rule R16), after which the
// primary arms the pair as usual (rule R8).

func (req ExchangeRequest) claim(*Record) claim {
	return claim{
		name: "a mirror exchange", touches: scopeHosts | scopeMirror, need: needMirror,
		replica: req.Host, campaign: req.Campaign,
	}
}

// plan starts an operator's exchange. The procedure first has the primary expose the pair.
func (req ExchangeRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	switch {
	case r.Stage != StageReady:
		return nil, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case !r.IsReplica(req.Host):
		return nil, r.refuseNoReplica(req.Host)
	case !w.Host(&r, r.Primary, now).Serves():
		return nil, refuse(ReasonNotServing, "see witnessctl pair explain "+r.Name, "%s is not known to accept writes",
			r.Primary)
	}
	r.Procedure = &Procedure{
		ID: r.procedureID(), Kind: KindExchange, Step: StepExpose, Epoch: r.Epoch, Target: req.Host,
		Timeout: 2 * r.Policy.Lease, Campaign: req.Campaign, By: req.By, Reason: req.Reason,
	}
	if bad := ReplicaVerdict(r, w, req.Host, now).Refusal(); bad != nil {
		bad.Do = "see witnessctl pair show " + r.Name
		return nil, bad
	}
	return StartProcedure{Procedure: *r.Procedure}, nil
}

// lacksMirror reports whether the mirror is unreachable, or reports that it does not replicate.
func (w *Watch) lacksMirror(r *Record, now Instant) bool {
	mirror := w.Host(r, r.Mirror, now)
	return mirror.Contact != Awaited && !mirror.Follows()
}

// repairsWith reports whether an operator is replacing a lost mirror with this replica, which may then be drained.
func (w *Watch) repairsWith(r *Record, h HostID, now Instant) bool {
	p := r.Procedure
	exchanges := p != nil && p.Kind == KindExchange && p.Target == h
	return exchanges && p.Campaign == "" && w.lacksMirror(r, now)
}

// advanceExchange waits until the primary relies on a sole right. It does not wait for an unreachable replica, because
// the pair is exposed meanwhile and no other replica can become the mirror.
func advanceExchange(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	p := r.Procedure
	switch {
	case mayExchange(r, w, p.Target, now):
		return propose(r, w, ExchangeMirror{Host: p.Target, Cause: cmp.Or(p.Reason, "requested by an operator")}, 0, nil)
	case !late && !w.isUnreachable(r, p.Target, now):
		return w, nil
	}
	if bad := ReplicaVerdict(r, w, p.Target, now).Refusal(); bad != nil {
		return proposeEnd(r, w, false, bad.Reason, bad.Detail)
	}
	return proposeEnd(r, w, false, ReasonTimedOut,
		fmt.Sprintf("%s and %s did not both confirm within %v", r.Primary, p.Target, p.Timeout))
}

// mayExchange requires a primary that no longer depends on the old mirror's leases, and a replica that has the current
// policy, because it will grant leases (rule R12).
func mayExchange(r Record, w Watch, h HostID, now Instant) bool {
	p := w.Host(&r, r.Primary, now)
	standalone := r.Right == RightSole && p.Current().Sole && w.knowsRecord(r, r.Primary)
	serves := p.Serves() && !w.epochReleased(r)
	return standalone && serves && w.knowsRecord(r, h) && ReplicaUsable(r, w, h, now)
}

// IsLocalSpare reports whether a replica is a spare in the site of the primary or the mirror.
func (r *Record) IsLocalSpare(c Replica) bool {
	site := c.Place.Site()
	return c.Spare && (site == r.SiteOf(r.Mirror) || site == r.SiteOf(r.Primary))
}

// listSpareSites returns the sites whose spares may replace the mirror, the best first. Commits
// begin to cross sites by themselves only in a pair that should span them.
func (r *Record) listSpareSites() []string {
	sites := []string{r.SiteOf(r.Mirror), r.SiteOf(r.Primary)}
	if want := r.Policy.Sites; want.spansSites() {
		sites = append(sites, "site="+want.Mirror, "site="+want.Primary)
	}
	return sites
}

// MayReplaceMirror reports whether a replica is a spare in a member's site, or in one that the pair should span.
func (r *Record) MayReplaceMirror(c Replica) bool {
	return c.Spare && slices.Contains(r.listSpareSites(), c.Place.Site())
}

// NextSpare returns the spare that would replace a lost mirror now, or "".
func NextSpare(r Record, w Watch, now Instant) HostID { return nextSpare(r, w, now, nil) }

func nextSpare(r Record, w Watch, now Instant, lost map[HostID]bool) HostID {
	if r.Replicas == nil || r.Mode != ModeAutomatic || r.Policy.SpareAfter == SpareOff {
		return ""
	}
	for _, site := range r.listSpareSites() {
		for _, c := range r.Replicas.All() {
			if c.Spare && c.Place.Site() == site && !lost[c.Host] && ReplicaUsable(r, w, c.Host, now) {
				return c.Host
			}
		}
	}
	return ""
}

// SpareDue returns when the mirror will have stopped replicating for the policy's time, as far as this leader has
// seen in this epoch.
func (w *Watch) SpareDue(r Record) Instant {
	if w.mirrorOff {
		return w.Since
	}
	return max(w.Since, w.mirrorFollowed, w.plugPulledUntil(&r)).Add(r.Policy.SpareTimeout())
}

// IsSpareTimerRunning reports whether the time until [Watch.SpareDue] is running out.
func (w *Watch) IsSpareTimerRunning(r *Record, now Instant) bool {
	return !w.Fresh(*r, r.Mirror, now) || !r.resetsSpareTimer(&w.lastKnown(*r, r.Mirror).Report)
}

// resetsSpareTimer reports whether the mirror replicates. A reclone counts too, unless commits wait for it: a spare
// would otherwise abort every clone that takes longer than the policy's time.
func (r *Record) resetsSpareTimer(mirror *Report) bool {
	return mirror.Engine.Following || (r.stepOrder(r.Mirror).Kind == protocol.TaskReclone && !r.Policy.Strict)
}

// trackMirror records until when the mirror is known to replicate.
func trackMirror(r *Record, w *Watch, e *ReportReceived) {
	w.mirrorOff = w.mirrorOff && e.Report.Host != r.Mirror
	if r.Replicas != nil && e.Report.Host == r.Mirror && r.resetsSpareTimer(&e.Report) {
		w.mirrorFollowed = e.Receipt.Add(e.Report.Interval)
	}
}

// updateSpareTimer restarts the wait for a spare in each epoch. An armed pair's exposure dates the loss of the mirror
// better than its reports, which may be rare or may have stopped long before.
func updateSpareTimer(r *Record, w *Watch, e *Applied, now Instant) {
	switch _, exposed := e.Body.(Expose); {
	case r.Replicas == nil:
	case r.Epoch != e.Before.Epoch || e.Before.Replicas == nil:
		promotion, _ := e.Body.(Promote)
		w.mirrorFollowed, w.mirrorOff = now, promotion.Forced && !w.Fresh(*r, r.Mirror, now)
	case exposed && e.Before.Right == RightLeased:
		w.mirrorFollowed = min(now, max(w.mirrorFollowed, now.Add(-r.Policy.MirrorTimeout)))
	}
}

// planSpare returns the exchange that replaces a mirror which has been gone for too long.
func planSpare(r Record, w Watch, now Instant) (ExchangeMirror, bool) {
	if r.Right == RightLeased || now < w.SpareDue(r) || w.Host(&r, r.Mirror, now).Follows() {
		return ExchangeMirror{}, false
	}
	h := NextSpare(r, w, now)
	if h == "" || !mayExchange(r, w, h, now) {
		return ExchangeMirror{}, false
	}
	if w.mirrorOff {
		return ExchangeMirror{Host: h, Cause: fmt.Sprintf("%s has been off since the forced failover", r.Mirror)}, true
	}
	return ExchangeMirror{Host: h, Cause: fmt.Sprintf("%s has not replicated for %v", r.Mirror, r.Policy.SpareTimeout())},
		true
}

// SpareVerdict checks whether a spare would replace the mirror if that were lost.
func SpareVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionSpare, fmt.Sprintf("would a spare replace %s if it were lost now?", r.Mirror))
	q.require(r.Mode == ModeAutomatic, "mode is automatic", ReasonNotAutomatic, func() string {
		return fmt.Sprintf("mode is %v", r.Mode)
	})
	on := r.Policy.SpareAfter != SpareOff
	q.require(on, "spares are used", ReasonNoSpare, func() string {
		return "spare-after is " + either(on, r.Policy.SpareTimeout().String(), "off")
	})
	h := NextSpare(r, w, now)
	for _, c := range r.Replicas.All() {
		if h == "" && r.MayReplaceMirror(c) {
			h = c.Host // to explain why it is not usable
		}
	}
	q.require(h != "", "a spare is in one of the pair's sites", ReasonNoSpare, func() string {
		return cmp.Or(string(h), "no spare") + " is in one of the pair's sites"
	})
	if h != "" {
		q.checkReplica(r, &w, h, now)
	}
	return q.verdict
}
