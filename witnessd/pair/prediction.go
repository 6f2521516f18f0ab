package pair

import (
	"cmp"
	"fmt"
	"time"
)

// Lost describes a simultaneous and permanent loss of hosts and nodes.
type Lost struct {
	Hosts map[HostID]bool
	// Leader means that the leader is lost and another is elected. Witness means that the witness loses its quorum.
	Leader, Witness bool
}

// Members returns the members and replicas of a pair whose hosts are lost.
func (l Lost) Members(r Record) (lost []Member) {
	for _, m := range r.Hosts() {
		if l.Hosts[m.Host] {
			lost = append(lost, m)
		}
	}
	return lost
}

// Fate is the predicted outcome for a pair.
type Fate int

// The fates of a pair, the worst first.
const (
	FateDown    Fate = iota + 1 // no writes until a lost machine returns or an operator intervenes
	FateUnknown                 // the leader lacks information, or a change is in progress
	FateMoves                   // the mirror takes over
	FateServes                  // the primary keeps serving
)

// Prediction is what a loss would do to a pair.
type Prediction struct {
	Fate   Fate
	Outage time.Duration // FateMoves: the expected write downtime
	Reason Reason        // FateDown, FateUnknown: why
	Detail string        // explanation for display; empty if the pair is unaffected
	To     HostID        // FateMoves: the site standby, unless a spare then has more; empty: the mirror takes over
}

// electionTime is how long the witness may be without a leader when it loses one (docs/reference/timing.md).
const electionTime = 700 * time.Millisecond

// Predict returns what would happen to a pair if the loss occurred now. It uses the checks that the leader would
// then use: whether the mirror may be promoted ([FailoverVerdict]), and who can grant the primary a lease.
func Predict(r Record, w Watch, now Instant, l Lost) Prediction {
	p := predictWithReplicas(r, w, now, l, predictFromReports(r, w, now, l))
	if (p.Fate == FateDown || p.To != "") && !l.Hosts[r.Mirror] && w.awaitsAdmission(r, r.Mirror, now) {
		return unknownFate(ReasonGrace, fmt.Sprintf("%s has just rebooted and will be admitted within one lease", r.Mirror))
	}
	// The primary can notice a dead mirror before that host's report is overdue.
	primary := w.Host(&r, r.Primary, now)
	mirrorTakesOver := p.Fate == FateMoves && p.To == ""
	if mirrorTakesOver && primary.Serves() && primary.Current().Engine.MirrorDetached {
		return unknownFate(ReasonNotFollowing, fmt.Sprintf("%s does not see %s replicating", r.Primary, r.Mirror))
	}
	// Only the promotion would show whether its disks have gone back (rule R27).
	if m := &w.lastKnown(r, r.Mirror).Report; mirrorTakesOver && m.OnlyMarksChecked && !m.Engine.Following {
		return unknownFate(ReasonNotFollowing,
			fmt.Sprintf("%s has not replicated since it restarted, so its promotion may find commits missing", r.Mirror))
	}
	if mirrorTakesOver && w.lastKnown(r, r.Mirror).isLate(&r.Policy, now) {
		return unknownFate(ReasonMirrorSilent, w.reportAgeText(r, r.Mirror, now))
	}
	return p
}

func predictFromReports(r Record, w Watch, now Instant, l Lost) Prediction {
	if l.Leader { // R4: the next leader assumes that this one granted a lease at the last moment
		w.LeaseUntil = max(w.LeaseUntil, now.Add(electionTime+r.LongestLease))
	}
	p := w.lastKnown(r, r.Primary)
	_, asked := requestedCommand(r, w, p.Report)
	switch {
	case l.Hosts[r.Primary] && l.Hosts[r.Mirror] && r.Stage != StageRestored: // a backup may name other hosts
		return predictSiteLoss(r, w, now, l)
	case r.Stage != StageReady:
		return unknownFate(ReasonForming, stageText(r, w, now))
	case w.Pending.Active:
		return unknownFate(ReasonProcedureUnderWay, underWay(r, w))
	case r.IsBusy():
		return predictDuringProcedure(r, w, now, l)
	case asked:
		return unknownFate(ReasonChangeUndecided, fmt.Sprintf("%s has just requested to arm or expose", r.Primary))
	case w.Host(&r, r.Primary, now).Contact == Awaited, w.Host(&r, r.Mirror, now).Contact == Awaited:
		return unknownFate(ReasonGrace, "the leader has just changed, and a host has not reported to it yet")
	case l.Hosts[r.Primary], w.leasesExpired(r, now):
		return predictTakeover(r, w, now, l)
	case w.mayPrimaryBeUnplugged(&r):
		return unknownFate(ReasonDrillUnderWay,
			fmt.Sprintf("%s has not reported since the drill was stopped, so its plug may still be pulled", r.Primary))
	case !p.Heard, p.isLate(&r.Policy, now):
		return unknownFate(ReasonPrimarySilent, w.reportAgeText(r, r.Primary, now))
	case p.Report.Starting && !p.Report.Serving:
		return unknownFate(ReasonGrace, fmt.Sprintf("the agent of %s has just started, and is checking its database",
			r.Primary))
	case !w.Host(&r, r.Primary, now).Serves():
		return unknownFate(ReasonNotServing, cmp.Or(p.Report.Complaint, fmt.Sprintf("%s does not accept writes now",
			r.Primary)))
	case p.Report.ShuttingDown:
		return unknownFate(ReasonNotServing, fmt.Sprintf("%s is shutting down", r.Primary))
	case l.Hosts[r.Mirror] && r.Drill != nil && r.Drill.Step != DrillCount:
		return unknownFate(ReasonDrillUnderWay, fmt.Sprintf("a drill is about to move the primary to %s", r.Mirror))
	}
	return predictService(r, w, now, l)
}

// predictDuringProcedure knows only one outcome: an exposed pair stays down without its primary, unless the procedure
// is already replacing that.
func predictDuringProcedure(r Record, w Watch, now Instant, l Lost) Prediction {
	if l.Hosts[r.Primary] && r.Right == RightSole && !r.runningProcedure().stopsPrimary {
		if p := predictFromReports(r.withoutProcedure(), w, now, l); p.Fate == FateDown {
			return p
		}
	}
	return unknownFate(ReasonProcedureUnderWay, underWay(r, w))
}

// PredictUninterrupted is [Predict] for planned work, which must not stop the primary. The result is FateServes,
// or it has a reason and a detail. A failover counts as FateDown, because it causes write downtime.
func PredictUninterrupted(r Record, w Watch, now Instant, l Lost) Prediction {
	p := Predict(r, w, now, l)
	switch {
	case p.Fate != FateMoves:
		return p
	case l.Hosts[r.Primary]:
		return Prediction{Fate: FateDown, Reason: ReasonAlreadyPrimary, Detail: fmt.Sprintf("%s is the primary", r.Primary)}
	}
	return Prediction{Fate: FateDown, Reason: ReasonPrimarySilent, Detail: w.reportAgeText(r, r.Primary, now)}
}

// PredictNextFault checks that the pair serves now and would survive the loss of either host. It returns the
// first prediction that fails this check, or else the prediction for the loss of the primary, which is FateMoves.
// A strict pair's commits wait after any such loss by its owner's choice, so that counts only if they wait now.
func PredictNextFault(r Record, w Watch, now Instant) Prediction {
	if !w.lastKnown(r, r.Primary).Report.CommitsWait {
		r.Policy.Strict = false
	}
	if p := PredictUninterrupted(r, w, now, Lost{Hosts: map[HostID]bool{r.Mirror: true}}); p.Fate != FateServes {
		return p
	}
	r.SiteStandby = "" // a site failover loses commits, so it does not count as surviving
	return Predict(r, w, now, Lost{Hosts: map[HostID]bool{r.Primary: true}})
}

func unknownFate(reason Reason, detail string) Prediction {
	return Prediction{Fate: FateUnknown, Reason: reason, Detail: detail}
}

// leasesExpired reports whether the primary is unreachable and both its leases have expired, so that it cannot be
// serving.
func (w *Watch) leasesExpired(r Record, now Instant) bool {
	m := &w.lastKnown(r, r.Mirror).Report
	witnessLeaseExpired := r.Right == RightLeased && now >= w.LeaseUntil
	partnerLeaseExpired := w.Fresh(r, r.Mirror, now) && m.Epoch == r.Epoch && m.Promise <= 0
	return witnessLeaseExpired && partnerLeaseExpired && !w.Fresh(r, r.Primary, now)
}

// predictTakeover handles the case in which the primary is lost.
func predictTakeover(r Record, w Watch, now Instant, l Lost) Prediction {
	if r.SiteStandby != "" && (l.Hosts[r.Mirror] || !w.Fresh(r, r.Mirror, now)) {
		if !l.Hosts[r.Mirror] && r.Drill != nil { // a member that returns prevents a site failover
			return unknownFate(ReasonDrillUnderWay, fmt.Sprintf("%s may be unreachable only for a drill", r.Mirror))
		}
		if p := predictSiteLoss(r, w, now, l); p.Fate != FateDown {
			return p
		}
	}
	blocked := FailoverBlocker(r, w, now)
	switch {
	case l.Hosts[r.Mirror]:
		return Prediction{Fate: FateDown, Reason: ReasonMirrorSilent, Detail: fmt.Sprintf("%s is lost, and %s has stopped",
			r.Mirror, r.Primary)}
	case l.Witness &&
		(blocked == nil || blocked.Reason == ReasonMirrorNotHeardTerm || blocked.Reason == ReasonCheckFailed):
		return Prediction{Fate: FateDown, Reason: ReasonWitnessLost,
			Detail: fmt.Sprintf("too few nodes are left to decide that %s takes over", r.Mirror)}
	case blocked == nil:
		return Prediction{Fate: FateMoves, Outage: estimateOutage(r, w, now)}
	case blocked.Reason == ReasonMirrorNotHeardTerm:
		return unknownFate(blocked.Reason, blocked.Detail) // the mirror's next report will settle this
	case blocked.Reason == ReasonCheckFailed:
		return unknownFate(blocked.Reason, blocked.Detail) // the promotion is attempted, and may fail
	default:
		return Prediction{Fate: FateDown, Reason: blocked.Reason, Detail: blocked.Detail}
	}
}

// predictService handles the case in which the primary survives and serves. With a leased right, it needs a lease
// from the witness or from the mirror.
func predictService(r Record, w Watch, now Instant, l Lost) Prediction {
	p := w.Host(&r, r.Primary, now).Current()
	on := func(format string, args ...any) Prediction {
		return Prediction{Fate: FateServes, Detail: fmt.Sprintf(format, args...)}
	}
	m := w.Host(&r, r.Mirror, now)
	mirror := !l.Hosts[r.Mirror] && p.HearsPartner && m.Follows() && !m.Current().ShuttingDown
	switch {
	case !l.Witness && !l.Hosts[r.Mirror]:
		return Prediction{Fate: FateServes}
	case r.Right == RightSole:
		return on("%s runs without a mirror and needs no lease", r.Primary)
	case !l.Witness && p.Engine.NotReady != "":
		return unknownFate(ReasonCheckFailed, fmt.Sprintf("%s: %s", r.Primary, p.Engine.NotReady))
	case !l.Witness:
		return on("commits wait for %v, then %s runs without a mirror", r.Policy.MirrorTimeout, r.Primary)
	case mirror:
		return on("%s grants the leases; nothing fails over until the witness is back", r.Mirror)
	}
	return Prediction{Fate: FateDown, Reason: ReasonWitnessLost,
		Detail: fmt.Sprintf("%s needs a lease and loses both sources of one: %s and the witness", r.Primary, r.Mirror)}
}
