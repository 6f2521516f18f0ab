package view

import (
	"cmp"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/oldtext"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file derives what nodes of earlier releases do not send. It describes those releases, so a new operation or
// rule never changes it.

// conditionOf returns the witness's condition of a pair.
func conditionOf(p *witnessv1.Pair) *witnessv1.Condition {
	if c := p.GetCondition(); c != nil {
		return c
	}
	c := &witnessv1.Condition{Activities: deriveActivities(p)}
	c.Service, c.SecondWriter = deriveService(p)
	c.Protection = deriveProtection(p, c.GetService())
	switch {
	case !p.GetFailoverReady():
		c.Detail = Blocked(p)
	case p.GetNextFault() == nil && p.GetDrill() != nil && c.GetService() == serviceServing:
		c.Detail = "a drill is in progress"
	default:
		c.Detail = p.GetNextFault().GetDetail()
	}
	return c
}

func deriveService(p *witnessv1.Pair) (_ witnessv1.ServiceState, secondWriter string) {
	primary := findHost(p, p.GetPrimary())
	serving := primary.GetReport().GetServing()
	for _, h := range AllHosts(p) {
		if h != primary && serving && standbyAcceptsWrites(p, h) {
			return serviceSplit, h.GetHost()
		}
	}
	switch {
	case p.GetAsOf().GetStale():
	case !primary.GetFresh():
		return serviceUnreachable, ""
	case p.GetCommitsWait():
		return serviceCommitsWait, ""
	case !serving:
		return serviceDown, ""
	case primary.GetReport().GetEpoch() == p.GetEpoch():
		return serviceServing, ""
	}
	return serviceUnknown, ""
}

func deriveProtection(p *witnessv1.Pair, service witnessv1.ServiceState) witnessv1.ProtectionState {
	switch next := p.GetNextFault(); {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		return protectionNotReady
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC:
		return protectionPaused
	case p.GetRight() != witnessv1.Right_RIGHT_LEASED:
		return protectionExposed
	case p.GetAsOf().GetStale():
		return protectionUnknown
	case !p.GetFailoverReady(), service == serviceCommitsWait:
		return protectionNotReady
	case next != nil && Unserved(next), next == nil && (service != serviceServing || p.GetDrill() != nil):
		return protectionUnknown
	case Critical(p) != "":
		return protectionAtRisk
	}
	return protectionReady
}

func deriveActivities(p *witnessv1.Pair) (list []*witnessv1.Activity) {
	if q := p.GetProcedure(); q != nil {
		onStandby := q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE ||
			(q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART && q.GetTarget() != p.GetPrimary())
		keepsServing := slices.Contains([]string{"expose", "check", "clone", "arm"}, Step(q.GetStep()))
		list = append(list, &witnessv1.Activity{
			Name: Kind(q.GetKind()), Kind: q.GetKind(), Step: Step(q.GetStep()), StopsPrimary: !onStandby && !keepsServing,
			Background: onStandby && FindReplica(p, q.GetTarget()) != nil,
		})
	}
	return list
}

// ModeChange returns whether the witness would accept a pause, or a resume if the pair is paused.
func ModeChange(a *witnessv1.ExplainPairResponse) *witnessv1.Precondition {
	if m := a.GetModeChange(); m != nil {
		return m
	}
	for _, verdict := range a.GetVerdicts() {
		for _, check := range verdict.GetPreconditions() {
			if !check.GetOk() && check.GetReason() == "AGENT_AHEAD_OF_RECORD" {
				return check
			}
		}
	}
	return &witnessv1.Precondition{Ok: a.GetPair().GetProcedure() == nil, Detail: "a procedure is in progress"}
}

// EventProcedure returns the kind of an event's procedure.
func EventProcedure(e *witnessv1.Event) witnessv1.ProcedureKind {
	return cmp.Or(e.GetProcedureKind(), witnessv1.ProcedureKind(oldtext.ProcedureKind(e.GetKind(), e.GetCause())))
}

// EventReason returns an event's reason code, or "".
func EventReason(e *witnessv1.Event) string {
	return cmp.Or(e.GetReason(), oldtext.Reason(e.GetKind(), e.GetCause()))
}

// standbyAcceptsWrites considers only a report from the current epoch. An older one may be from the time when that host
// was primary.
func standbyAcceptsWrites(p *witnessv1.Pair, h *witnessv1.HostState) bool {
	if !h.GetFresh() || !h.GetReport().GetServing() || p.GetEpochChanged() == nil {
		return false
	}
	epochAge := p.GetAsOf().GetAt().AsTime().Sub(p.GetEpochChanged().AsTime())
	return h.GetAge().AsDuration() < epochAge-time.Second
}
