package pair

import (
	"cmp"
	"fmt"
)

// A restart applies settings that take effect only at startup. First the mirror's database restarts and resumes
// replication. Then a switchover promotes it, and the former primary restarts as the new mirror. The record
// identifies the run to stop, so that a new leader does not stop the next run too (rule R13).

func (req RestartRequest) claim(*Record) claim {
	if req.Replica != "" {
		return claim{touches: scopeProcedure, replica: req.Replica}
	}
	return claim{name: "a restart", touches: scopeHosts, need: needPlanned, campaign: req.Campaign}
}

func (req RestartRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	target := r.Mirror
	if req.Interrupt {
		target = r.Primary
	}
	target = cmp.Or(req.Replica, target)
	s := w.lastKnown(r, target)
	switch {
	case req.Replica != "" && !r.IsReplica(target):
		return nil, r.refuseNoReplica(target)
	case r.Stage != StageReady:
		return nil, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case !w.Fresh(r, target, now):
		return nil, refuse(ReasonHostSilent, "bring its agent back", "%s", w.reportAgeText(r, target, now))
	case s.Report.Engine.Run == "":
		return nil, refuse(ReasonHostSilent, "start the database, or upgrade the host's agent",
			"%s does not report a running database process to restart", target)
	case s.Report.Engine.RestartBlocked != "":
		return nil, refuse(ReasonCheckFailed, "fix that first: witnessctl pair show "+r.Name+" explains how",
			"%s: %s", target,
			s.Report.Engine.RestartBlocked)
	}
	// The restart ends the mirror's connection. An operator may insist, because the fix itself can need a restart.
	mirror := &w.lastKnown(r, r.Mirror).Report.Engine
	strandsMirror := target == r.Primary && mirror.Following && mirror.ReconnectBlocked != ""
	if strandsMirror && !req.AcceptWarnings {
		return nil, refuse(ReasonCheckFailed, "fix that first, or pass --accept-warnings",
			"%s could not replicate after the restart: %s", r.Mirror, mirror.ReconnectBlocked)
	}
	if bad := checkLocalTables(r, w, now); bad != nil && target == r.Primary && !req.AcceptDiscard {
		return nil, bad
	}
	waived := waivers{warnings: req.AcceptWarnings, discard: req.AcceptDiscard}
	if bad := switchoverRefusal(r, w, now, waived); bad != nil && target == r.Mirror {
		switch {
		case bad.Reason == ReasonCheckFailed && mirror.SwitchoverBlocked != "": // A restart of the primary fixes nothing.
			bad.Do = "fix that first: witnessctl pair show " + r.Name + " explains how"
		case bad.Reason != ReasonWouldDiscard && w.lastKnown(r, r.Primary).Report.Engine.RestartBlocked == "":
			bad.Do += "; --interrupt restarts the primary's database in place, with write downtime"
		}
		return nil, bad
	}
	return StartProcedure{Procedure: Procedure{
		ID: r.procedureID(), Kind: KindRestart, Step: StepRestart, Epoch: r.Epoch, Target: target,
		Timeout: r.Policy.PromoteTimeout, Run: s.Report.Engine.Run, Campaign: req.Campaign, By: req.By, Reason: req.Reason,
		AcceptDiscard: req.AcceptDiscard,
	}}, nil
}

// advanceRestart waits for the next run of the target's database.
func advanceRestart(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	p := r.Procedure
	s := w.lastKnown(r, r.Procedure.Target)
	restarted := w.Fresh(r, p.Target, now) && s.Report.Engine.Run != "" && s.Report.Engine.Run != p.Run
	mayTakeOver := s.Report.Engine.Following && s.Report.Engine.Promotable && s.Report.Engine.SwitchoverBlocked == ""
	switch {
	case p.Epoch != r.Epoch:
		return proposeEnd(r, w, false, ReasonStaleEpoch, "the epoch has changed")
	case p.Target == r.Primary && restarted && s.Report.Serving:
		detail := fmt.Sprintf("%s serves again, in epoch %d", p.Target, r.Epoch)
		if p.AcceptDiscard && s.Report.canHaveLocalData() {
			detail += "; " + tablesEmptied
		}
		return proposeEnd(r, w, true, ReasonNone, detail)
	case r.IsReplica(p.Target) && restarted && s.Report.Engine.Following:
		return proposeEnd(r, w, true, ReasonNone, fmt.Sprintf("replica %s has restarted and is replicating", p.Target))
	case p.Target == r.Mirror && restarted && mayTakeOver:
		return propose(r, w, StepProcedure{ID: p.ID, Step: StepRelease, Timeout: r.Policy.ReleaseTimeout,
			Cause: fmt.Sprintf("the database of %s has restarted and is replicating", p.Target)}, 0, nil)
	case late && restarted && s.Report.Engine.SwitchoverBlocked != "":
		return proposeEnd(r, w, false, ReasonCheckFailed, fmt.Sprintf("%s: %s", p.Target, s.Report.Engine.SwitchoverBlocked))
	case late:
		return proposeEnd(r, w, false, ReasonTimedOut,
			fmt.Sprintf("the database of %s did not restart within %v (pair set --promote-timeout)", p.Target, p.Timeout))
	}
	return w, nil
}

// RestartOf returns the run of a host's database that must be stopped now, or "".
func (r Record) RestartOf(host HostID) string {
	if p := r.Procedure; p != nil && p.Step == StepRestart && p.Target == host {
		return p.Run
	}
	return ""
}
