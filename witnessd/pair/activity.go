package pair

import (
	"cmp"
	"fmt"
	"slices"
)

// Activity describes a running operation.
type Activity struct {
	ID       string        // of the procedure or drill; empty for a change of settings
	Name     string        // as in the manual's table of operations
	Kind     ProcedureKind // 0: it is not a procedure
	Step     string
	WaitsFor string
	Host     HostID // the host that it works on, if there is one
	// FuturePrimary is the standby that it will promote; empty: none.
	FuturePrimary HostID
	Cancelable    bool
	// Background is set if it occupies neither the primary nor the mirror.
	Background bool
	// StopsPrimary is set if it accounts for a primary that does not serve.
	StopsPrimary bool
	// Exception is how it can prolong the outage that the loss of a host causes; empty: it cannot.
	Exception string
}

// Activities returns what is running: the procedure, then the drill, then the change of settings.
func (r *Record) Activities() (list []Activity) {
	for _, op := range r.runningOperations() {
		a := op.describeActivity(*r)
		a.Name = op.name
		a.Exception = op.exception
		a.StopsPrimary = op.stopsPrimary
		a.Cancelable = op.yields&needCancel != 0
		a.Background = op.occupies&(scopeRoles|scopeMirror) == 0
		if op.promotesTarget {
			a.FuturePrimary = r.Procedure.Target
		}
		list = append(list, a)
	}
	return list
}

// describeActivity returns the fields of an Activity that depend on the record.
func (op *operation) describeActivity(r Record) Activity {
	if op.describe != nil {
		return op.describe(r)
	}
	p := r.Procedure
	a := Activity{ID: p.ID, Kind: p.Kind, Step: p.Step.String(), Host: p.Target}
	if p.Kind == KindUpgrade && p.Step == StepClone {
		a.Host = r.Mirror
	}
	a.WaitsFor = describeWait(&r, a.Host)
	return a
}

// describeWait returns what the procedure's step waits for.
func describeWait(r *Record, host HostID) string {
	p := r.Procedure
	switch {
	case r.SiteLeasesWithheld():
		return fmt.Sprintf("%s confirms that it grants no more site leases", host)
	case p.Step == StepRelease && slices.Contains(p.Off, r.Primary):
		return fmt.Sprintf("the leases of %s expire, and the remaining hosts confirm", r.Primary)
	}
	switch p.Step {
	case StepExpose:
		return fmt.Sprintf("%s stops depending on %s", r.Primary, r.Mirror)
	case StepRelease:
		return fmt.Sprintf("%s stops and steps down", r.Primary)
	case StepWithhold:
		return fmt.Sprintf("the leases of %s expire", r.Primary)
	case StepFence:
		return fmt.Sprintf("the fencing command cuts %s off", cmp.Or(joinHosts(p.Fence, " and "), string(r.Primary)))
	case StepPromote:
		return fmt.Sprintf("%s starts accepting writes", r.Primary)
	case StepUnmanage:
		return fmt.Sprintf("the agent of %s stops managing its instance", r.Primary)
	case StepRestart:
		return fmt.Sprintf("the database of %s restarts", host)
	case StepCheck:
		return fmt.Sprintf("every host checks the upgrade to version %d", p.Upgrade.Version)
	case StepConvert:
		return fmt.Sprintf("%s stops and converts its data", r.Primary)
	case StepConfirm:
		return fmt.Sprintf("%s stays stopped until: witnessctl pair upgrade %s --continue (or --rollback)", r.Primary, r.Name)
	case StepOpen:
		return fmt.Sprintf("%s starts accepting writes with version %d", r.Primary, p.Upgrade.Version)
	case StepRollback:
		return fmt.Sprintf("%s returns to the old version", r.Primary)
	case StepClone:
		return fmt.Sprintf("%s is being cloned", host)
	case StepArm:
		return fmt.Sprintf("%s catches up", r.Mirror)
	default:
		return p.Step.String()
	}
}

func describeDrill(r Record) Activity {
	d := r.Drill
	a := Activity{ID: d.ID, Step: d.Step.String(), FuturePrimary: r.Mirror}
	switch d.Step {
	case DrillWriter:
		a.WaitsFor = fmt.Sprintf("the writer on %s commits its first row", d.Writer)
	case DrillAway:
		a.WaitsFor = fmt.Sprintf("%s takes over", d.Writer)
	case DrillReturn:
		a.WaitsFor = fmt.Sprintf("%s rejoins", d.Home)
	case DrillHome:
		a.WaitsFor = fmt.Sprintf("%s takes over", d.Home)
		a.FuturePrimary = d.Home
	case DrillCount:
		a.WaitsFor = fmt.Sprintf("the writer on %s verifies its rows", d.Writer)
		a.FuturePrimary = ""
	}
	return a
}
