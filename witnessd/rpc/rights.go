package rpc

import (
	"maps"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// right defines who may call a method and how a user's labels restrict it. The zero value denies everyone.
type right struct {
	anyone  bool          // no certificate is required
	kind    identity.Kind // the required kind of certificate
	minRole identity.Role // the minimum role of a user
	scope   scope
	change  bool // the call is audited
	optIn   bool // users with labels are denied unless the call accepts the scope; see package teamscope
}

// scope defines how a method treats users who are limited to pairs by label.
type scope int

const (
	// scopeWitness affects the whole witness. Users with labels are denied.
	scopeWitness scope = iota
	// scopePair requires the labels on the pair or cluster that the request names.
	scopePair
	// scopeAnswer leaves it to the handler to limit its work and its response to the user's pairs.
	scopeAnswer
	// scopeNone reveals nothing about pairs.
	scopeNone
)

func viewerRight(s scope) right {
	return right{kind: identity.User, minRole: identity.Viewer, scope: s}
}

func adminRight(s scope) right {
	return right{kind: identity.User, minRole: identity.Admin, scope: s, change: true}
}

func withOptIn(r right) right {
	r.optIn = true
	return r
}

// rightsTable returns the access rules by method. A method without a row is denied to everyone, and fails a test.
func rightsTable() map[string]right {
	operator := right{kind: identity.User, minRole: identity.Operator, scope: scopePair, change: true}
	fleetOperator := right{kind: identity.User, minRole: identity.Operator, scope: scopeAnswer, change: true}
	rights := map[string]right{
		// Health checks are open, because load balancers have no certificate.
		healthv1.Health_Check_FullMethodName: {anyone: true},
		healthv1.Health_List_FullMethodName:  {anyone: true},
		healthv1.Health_Watch_FullMethodName: viewerRight(scopeNone),

		// A host reports only for itself (see agents.Service.Session). A node relays for its connected agents.
		witnessv1.AgentService_Session_FullMethodName: {kind: identity.Host},
		witnessv1.RelayService_Relay_FullMethodName:   {kind: identity.Node},

		// Reads.
		witnessv1.AdminService_GetPair_FullMethodName:          viewerRight(scopePair),
		witnessv1.AdminService_ListPairs_FullMethodName:        viewerRight(scopeAnswer),
		witnessv1.AdminService_WatchPairs_FullMethodName:       viewerRight(scopeAnswer),
		witnessv1.AdminService_ExplainPair_FullMethodName:      viewerRight(scopePair),
		witnessv1.AdminService_ListPredictions_FullMethodName:  viewerRight(scopeAnswer),
		witnessv1.AdminService_ListSamples_FullMethodName:      viewerRight(scopeAnswer),
		witnessv1.AdminService_GetProcedure_FullMethodName:     viewerRight(scopeAnswer),
		witnessv1.AdminService_WatchProcedure_FullMethodName:   viewerRight(scopeAnswer),
		witnessv1.AdminService_ListEvents_FullMethodName:       viewerRight(scopeAnswer),
		witnessv1.AdminService_WatchEvents_FullMethodName:      viewerRight(scopeAnswer),
		witnessv1.WitnessService_GetStatus_FullMethodName:      viewerRight(scopeNone),
		witnessv1.AdminService_ExplainDrill_FullMethodName:     viewerRight(scopePair),
		witnessv1.AdminService_ExplainPromotion_FullMethodName: viewerRight(scopePair),
		witnessv1.AdminService_ExplainConfigure_FullMethodName: viewerRight(scopePair),

		// A campaign needs access to everything that it touches; see admission.Access.
		witnessv1.AdminService_ExplainCampaign_FullMethodName: withOptIn(viewerRight(scopeAnswer)),
		witnessv1.AdminService_ListCampaigns_FullMethodName:   withOptIn(viewerRight(scopeAnswer)),
		witnessv1.AdminService_WatchCampaign_FullMethodName:   withOptIn(viewerRight(scopeAnswer)),
		witnessv1.AdminService_StartCampaign_FullMethodName:   withOptIn(fleetOperator),
		witnessv1.AdminService_StopCampaign_FullMethodName:    withOptIn(fleetOperator),

		// Changes that cannot lose data.
		witnessv1.AdminService_Switchover_FullMethodName: operator,
		witnessv1.AdminService_Pause_FullMethodName:      operator,
		witnessv1.AdminService_Resume_FullMethodName:     operator,
		witnessv1.AdminService_Restart_FullMethodName:    operator,
		witnessv1.AdminService_StartDrill_FullMethodName: operator,
		witnessv1.AdminService_StopDrill_FullMethodName:  operator,

		// Changes to which pairs are managed and how, or that can lose commits.
		witnessv1.AdminService_CreatePair_FullMethodName:     adminRight(scopeWitness),
		witnessv1.AdminService_ForceFailover_FullMethodName:  adminRight(scopePair),
		witnessv1.AdminService_SetPolicy_FullMethodName:      adminRight(scopePair),
		witnessv1.AdminService_Configure_FullMethodName:      adminRight(scopePair),
		witnessv1.AdminService_PromoteReplica_FullMethodName: adminRight(scopePair),
		witnessv1.AdminService_RemoveReplica_FullMethodName:  adminRight(scopePair),
		witnessv1.AdminService_Reclone_FullMethodName:        adminRight(scopePair),
		witnessv1.AdminService_Upgrade_FullMethodName:        adminRight(scopePair),
		witnessv1.AdminService_DecideUpgrade_FullMethodName:  adminRight(scopePair),
		// It can roll an upgrade back.
		witnessv1.AdminService_CancelOperation_FullMethodName: adminRight(scopePair),
		// A user with labels cannot add a host with these; see admission.Access.
		witnessv1.AdminService_SetReplica_FullMethodName:    withOptIn(adminRight(scopePair)),
		witnessv1.AdminService_ReplaceMirror_FullMethodName: withOptIn(adminRight(scopePair)),
		witnessv1.AdminService_RemovePair_FullMethodName:    adminRight(scopePair),
		witnessv1.AdminService_AdoptPair_FullMethodName:     adminRight(scopePair),
		// Labels define ownership, so a user who is limited by them must not change them.
		witnessv1.AdminService_SetLabels_FullMethodName: adminRight(scopeWitness),

		// Clusters. SetCluster itself denies a change of labels to users who are limited by them.
		witnessv1.AdminService_GetCluster_FullMethodName:     viewerRight(scopePair),
		witnessv1.AdminService_ListClusters_FullMethodName:   viewerRight(scopeAnswer),
		witnessv1.AdminService_AddClusterNode_FullMethodName: adminRight(scopeWitness),
		witnessv1.AdminService_SetCluster_FullMethodName:     adminRight(scopePair),
		witnessv1.AdminService_ForceCluster_FullMethodName:   adminRight(scopePair),
		witnessv1.AdminService_RemoveCluster_FullMethodName:  adminRight(scopePair),
	}
	maps.Copy(rights, witnessRights())
	return rights
}

// witnessRights returns the rows of rightsTable for managing the witness and its certificates.
func witnessRights() map[string]right {
	return map[string]right{
		// The witness itself. A backup contains all pairs.
		witnessv1.WitnessService_AddNode_FullMethodName:            adminRight(scopeWitness),
		witnessv1.WitnessService_RemoveNode_FullMethodName:         adminRight(scopeWitness),
		witnessv1.WitnessService_TransferLeadership_FullMethodName: adminRight(scopeWitness),
		witnessv1.WitnessService_Snapshot_FullMethodName:           adminRight(scopeWitness),

		// A host without a certificate presents a token, and gets a certificate for the token's host.
		witnessv1.EnrollService_Enroll_FullMethodName:      {anyone: true, change: true},
		witnessv1.EnrollService_Renew_FullMethodName:       {kind: identity.Host, change: true},
		witnessv1.EnrollService_CreateToken_FullMethodName: adminRight(scopeWitness),
		witnessv1.EnrollService_RevokeToken_FullMethodName: adminRight(scopeWitness),
		witnessv1.EnrollService_ListTokens_FullMethodName:  viewerRight(scopeWitness),

		// A host sees only its own pairs.
		witnessv1.EnrollService_ListOwnPairs_FullMethodName: {kind: identity.Host},

		// Reflection, for third-party tools.
		grpc_reflection_v1.ServerReflection_ServerReflectionInfo_FullMethodName:      viewerRight(scopeNone),
		grpc_reflection_v1alpha.ServerReflection_ServerReflectionInfo_FullMethodName: viewerRight(scopeNone),
	}
}

// denialReason returns why an identity may not make the call, or "" if it may. Labels are checked here only for calls
// on the whole witness, and otherwise where the pair is known.
func (r right) denialReason(who identity.Identity, optedIn bool) string {
	switch {
	case r.anyone:
		return ""
	case who.IsZero():
		return "the call requires a client certificate"
	case who.Kind == identity.Node && r.kind == identity.User && !r.change:
		return "" // nodes query each other's status
	case who.Kind != r.kind:
		return who.String() + " is not a " + string(r.kind)
	case r.kind == identity.User && !who.Role.Includes(r.minRole):
		return who.String() + " needs role " + string(r.minRole)
	case r.kind == identity.User && r.scope == scopeWitness && len(who.Labels) > 0:
		return "the call affects the whole witness, but " + who.String() + " is limited to pairs by label"
	case r.optIn && !optedIn && len(who.Labels) > 0:
		return who.String() + " is limited to pairs by label, so the call needs the metadata " + wire.TeamScopeHeader
	}
	return ""
}
