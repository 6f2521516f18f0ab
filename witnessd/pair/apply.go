package pair

import (
	"cmp"
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Apply executes one command on the record. Every node calls it in log order and gets the same result. entry is
// the term of the log entry that carried the command. A refusal is normal (another command came first) and leaves
// the record unchanged. An unknown body panics, because a node that skipped a command would diverge from its
// peers.
//
// During a rolling upgrade, nodes of two releases apply the same entries. Text that Apply composes is therefore
// part of the format:
//
//   - Text in the Record must stay byte-identical. That is the output of costText, which ends up in
//     Outcome.Detail.
//   - The hash chain covers every field of a Fact except PairName, Cause and its typed form, so those fields and the
//     number and order of facts must not change.
//   - Fact.Cause is not hashed, but each node stores it in its history and snapshots, and older clients match on
//     parts of it (the procedure's kind, "mode is now manual", "clients were"). Keep its wording too.
//
// Refusals are not stored, apart from their Reason, and text that the leader puts into a Command is replicated
// through the log. Both can be reworded.
func (r Record) Apply(c Command, entry Term) (Record, []Fact, error) {
	if refusal := r.checkRevisionAndTerm(c, entry); refusal != nil {
		return r, nil, refusal
	}
	next := r
	fact, refusal := next.applyBody(c)
	if refusal != nil {
		return r, nil, refusal
	}
	next.dropSiteStandby(&r)
	next.applyMarks(c)
	if next.Marks.Since > 0 { // no node is left that could not store the results
		next.rememberSites(&r, c.Body)
		fact.addTypedCause(&r, &next, c.Body)
	}
	if _, note := c.Body.(Note); !note {
		next.Revision++
		next.Changed = max(r.Changed, c.At)
		if next.Epoch != r.Epoch {
			next.EpochChanged = next.Changed
		}
	}
	facts := append([]Fact{fact}, next.missedTargets(r.Cost)...)
	facts = append(facts, next.dropDrill()...)
	for i := range facts {
		facts[i].Revision, facts[i].Epoch = next.Revision, next.Epoch
	}
	return next, facts, nil
}

const reloadAndRetry = "reload the pair and retry"

// StaleRevision returns the refusal for a request that is based on an outdated revision of the pair (rule R6).
func StaleRevision(r Record, decidedOn protocol.Revision) *Refusal {
	return refuse(ReasonStaleRevision, reloadAndRetry,
		"the request is based on revision %v of pair %s, which is now at %v", decidedOn, r.Name, r.Revision)
}

// checkRevisionAndTerm enforces rule R6: the revision and the term on which the command was decided must still be
// current.
func (r Record) checkRevisionAndTerm(c Command, entry Term) *Refusal {
	_, create := c.Body.(Create)
	_, restore := c.Body.(Restore)
	switch {
	case r.Stage == 0 && !create:
		return refuse(ReasonUnknownPair, "", "no pair has the id %s", c.Pair)
	case r.Stage == StageRemoved:
		return refuse(ReasonRemoved, "", "pair %s was removed", r.Name)
	case c.Revision != r.Revision:
		return StaleRevision(r, c.Revision)
	case c.Term != entry && !restore:
		return refuse(ReasonStaleTerm, "", "decided in term %d, logged in term %d", c.Term, entry)
	}
	return nil
}

// applyBody dispatches on the command's body. It mutates r, a copy that the caller discards on a refusal.
func (r *Record) applyBody(c Command) (Fact, *Refusal) {
	switch b := c.Body.(type) {
	case Create:
		return r.applyCreate(c.Pair, b)
	case Announce:
		return r.applyAnnounce(b)
	case Begin:
		return r.applyBegin()
	case Arm:
		return r.applyArm(b)
	case Expose:
		return r.applyExpose(b)
	case Promote:
		return r.applyPromote(b, c.At)
	case Reinstate:
		return r.applyReinstate(b)
	case SetMode:
		return r.setMode(b)
	case SetPolicy:
		return r.setPolicy(b)
	case LowerLongest:
		return r.lowerLongest(b)
	case StartProcedure:
		return r.startProcedure(b)
	case StepProcedure:
		return r.stepProcedure(b)
	case EndProcedure:
		return r.endProcedure(b, c.At)
	case ReplaceMirror:
		return r.replaceMirror(b)
	case Remove:
		return r.applyRemove(b, c.At)
	case Restore:
		return r.applyRestore(b)
	case Adopt:
		if b.Override {
			return r.adoptOverride(b, c.At)
		}
		return r.applyAdopt(b)
	case Share:
		return r.applyShare(b)
	case SettleShared:
		return r.settleShared(b)
	case StartDrill:
		return r.startDrill(b)
	case StepDrill:
		return r.stepDrill(b)
	case EndDrill:
		return r.endDrill(b)
	case Note:
		return r.applyNote(b, c.At), nil
	default:
		return r.applyReplicaBody(c)
	}
}

func (r *Record) applyCreate(id ID, b Create) (Fact, *Refusal) {
	if r.Stage != 0 {
		return Fact{}, refuse(ReasonNameTaken, "choose another name", "pair %s exists", r.Name)
	}
	if bad := CheckSpec(b); bad != nil {
		return Fact{}, bad
	}
	r.ID = id
	r.Name = b.Name
	r.Members = b.Members
	r.Stage = StageForming
	r.Primary, r.Mirror = b.Primary, r.Partner(b.Primary)
	r.Right = RightSole
	r.Mode = b.Mode
	r.Policy = b.Policy
	r.LongestLease = b.Policy.Lease
	f := r.newFact(FactCreated, b.Primary, "created with primary %s and mirror %s", r.Primary, r.Mirror)
	f.By = b.By
	return f, nil
}

func (r *Record) applyAnnounce(b Announce) (Fact, *Refusal) {
	if known, ok := r.Host(b.Member.Host); !ok || known.Instance != b.Member.Instance {
		return Fact{}, refuse(ReasonBadSpec, "", "host %s instance %s is not a member of pair %s",
			b.Member.Host, b.Member.Instance, r.Name)
	}
	if c, ok := r.Replicas.Find(b.Member.Host); ok {
		c.Member = b.Member
		r.Replicas = r.Replicas.withReplica(c)
	} else {
		r.Members[r.memberIndex(b.Member.Host)] = b.Member
	}
	return r.newFact(FactAnnounced, b.Member.Host, "%s announced %s at %s", b.Member.Host,
		b.Member.Engine, b.Member.ServiceAddress), nil
}

func (r *Record) applyBegin() (Fact, *Refusal) {
	if r.Stage != StageForming {
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v, not forming", r.Name, r.Stage)
	}
	r.Stage = StageReady
	r.Epoch = 1
	return r.newFact(FactFormed, r.Primary, "formed: %s is primary, %s mirror", r.Primary, r.Mirror), nil
}

// applyArm, like applyExpose, raises the revision even if the right does not change, because the agent waits for
// a revision above the one in its request (rule R8).
func (r *Record) applyArm(b Arm) (Fact, *Refusal) {
	switch {
	case r.Stage != StageReady || b.Host != r.Primary:
		return Fact{}, refuse(ReasonNotPrimary, "", "%s is not the primary of pair %s", b.Host, r.Name)
	case r.Mode != ModeAutomatic:
		return Fact{}, refuse(ReasonNotAutomatic, "resume the pair first", "pair %s is in mode %v", r.Name, r.Mode)
	case r.procedureBlocksArming():
		return Fact{}, r.refuseBusy()
	}
	r.Right = RightLeased
	r.clearMaintenance()
	return r.newFact(FactArmed, b.Host, "%s is synchronized; armed", r.Mirror), nil
}

// procedureBlocksArming exempts work on a replica, for which nothing may wait (rule R19).
func (r *Record) procedureBlocksArming() bool {
	p := r.Procedure
	if r.InMaintenance() {
		return r.stepOrder(r.Primary).KeepsExposed()
	}
	return p != nil && p.Step != StepPromote && !(p.Step == StepRestart && r.IsReplica(p.Target))
}

// applyExpose refuses while a forced failover waits for the primary's leases to expire, because a sole right
// never expires.
func (r *Record) applyExpose(b Expose) (Fact, *Refusal) {
	switch {
	case r.Stage != StageReady || b.Host != r.Primary:
		return Fact{}, refuse(ReasonNotPrimary, "", "%s is not the primary of pair %s", b.Host, r.Name)
	case leasesWithheld(*r):
		return Fact{}, r.refuseBusy()
	}
	r.Right = RightSole
	if r.keepsCommitsHeld() {
		return r.newFact(FactExposed, b.Host, "not armed; commits of %s still need a mirror: %s", b.Host, b.Cause), nil
	}
	return r.newFact(FactExposed, b.Host, "%s serves alone: %s", b.Host, b.Cause), nil
}

// applyPromote swaps the roles, raises the epoch and puts the procedure at StepPromote; an automatic failover
// gets its procedure here. The right is unchanged: the new primary holds commits until it has exposed (rule R8).
func (r *Record) applyPromote(b Promote, at int64) (Fact, *Refusal) {
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case b.To != r.Mirror:
		return Fact{}, refuse(ReasonAlreadyPrimary, "", "%s is not the mirror of pair %s", b.To, r.Name)
	case r.Procedure != nil && r.Procedure.ID != b.Procedure:
		return Fact{}, r.refuseBusy()
	case r.Procedure != nil && r.Procedure.Epoch != r.Epoch:
		return Fact{}, refuse(ReasonStaleEpoch, "", "procedure %s ends epoch %d, not %d",
			b.Procedure, r.Procedure.Epoch, r.Epoch)
	case b.Forced && (r.Procedure == nil || !r.Procedure.AcceptLoss):
		return Fact{}, refuse(ReasonLossNotAccepted, "", "no operator accepted loss for pair %s", r.Name)
	}
	p := Procedure{ID: b.Procedure, Kind: KindFailover, Epoch: r.Epoch, Target: b.To, Reason: b.Cause, Started: at}
	if r.Procedure != nil {
		p = *r.Procedure
	}
	p.Step = StepPromote
	p.Timeout = r.Policy.PromoteTimeout
	r.Procedure = &p
	r.Primary, r.Mirror = r.Mirror, r.Primary
	r.Epoch++
	if b.Impact != nil || !OfDrill(p.ID) { // see MeasuredByDrill
		r.Cost = b.Impact.startCost(p, at)
	}
	return r.newFact(FactPromoted, b.To, "%s promoted: %s", b.To, b.Cause), nil
}

func (r *Record) applyReinstate(b Reinstate) (Fact, *Refusal) {
	if r.Stage != StageReady {
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	}
	r.Epoch++
	return r.newFact(FactReinstated, r.Primary, "%s reinstated: %s", r.Primary, b.Cause), nil
}

func (r *Record) setMode(b SetMode) (Fact, *Refusal) {
	switch {
	case b.Mode < ModeAutomatic || b.Mode > ModeObserve:
		return Fact{}, refuse(ReasonBadSpec, "", "mode is not valid")
	case r.procedureBlocks(""):
		return Fact{}, r.refuseBusy()
	}
	r.Mode = b.Mode
	r.Pause = b.Pause
	if b.Mode != ModeAutomatic {
		r.Right = RightSole
	}
	f := r.newFact(FactModeChanged, r.Primary, "mode is now %v", b.Mode)
	if b.Pause.Reason != "" {
		f.Cause += ": " + b.Pause.Reason
	}
	f.By = b.Pause.By
	return f, nil
}

func (r *Record) setPolicy(b SetPolicy) (Fact, *Refusal) {
	if bad := b.Policy.Validate(); len(bad) > 0 {
		return Fact{}, refuse(ReasonBadSpec, "", "%s", bad[0])
	}
	before := r.Policy
	r.Policy = b.Policy
	r.LongestLease = max(r.LongestLease, b.Policy.Lease)
	f := r.newFact(FactPolicyChanged, r.Primary, "profile is now %s (lease %v)", b.Policy.Profile, b.Policy.Lease)
	if before.Targets != b.Policy.Targets { // otherwise keep the wording of earlier releases; see Apply
		f.Cause += fmt.Sprintf(", RTO %v, RPO %v", b.Policy.RTO, b.Policy.RPO)
	}
	if before.Drills != b.Policy.Drills {
		f.Cause += fmt.Sprintf(", drills %v", b.Policy.Drills)
	}
	if before.Protection != b.Policy.Protection {
		f.Cause += ", " + b.Policy.describeSettings()
	}
	if p := b.Policy.Preference; before.Preference != p {
		f.Cause += fmt.Sprintf(", preferred primary %s, failback %s", cmp.Or(p.Host, "none"), cmp.Or(p.Window, "off"))
	}
	if before.Sites != b.Policy.Sites {
		f.Cause += ", sites " + cmp.Or(b.Policy.Sites.String(), "auto")
	}
	if h := b.Policy.Health; before.Health != h {
		f.Cause += fmt.Sprintf(", leave sick %s, mirror lag timeout %s", either(h.LeaveSick, "on", "off"),
			either(h.MirrorLagTimeout == 0, "default", h.MirrorLagTimeout.String()))
	}
	if before.DisposableTables != b.Policy.DisposableTables { // support bundles keep this text, so it has no names
		f.Cause += ", disposable tables " + either(b.Policy.DisposableTables == "", "off", "changed")
	}
	f.By = b.By
	return f, nil
}

func (r *Record) lowerLongest(b LowerLongest) (Fact, *Refusal) {
	if b.To < r.Policy.Lease || b.To >= r.LongestLease {
		return Fact{}, refuse(ReasonBadSpec, "", "longest lease %v cannot become %v", r.LongestLease, b.To)
	}
	r.LongestLease = b.To
	return r.newFact(FactLongestLowered, r.Primary, "no lease longer than %v is outstanding", b.To), nil
}

func (r *Record) startProcedure(b StartProcedure) (Fact, *Refusal) {
	p := b.Procedure
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case r.Procedure != nil:
		return Fact{}, r.refuseBusy()
	case p.Kind < KindFailover || p.Kind > KindUpgrade || p.Step < StepRelease || p.Step > StepArm:
		return Fact{}, refuse(ReasonBadSpec, "", "procedure is not valid")
	case p.Epoch != r.Epoch:
		return Fact{}, refuse(ReasonStaleEpoch, "reload the pair and retry",
			"the request is based on epoch %d of pair %s, which is now at %d", p.Epoch, r.Name, r.Epoch)
	}
	r.Procedure = &p
	if p.LeavesSick {
		r.LeftSick = p.Started
	}
	return r.newFact(FactProcedureStarted, p.Target, "%s started: %s", p.formatTitle(), orNone(p.Reason)), nil
}

func (r *Record) stepProcedure(b StepProcedure) (Fact, *Refusal) {
	if r.Procedure == nil || r.Procedure.ID != b.ID {
		return Fact{}, r.noProcedure(b.ID)
	}
	if b.Step < StepRelease || b.Step > StepArm || (b.Step > StepRestart && !r.InMaintenance()) {
		return Fact{}, refuse(ReasonBadSpec, "", "step of procedure %s is not valid", b.ID)
	}
	p := *r.Procedure
	p.Step = b.Step
	p.Timeout = b.Timeout
	if p.Kind == KindRestart && p.Step == StepRelease {
		p.Kind = KindSwitchover // the switchover restarts the former primary's database
	}
	r.recordUpgradeStep(&p, b.Cause)
	r.Procedure = &p
	return r.newFact(FactProcedureStepped, p.Target, "%v: %v (%s)", p.Kind, p.Step, b.Cause), nil
}

func (r *Record) endProcedure(b EndProcedure, at int64) (Fact, *Refusal) {
	if r.servesLate(b) {
		return r.serveLate(b, at), nil
	}
	if r.Procedure == nil || r.Procedure.ID != b.ID {
		return Fact{}, r.noProcedure(b.ID)
	}
	p := *r.Procedure
	kind := FactProcedureDone
	word := "done"
	if !b.Done {
		kind = FactProcedureFailed
		word = "failed"
		if r.stepOrder(r.Mirror).Kind == protocol.TaskReclone {
			r.RecloneWithdrawn = r.Revision + 1 // the revision of this command
		}
	} else if r.Cost.isOpenFor(b.ID) {
		r.Cost = r.Cost.completedAt(at, b.LossUnknown)
		b.Detail += "; " + r.costText()
	}
	f := r.newFact(kind, p.Target, "%s %s: %s", p.formatTitle(), word, orNone(b.Detail))
	r.Last = &Outcome{Procedure: p, Done: b.Done, Reason: b.Reason, Detail: b.Detail, Ended: at}
	r.Procedure = nil
	return f, nil
}

func (r *Record) replaceMirror(b ReplaceMirror) (Fact, *Refusal) {
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case r.Procedure != nil:
		return Fact{}, r.refuseBusy()
	case r.Right != RightSole:
		return Fact{}, refuse(ReasonRightSole, "pause the pair first",
			"the hosts of pair %s can be changed only while it is not armed", r.Name)
	case r.IsReplica(b.Member.Host):
		return Fact{}, refuse(ReasonBadSpec, "", "%s is a replica", b.Member.Host)
	case b.Member.Host == r.Primary:
		return Fact{}, refuse(ReasonBadSpec, "name another host", "%s is the primary", b.Member.Host)
	case !validName(string(b.Member.Host)) || !validName(b.Member.Instance):
		return Fact{}, refuse(ReasonBadSpec, "use the host and instance names from the agent's configuration",
			"host name %q and instance name %q are not both valid", b.Member.Host, b.Member.Instance)
	}
	old := r.Mirror
	r.Members[r.memberIndex(old)] = b.Member
	// The primary's agent announces itself again once it has learned of the new mirror; see knowsMirror.
	r.Members[r.memberIndex(r.Primary)].LinkAddress = ""
	r.Mirror = b.Member.Host
	r.Epoch++
	f := r.newFact(FactMirrorReplaced, b.Member.Host, "mirror %s replaced by %s", old, b.Member.Host)
	f.By = b.By
	return f, nil
}

func (r *Record) applyRemove(b Remove, at int64) (Fact, *Refusal) {
	if r.Stage != StageForming && (r.Procedure == nil || r.Procedure.Kind != KindRemove) {
		return Fact{}, refuse(ReasonNoProcedure, "", "pair %s can be removed only by a remove procedure", r.Name)
	}
	f := r.newFact(FactRemoved, r.Primary, "removed: %s", b.Cause)
	if r.Procedure != nil {
		r.Last = &Outcome{Procedure: *r.Procedure, Done: true, Detail: b.Cause, Ended: at}
	}
	r.Stage = StageRemoved
	r.Procedure = nil
	r.Right = RightSole
	return f, nil
}

func (r *Record) applyRestore(b Restore) (Fact, *Refusal) {
	if b.Generation > protocol.MaximumGeneration {
		return Fact{}, refuse(ReasonBadSpec, "", "generation %d of pair %s is above %d", b.Generation, r.Name,
			protocol.MaximumGeneration)
	}
	if b.Generation <= r.Revision.Generation() {
		return Fact{}, refuse(ReasonStaleRevision, "", "generation %d of pair %s does not follow generation %d",
			b.Generation, r.Name, r.Revision.Generation())
	}
	if r.Stage == StageReady {
		r.Stage = StageRestored
	}
	if r.Cost != nil && !r.Cost.Served {
		r.Cost = nil // the measurement was interrupted
	}
	// Apply adds one, as for every command.
	r.Revision = protocol.NewRevision(b.Generation)
	r.Procedure = nil
	return r.newFact(FactRestored, r.Primary, "witness restored from a snapshot, generation %d", b.Generation), nil
}

func (r *Record) applyAdopt(b Adopt) (Fact, *Refusal) {
	if (r.Stage != StageRestored && r.Stage != StageForming) || !r.hasHost(b.Primary) || b.Epoch <= r.Epoch {
		return Fact{}, refuse(ReasonRestored, "", "pair %s cannot adopt epoch %d of %s", r.Name, b.Epoch, b.Primary)
	}
	r.Stage = StageReady
	r.Epoch = b.Epoch
	r.Right = RightSole
	r.Procedure = nil
	r.adoptRoles(b)
	return r.newFact(FactAdopted, b.Primary, "after the restore %s is primary: %s", b.Primary, b.Cause), nil
}

func (r *Record) refuseBusy() *Refusal {
	p := r.Procedure
	return refuse(ReasonProcedureUnderWay, "wait for it to finish",
		"%v %s is under way for pair %s (step %s)", p.Kind, p.ID, r.Name, p.Step.title())
}

func (r *Record) noProcedure(id string) *Refusal {
	return refuse(ReasonNoProcedure, "", "procedure %s is not under way for pair %s", id, r.Name)
}

func orNone(s string) string {
	if s == "" {
		return "no reason given"
	}
	return s
}
