package pair

import (
	"slices"
)

// This file is the table of rule R32. docs/reference/operations.md is generated from it.

const (
	exposesPair    = "the pair is exposed, so a lost primary needs a forced failover"
	awaitsPromoted = "if the host to be promoted is lost, writes stop until that is detected"
	occupiesSpare  = "if this replica is a spare, it cannot step in until it has caught up"
)

// procedureOperations lists the procedures. The first row that matches applies, and the last matches any.
func procedureOperations() []operation {
	return slices.Concat(replicaOperations(), memberOperations(), upgradeOperations(), roleOperations())
}

func replicaOperations() []operation {
	return []operation{{
		name:      "restart of a replica",
		isRunning: func(r Record) bool { return r.Procedure.Kind == KindRestart && r.IsReplica(r.Procedure.Target) },
		occupies:  scopeProcedure, yields: needRepair | needPlanned | needCancel, exception: occupiesSpare,
		advance: advanceRestart,
	}, {
		name:      "reclone of a replica",
		isRunning: func(r Record) bool { return r.Procedure.Kind == KindReclone && r.IsReplica(r.Procedure.Target) },
		occupies:  scopeProcedure, yields: needRepair | needPlanned | needCancel, exception: occupiesSpare,
		advance: advanceMaintenance,
	}}
}

func memberOperations() []operation {
	return []operation{{
		name:      "restart of the primary",
		isRunning: func(r Record) bool { return r.Procedure.Kind == KindRestart && r.Procedure.Target == r.Primary },
		occupies:  scopeHosts, yields: needRepair, stopsPrimary: true,
		exception: "the primary is stopped until it has restarted",
		advance:   advanceRestart,
	}, {
		name: "restart of the mirror", isRunning: isKind(KindRestart),
		occupies: scopeHosts, yields: needRepair | needCancel, promotesTarget: true,
		exception: "a failover waits for the restart, and needs an operator if the restart has exposed the pair",
		advance:   advanceRestart,
	}, {
		name: "mirror exchange", isRunning: isKind(KindExchange),
		occupies: scopeHosts | scopeMirror, yields: needService | needCancel,
		exception: exposesPair + "; strict commits wait for the new mirror; another exchange waits for up to two leases",
		advance:   advanceExchange,
	}, {
		name: "reclone of the mirror", isRunning: isKind(KindReclone),
		occupies: scopeAll, yields: needRepair | needCancel, exception: exposesPair,
		advance: advanceMaintenance,
	}, {
		name: "removal", isRunning: isKind(KindRemove),
		occupies: scopeHosts, stopsPrimary: true,
		exception: "nothing fails over until the removal has timed out",
		advance:   advanceRemoval,
	}}
}

func upgradeOperations() []operation {
	return []operation{{
		name: "upgrade (checking)", isRunning: isKind(KindUpgrade, StepCheck, StepExpose),
		occupies: scopeAll, yields: needRepair | needCancel, exception: "after the checks " + exposesPair,
		advance: advanceMaintenance,
	}, {
		name: "upgrade (converting)", isRunning: isKind(KindUpgrade, StepConvert, StepConfirm),
		occupies: scopeAll, yields: needService | needCancel, stopsPrimary: true,
		exception: "the primary is stopped, and " + exposesPair,
		advance:   advanceMaintenance, abort: abortConversion,
	}, {
		name: "upgrade (starting)", isRunning: isKind(KindUpgrade, StepOpen, StepRollback),
		occupies: scopeAll, yields: needService, stopsPrimary: true,
		exception: "once the new version may have started, no standby can be promoted",
		advance:   advanceMaintenance,
	}, {
		name: "upgrade (cloning)", isRunning: isKind(KindUpgrade),
		occupies: scopeAll, yields: needRepair, exception: "no standby can be promoted until it is cloned",
		advance: advanceMaintenance, abort: abortUpgradeClone,
	}}
}

// roleOperations change the primary. None can be canceled, because the primary may already have stopped, except a
// switchover during its checkpoint (checkpoint.go).
func roleOperations() []operation {
	return []operation{{
		name:      "promotion",
		isRunning: func(r Record) bool { return r.Procedure.Step == StepPromote },
		occupies:  scopeHosts, yields: needSiteFailover, stopsPrimary: true,
		exception: awaitsPromoted + "; once it serves, and until its mirror has rejoined, " + exposesPair,
		advance:   advancePromotion,
	}, {
		name: "switchover", isRunning: isKind(KindSwitchover),
		occupies: scopeHosts, yields: needSiteFailover | needForced | needMirror,
		promotesTarget: true, stopsPrimary: true, exception: awaitsPromoted,
		advance: advanceRelease,
	}, {
		name: "site failover", isRunning: isKind(KindSiteFailover),
		occupies: scopeHosts, promotesTarget: true, stopsPrimary: true, exception: awaitsPromoted,
		advance: advanceSiteFailover,
	}, {
		name: "forced promotion", isRunning: isKind(KindForcedReplica),
		occupies: scopeHosts, promotesTarget: true, stopsPrimary: true, exception: awaitsPromoted,
		advance: advanceForcedReplica,
	}, {
		name: "forced failover", isRunning: func(Record) bool { return true },
		occupies: scopeHosts, yields: needSiteFailover,
		promotesTarget: true, stopsPrimary: true, exception: awaitsPromoted,
		advance: advanceRelease,
	}}
}

// otherOperations run beside a procedure. A drill notices a repair, a pause or a change of roles, and aborts.
func otherOperations() []operation {
	return []operation{{
		name:      "drill",
		isRunning: func(r Record) bool { return r.Drill != nil && r.Drill.Step != DrillCount },
		occupies:  scopeMirror, yields: needRepair | needPlanned | needCancel, busy: ReasonDrillUnderWay,
		exception: "as in a switchover; a host whose plug is pulled cannot serve or take over for two leases and 5 s, " +
			"and spare-after counts from then",
		abort:    func(r Record, _ need, why *Refusal) Body { return r.Drill.abortWith(why) },
		describe: describeDrill,
	}, {
		name:      "drill (verifying)",
		isRunning: func(r Record) bool { return r.Drill != nil && r.Drill.Step == DrillCount },
		busy:      ReasonDrillUnderWay, describe: describeDrill,
	}, {
		name:      "change of settings",
		isRunning: func(r Record) bool { return r.Former != nil },
		occupies:  scopeSettings, busy: ReasonChangeUndecided,
		describe: func(Record) Activity { return Activity{WaitsFor: "the primary and the mirror apply it"} },
	}}
}

// isKind matches the procedures of a kind, at the given steps if there are any.
func isKind(k ProcedureKind, steps ...ProcedureStep) func(Record) bool {
	return func(r Record) bool {
		return r.Procedure.Kind == k && (len(steps) == 0 || slices.Contains(steps, r.Procedure.Step))
	}
}
