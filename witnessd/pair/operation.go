package pair

import (
	"cmp"
	"fmt"
	"slices"
)

// Rule R32: each operation declares what it occupies and what it yields to (operation_table.go). No operation knows of
// another. The leader preempts with the commands that end an operation at its timeout, so preemption leads to no state
// that a timeout could not, and nodes of earlier releases can apply it.

// scope is a set of the parts of a pair.
type scope uint8

const (
	scopeProcedure scope = 1 << iota // Record.Procedure, of which a pair has one
	scopeRoles                       // the roles of primary and mirror, and the mode
	scopeMirror                      // the mirror's data, and which host is the mirror
	scopeReplicas                    // the list of replicas
	scopeSettings                    // the shared configuration
	scopePolicy                      // strict mode and site failover

	scopeHosts = scopeProcedure | scopeRoles | scopeReplicas
	scopeAll   = scopeHosts | scopeMirror | scopeSettings | scopePolicy
)

// need is a set of the reasons for which an operation may have to make way.
type need uint8

const (
	needFailover     need = 1 << iota // the primary is lost, stuck or shutting down
	needSiteFailover                  // both members are lost
	needForced                        // an operator promotes a standby while the primary does not serve
	needMirror                        // a spare or an operator replaces a mirror that does not replicate
	needPlanned                       // any other request that concerns the members, or the operation's replica
	needCancel                        // an operator cancels the operation

	needService = needFailover | needSiteFailover | needForced
	needRepair  = needService | needMirror
)

// operation describes one kind of operation, or those of its steps that follow the same rules.
type operation struct {
	name      string
	isRunning func(Record) bool
	occupies  scope
	yields    need
	// exception is how the operation can prolong the outage that the loss of a host causes; empty: it cannot.
	exception string
	// promotesTarget is set if Procedure.Target is to become the primary.
	promotesTarget bool
	// stopsPrimary is set if the operation accounts for a primary that does not serve.
	stopsPrimary bool
	// advance moves a procedure on; late is set once its step has timed out. It is nil for other operations.
	advance func(r Record, w Watch, now Instant, late bool) (Watch, []Action)
	// abort returns the command that ends the operation early; nil: the procedure fails.
	abort func(Record, need, *Refusal) Body
	// describe is nil for a procedure.
	describe func(Record) Activity
	// busy is the reason of the refusals that it causes; empty: ReasonProcedureUnderWay.
	busy Reason
}

func (r *Record) runningOperations() (list []operation) {
	if r.Procedure != nil {
		list = append(list, r.runningProcedure())
	}
	for _, op := range otherOperations() {
		if op.isRunning(*r) {
			list = append(list, op)
		}
	}
	return list
}

// runningProcedure returns the first row that describes the record's procedure, which must exist.
func (r *Record) runningProcedure() operation {
	rows := procedureOperations()
	return rows[slices.IndexFunc(rows, func(op operation) bool { return op.isRunning(*r) })]
}

// IsBusy reports whether a procedure occupies the primary and the mirror.
func (r *Record) IsBusy() bool {
	return r.Procedure != nil && r.runningProcedure().occupies&scopeRoles != 0
}

// worksOn reports whether a procedure in the background occupies this replica.
func (r *Record) worksOn(h HostID) bool {
	return r.Procedure != nil && r.Procedure.Target == h && !r.IsBusy()
}

func (r Record) withoutProcedure() Record {
	r.Procedure = nil
	return r
}

// withoutBackgroundWork returns the record as it counts for questions about the primary and the mirror.
func (r Record) withoutBackgroundWork() Record {
	if r.IsBusy() {
		return r
	}
	return r.withoutProcedure()
}

// procedureBlocks reports whether Apply refuses a change of the mode, or of a replica, beside the running procedure.
// It is part of the log's format, and so does not read the table. Nodes of earlier releases refuse beside any
// procedure, and marks are logged only once no such node is left.
func (r *Record) procedureBlocks(replica HostID) bool {
	p := r.Procedure
	if p == nil {
		return false
	}
	worksOnReplica := r.IsReplica(p.Target) && (p.Kind == KindReclone || p.Kind == KindRestart)
	return r.Marks.Since == 0 || p.Target == replica || !worksOnReplica
}

func (op *operation) abortFor(r Record, n need, why *Refusal) Body {
	if op.abort == nil {
		return r.failProcedure(why.Reason, why.Detail)
	}
	return op.abort(r, n, why)
}

func (op *operation) refuseBusy(r Record) *Refusal {
	a := op.describeActivity(r)
	reason := ReasonProcedureUnderWay
	remedy := "wait for it to finish"
	if op.busy != "" {
		reason = op.busy
	}
	if a.Kind == KindUpgrade || a.Kind == KindReclone {
		remedy += " (it gives up on a lost host after " + r.Policy.PromoteTimeout.String() + ")"
	}
	if op.yields&needCancel != 0 {
		remedy += ", or run witnessctl pair cancel " + r.Name
	}
	if a.ID == "" {
		return refuse(reason, remedy, "a %s is under way for pair %s", op.name, r.Name)
	}
	step := a.Step
	if step == StepRelease.String() {
		step = StepRelease.title()
	}
	return refuse(reason, remedy, "%s %s is under way for pair %s (step %s)", op.name, a.ID, r.Name, step)
}

// repair is a change by which the witness restores service or protection.
type repair struct {
	body Body // nil: none is due
	need need
	why  Refusal // for the operation that makes way
}

// planRepair returns the repair, other than a failover, that would be due if no procedure were running.
func planRepair(actual Record, w Watch, now Instant) repair {
	r := actual.withoutProcedure()
	if why := reinstateReason(r, w, now); why != "" {
		return repair{Reinstate{Cause: why}, needFailover, Refusal{Reason: ReasonReleased, Detail: why}}
	}
	if p, ok := shutdownSwitchover(r, w, now); ok {
		return repair{StartProcedure{Procedure: p}, needFailover, Refusal{Reason: ReasonAborted, Detail: p.Reason}}
	}
	if p, ok := planStuckPrimaryFailover(r, w, now); ok {
		return repair{StartProcedure{Procedure: p}, needFailover, Refusal{Reason: ReasonAborted, Detail: p.Reason}}
	}
	if p, ok := planSiteFailover(r, w, now); ok {
		return repair{StartProcedure{Procedure: p}, needSiteFailover, Refusal{Reason: ReasonHostsLost, Detail: p.Reason}}
	}
	// Only a free spare justifies an abort. The spare is chosen afterwards, and may be the one that the abort has freed.
	if b, ok := planSpare(actual, w, now); ok {
		return repair{b, needMirror, *refuse(ReasonAborted, "", "a spare becomes the mirror: %s", b.Cause)}
	}
	return repair{}
}

// planPreemption returns the command that ends the running procedure in favor of a repair, or nil.
func (op *operation) planPreemption(r Record, w Watch, now Instant) Body {
	if why := w.checkPrimaryLost(r, now); why != nil && op.yields&needFailover != 0 {
		return op.abortFor(r, needFailover, why)
	}
	if due := planRepair(r, w, now); op.yields&due.need != 0 {
		return op.abortFor(r, due.need, &due.why)
	}
	return nil
}

// checkPrimaryLost returns why planned work cannot count on the primary, or nil. Where no failover could follow, a
// reclone or an upgrade leaves time to restart its agent.
func (w *Watch) checkPrimaryLost(r Record, now Instant) *Refusal {
	expired := now >= w.LeaseUntil && w.isUnreachable(r, r.Primary, now)
	switch {
	case w.epochReleased(r):
		return refuse(ReasonReleased, "", "%s has stepped down", r.Primary)
	case expired && (r.Right == RightLeased || !r.InMaintenance()), w.isLost(r, r.Primary, now),
		mayFailOver(r.withoutProcedure(), *w, now):
		return refuse(ReasonPrimarySilent, "", "%s", w.reportAgeText(r, r.Primary, now))
	}
	return nil
}

// CancelRequest ends a running operation that can be canceled.
type CancelRequest struct {
	ID     string // as in [Activity]; empty: the first that can be canceled
	By     string
	Reason string
}

func (CancelRequest) claim(*Record) claim { return claim{ignoresReports: true} }

func (req CancelRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	running := slices.DeleteFunc(r.runningOperations(), func(op operation) bool {
		return req.ID != "" && op.describeActivity(r).ID != req.ID
	})
	for _, op := range running {
		if op.yields&needCancel != 0 || (op.promotesTarget && w.mayCancelCheckpoint(&r, now)) {
			why := fmt.Sprintf("canceled by %s: %s", cmp.Or(req.By, "an operator"), orNone(req.Reason))
			return op.abortFor(r, needCancel, &Refusal{Reason: ReasonAborted, Detail: why}), nil
		}
	}
	if len(running) == 0 {
		return nil, refuse(ReasonNoProcedure, "see witnessctl pair show "+r.Name, "%s under way for pair %s",
			either(req.ID == "", "nothing is", "no operation with that id is"), r.Name)
	}
	bad := running[0].refuseBusy(r)
	bad.Detail += ", and cannot be canceled"
	return nil, bad
}
