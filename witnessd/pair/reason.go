package pair

import (
	"fmt"
	"strings"
)

// Reason is the machine-readable code of a refusal. Clients switch on reasons, never on text, so the values never
// change.
type Reason string

// The reasons of the witness.
const (
	ReasonNone               Reason = ""
	ReasonUnknownPair        Reason = "UNKNOWN_PAIR"
	ReasonNameTaken          Reason = "NAME_TAKEN"
	ReasonBadSpec            Reason = "BAD_SPEC"
	ReasonStaleRevision      Reason = "STALE_REVISION"
	ReasonStaleTerm          Reason = "STALE_TERM"
	ReasonStaleEpoch         Reason = "STALE_EPOCH"
	ReasonForming            Reason = "FORMING"
	ReasonRestored           Reason = "WITNESS_RESTORED"
	ReasonRemoved            Reason = "PAIR_REMOVED"
	ReasonProcedureUnderWay  Reason = "PROCEDURE_UNDER_WAY"
	ReasonChangeUndecided    Reason = "CHANGE_UNDECIDED"
	ReasonNoProcedure        Reason = "NO_SUCH_PROCEDURE"
	ReasonNotAutomatic       Reason = "MODE_NOT_AUTOMATIC"
	ReasonExposed            Reason = "EXPOSED"
	ReasonLeaseOutstanding   Reason = "LEASE_OUTSTANDING"
	ReasonGrace              Reason = "GRACE"
	ReasonMirrorSilent       Reason = "MIRROR_SILENT"
	ReasonMirrorNotHeardTerm Reason = "MIRROR_NOT_HEARD_THIS_LEADER"
	ReasonPromiseOutstanding Reason = "PROMISE_OUTSTANDING"
	ReasonNotPromotable      Reason = "MIRROR_NOT_PROMOTABLE"
	ReasonNotFollowing       Reason = "MIRROR_NOT_FOLLOWING"
	ReasonPrimarySilent      Reason = "PRIMARY_SILENT"
	ReasonPrimaryHeard       Reason = "MIRROR_HEARS_PRIMARY"
	ReasonHostOffUnconfirmed Reason = "HOST_OFF_NOT_CONFIRMED"
	ReasonRightSole          Reason = "RIGHT_SOLE"
	ReasonAlreadyPrimary     Reason = "ALREADY_PRIMARY"
	ReasonNotPrimary         Reason = "NOT_PRIMARY"
	ReasonReleased           Reason = "EPOCH_RELEASED"
	ReasonWithheld           Reason = "LEASE_WITHHELD"
	ReasonAhead              Reason = "AGENT_AHEAD_OF_RECORD"
	// ReasonDuplicateHost refuses a machine because another one runs under the same host name.
	ReasonDuplicateHost    Reason = "DUPLICATE_HOST"
	ReasonHostBusy         Reason = "HOST_HAS_OTHER_RIGHT"
	ReasonHostConflict     Reason = "HOST_CONFLICT"
	ReasonLossNotAccepted  Reason = "LOSS_NOT_ACCEPTED"
	ReasonTimedOut         Reason = "TIMED_OUT"
	ReasonAborted          Reason = "ABORTED"
	ReasonFenceFailed      Reason = "FENCING_FAILED"
	ReasonPrimaryData      Reason = "PRIMARY_DATA_NOT_USABLE"
	ReasonForeignData      Reason = "DATA_OF_ANOTHER_DATABASE"
	ReasonHostSilent       Reason = "HOST_SILENT"
	ReasonFileMissing      Reason = "EPOCH_FILE_MISSING"
	ReasonFenceNeedsAgent  Reason = "FENCE_NEEDS_AGENT"
	ReasonLossNotExcluded  Reason = "LOSS_NOT_EXCLUDED"
	ReasonWatched          Reason = "ONLY_WATCHED"
	ReasonHostsLost        Reason = "HOSTS_LOST"
	ReasonWitnessLost      Reason = "WITNESS_LOST"
	ReasonNotServing       Reason = "PRIMARY_NOT_SERVING"
	ReasonHostWarns        Reason = "HOST_WARNS"
	ReasonDrillUnderWay    Reason = "DRILL_UNDER_WAY"
	ReasonDrillUnknown     Reason = "DRILL_NOT_KNOWN"
	ReasonDrillPart        Reason = "DRILL_PART_FAILED"
	ReasonNoDrill          Reason = "NO_DRILL"
	ReasonCheckFailed      Reason = "READINESS_CHECK_FAILED"
	ReasonCriticalWarning  Reason = "CRITICAL_WARNING"
	ReasonWouldDiscard     Reason = "WOULD_DISCARD"
	ReasonNoReplicaSupport Reason = "REPLICAS_NOT_SUPPORTED"
	ReasonReplicaBehind    Reason = "REPLICA_BEHIND"
	ReasonNoSpare          Reason = "NO_SPARE"
	ReasonMirrorComplete   Reason = "MIRROR_CAN_TAKE_OVER"
	ReasonBetterCopy       Reason = "BETTER_COPY"
	ReasonNotSiteArmed     Reason = "NOT_SITE_ARMED"
	ReasonStrict           Reason = "STRICT_WITHOUT_MIRROR"
	ReasonOlder            Reason = "OLDER_THAN_PAIR"
	ReasonHostSick         Reason = "HOST_SICK"
	ReasonMirrorNotWell    Reason = "MIRROR_NOT_WELL"
	ReasonLeftRecently     Reason = "LEFT_SICK_RECENTLY"
	ReasonManyHostsSick    Reason = "MANY_HOSTS_SICK"
)

// Refusal reports that a rule forbids a request. It is a normal result, not a malfunction.
type Refusal struct {
	Reason Reason
	Detail string // what is wrong, with the relevant values
	Do     string // what the operator can do about it; may be empty
}

// Error makes a Refusal usable as an error.
func (r *Refusal) Error() string {
	if r.Do == "" {
		return r.Detail
	}
	return r.Detail + "; " + r.Do
}

func refuse(reason Reason, do, format string, args ...any) *Refusal {
	return &Refusal{Reason: reason, Detail: fmt.Sprintf(format, args...), Do: do}
}

// Precondition is one thing that must hold before a decision is taken, with the values that decide it.
type Precondition struct {
	Name   string
	OK     bool
	Reason Reason // set unless OK
	Detail string // value, limit and age, as a sentence without a final period
	// PrimaryLoss marks a precondition that cannot hold while the primary is healthy. The other preconditions
	// determine whether the pair would fail over if the primary were lost now.
	PrimaryLoss bool
}

// QuestionKind identifies the question that a Verdict answers. The values never change.
type QuestionKind string

// The questions.
const (
	QuestionFailover     QuestionKind = "FAILOVER"
	QuestionSwitchover   QuestionKind = "SWITCHOVER"
	QuestionFence        QuestionKind = "FENCE"
	QuestionForm         QuestionKind = "FORM"
	QuestionAdopt        QuestionKind = "ADOPT"
	QuestionDrill        QuestionKind = "DRILL"
	QuestionExchange     QuestionKind = "EXCHANGE"
	QuestionSpare        QuestionKind = "SPARE"
	QuestionSiteFailover QuestionKind = "SITE_FAILOVER"
)

// Verdict is a decision with its preconditions. `pair explain`, refusals, tooltips and the history all derive
// from it.
type Verdict struct {
	Asked         QuestionKind
	Question      string
	Preconditions []Precondition
}

// OK reports whether every precondition holds.
func (v Verdict) OK() bool {
	for _, p := range v.Preconditions {
		if !p.OK {
			return false
		}
	}
	return true
}

// Ready reports whether all preconditions hold except those marked PrimaryLoss.
func (v Verdict) Ready() bool {
	for _, p := range v.Preconditions {
		if !p.OK && !p.PrimaryLoss {
			return false
		}
	}
	return true
}

// Blocked returns the first precondition that would fail even if the primary were lost, or nil.
func (v Verdict) Blocked() *Precondition {
	for i, p := range v.Preconditions {
		if !p.OK && !p.PrimaryLoss {
			return &v.Preconditions[i]
		}
	}
	return nil
}

// Refusal returns the first failing precondition as a refusal, nil if all hold.
func (v Verdict) Refusal() *Refusal {
	for _, p := range v.Preconditions {
		if !p.OK {
			return &Refusal{Reason: p.Reason, Detail: p.Detail}
		}
	}
	return nil
}

// String lists the failing preconditions in one line.
func (v Verdict) String() string {
	var no []string
	for _, p := range v.Preconditions {
		if !p.OK {
			no = append(no, p.Detail)
		}
	}
	if len(no) == 0 {
		return "yes"
	}
	return "no: " + strings.Join(no, "; ")
}

// checklist builds a Verdict from preconditions. A brief checklist computes only the result and formats no text,
// because the leader evaluates one in every step of every pair.
type checklist struct {
	verdict      Verdict
	brief        bool
	failed       bool // a precondition fails
	failedOnLoss bool // a precondition would fail even if the primary were lost
}

func newChecklist(asked QuestionKind, question string) *checklist {
	return &checklist{verdict: Verdict{Asked: asked, Question: question}}
}

// require adds a precondition that does not depend on the loss of the primary.
func (q *checklist) require(ok bool, name string, reason Reason, detail func() string) {
	q.failedOnLoss = q.failedOnLoss || !ok
	q.addPrecondition(Precondition{Name: name, OK: ok, Reason: reason}, detail)
}

// requireLoss adds a precondition that cannot hold while the primary is healthy.
func (q *checklist) requireLoss(ok bool, name string, reason Reason, detail func() string) {
	q.addPrecondition(Precondition{Name: name, OK: ok, Reason: reason, PrimaryLoss: true}, detail)
}

func (q *checklist) addPrecondition(p Precondition, detail func() string) {
	q.failed = q.failed || !p.OK
	if q.brief {
		return
	}
	if p.OK {
		p.Reason = ReasonNone
	}
	p.Detail = detail()
	q.verdict.Preconditions = append(q.verdict.Preconditions, p)
}
