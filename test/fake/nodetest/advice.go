package nodetest

import (
	"cmp"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// guessAdvice returns plausible steps for [Served]. None of them gives up a commit.
func guessAdvice(p *witnessv1.Pair) *witnessv1.Advice {
	d := adviser{pair: p}
	d.advisePair()
	if len(d.steps) == 0 {
		d.adviseRoutine()
	}
	return &witnessv1.Advice{Steps: d.steps}
}

type adviser struct {
	pair  *witnessv1.Pair
	steps []*witnessv1.AdviceStep
}

func (d *adviser) add(kind protocol.AdviceKind, code protocol.AdviceCode, host string) *witnessv1.AdviceStep {
	s := &witnessv1.AdviceStep{Kind: witnessv1.AdviceKind(kind), Code: string(code), Host: host, Lossless: true}
	d.steps = append(d.steps, s)
	return s
}

func (d *adviser) advisePair() {
	p := d.pair
	c := p.GetCondition()
	mirror := findHost(p, p.GetMirror())
	serves := c.GetService() == serviceServing
	var procedure *witnessv1.Activity
	for _, a := range c.GetActivities() {
		if a.GetKind() != witnessv1.ProcedureKind_PROCEDURE_KIND_UNSPECIFIED && !a.GetBackground() {
			procedure = a
		}
	}
	switch {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		d.adviseUnformed()
	case c.GetService() == serviceSplit:
		d.add(protocol.AdviceFix, protocol.AdviseIsolateWriter, c.GetSecondWriter())
	case p.GetFailoverBlocked().GetReason() == "AGENT_AHEAD_OF_RECORD":
		d.add(protocol.AdviceFix, protocol.AdviseCheckWitness, "")
	case mirror.GetFresh() && mirror.GetReport().GetKeepsCommits():
		d.add(protocol.AdviceFix, protocol.AdviseCheckCopies, p.GetMirror())
	case p.GetProcedure().GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM:
		d.add(protocol.AdviceRequest, protocol.AdviseContinueUpgrade, "")
		d.add(protocol.AdviceRequest, protocol.AdviseRollBackUpgrade, "")
	case procedure.GetStopsPrimary(), procedure != nil && serves && mirror.GetFresh():
		d.add(protocol.AdviceWait, protocol.AdviseAwaitProcedure, "")
	case c.GetService() == serviceUnknown:
		d.add(protocol.AdviceWait, protocol.AdviseAwaitReports, "")
	case !serves && c.GetService() != serviceCommitsWait:
		d.adviseOutage()
	case !p.GetFailoverReady() && p.GetFailoverBlocked().GetReason() != "READINESS_CHECK_FAILED", p.GetCommitsWait():
		d.adviseMirror()
	}
}

func (d *adviser) adviseUnformed() {
	for _, h := range listHosts(d.pair) {
		if !h.GetFresh() && !h.GetEpochFileWaived() {
			d.add(protocol.AdviceBringBack, protocol.AdviseBringBackHost, h.GetHost())
			break
		}
	}
	if d.pair.GetStage() == witnessv1.Stage_STAGE_RESTORED {
		d.add(protocol.AdviceFix, protocol.AdviseCheckAdoption, "")
	}
}

func (d *adviser) adviseOutage() {
	p := d.pair
	primary := p.GetPrimary()
	mirror := p.GetMirror()
	unreachable := p.GetCondition().GetService() == serviceUnreachable
	for _, h := range listHosts(p) {
		if unreachable && h.GetFresh() && h.GetReport().GetHearsPartner() {
			d.add(protocol.AdviceFix, protocol.AdviseFixConnection, primary).Other = h.GetHost()
			return
		}
	}
	if p.GetFailoverReady() && unreachable {
		d.add(protocol.AdviceWait, protocol.AdviseAwaitFailover, mirror)
	} else if p.GetFailoverReady() {
		d.add(protocol.AdviceWait, protocol.AdviseAwaitRecovery, primary).Other = mirror
	}
	switch {
	case unreachable:
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackPrimary, primary)
	case findHost(p, primary).GetReport().GetEngine().GetNotPromotable() != "": // its remedy may be to accept a loss
		d.add(protocol.AdviceFix, protocol.AdviseFixStart, primary).Other = mirror
	default:
		d.add(protocol.AdviceFix, protocol.AdviseFixDatabase, primary)
	}
	if !findHost(p, mirror).GetFresh() && p.GetRight() == witnessv1.Right_RIGHT_LEASED {
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackSynchronous, mirror)
	}
	if i := slices.IndexFunc(p.GetCopies(), (*witnessv1.CopyState).GetPromotable); i >= 0 && !p.GetFailoverReady() {
		d.add(protocol.AdviceRequest, protocol.AdviseConsiderPromotion, p.GetCopies()[i].GetHost())
	}
}

func (d *adviser) adviseMirror() {
	p := d.pair
	host := d.pair.GetMirror()
	mirror := findHost(p, host)
	replicates := mirror.GetFresh() && mirror.GetReport().GetEngine().GetFollowing()
	paused := p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC
	isDrained := slices.ContainsFunc(p.GetDrained(), func(x *witnessv1.HostDrain) bool { return x.GetHost() == host })
	switch {
	case isDrained && findHost(p, p.GetPrimary()).GetReport().GetMirrorOptional():
		d.add(protocol.AdviceFix, protocol.AdviseEndDrain, host)
	case !mirror.GetFresh():
		d.add(protocol.AdviceBringBack, protocol.AdviseBringBackStandby, host)
	case mirror.GetReport().GetComplaint() != "":
		d.add(protocol.AdviceFix, protocol.AdviseFixError, host)
	case paused, p.GetRight() != witnessv1.Right_RIGHT_SOLE:
	case replicates, mirror.GetReport().GetEngine().GetStep() != "":
		d.add(protocol.AdviceWait, protocol.AdviseAwaitCatchUp, host)
	default:
		d.add(protocol.AdviceFix, protocol.AdviseFixReplication, host)
	}
	spare := p.GetNextSpare()
	if i := slices.IndexFunc(p.GetReplicas(), (*witnessv1.ReplicaState).GetUsable); i >= 0 {
		spare = cmp.Or(spare, p.GetReplicas()[i].GetHost().GetHost())
	}
	if spare != "" && !replicates {
		d.add(protocol.AdviceRequest, protocol.AdviseReplaceMirror, spare)
	}
	if p.GetCommitsWait() {
		d.add(protocol.AdviceRequest, protocol.AdviseEndStrict, "")
	} else if paused {
		d.add(protocol.AdviceRequest, protocol.AdviseResume, "")
	}
}

func (d *adviser) adviseRoutine() {
	for _, h := range listHosts(d.pair) {
		switch {
		case h.GetDuplicate() != nil:
			d.add(protocol.AdviceFix, protocol.AdviseRemoveDuplicate, h.GetHost()).Routine = true
		case !h.GetFresh():
			d.add(protocol.AdviceBringBack, protocol.AdviseBringBackStandby, h.GetHost()).Routine = true
		case h.GetReport().GetComplaint() != "":
			d.add(protocol.AdviceFix, protocol.AdviseFixError, h.GetHost()).Routine = true
		}
	}
	for _, drain := range d.pair.GetDrained() {
		d.add(protocol.AdviceFix, protocol.AdviseEndDrain, drain.GetHost()).Routine = true
	}
}
