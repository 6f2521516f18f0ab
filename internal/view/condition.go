package view

import (
	"cmp"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Short names for the states of a condition.
const (
	serviceUnknown     = witnessv1.ServiceState_SERVICE_STATE_UNKNOWN
	serviceServing     = witnessv1.ServiceState_SERVICE_STATE_SERVING
	serviceCommitsWait = witnessv1.ServiceState_SERVICE_STATE_COMMITS_WAIT
	serviceDown        = witnessv1.ServiceState_SERVICE_STATE_DOWN
	serviceUnreachable = witnessv1.ServiceState_SERVICE_STATE_UNREACHABLE
	serviceSplit       = witnessv1.ServiceState_SERVICE_STATE_SPLIT

	protectionUnknown  = witnessv1.ProtectionState_PROTECTION_STATE_UNKNOWN
	protectionReady    = witnessv1.ProtectionState_PROTECTION_STATE_READY
	protectionAtRisk   = witnessv1.ProtectionState_PROTECTION_STATE_AT_RISK
	protectionNotReady = witnessv1.ProtectionState_PROTECTION_STATE_NOT_READY
	protectionExposed  = witnessv1.ProtectionState_PROTECTION_STATE_EXPOSED
	protectionPaused   = witnessv1.ProtectionState_PROTECTION_STATE_PAUSED
)

// Serves reports whether the recorded primary accepts writes and commits them.
func Serves(p *witnessv1.Pair) bool {
	s := p.GetCondition().GetService()
	return s == serviceServing || (s == serviceSplit && findHost(p, p.GetPrimary()).GetFresh() && !p.GetCommitsWait())
}

// CommitsWait reports whether a strict pair's primary is known to complete no commit, because it has no mirror.
func CommitsWait(p *witnessv1.Pair) bool { return p.GetCondition().GetService() == serviceCommitsWait }

// PrimaryUnreachable reports whether the primary's report is overdue.
func PrimaryUnreachable(p *witnessv1.Pair) bool {
	return p.GetCondition().GetService() == serviceUnreachable
}

// Protected reports whether a pair is known to accept writes now, and to survive the loss of either machine.
func Protected(p *witnessv1.Pair) bool {
	s := p.GetCondition().GetProtection()
	return s == protectionReady || s == protectionAtRisk
}

// Settled reports whether a pair is [Protected], or would be with its witness on other machines. No wait changes that.
func Settled(p *witnessv1.Pair) bool {
	return Protected(p) || (QuorumAtRisk(p) && !Unserved(p.GetNextFault()))
}

// QuorumAtRisk reports whether a pair is not ready only because the witness needs a member's machine for its quorum.
func QuorumAtRisk(p *witnessv1.Pair) bool { return p.GetCondition().GetReason() == "WITNESS_LOST" }

// NeedsRelease reports whether an armed pair's mirror is configured to take over only from a primary that steps down.
// Such a pair is never [Protected].
func NeedsRelease(p *witnessv1.Pair) bool {
	return p.GetRight() == witnessv1.Right_RIGHT_LEASED && currentEngine(p, p.GetMirror()).GetNeedsRelease()
}

// describeDetachment returns a sentence if a serving primary reports that its mirror receives nothing, or else "".
// That can be more recent than the mirror's own report.
func describeDetachment(p *witnessv1.Pair) string {
	if e := currentEngine(p, p.GetPrimary()); e == nil || e.GetMirrorAttached() || (!Serves(p) && !CommitsWait(p)) {
		return ""
	}
	return p.GetPrimary() + " does not see " + p.GetMirror() + " replicating"
}

// failsOver reports whether the mirror takes over from a stopped database, as long as the witness has its quorum.
func failsOver(p *witnessv1.Pair) bool { return p.GetFailoverReady() || QuorumAtRisk(p) }

// Unprotected explains why a pair is not [Protected], or returns "" if it is.
func Unprotected(p *witnessv1.Pair) string {
	switch {
	case Protected(p):
		return ""
	case p.GetAsOf().GetStale():
		return "the data is stale"
	case CommitsWait(p):
		return waitingText
	}
	return cmp.Or(p.GetCondition().GetDetail(), p.GetPrimary()+" is not known to accept writes")
}

// runningProcedure returns the activity that is a procedure, or nil.
func runningProcedure(p *witnessv1.Pair) *witnessv1.Activity {
	for _, a := range p.GetCondition().GetActivities() {
		if a.GetKind() != witnessv1.ProcedureKind_PROCEDURE_KIND_UNSPECIFIED {
			return a
		}
	}
	return nil
}

// foregroundProcedure is runningProcedure, unless that leaves the primary and the mirror alone.
func foregroundProcedure(p *witnessv1.Pair) *witnessv1.Activity {
	if a := runningProcedure(p); !a.GetBackground() {
		return a
	}
	return nil
}

// activityState names a procedure. A kind without a state word of its own is described in the witness's words.
func activityState(p *witnessv1.Pair, a *witnessv1.Activity) State {
	if word := procedureState(a.GetKind()); word != "" {
		return State{word, Attention, stepText(p)}
	}
	return State{"changing", Attention, a.GetName() + ": step " + a.GetStep()}
}

// addActivities adds what each running operation waits for, and how to cancel it.
func (l *factList) addActivities(p *witnessv1.Pair) {
	cancel := "; to cancel: witnessctl pair cancel " + p.GetName()
	for _, a := range p.GetCondition().GetActivities() {
		text := a.GetName() + ": " + a.GetWaitsFor() + activityOrigin(p, a)
		if a.GetCancelable() {
			// The command cancels the first that it can.
			text = text + cancel
			cancel = ""
		}
		l.addText("in progress", text)
	}
}

// activityOrigin returns the id, the age and the requester of a procedure or a drill, in parentheses.
func activityOrigin(p *witnessv1.Pair, a *witnessv1.Activity) string {
	if a.GetId() == "" {
		return ""
	}
	q := p.GetProcedure()
	started := q.GetStarted()
	by := requestedBy(q.GetBy(), q.GetReason())
	trouble := ""
	if d := p.GetDrill(); d.GetId() == a.GetId() {
		started = d.GetStarted()
		by = requestedBy(d.GetBy(), d.GetReason())
		trouble = d.GetTrouble()
	}
	age := max(0, p.GetAsOf().GetAt().AsTime().Sub(started.AsTime()))
	return " (" + joinClauses(a.GetId()+", started "+Duration(age)+" ago"+by, trouble) + ")"
}

// hasLostSpan reports whether a pair that should span two sites is in one.
func hasLostSpan(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetCondition().GetWarnings(), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "single_site"
	})
}

// layoutNote returns the witness's first warning about where the hosts are, or "".
func layoutNote(p *witnessv1.Pair) string {
	if list := p.GetCondition().GetWarnings(); len(list) > 0 {
		return list[0].GetText()
	}
	return ""
}
