package pair

import (
	"cmp"
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// A major upgrade keeps the epoch and the primary, so it cannot create a second writer. Its steps are:
//
//	check -> expose -> convert -> (confirm) -> open -> clone -> arm
//
// The primary gives up the old version only at StepOpen. If the procedure ends in any way before it has, its agent
// reverts the conversion. The standbys keep the old data until the primary has announced the new, and from StepOpen on
// they cannot be promoted with it. Their order to follow comes from the record, and so outlasts the procedure.

// UpgradeOptions are an operator's choices for an upgrade.
type UpgradeOptions struct {
	Version   uint32 // the new major version
	CheckOnly bool   // end after StepCheck
	Hold      bool   // wait at StepConfirm
}

// Upgraded describes an upgrade that has reached StepOpen.
type Upgraded struct {
	Version     uint32
	OldSystemID string
}

// IsOutdated reports whether a host last announced data from before an upgrade that may have accepted writes.
func (r *Record) IsOutdated(h HostID) bool {
	if r.Upgraded.Version == 0 {
		return false
	}
	m, _ := r.Host(h)
	return m.SystemID == r.Upgraded.OldSystemID
}

func (r *Record) outdatedText(h HostID) string {
	return fmt.Sprintf("%s still has the data from before the upgrade to version %d", h, r.Upgraded.Version)
}

func (r *Record) outdatedReplicas() (hosts []HostID) {
	for _, c := range r.Replicas.All() {
		if r.IsOutdated(c.Host) {
			hosts = append(hosts, c.Host)
		}
	}
	return hosts
}

func (r *Record) outdatedReplicasText() string {
	if hosts := r.outdatedReplicas(); len(hosts) > 0 {
		return "; replicas that are still being cloned: " + joinHosts(hosts, ", ")
	}
	return ""
}

// isBarredByUpgrade reports whether a copy must not be promoted, because the upgraded primary could never rejoin it.
// That no longer holds once the primary has stepped down over disks that went back to before the upgrade.
func (w *Watch) isBarredByUpgrade(r *Record, h HostID) bool {
	if !r.IsOutdated(h) {
		return false
	}
	p := &w.lastKnown(*r, r.Primary).Report
	return !w.epochReleased(*r) || !p.LacksMark || p.Engine.SystemID != r.Upgraded.OldSystemID
}

func (q *checklist) checkVersion(r *Record, w *Watch, h HostID) {
	if w.isBarredByUpgrade(r, h) {
		q.require(false, "standby was upgraded", ReasonNotPromotable, func() string { return r.outdatedText(h) })
	}
}

func (UpgradeRequest) claim(*Record) claim {
	return claim{touches: scopeAll} // it needs every copy, so nothing makes way
}

func (req UpgradeRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	var hosts []HostID
	for _, m := range r.Hosts() {
		hosts = append(hosts, m.Host)
	}
	if bad := checkMaintenance(r, &w, KindUpgrade, hosts, now); bad != nil {
		return nil, bad
	}
	switch {
	case req.Version == 0:
		return nil, refuse(ReasonBadSpec, "name the new major version", "the upgrade has no version")
	case r.Policy.Strict:
		return nil, refuse(ReasonStrict, "turn --strict off for the upgrade with witnessctl pair set",
			"pair %s is strict, so commits would wait until %s is cloned", r.Name, r.Mirror)
	case r.Policy.SiteLimit > 0 || r.SiteStandby != "":
		return nil, refuse(ReasonBadSpec, "turn it off for the upgrade with witnessctl pair set",
			"pair %s has site failover, which needs a replica of the primary's version", r.Name)
	case !r.Armed():
		return nil, refuse(ReasonExposed, "see witnessctl pair explain "+r.Name,
			"pair %s is not armed, and an upgrade needs a complete second copy", r.Name)
	}
	primary, _ := r.Member(r.Primary)
	for _, m := range r.Hosts() {
		if m.SystemID == "" || m.SystemID != primary.SystemID {
			return nil, refuse(ReasonNotFollowing, "wait until it replicates", "%s has no copy of the database yet", m.Host)
		}
	}
	if bad := checkLocalTables(r, w, now); bad != nil && !req.AcceptDiscard {
		return nil, bad
	}
	return StartProcedure{Procedure: Procedure{
		ID: r.procedureID(), Kind: KindUpgrade, Step: StepCheck, Epoch: r.Epoch, Target: r.Primary,
		Timeout: r.Policy.PromoteTimeout, Upgrade: req.UpgradeOptions, By: req.By, Reason: req.Reason,
		AcceptDiscard: req.AcceptDiscard,
	}}, nil
}

func (req DecideUpgradeRequest) claim(*Record) claim {
	return claim{ignoresReports: req.Rollback}
}

// plan returns no command if the upgrade has already taken the requested direction.
func (req DecideUpgradeRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	p := r.Procedure
	if p == nil || p.Kind != KindUpgrade || p.ID != req.Procedure {
		return nil, r.noProcedure(req.Procedure)
	}
	cause := "requested by " + cmp.Or(req.By, "an operator")
	switch opened := p.Step == StepOpen || p.Step == StepClone || p.Step == StepArm; {
	case req.Rollback && p.Step == StepRollback, !req.Rollback && opened:
		return nil, nil
	case opened:
		return nil, refuse(ReasonProcedureUnderWay, "let the upgrade finish",
			"it is too late to roll back: %s may have accepted writes with version %d", r.Primary, p.Upgrade.Version)
	case req.Rollback && (p.Step == StepCheck || p.Step == StepExpose):
		return r.failProcedure(ReasonAborted, "stopped before any data was changed: "+cause), nil
	case req.Rollback:
		return r.enterStep(StepRollback, cause), nil
	case p.Step == StepConfirm && !w.Fresh(r, r.Mirror, now):
		return nil, refuse(ReasonMirrorSilent, "bring the mirror back, or end the downtime with --rollback",
			"the upgrade stays on hold, because it would leave a single copy and no way back: %s",
			w.reportAgeText(r, r.Mirror, now))
	case p.Step == StepConfirm:
		return r.enterStep(StepOpen, cause), nil
	}
	return nil, refuse(ReasonProcedureUnderWay, "", "the upgrade of pair %s is at step %v, not on hold", r.Name, p.Step)
}

// recordUpgradeStep is the part of Apply for a procedure that has just entered its step.
func (r *Record) recordUpgradeStep(p *Procedure, cause string) {
	if p.Step == StepConvert {
		r.Upgraded = Upgraded{} // of an earlier upgrade, which has reached every host
	}
	if p.Step == StepRollback {
		p.RollbackCause = cause
	}
	if mirror, _ := r.Member(r.Mirror); p.Step == StepOpen {
		r.Upgraded = Upgraded{Version: p.Upgrade.Version, OldSystemID: mirror.SystemID}
	}
}

func (r *Record) upgradeTask(h HostID) protocol.TaskKind {
	switch p := r.Procedure; {
	case p.Step == StepCheck && p.Upgrade.CheckOnly:
		return protocol.TaskCheck
	case p.Step == StepCheck:
		return protocol.TaskPrepare
	case p.Step == StepClone || p.Step == StepArm:
		return protocol.TaskNone
	case h != r.Primary:
		return protocol.TaskWait
	case p.Step == StepExpose:
		return protocol.TaskExpose
	case p.Step == StepOpen:
		return protocol.TaskCommit
	case p.Step == StepRollback:
		return protocol.TaskRevert
	}
	return protocol.TaskConvert
}

func advanceUpgrade(r Record, w *Watch, now Instant, late bool) Body {
	switch r.Procedure.Step {
	case StepCheck:
		return awaitChecks(r, w, now)
	case StepConvert, StepConfirm:
		return awaitConversion(r, w, now)
	case StepOpen, StepRollback:
		return awaitService(r, w, now, late)
	default:
		return awaitUpgradedMirror(r, w, now, late)
	}
}

func awaitChecks(r Record, w *Watch, now Instant) Body {
	all, _ := w.readLocalDataCheck(&r)
	for _, m := range r.Hosts() {
		done, failure := readResult(r, w, m.Host, now)
		if failure != "" {
			return r.failProcedure(ReasonCheckFailed, "no data was changed: "+failure)
		}
		all = all && done
	}
	switch u := r.Procedure.Upgrade; {
	case !all:
		return nil
	case !r.Armed():
		return r.failProcedure(ReasonExposed, "no data was changed: the pair has lost its mirror")
	case u.CheckOnly:
		return r.completeProcedure(fmt.Sprintf("every host passed the checks for version %d; no data was changed", u.Version))
	}
	return r.enterStep(StepExpose, "every host passed the checks")
}

func awaitConversion(r Record, w *Watch, now Instant) Body {
	const converted = "the data is converted"
	switch done, failure := readResult(r, w, r.Primary, now); {
	case failure != "":
		return r.enterStep(StepRollback, failure)
	case !done || r.Procedure.Step == StepConfirm:
		return nil
	case r.Procedure.Upgrade.Hold:
		return r.enterStep(StepConfirm, converted)
	}
	switch w.Host(&r, r.Mirror, now).Contact {
	case Reporting:
		return r.enterStep(StepOpen, converted)
	case Unreachable: // opening cannot be undone, and would leave a single copy
		return r.enterStep(StepRollback, w.reportAgeText(r, r.Mirror, now))
	case Awaited:
	}
	return nil
}

// abortConversion lets an operator who cancels see the rollback through. A repair cannot wait for that.
func abortConversion(r Record, n need, why *Refusal) Body {
	if n == needCancel {
		return r.enterStep(StepRollback, why.Detail)
	}
	return r.failProcedure(why.Reason, why.Detail)
}

// abortUpgradeClone counts the upgrade as done if a spare replicates the new version before the mirror does.
func abortUpgradeClone(r Record, n need, why *Refusal) Body {
	detail := fmt.Sprintf("%s was upgraded to version %d, and the agents clone the remaining standbys; %s", r.Primary,
		r.Procedure.Upgrade.Version, why.Detail)
	if n == needMirror && r.Replicas != nil {
		return r.completeProcedure(detail)
	}
	return r.failProcedure(why.Reason, detail)
}

// awaitService waits for the primary to serve again. Its data shows with which version, because a commit that was
// reported as failed may have taken effect.
func awaitService(r Record, w *Watch, now Instant, late bool) Body {
	p := r.Procedure
	rep := &w.lastKnown(r, r.Primary).Report
	serves := w.Host(&r, r.Primary, now).Serves() && rep.Engine.SystemID != ""
	switch done, failure := readResult(r, w, r.Primary, now); {
	case failure != "" && p.Step == StepOpen:
		return r.enterStep(StepRollback, failure)
	case failure != "":
		return r.failProcedure(ReasonPrimaryData,
			fmt.Sprintf("the rollback (%s) failed, and the agent keeps trying: %s", p.RollbackCause, failure))
	case !done:
	case serves && r.Upgraded.Version == p.Upgrade.Version && rep.Engine.SystemID != r.Upgraded.OldSystemID:
		return r.enterStep(StepClone, fmt.Sprintf("%s accepts writes with version %d", r.Primary, p.Upgrade.Version))
	case serves:
		return r.failProcedure(ReasonAborted,
			fmt.Sprintf("rolled back, and %s accepts writes with the old version: %s", r.Primary, orNone(p.RollbackCause)))
	case late:
		return r.failProcedure(ReasonNotServing, fmt.Sprintf("%s does not accept writes yet, and its agent keeps trying: %s",
			r.Primary, orNone(rep.Complaint)))
	}
	return nil
}

// awaitUpgradedMirror tolerates failures until the step's timeout, because the agent retries.
func awaitUpgradedMirror(r Record, w *Watch, now Instant, late bool) Body {
	switch _, failure := readResult(r, w, r.Mirror, now); {
	case !r.IsOutdated(r.Mirror):
		return r.enterStep(StepArm, fmt.Sprintf("%s was cloned", r.Mirror))
	case failure != "" && late:
		return r.failProcedure(ReasonNotFollowing, fmt.Sprintf(
			"%s runs version %d, but the pair is exposed until the mirror is cloned, which its agent keeps trying: %s",
			r.Primary, r.Procedure.Upgrade.Version, failure))
	}
	return nil
}
