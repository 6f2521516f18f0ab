package witnessd

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/peercheck"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// clockTransferInterval spaces the attempts of a leader with a wrong clock to hand over, each of which pauses changes.
const clockTransferInterval = 30 * time.Second

// openPeerChecks prepares the probes of the other nodes. Call it after the store is open.
func (n *Node) openPeerChecks(stream raftstore.StreamLayer) {
	n.peerChecks = peercheck.New(peercheck.Options{
		Self: n.config.Node, Members: n.listMembers, Wall: n.wall, Log: n.log,
		ProbeRaft: func(ctx context.Context, m peercheck.Member) error {
			return n.store.ProbeNewConnection(ctx, stream, raftstore.Server{ID: m.ID, Address: m.RaftAddress})
		},
		QueryAPI: func(ctx context.Context, m peercheck.Member) (*witnessv1.GetStatusResponse, error) {
			if m.APIAddress == "" {
				return nil, errors.New("its address is not known")
			}
			return n.probe.getStatus(ctx, m.APIAddress, new(atomic.Bool))
		},
	})
	n.problems.add(n.peerChecks.Problems)
	n.problems.add(n.certificateProblems)
}

// listMembers implements peercheck.Options.Members.
func (n *Node) listMembers() (members []peercheck.Member) {
	if !(group{n}).isRaftMember(n.config.Node) {
		return nil
	}
	st := n.store.Status()
	addresses := slices.Concat(n.ledger.Nodes(), n.config.configuredNodes())
	contacts := map[string]time.Time{st.Leader: st.LastContact}
	for _, p := range st.Peers {
		if st.Role == raftstore.Leader {
			contacts[p.ID] = p.Heard
		}
	}
	for _, s := range n.store.Servers() {
		m := peercheck.Member{ID: s.ID, RaftAddress: s.Address, Voter: !s.Nonvoter,
			InContact: clock.Since(contacts[s.ID]) < peercheck.ContactTimeout}
		if i := slices.IndexFunc(addresses, func(a ledger.Node) bool { return a.ID == s.ID }); i >= 0 {
			m.APIAddress = addresses[i].APIAddress
		}
		members = append(members, m)
	}
	return members
}

// checkPeers probes the other nodes until ctx ends. A leader also keeps its view of them current, for drains and
// readiness, and hands over if the majority disagrees with its clock.
func (n *Node) checkPeers(ctx context.Context) {
	var disagreed bool
	var lastTransfer time.Time
	n.peerChecks.Run(ctx, func(ctx context.Context) {
		v := n.peerChecks.Clock()
		switch {
		case v.Disagrees() && !disagreed:
			n.log.ErrorContext(ctx, "this node schedules and signs nothing", "why", v.Reason(), "do", v.Remedy())
		case v.Trusted && disagreed:
			n.log.InfoContext(ctx, "the clock agrees with the majority again")
		}
		disagreed = v.Disagrees()
		if n.store.State() != raftstore.Leader {
			return
		}
		n.rpc.RefreshNodes(ctx)
		if len(v.Successors) > 0 && clock.Since(lastTransfer) > clockTransferInterval {
			lastTransfer = clock.Now()
			if n.transferForClock(ctx, v.Successors) {
				lastTransfer = time.Time{}
			}
		}
	})
}

// transferForClock hands the leadership to the first successor that takes it, and reports whether one did.
func (n *Node) transferForClock(ctx context.Context, successors []string) bool {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	// A clock can be so wrong that this node refuses all certificates. Its open connections then keep the quorum, while
	// a successor that needs its vote could lead nobody.
	nodes := n.rpc.Nodes()
	if pair.LoseNodes(nodes, []string{n.config.Node}, nil).QuorumLost() {
		return false
	}
	for _, node := range nodes {
		// An unreliable node may hand the leadership back, and failovers matter more than schedules.
		if !slices.Contains(successors, node.ID) || !node.Up || node.Unreliable {
			continue
		}
		err := n.store.TransferLeadership(ctx, node.ID)
		if err == nil {
			n.log.WarnContext(ctx, "leadership handed over, because this node's clock is wrong", "to", node.ID)
			return true
		}
		n.log.WarnContext(ctx, "leadership not handed over", "to", node.ID, "error", err)
	}
	return false
}

// checkClock refuses to act by this node's wall clock unless a majority of the voters agrees with it.
func (n *Node) checkClock(ctx context.Context) *pair.Refusal {
	if v := n.peerChecks.AwaitClock(ctx); !v.Trusted {
		return apierr.NodeBehind("node "+n.config.Node+" "+v.Reason(), v.Remedy())
	}
	return nil
}
