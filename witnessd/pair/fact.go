package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// FactKind is the type of a history event. The values are stable, because programs match on them.
type FactKind string

// The facts that Apply can return.
const (
	FactCreated            FactKind = "CREATED"
	FactAnnounced          FactKind = "ANNOUNCED"
	FactFormed             FactKind = "FORMED"
	FactArmed              FactKind = "ARMED"
	FactExposed            FactKind = "EXPOSED"
	FactPromoted           FactKind = "PROMOTED"
	FactReinstated         FactKind = "REINSTATED"
	FactModeChanged        FactKind = "MODE_CHANGED"
	FactPolicyChanged      FactKind = "POLICY_CHANGED"
	FactLongestLowered     FactKind = "LONGEST_LEASE_LOWERED"
	FactProcedureStarted   FactKind = "PROCEDURE_STARTED"
	FactProcedureStepped   FactKind = "PROCEDURE_STEPPED"
	FactProcedureDone      FactKind = "PROCEDURE_DONE"
	FactProcedureFailed    FactKind = "PROCEDURE_FAILED"
	FactMirrorReplaced     FactKind = "MIRROR_REPLACED"
	FactRemoved            FactKind = "REMOVED"
	FactRestored           FactKind = "RESTORED"
	FactAdopted            FactKind = "ADOPTED"
	FactWouldFailOver      FactKind = "WOULD_FAIL_OVER"
	FactDecisionsSuspended FactKind = "DECISIONS_SUSPENDED"
	FactHookDone           FactKind = "HOOK_DONE"
	FactHookFailed         FactKind = "HOOK_FAILED"
	FactRescued            FactKind = "RESCUED"
	FactRescueFailed       FactKind = "RESCUE_FAILED"
	FactShared             FactKind = "CONFIGURATION_SHARED"
	FactSharedKept         FactKind = "CONFIGURATION_KEPT"
	FactSharedTakenBack    FactKind = "CONFIGURATION_TAKEN_BACK"
	FactTargetAtRisk       FactKind = "TARGET_AT_RISK" // a failover would now miss the RTO or RPO
	FactTargetMissed       FactKind = "TARGET_MISSED"  // the last failover or outage missed the RTO or RPO
	FactDrillStarted       FactKind = "DRILL_STARTED"
	FactDrillStepped       FactKind = "DRILL_STEPPED"
	FactDrillDone          FactKind = "DRILL_DONE"
	FactDrillFailed        FactKind = "DRILL_FAILED"
	// FactDuplicateHost reports that a second machine runs under a host's name, and is fenced.
	FactDuplicateHost FactKind = "DUPLICATE_HOST"
	// FactBreakGlass reports that an operator made a host serve alone while the witness was unreachable.
	FactBreakGlass FactKind = "BREAK_GLASS"
	// FactOutage reports that the primary serves again after an outage without a failover.
	FactOutage FactKind = "OUTAGE"
	// FactPrimaryDown reports that the primary has been down for 10 s or two leases, without a failover, or that it
	// stays closed because it is older than the pair.
	FactPrimaryDown FactKind = "PRIMARY_DOWN"
	// Facts about replicas and sites.

	FactReplicaSet     FactKind = "REPLICA_SET"
	FactReplicaRemoved FactKind = "REPLICA_REMOVED"
	FactSiteArmed      FactKind = "SITE_ARMED"
	FactSiteDisarmed   FactKind = "SITE_DISARMED"
	// FactCommitsSaved reports the commits that only a rejoining host had, and where it has saved them.
	FactCommitsSaved FactKind = "COMMITS_SAVED"
	// FactLossChecked reports that a former primary has rejoined, and that its data shows no loss in the last failover.
	FactLossChecked FactKind = "LOSS_CHECKED"

	// Campaign facts belong to no pair.
	FactCampaignStarted FactKind = "CAMPAIGN_STARTED"
	FactCampaignDone    FactKind = "CAMPAIGN_DONE"
	FactCampaignFailed  FactKind = "CAMPAIGN_FAILED"
	// Audit facts record a requested change. The ledger creates them.
	FactChange        FactKind = "CHANGE"
	FactChangeRefused FactKind = "CHANGE_REFUSED"
)

// FactKinds returns all kinds.
func FactKinds() []FactKind {
	return []FactKind{
		FactCreated, FactAnnounced, FactFormed, FactArmed, FactExposed, FactPromoted, FactReinstated, FactModeChanged,
		FactPolicyChanged, FactLongestLowered, FactProcedureStarted, FactProcedureStepped, FactProcedureDone,
		FactProcedureFailed, FactMirrorReplaced, FactRemoved, FactRestored, FactAdopted, FactWouldFailOver,
		FactDecisionsSuspended, FactHookDone, FactHookFailed, FactRescued, FactRescueFailed, FactShared, FactSharedKept,
		FactSharedTakenBack, FactTargetAtRisk, FactTargetMissed, FactDrillStarted, FactDrillStepped, FactDrillDone,
		FactDrillFailed, FactCampaignStarted, FactCampaignDone, FactCampaignFailed, FactChange, FactChangeRefused,
		FactDuplicateHost, FactBreakGlass,
		FactOutage, FactPrimaryDown,
		FactReplicaSet, FactReplicaRemoved, FactSiteArmed, FactSiteDisarmed, FactCommitsSaved, FactLossChecked,
	}
}

// Fact is a change, or something else that an operator must know. The node's log, the history, the dashboard and
// the metrics all show the same facts with the same text.
type Fact struct {
	Kind      FactKind
	Pair      ID
	PairName  string
	Revision  protocol.Revision
	Epoch     protocol.Epoch
	Host      HostID // the host concerned, if any
	Procedure string // the id of the procedure concerned, if any
	Cause     string // a sentence without a final period
	By        string // operator, empty for the witness itself

	// These give Cause in typed form, where they apply. They are zero in facts that earlier releases recorded.
	ProcedureKind ProcedureKind
	Reason        Reason
}

// String formats the fact for display.
func (f Fact) String() string {
	s := f.Cause
	if f.PairName != "" {
		s = f.PairName + ": " + s
	}
	if f.By != "" {
		s += " (asked by " + f.By + ")"
	}
	return s
}

func (r Record) newFact(kind FactKind, host HostID, format string, args ...any) Fact {
	f := Fact{
		Kind: kind, Pair: r.ID, PairName: r.Name, Revision: r.Revision, Epoch: r.Epoch,
		Host: host, Cause: fmt.Sprintf(format, args...),
	}
	if r.Procedure != nil {
		f.Procedure = r.Procedure.ID
		f.By = r.Procedure.By
	}
	return f
}

// addTypedCause completes a command's fact from the records before and after it.
func (f *Fact) addTypedCause(before, after *Record, body Body) {
	if c := after.Cost; c != nil && c.Procedure == f.Procedure {
		f.ProcedureKind = c.Kind
	}
	for _, p := range [...]*Procedure{before.Procedure, after.Procedure} {
		if p != nil && p.ID == f.Procedure {
			f.ProcedureKind = p.Kind
		}
	}
	switch b := body.(type) {
	case Promote:
		f.Reason = b.Reason
	case PromoteReplica:
		f.Reason = ReasonHostsLost
	case Reinstate:
		f.Reason = ReasonReleased
	case EndProcedure:
		f.Reason = b.Reason
	case ExchangeMirror:
		if before.Procedure == nil {
			f.Reason = ReasonNotFollowing
		}
	case SetMode:
		if b.Mode != ModeAutomatic {
			f.Reason = ReasonNotAutomatic
		}
	}
}

// promotionReason tells whether the old primary has stepped down, or its leases have expired.
func (w *Watch) promotionReason(r Record) Reason {
	if w.epochEnding(r) {
		return ReasonReleased
	}
	return ReasonPrimarySilent
}
