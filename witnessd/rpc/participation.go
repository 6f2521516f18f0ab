package rpc

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// reasonQuorumAtRisk means that a membership change would leave no reachable majority. Nothing was changed.
const reasonQuorumAtRisk pair.Reason = "QUORUM_AT_RISK"

// QuorumAtRisk returns the refusal of a membership change that would cost the quorum.
func QuorumAtRisk(detail string) *pair.Refusal {
	return &pair.Refusal{Reason: reasonQuorumAtRisk, Detail: detail,
		Do: "check the node's name and address against witnessctl status; first start or remove the nodes that are down"}
}

// SuccessorUnreachable refuses to hand the leadership to a node that agents could not reach.
func SuccessorUnreachable(detail string) *pair.Refusal {
	return &pair.Refusal{Reason: reasonNodeUnreachable, Detail: detail,
		Do: "check that node's firewall and its API address in witnessctl status, or choose another node"}
}

// ownParticipation returns a node's local view of its Raft participation. Only the leader can tell that a node is
// active.
func ownParticipation(st Status) witnessv1.Participation {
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

// CheckAPI returns nil if another node's API answers before ctx ends. It uses the connection that relays agents'
// heartbeats, because that is the one on which failovers depend.
func (s *Server) CheckAPI(ctx context.Context, node string) error {
	conn, err := s.relays.ready(ctx, node)
	if err != nil && ctx.Err() == nil { // the first wait may be shorter than the backoff after the node's restart
		conn, err = s.relays.ready(ctx, node)
	}
	if err != nil {
		return err
	}
	_, err = healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	if status.Code(err) == codes.ResourceExhausted {
		return nil // a node that is too busy for the call has received it
	}
	return err
}
