package admin

import (
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

// ownParticipation returns a node's local view of its Raft participation. Only the leader can tell that a node is
// active.
func ownParticipation(st backend.Status) witnessv1.Participation {
	switch {
	case st.Empty:
		return witnessv1.Participation_PARTICIPATION_EMPTY
	case st.CatchingUp:
		return witnessv1.Participation_PARTICIPATION_CATCHING_UP
	default:
		return witnessv1.Participation_PARTICIPATION_UNSPECIFIED
	}
}

// mergeParticipation combines a node's own status with the list of nodes that have just responded in Raft. answering
// is nil unless this node leads.
func mergeParticipation(n *witnessv1.NodeStatus, witness string, answering []string) witnessv1.Participation {
	active := slices.Contains(answering, n.GetId())
	switch {
	case !active && witness != "" && n.GetWitnessId() != "" && n.GetWitnessId() != witness:
		return witnessv1.Participation_PARTICIPATION_OTHER_WITNESS
	case n.GetParticipation() != witnessv1.Participation_PARTICIPATION_UNSPECIFIED, answering == nil:
		return n.GetParticipation()
	case active:
		return witnessv1.Participation_PARTICIPATION_ACTIVE
	default:
		return witnessv1.Participation_PARTICIPATION_DISCONNECTED
	}
}
