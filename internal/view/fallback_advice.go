package view

import (
	"cmp"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file stands in for nodes before 0.5.0, which send no advice. No witness has checked these steps, so none has a
// command that gives up a commit: they end with a dry run. As in fallback.go, a new rule never changes them.

// adviceOf returns the witness's advice for a pair.
func adviceOf(p *witnessv1.Pair) []*witnessv1.AdviceStep {
	if a := p.GetAdvice(); a != nil || p.GetAsOf().GetStale() {
		return a.GetSteps()
	}
	d := derivedAdvice{pair: p}
	d.advisePair()
	if len(d.steps) == 0 {
		d.adviseRoutine()
	}
	return d.steps
}

type derivedAdvice struct {
	pair  *witnessv1.Pair
	steps []*witnessv1.AdviceStep
}

func (d *derivedAdvice) add(kind protocol.AdviceKind, code protocol.AdviceCode, host string) *witnessv1.AdviceStep {
	s := &witnessv1.AdviceStep{Kind: witnessv1.AdviceKind(kind), Code: string(code), Host: host, Lossless: true}
	d.steps = append(d.steps, s)
	return s
}

func (d *derivedAdvice) advisePair() {
	p := d.pair
	c := conditionOf(p)
	mirror := findHost(p, p.GetMirror())
	procedure := foregroundProcedure(p)
	switch {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		d.adviseUnformed()
	case c.GetService() == serviceSplit:
		d.add(protocol.AdviceFix, protocol.AdviseIsolateWriter, c.GetSecondWriter())
	case p.GetFailoverBlocked().GetReason() == "AGENT_AHEAD_OF_RECORD":
		d.add(protocol.AdviceFix, protocol.AdviseCheckWitness, "")
	case len(findKeepers(p)) > 0:
		d.add(protocol.AdviceFix, protocol.AdviseCheckCopies, findKeepers(p)[0])
	case p.GetProcedure().GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM:
		d.add(protocol.AdviceRequest, protocol.AdviseContinueUpgrade, "")
		d.add(protocol.AdviceRequest, protocol.AdviseRollBackUpgrade, "")
	case procedure.GetStopsPrimary(), procedure != nil && Serves(p) && mirror.GetFresh():
		d.add(protocol.AdviceWait, protocol.AdviseAwaitProcedure, "")
	case c.GetService() == serviceUnknown:
		d.add(protocol.AdviceWait, protocol.AdviseAwaitReports, "")
	case !Serves(p) && !CommitsWait(p):
		d.adviseOutage()
	case !failsOver(p) && !checkFailed(p), CommitsWait(p):
		d.adviseMirror()
	}
}

func (d *derivedAdvice) adviseUnformed() {
	for _, h := range AllHosts(d.pair) {
		if !h.GetFresh() && !h.GetEpochFileWaived() {
			d.add(protocol.AdviceBringBack, protocol.AdviseBringBackHost, h.GetHost())
			break
		}
	}
	if d.pair.GetStage() == witnessv1.Stage_STAGE_RESTORED {
		d.add(protocol.AdviceFix, protocol.AdviseCheckAdoption, "")
	}
}

func (d *derivedAdvice) adviseOutage() {
	p := d.pair
	primary := p.GetPrimary()
	mirror := p.GetMirror()
	if other := hostReachingPrimary(p); other != "" && PrimaryUnreachable(p) {
		d.add(protocol.AdviceFix, protocol.AdviseFixConnection, primary).Other = other
		return
	}
	if failsOver(p) && PrimaryUnreachable(p) {
		d.add(protocol.AdviceWait, protocol.AdviseAwaitFailover, mirror)
	} else if failsOver(p) {
		d.add(protocol.AdviceWait, protocol.AdviseAwaitRecovery, primary).Other = mirror
	}
	switch {
	case isOlder(p, primary) && !failsOver(p):
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackDisks, primary)
		return
	case PrimaryUnreachable(p):
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackPrimary, primary)
	case findHost(p, primary).GetReport().GetEngine().GetNotPromotable() != "": // its remedy may be to accept a loss
		d.add(protocol.AdviceFix, protocol.AdviseFixStart, primary).Other = mirror
	default:
		d.add(protocol.AdviceFix, protocol.AdviseFixDatabase, primary)
	}
	if !findHost(p, mirror).GetFresh() && p.GetRight() == witnessv1.Right_RIGHT_LEASED {
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackSynchronous, mirror)
	}
	best := bestStandby(p)
	switch {
	case len(p.GetCopies()) > 0 || !PrimaryUnreachable(p): // a node before 0.4.0 sends no ranking
	case findHost(p, mirror).GetFresh():
		best = mirror
	case len(p.GetReplicas()) > 0:
		best = "REPLICA"
	}
	if best != "" && !failsOver(p) {
		d.add(protocol.AdviceRequest, protocol.AdviseConsiderPromotion, best)
	}
}

func (d *derivedAdvice) adviseMirror() {
	p := d.pair
	host := d.pair.GetMirror()
	mirror := findHost(p, host)
	paused := p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC
	isDrained := slices.ContainsFunc(p.GetDrained(), func(x *witnessv1.HostDrain) bool { return x.GetHost() == host })
	switch {
	case isDrained && plannedExposure(p) != "":
		d.add(protocol.AdviceFix, protocol.AdviseEndDrain, host)
	case !mirror.GetFresh():
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackStandby, host)
	case hostError(mirror) != "":
		d.add(protocol.AdviceFix, protocol.AdviseFixError, host)
	case paused, IsCloneBlocked(p), p.GetRight() != witnessv1.Right_RIGHT_SOLE:
	case isReplicating(mirror), mirror.GetReport().GetEngine().GetStep() != "":
		d.add(protocol.AdviceWait, protocol.AdviseAwaitCatchUp, host)
	default:
		d.add(protocol.AdviceFix, protocol.AdviseFixReplication, host)
	}
	spare := p.GetNextSpare()
	if i := slices.IndexFunc(p.GetReplicas(), (*witnessv1.ReplicaState).GetUsable); i >= 0 {
		spare = cmp.Or(spare, ReplicaHost(p.GetReplicas()[i]))
	}
	if spare != "" && !isReplicating(mirror) {
		d.add(protocol.AdviceRequest, protocol.AdviseReplaceMirror, spare)
	}
	if CommitsWait(p) {
		d.add(protocol.AdviceRequest, protocol.AdviseEndStrict, "")
	} else if paused {
		d.add(protocol.AdviceRequest, protocol.AdviseResume, "")
	}
}

func (d *derivedAdvice) adviseRoutine() {
	for _, h := range AllHosts(d.pair) {
		switch {
		case h.GetDuplicate() != nil:
			d.add(protocol.AdviceFix, protocol.AdviseRemoveDuplicate, h.GetHost()).Routine = true
		case !h.GetFresh():
			d.add(protocol.AdviceBringBack, protocol.AdviseBringBackStandby, h.GetHost()).Routine = true
		case hostError(h) != "":
			d.add(protocol.AdviceFix, protocol.AdviseFixError, h.GetHost()).Routine = true
		}
	}
	for _, drain := range d.pair.GetDrained() {
		d.add(protocol.AdviceFix, protocol.AdviseEndDrain, drain.GetHost()).Routine = true
	}
}
