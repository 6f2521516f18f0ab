package pair

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// This file has what reclones and upgrades share. Their steps take as long as the data requires, so they wait for as
// long as the host that has the task is reporting.

// armTimeout is how long a procedure waits for a new clone to catch up.
const armTimeout = 10 * time.Minute

// InMaintenance reports whether a reclone or an upgrade is under way.
func (r *Record) InMaintenance() bool {
	return r.Procedure != nil && (r.Procedure.Kind == KindReclone || r.Procedure.Kind == KindUpgrade)
}

// orderTask returns the task for a host's next response.
func orderTask(r *Record, w *Watch, h HostID) protocol.TaskOrder {
	switch order := r.stepOrder(h); {
	case r.RecloneWithdrawn != 0 && h == r.Primary && w.lastKnown(*r, r.Mirror).Report.Revision < r.RecloneWithdrawn &&
		!order.KeepsExposed():
		return protocol.TaskOrder{Kind: protocol.TaskExpose} // the mirror may still act on the order
	case order.Kind == protocol.TaskNone && r.IsOutdated(h) && !r.IsOutdated(r.Primary):
		return protocol.TaskOrder{Kind: protocol.TaskFollow, Version: r.Upgraded.Version}
	default:
		return order
	}
}

// stepOrder returns a host's task in the procedure's current step.
func (r *Record) stepOrder(h HostID) protocol.TaskOrder {
	if !r.InMaintenance() {
		return protocol.TaskOrder{}
	}
	kind := r.recloneTask(h)
	if r.Procedure.Kind == KindUpgrade {
		kind = r.upgradeTask(h)
	}
	if kind == protocol.TaskNone {
		return protocol.TaskOrder{}
	}
	return protocol.TaskOrder{Kind: kind, Procedure: r.Procedure.ID, Version: r.Procedure.Upgrade.Version}
}

// readResult returns whether a host has completed its task, or else why it has failed; "" if it is still working.
func readResult(r Record, w *Watch, h HostID, now Instant) (done bool, failure string) {
	s := w.lastKnown(r, h)
	switch result := s.Report.Task; {
	case w.isLost(r, h, now):
		return false, w.reportAgeText(r, h, now)
	case s.Heard && !s.Report.supports(r.Procedure.Kind):
		return false, fmt.Sprintf("the agent of %s no longer supports this operation", h)
	case result.Order.Kind == protocol.TaskNone || result.Order != orderTask(&r, w, h):
		return false, ""
	case result.Err != "":
		return false, fmt.Sprintf("%s: %s", h, result.Err)
	}
	return w.Fresh(r, h, now), ""
}

func (r *Report) supports(k ProcedureKind) bool {
	return (k == KindReclone && r.CanReclone) || (k == KindUpgrade && r.CanUpgrade)
}

// lostAt returns when a procedure stops waiting for an unreachable host. That leaves time to restart its agent.
func (w *Watch) lostAt(r Record, h HostID) Instant {
	return max(w.Since, w.lastKnown(r, h).At).Add(r.Policy.PromoteTimeout)
}

func (w *Watch) isLost(r Record, h HostID, now Instant) bool {
	return w.isUnreachable(r, h, now) && now >= w.lostAt(r, h)
}

// checkMaintenance returns why a reclone or an upgrade that needs these hosts cannot start, or nil.
func checkMaintenance(r Record, w *Watch, k ProcedureKind, hosts []HostID, now Instant) *Refusal {
	switch {
	case r.Stage != StageReady:
		return refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case !w.Host(&r, r.Primary, now).Serves():
		return refuse(ReasonNotServing, "see witnessctl pair explain "+r.Name, "%s is not known to accept writes", r.Primary)
	}
	for _, h := range hosts {
		switch m, _ := r.Host(h); {
		case !w.Fresh(r, h, now):
			return refuse(ReasonHostSilent, "bring its agent back", "%s", w.reportAgeText(r, h, now))
		case !w.lastKnown(r, h).Report.supports(k):
			return refuse(ReasonBadSpec, fmt.Sprintf("witnessctl pair %v --help names the supported engines", k),
				"%s cannot %v: engine %s does not support that", h, k, m.Engine)
		case r.IsReplica(h) && !w.lastKnown(r, h).Report.HearsPartner:
			return refuse(ReasonHostSilent, "restore the link between the agents", "%s cannot reach the agent of %s", h,
				r.Primary)
		case r.IsOutdated(h):
			return refuse(ReasonNotFollowing, "its agent clones it by itself: see witnessctl pair show "+r.Name, "%s",
				r.outdatedText(h))
		}
	}
	return nil
}

func advanceMaintenance(r Record, w Watch, now Instant, late bool) (Watch, []Action) {
	var b Body
	switch p := r.Procedure; {
	case p.Step == StepExpose:
		b = awaitExposure(r, &w, now, late)
	case p.Step == StepArm:
		b = awaitArming(r, &w, now, late)
	case p.Kind == KindReclone:
		b = awaitReclone(r, &w, now)
	default:
		b = advanceUpgrade(r, &w, now, late)
	}
	if b == nil {
		return w, nil
	}
	return propose(r, w, b, 0, nil)
}

// awaitExposure lets no data be touched until no failover is possible and no commit waits for the mirror.
func awaitExposure(r Record, w *Watch, now Instant, late bool) Body {
	exposed := MirrorIsOptional(r, *w, now) && w.knowsRecord(r, r.Primary)
	discardsNothing, _ := w.readLocalDataCheck(&r)
	switch {
	case exposed && r.Procedure.Kind == KindReclone:
		return r.enterStep(StepClone, "the pair is exposed")
	case exposed && discardsNothing:
		return r.enterStep(StepConvert, "the pair is exposed")
	case late:
		return r.failProcedure(ReasonTimedOut,
			fmt.Sprintf("%s did not expose the pair within %v; no data was changed", r.Primary, r.Procedure.Timeout))
	}
	return nil
}

func awaitArming(r Record, w *Watch, now Instant, late bool) Body {
	cloned := fmt.Sprintf("%s was cloned", r.Mirror)
	if v := r.Procedure.Upgrade.Version; v != 0 {
		cloned = fmt.Sprintf("%s and %s run version %d", r.Primary, r.Mirror, v)
	}
	follows := w.Host(&r, r.Mirror, now).Follows()
	switch {
	case follows && r.Armed():
		return r.completeProcedure(cloned + ", and the pair is armed" + r.outdatedReplicasText())
	case follows && (r.Mode != ModeAutomatic || (MirrorIsOptional(r, *w, now) && w.knowsRecord(r, r.Primary))):
		return r.completeProcedure(cloned + "; the pair is not armed while it is paused or that host is drained")
	case late || w.isLost(r, r.Mirror, now):
		return r.failProcedure(ReasonNotFollowing, cloned+", but the mirror has not caught up")
	}
	return nil
}

func (r *Record) enterStep(s ProcedureStep, cause string) Body {
	b := StepProcedure{ID: r.Procedure.ID, Step: s, Timeout: r.Policy.PromoteTimeout, Cause: cause}
	if s == StepArm {
		b.Timeout = armTimeout
	}
	return b
}

func (r *Record) completeProcedure(detail string) Body {
	return EndProcedure{ID: r.Procedure.ID, Done: true, Detail: detail}
}

func (r *Record) failProcedure(reason Reason, detail string) Body {
	return EndProcedure{ID: r.Procedure.ID, Reason: reason, Detail: detail}
}

// clearMaintenance drops what arming has made obsolete. A primary that arms with the old data was not upgraded.
func (r *Record) clearMaintenance() {
	r.RecloneWithdrawn = 0
	if r.IsOutdated(r.Primary) || len(r.outdatedReplicas()) == 0 {
		r.Upgraded = Upgraded{}
	}
}
