package pair

import (
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// This file has the advice for a primary that has failed or has lost data. Apart from the adoption of a restored pair,
// only these steps can give up acknowledged commits.

// adviseLostPrimary is for an unreachable primary. Resuming a paused pair would not help, because its mirror may lack
// commits.
func (a *adviser) adviseLostPrimary() {
	r := a.r
	if h := a.findHostReachingPrimary(); h != "" {
		a.add(protocol.AdviceFix, protocol.AdviseFixConnection, r.Primary).Other = string(h)
		return
	}
	if a.failsOver() {
		code := protocol.AdviseAwaitFailover
		if FailoverBlocker(r.withoutProcedure(), *a.w, a.now) != nil {
			code = protocol.AdviseAwaitFailoverAttempt
		}
		a.addFailoverWait(code, r.Mirror)
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackPrimary, r.Primary)
		return
	}
	a.add(protocol.AdviceBringBack, protocol.AdviseBringBackPrimary, r.Primary)
	switch mirror := a.host(r.Mirror); {
	case mirror.Contact == Reporting:
		if !mirror.Current().Engine.Promotable {
			a.add(protocol.AdviceFix, protocol.AdviseFixPromotion, r.Mirror)
		}
	case r.Policy.SiteLimit > 0 && SiteVerdict(r.withoutProcedure(), *a.w, a.now).Ready():
		a.add(protocol.AdviceWait, protocol.AdviseAwaitSiteFailover, r.SiteStandby).Lossless = false
		return
	case r.Right == RightLeased:
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackSynchronous, r.Mirror)
	default:
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackLagging, r.Mirror)
	}
	a.addBestPromotion(protocol.AdviseConsiderPromotion)
}

// addFailoverWait adds the wait for an automatic failover, which is lossless only with a complete mirror.
func (a *adviser) addFailoverWait(code protocol.AdviceCode, h HostID) *Advice {
	complete := a.rankCopies().Find(a.r.Mirror).Complete && a.host(a.r.Mirror).Current().Engine.LossBound == 0
	step := a.add(protocol.AdviceWait, code, h)
	step.Lossless = complete
	return step
}

// findHostReachingPrimary returns a host that reaches the primary's agent, or "".
func (a *adviser) findHostReachingPrimary() HostID {
	for _, m := range a.r.Hosts() {
		if m.Host != a.r.Primary && a.host(m.Host).Current().HearsPartner {
			return m.Host
		}
	}
	return ""
}

// adviseStoppedPrimary is for a primary that reports, but accepts no writes.
func (a *adviser) adviseStoppedPrimary() {
	r := a.r
	failsOver := a.failsOver()
	primary := a.host(r.Primary).Current()
	refusesStart := primary.Engine.Stopped && primary.Engine.NotPromotable != ""
	if refusesStart && !failsOver && a.adviseRefusedStart() {
		return
	}
	switch {
	case failsOver:
		a.addFailoverWait(protocol.AdviseAwaitRecovery, r.Primary).Other = string(r.Mirror)
	case !a.isReporting(r.Mirror) && r.Right == RightLeased:
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackSynchronous, r.Mirror)
	case primary.Complaint == "" && a.isWorking(r.Primary):
		a.add(protocol.AdviceWait, protocol.AdviseAwaitStart, r.Primary)
	}
	a.add(protocol.AdviceFix, protocol.AdviseFixDatabase, r.Primary)
	if r.Mode != ModeAutomatic {
		a.adviseResume()
	}
	if !failsOver {
		a.addBestPromotion(protocol.AdviseConsiderPromotion)
	}
}

// adviseRefusedStart is for a primary whose agent doubts its data. That host's own remedy may be to accept a loss,
// which would open it on less data than another host has. It reports whether it has added a step.
func (a *adviser) adviseRefusedStart() bool {
	r := a.r
	best := a.findBestStandby()
	mirrorHasMore := a.reportsMoreThanPrimary(r.Mirror)
	mirrorUnfit := a.isOlder(r.Mirror) || a.host(r.Mirror).Current().Engine.NotPromotable != ""
	switch {
	case best != "" && r.Right == RightSole:
		fix := a.add(protocol.AdviceFix, protocol.AdviseFixStart, r.Primary)
		if mirrorHasMore {
			best = r.Mirror
		}
		fix.Other, fix.OtherHasMore = string(best), a.reportsMoreThanPrimary(best)
		a.addBestPromotion(protocol.AdvisePromote)
	case !mirrorUnfit:
		return false
	case mirrorHasMore:
		a.add(protocol.AdviceFix, protocol.AdviseFixBetterMirror, r.Mirror).Other = string(r.Primary)
		a.addBestPromotion(protocol.AdviseConsiderPromotion)
	default:
		fix := a.add(protocol.AdviceFix, protocol.AdviseFixStartAlone, r.Primary)
		if a.mayHaveMoreThanPrimary(r.Mirror) {
			fix.Other = string(r.Mirror)
		}
		a.addBestPromotion(protocol.AdviseConsiderPromotion)
	}
	return true
}

// reportsMoreThanPrimary reports whether a standby shows commits that the primary does not. The ranking leaves that
// open while the primary's end is inexact, but accepting a loss there would make it final. A former primary's abandoned
// commits do not count, because the ranking has that copy behind.
func (a *adviser) reportsMoreThanPrimary(h HostID) bool {
	if !a.mayHaveMoreThanPrimary(h) {
		return false
	}
	if a.rankCopies().Find(a.r.Primary).Behind == h {
		return true
	}
	primary := a.host(a.r.Primary).Current().Engine
	standby := a.host(h).Current().Engine
	own := primary.holding()
	its := standby.holding()
	if !own.History.End().IsZero() && !its.History.End().IsZero() {
		return !own.History.Contains(its.History.End())
	}
	// After a power loss a host may know only its position. The standby's may be higher because of abandoned commits,
	// so it counts only if both are on the same branch, or the primary does not show the last acknowledged commit.
	sameBranch := own.Branch() != 0 && own.Branch() == its.Branch()
	return own.End() > 0 && its.End() > own.End() && (sameBranch || !own.Shows(a.w.Marks(a.r).Acknowledged.Point))
}

// mayHaveMoreThanPrimary reports whether the ranking leaves room for commits that a standby has and the primary lacks.
func (a *adviser) mayHaveMoreThanPrimary(h HostID) bool {
	primary := a.rankCopies().Find(a.r.Primary)
	standby := a.rankCopies().Find(h)
	primaryMayLack := primary.Behind != "" || primary.Diverged != "" || primary.Uncertain != ""
	return standby.Reachable && standby.Behind == "" && (primaryMayLack || !standby.Exact)
}

// isOlder reports whether a host lacks acknowledged commits that its role requires (rule R27). Any standby but the
// mirror of an armed pair may lag.
func (a *adviser) isOlder(h HostID) bool {
	rep := a.host(h).Current()
	needsAll := h == a.r.Primary || (h == a.r.Mirror && a.r.Right == RightLeased)
	return needsAll && rep.LacksMark && rep.Epoch == a.r.Epoch
}

// isKeeper reports whether a standby refuses to rejoin an older primary, and no operator has decided on that yet.
func (a *adviser) isKeeper(m Member) bool {
	return a.host(m.Host).Current().KeepsCommits && !a.r.worksOn(m.Host)
}

// needsChoiceOfData reports whether a host's data went back in time, and the pair does not get past that by itself.
func (a *adviser) needsChoiceOfData() bool {
	r := a.r
	switch {
	case r.IsBusy() && a.awaitsProcedure():
		return false
	case slices.ContainsFunc(r.Hosts(), a.isKeeper):
		return true
	case a.service != ServiceDown && a.service != ServiceUnreachable:
		return false
	case a.isOlder(r.Primary):
		return !a.failsOver()
	}
	return a.isOlder(r.Mirror) && !a.isReporting(r.Primary) && a.findHostReachingPrimary() == ""
}

func (a *adviser) adviseChoiceOfData() {
	r := a.r
	if slices.ContainsFunc(r.Hosts(), a.isKeeper) {
		a.adviseKeepers()
		return
	}
	a.add(protocol.AdviceBringBack, protocol.AdviseBringBackDisks, r.Primary)
	if !a.isReporting(r.Mirror) {
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackCopy, r.Mirror)
	}
	// Tables that are ahead of their binlog lack few commits, while a lagging mirror may lack any number. The ranking
	// cannot see that, because it compares positions.
	prefersPrimary := slices.Contains(a.facts.BinlogIncomplete, string(r.Primary)) && !a.w.mirrorWasComplete(r)
	if prefersPrimary && a.addPromotion(protocol.AdviseKeepOlderPrimary, r.Primary) {
		a.steps[len(a.steps)-1].Other = string(r.Mirror)
	}
	for rank, c := range a.rankCopies() {
		switch {
		case c.Promotable || !c.Reachable || c.Host == r.Primary:
		case rank == 0:
			a.add(protocol.AdviceFix, protocol.AdviseFixBestCopy, c.Host)
		case a.host(c.Host).Current().Engine.SystemID == "":
			a.add(protocol.AdviceFix, protocol.AdviseCheckDisk, c.Host)
		}
	}
	a.addBestPromotion(protocol.AdvisePromote)
	if !prefersPrimary {
		a.addPromotion(protocol.AdviseKeepOlderPrimary, r.Primary)
	}
}

// adviseKeepers lists the choices between an older primary that has opened and the standbys that keep what it lacks
// (rule R28). Each gives up acknowledged commits, so their order recommends none, and a choice that is blocked for now
// is still named.
func (a *adviser) adviseKeepers() {
	if !a.isReporting(a.r.Primary) {
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackHost, a.r.Primary)
	}
	keepers := slices.DeleteFunc(slices.Clone(a.rankCopies()), func(c Copy) bool {
		return !a.isKeeper(Member{Host: c.Host})
	})
	for _, c := range keepers {
		if !a.addRequest(protocol.AdviceStep{Code: protocol.AdviseRecloneKeeper, Host: string(c.Host)},
			RecloneRequest{Host: c.Host}) {
			a.add(protocol.AdviceFix, protocol.AdviseFixReclone, c.Host)
		}
	}
	for _, c := range keepers {
		if a.addPromotion(protocol.AdvisePromoteKeeper, c.Host) {
			return
		}
	}
	a.add(protocol.AdviceFix, protocol.AdviseFixBestCopy, keepers[0].Host)
	if a.isOlder(a.r.Primary) && !a.failsOver() { // Writes have stopped, and a delayed keeper is never promoted.
		a.addBestPromotion(protocol.AdvisePromote)
		a.addPromotion(protocol.AdviseKeepOlderPrimary, a.r.Primary)
	}
}

// rankCopies is [RankCopies], which the advice for a healthy pair does not need.
func (a *adviser) rankCopies() Ranking {
	if a.ranking == nil {
		a.ranking = RankCopies(*a.r, *a.w, a.now)
	}
	return a.ranking
}

// addBestPromotion adds the forced promotion of the best standby that the pair would accept. If it would refuse all,
// the refusal of the best one names what is left to do.
func (a *adviser) addBestPromotion(code protocol.AdviceCode) {
	for _, c := range a.rankCopies() {
		if c.Promotable && a.addPromotion(code, c.Host) {
			return
		}
	}
	if best := a.findBestStandby(); best != "" {
		a.add(protocol.AdviceFix, protocol.AdviseCheckPromotion, best)
	}
}

func (a *adviser) findBestStandby() HostID {
	return a.rankCopies().Best(func(HostID) bool { return true })
}

// addPromotion adds the forced promotion of any host, and reports whether the pair would accept it. The request accepts
// a loss, so the step is never lossless: the copies can change before it is sent.
func (a *adviser) addPromotion(code protocol.AdviceCode, h HostID) bool {
	r := a.r
	if h != r.Primary && !a.rankCopies().Find(h).Promotable {
		return false // the procedure would start, and then fail
	}
	var off []HostID
	mayStillServe := !a.isReporting(r.Primary) && !a.w.epochReleased(*r)
	if mayStillServe && (r.IsReplica(h) || r.Right == RightSole) { // otherwise its leases expire
		off = append(off, r.Primary)
	}
	if r.IsReplica(h) && !a.isReporting(r.Mirror) {
		off = append(off, r.Mirror)
	}
	step := protocol.AdviceStep{Code: code, Host: string(h)}
	for _, name := range off {
		step.HostsOff = append(step.HostsOff, string(name))
	}
	if h != r.Mirror {
		return a.addRequest(step, PromoteReplicaRequest{Target: h, AcceptLoss: true, HostsOff: off})
	}
	req := ForcedFailoverRequest{Target: h, AcceptLoss: true}
	if len(off) > 0 {
		req.HostOff = r.Primary
	}
	return a.addRequest(step, req)
}
