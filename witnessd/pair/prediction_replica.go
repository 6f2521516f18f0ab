package pair

import (
	"cmp"
	"fmt"
	"time"
)

// predictSiteLoss handles the case in which each member is lost, or is unreachable already.
func predictSiteLoss(r Record, w Watch, now Instant, l Lost) Prediction {
	down := Prediction{Fate: FateDown, Reason: ReasonHostsLost, Detail: "both hosts are lost"}
	if r.Replicas == nil || l.Witness {
		return down
	}
	if h := r.SiteStandby; h != "" && !l.Hosts[h] && SiteVerdict(r, w, now).Ready() {
		if r.IsBusy() || r.worksOn(h) || w.Pending.Active {
			return unknownFate(ReasonProcedureUnderWay, underWay(r, w))
		}
		if spare := NextSpare(r, w, now); spare != "" && r.Right == RightSole && w.SpareDue(r) < now.Add(r.Policy.Lease) &&
			SpareVerdict(r, w, now).OK() { // the new epoch disarms site failover for a moment
			return unknownFate(ReasonChangeUndecided, fmt.Sprintf("spare %s is about to become the mirror", spare))
		}
		if !w.lastKnown(r, h).Report.HearsPartner { // the pair is about to be disarmed, or its outage has begun
			return unknownFate(ReasonPrimarySilent, fmt.Sprintf("site standby %s cannot reach %s", h, r.Primary))
		}
		if !l.Hosts[r.Primary] { // it may go on renewing its site lease
			return unknownFate(ReasonPrimarySilent, w.reportAgeText(r, r.Primary, now))
		}
		if !l.Hosts[r.Mirror] && now < w.Since.Add(r.LongestLease) {
			return unknownFate(ReasonGrace, w.reportAgeText(r, r.Mirror, now))
		}
		standby := w.lastKnown(r, h)
		// A site lease that was granted before the limit was lowered still has to expire.
		wait := max(r.Policy.SiteLimit, standby.Report.SitePromise-now.Sub(standby.At))
		return Prediction{
			Fate: FateMoves, To: h, Outage: wait + standby.Report.Engine.ServeIn + time.Second,
			Detail: fmt.Sprintf("site failover to %s, which loses %s of commits", h, w.siteLossText(r)),
		}
	}
	if h := FurthestReplica(r, w, now, func(c Replica) bool { return !l.Hosts[c.Host] }); h != "" {
		down.Detail += fmt.Sprintf("; replica %s could be promoted by force", h)
		if lag := w.lastKnown(r, h).Report.Lag.Replayed; lag > 0 {
			down.Detail += fmt.Sprintf(", and is up to %v behind", round(lag))
		}
	}
	return down
}

// grantsSiteLeases reports whether the site standby can keep the primary open. A drain does not prevent that.
func grantsSiteLeases(r Record, w *Watch, h HostID, now Instant) bool {
	q := checklist{brief: true}
	q.checkCurrentReplica(r, w, h, now)
	return !q.failed
}

// predictWithReplicas corrects a prediction for what a site lease, a strict policy and a spare change.
func predictWithReplicas(r Record, w Watch, now Instant, l Lost, p Prediction) Prediction {
	if p.Fate != FateServes && p.Fate != FateMoves {
		return p
	}
	if h := r.SiteStandby; l.Witness && h != "" && (l.Hosts[h] || !grantsSiteLeases(r, &w, h, now)) {
		return Prediction{Fate: FateDown, Reason: ReasonWitnessLost, Detail: fmt.Sprintf(
			"%s stops within %v: site failover makes it need %s or the witness", r.Primary, r.Policy.SiteLimit, h)}
	}
	alone := l.Hosts[r.Mirror] || p.Fate == FateMoves || w.lastKnown(r, r.Primary).Report.CommitsWait
	if p.To != "" {
		alone = l.Hosts[chooseNewMirror(r, &w, p.To, l.Hosts, now)]
	}
	if !alone {
		return p
	}
	relief := ""
	if spare := nextSpare(r, w, now, l.Hosts); spare != "" && !l.Witness && p.To == "" {
		relief = fmt.Sprintf("spare %s becomes the mirror after %v", spare, r.Policy.SpareTimeout())
	}
	mirror := w.Host(&r, r.Mirror, now)
	mirrorReturns := p.Fate == FateServes && !l.Hosts[r.Mirror] && mirror.Contact == Reporting &&
		mirror.Current().Complaint == ""
	switch {
	case r.Policy.Strict && mirrorReturns:
		return unknownFate(ReasonStrict, fmt.Sprintf("the pair is strict, so commits wait until %s has caught up", r.Mirror))
	case r.Policy.Strict:
		return Prediction{Fate: FateDown, Reason: ReasonStrict,
			Detail: "the pair is strict, so commits wait until " + cmp.Or(relief, "it has a mirror again")}
	case relief != "" && p.Detail != "":
		p.Detail += "; " + relief
	case relief != "":
		p.Detail = relief
	}
	return p
}
