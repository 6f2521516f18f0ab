package pair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Rules R23 and R24: automatic site failover. While the pair is site-armed, its primary needs a site lease from
// Record.SiteStandby (see agent/lease). A site failover has two steps. A procedure first makes the standby stop
// granting site leases for good, and the promotion follows when the standby reports that the last one has expired. So
// no site lease outlives its epoch, whichever host is promoted next.

// isRemoteSpare reports whether a replica is a spare in another site than both members.
func (r *Record) isRemoteSpare(c Replica) bool {
	if !c.Spare {
		return false
	}
	site := c.Place.Site()
	local := []string{r.SiteOf(r.Primary), r.SiteOf(r.Mirror)}
	return site != "" && !slices.Contains(local, "") && !slices.Contains(local, site)
}

// mayBeSiteStandby reports whether the record allows a host to be the site standby.
func (r *Record) mayBeSiteStandby(h HostID) bool {
	c, _ := r.Replicas.Find(h)
	enabled := r.Policy.SiteLimit > 0 && r.Stage == StageReady && r.Mode == ModeAutomatic
	removing := r.Procedure != nil && r.Procedure.Kind == KindRemove
	return enabled && r.isRemoteSpare(c) && !removing
}

// SiteLeasesWithheld reports whether a site failover is waiting for the last site lease to expire.
func (r *Record) SiteLeasesWithheld() bool {
	return r.promotesReplica() && r.Procedure.Kind == KindSiteFailover
}

func (r *Record) armSite(b ArmSite) (Fact, *Refusal) {
	if !r.mayBeSiteStandby(b.Standby) || r.SiteStandby != "" {
		return Fact{}, refuse(ReasonNotSiteArmed, "", "%s cannot become the site standby of pair %s", b.Standby, r.Name)
	}
	r.SiteStandby = b.Standby
	return r.newFact(FactSiteArmed, b.Standby, "site failover to %s is armed, with a loss limit of %v", b.Standby,
		r.Policy.SiteLimit), nil
}

// disarmSite raises the revision even if the pair is not site-armed, like applyExpose.
func (r *Record) disarmSite(b DisarmSite) (Fact, *Refusal) {
	standby := r.SiteStandby
	r.SiteStandby = ""
	return r.newFact(FactSiteDisarmed, standby, "site failover is not armed: %s", b.Cause), nil
}

// dropSiteStandby disarms site failover after a command that changes what the primary has agreed to. Every new epoch
// does, so that a local failover never waits for the other site.
func (r *Record) dropSiteStandby(before *Record) {
	if r.SiteStandby != "" &&
		(r.Epoch != before.Epoch || r.Policy.SiteLimit != before.Policy.SiteLimit || !r.mayBeSiteStandby(r.SiteStandby)) {
		r.SiteStandby = ""
	}
}

// SiteCandidate returns the site standby, or else the replica that the primary may name as one; "" if there is none.
func SiteCandidate(r Record, w Watch, now Instant) HostID {
	if r.Policy.SiteLimit == 0 || r.SiteStandby != "" || !w.lastKnown(r, r.Primary).Report.StopsIfFrozen {
		return r.SiteStandby
	}
	var lagging HostID // too far behind for the primary to arm, so chosen only if there is no other
	for _, c := range r.Replicas.All() {
		switch {
		case !r.mayBeSiteStandby(c.Host) || !ReplicaUsable(r, w, c.Host, now):
		case w.lastKnown(r, c.Host).Report.Lag.Missing <= r.Policy.SiteLimit/8:
			return c.Host
		case lagging == "":
			lagging = c.Host
		}
	}
	return lagging
}

// requestedSiteCommand converts the primary's site request into a command. Disarming goes before its other request,
// and arming after it.
func requestedSiteCommand(r *Record, rep *Report) (Body, bool) {
	switch {
	case r.Stage != StageReady || rep.Host != r.Primary || rep.Epoch != r.Epoch || rep.RequestRevision != r.Revision:
	case rep.SiteRequest == protocol.SiteRequestDisarm:
		return DisarmSite{Cause: "the site standby is unreachable or has fallen behind"}, true
	case r.SiteStandby != "" && !rep.StopsIfFrozen:
		return DisarmSite{Cause: fmt.Sprintf("no watchdog would stop %s if its agent froze", r.Primary)}, true
	case rep.SiteRequest == protocol.SiteRequestArm && rep.Request == protocol.RequestNone:
		standby := HostID(rep.SiteStandby)
		return ArmSite{Standby: standby}, r.SiteStandby == "" && r.mayBeSiteStandby(standby)
	}
	return nil, false
}

// SiteVerdict is rule R24: would the site standby take over if both members were lost now?
func SiteVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionSiteFailover,
		fmt.Sprintf("would the other site take over if %s and %s were lost now?", r.Primary, r.Mirror))
	q.checkSiteFailover(r, &w, now)
	return q.verdict
}

func (q *checklist) checkSiteFailover(r Record, w *Watch, now Instant) {
	h := r.SiteStandby
	q.require(h != "", "pair is site-armed", ReasonNotSiteArmed, func() string { return siteArmedText(r, w, now) })
	if h == "" {
		return
	}
	for _, m := range r.Members {
		gone := w.isUnreachable(r, m.Host, now) && now >= w.Since.Add(r.LongestLease)
		q.requireLoss(gone, string(m.Host)+" is unreachable", ReasonPrimaryHeard, func() string {
			return w.reportAgeText(r, m.Host, now)
		})
	}
	if !q.checkPromotableReplica(r, w, h, now) {
		return
	}
	rep := &w.lastKnown(r, h).Report
	q.require(rep.Followed == r.Epoch, "standby has replicated in this epoch", ReasonNotFollowing, func() string {
		return fmt.Sprintf("%s last replicated in epoch %d; the pair is in epoch %d", h, rep.Followed, r.Epoch)
	})
	// A standby that has restarted may have lost commits that it had confirmed, so the limit is not proved (rule R27).
	q.require(!rep.OnlyMarksChecked, "loss is within the limit", ReasonNotFollowing, func() string {
		return fmt.Sprintf("%s has %s since it restarted", h,
			either(rep.OnlyMarksChecked, "not caught up", "caught up"))
	})
	if text := w.knownLossOf(&r, h); text != "" {
		q.require(false, "standby knows of no loss", ReasonLossNotExcluded, func() string {
			return fmt.Sprintf("%s may lack rows of any age: %s", h, text)
		})
	}
	q.requireLoss(rep.SitePromise <= 0, "site lease has expired", ReasonPromiseOutstanding, func() string {
		return fmt.Sprintf("the site lease that %s granted lasts another %v", h, round(rep.SitePromise))
	})
}

// siteArmedText names the site standby, or explains why there is none.
func siteArmedText(r Record, w *Watch, now Instant) string {
	i := slices.IndexFunc(r.Replicas.All(), r.isRemoteSpare)
	p := w.Host(&r, r.Primary, now)
	switch {
	case r.SiteStandby != "":
		return fmt.Sprintf("%s is the site standby, and lacks %s of commits", r.SiteStandby, w.siteLossText(r))
	case r.Policy.SiteLimit == 0:
		return "site failover is off"
	case r.Mode != ModeAutomatic:
		return fmt.Sprintf("mode is %v", r.Mode)
	case i < 0:
		return fmt.Sprintf("no spare is in another site than %s and %s", r.Primary, r.Mirror)
	case !p.Serves():
		return fmt.Sprintf("%s had no site standby when it last served, so neither its writes nor the loss are bounded",
			r.Primary)
	case w.knownLossOf(&r, r.Primary) != "":
		return fmt.Sprintf("a site failover could lose rows of any age: %s: %s", r.Primary, w.knownLossOf(&r, r.Primary))
	case !p.Current().StopsIfFrozen:
		return fmt.Sprintf("no watchdog would stop %s if its agent froze; see the agent's log there", r.Primary)
	}
	if h := SiteCandidate(r, *w, now); h != "" {
		return fmt.Sprintf("%s is waiting until %s has confirmed its recent commits", r.Primary, h)
	}
	if bad := ReplicaVerdict(r, *w, r.Replicas.All()[i].Host, now).Refusal(); bad != nil {
		return bad.Detail
	}
	return underWay(r, *w)
}

func maySiteFailOver(r Record, w *Watch, now Instant) bool {
	q := checklist{brief: true}
	q.checkSiteFailover(r, w, now)
	return !q.failed
}

func planSiteFailover(r Record, w Watch, now Instant) (Procedure, bool) {
	if r.SiteStandby == "" || !maySiteFailOver(r, &w, now) {
		return Procedure{}, false
	}
	return Procedure{
		ID: r.procedureID(), Kind: KindSiteFailover, Step: StepWithhold, Epoch: r.Epoch, Target: r.SiteStandby,
		Timeout: 3 * r.LongestLease, AcceptLoss: true,
		Reason: fmt.Sprintf("%s and %s are unreachable, and the site lease has expired", r.Primary, r.Mirror),
	}, true
}

// advanceSiteFailover promotes the standby once it has confirmed that it withholds site leases. Any sign that the
// first site is back ends the procedure.
func advanceSiteFailover(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	p := r.Procedure
	confirmed := w.knowsRecord(r, p.Target)
	if confirmed && r.SiteStandby == p.Target && maySiteFailOver(r, &w, now) {
		to := chooseSiteTarget(r, &w, now)
		if to != p.Target && !w.knowsRecord(r, to) {
			if !late {
				return w, nil
			}
			to = p.Target
		}
		plan := PlanReplicaPromotion(r, w, to, now)
		l := w.lossIfPromoted(&r, r.SiteStandby, now)
		plan.Impact.Loss, plan.Impact.LossMore = l.span, !l.isProved()
		cause := p.Reason + passedOverText(r, &w, to, now) + l.warningText(&r)
		return propose(r, w, PromoteReplica{To: to, Mirror: plan.Mirror, Cause: cause, Impact: &plan.Impact}, 0, nil)
	}
	switch {
	case w.Fresh(r, r.Primary, now), w.Fresh(r, r.Mirror, now),
		confirmed && w.lastKnown(r, p.Target).Report.SitePromise > 0:
		return proposeEnd(r, w, false, ReasonPrimaryHeard, fmt.Sprintf("%s or %s may be back", r.Primary, r.Mirror))
	case late:
		return proposeEnd(r, w, false, ReasonTimedOut, fmt.Sprintf("%s was not ready within %v", p.Target, p.Timeout))
	}
	return w, nil
}

func (w *Watch) siteLossText(r Record) string {
	l := w.boundReplicaLoss(&r, r.SiteStandby)
	return either(l.isProved(), "at most "+l.span.String(), "an unknown number")
}

// chooseSiteTarget returns the site standby, or a spare that has more of the same epoch (rule R29). The limit on the
// loss holds for that spare too.
func chooseSiteTarget(r Record, w *Watch, now Instant) HostID {
	standby := describeCopy(r, w, r.SiteStandby, now)
	return cmp.Or(RankCopies(r, *w, now).Best(func(h HostID) bool {
		c := describeCopy(r, w, h, now)
		return r.mayReplaceSiteTarget(h) && c.report.Followed == r.Epoch && c.outranks(standby)
	}), r.SiteStandby)
}

// mayReplaceSiteTarget reports whether the running site failover may promote a host in place of the site standby. A
// node of an earlier release would refuse that command. Marks are logged only once no such node is left.
func (r *Record) mayReplaceSiteTarget(h HostID) bool {
	c, _ := r.Replicas.Find(h)
	return r.SiteLeasesWithheld() && c.Spare && r.Marks.Since > 0
}
