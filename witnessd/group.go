package witnessd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// group implements rpc.Group on the node's Raft store.
type group struct{ *Node }

func (g group) Leader() string {
	leader, known := g.store.Leader()
	if !known {
		return ""
	}
	return leader.ID
}

func (g group) LeaderChanged() <-chan struct{} { return g.store.LeaderChanged() }

func (g group) Status() rpc.Status {
	st := g.store.Status()
	s := rpc.Status{
		Term: st.Term, Committed: st.Committed, Applied: st.Applied,
		DiskFree:   g.freeSpace.Load,
		CommitTime: time.Duration(g.commitLatency.Load()),
		WitnessID:  st.Group, Empty: st.Empty, CatchingUp: st.CatchingUp,
		LastCommitted: g.store.LastCommitted, Answering: g.store.Answering,
		Links: g.peerChecks.Links, CheckClock: g.checkClock,
		Describe: func(self *witnessv1.NodeStatus) {
			describeNode(self, g.backups, g.identity)
			self.Problems = describeProblems(g.problems.list())
			if names := g.machineNames.Load(); names != nil {
				self.MachineNames = *names
			}
		},
	}
	if st.Role != raftstore.Leader {
		s.LeaderHeard = elapsedSince(st.LastContact)
	}
	peers := make(map[string]raftstore.Peer)
	for _, p := range st.Peers {
		peers[p.ID] = p
	}
	for _, m := range g.store.Servers() {
		member := rpc.Member{ID: m.ID, RaftAddress: m.Address, Voter: !m.Nonvoter, Heard: -1}
		if p, ok := peers[m.ID]; ok && st.Role == raftstore.Leader {
			member.Heard = elapsedSince(p.Heard)
		}
		s.Members = append(s.Members, member)
	}
	return s
}

func (g group) Read(ctx context.Context) error { return groupError(g.store.Read(ctx)) }

// AddNode checks that the node is reachable and can read the log, advertises it, and then makes it a voter, at which
// point it serves calls. If it cannot be added, it is no longer advertised.
//
// ErrNotLeading is returned only if nothing was changed. The rpc server retries such a call on the next leader,
// which could otherwise bring back a node that was removed in between.
func (g group) AddNode(ctx context.Context, n ledger.Node) error {
	if g.store.State() != raftstore.Leader {
		return leader.ErrNotLeading
	}
	server := raftstore.Server{ID: n.ID, Address: n.RaftAddress}
	if err := g.store.Reach(ctx, server); err != nil {
		return g.addNodeError(ctx, n, err)
	}
	// A voter is not checked, because its new address may be registered before it moves there.
	if !slices.ContainsFunc(g.store.Servers(), func(m raftstore.Server) bool { return m.ID == n.ID && !m.Nonvoter }) {
		unlock, err := g.lockFormatLevel(ctx)
		if err != nil {
			return err
		}
		defer unlock()
		if err := g.checkNewNode(ctx, n); err != nil {
			return err
		}
	}
	if err := g.proposeEntry(ctx, ledger.EncodeSetNode(n)); err != nil {
		return err
	}
	err := g.store.AddServer(ctx, server)
	if err == nil {
		return nil
	}
	if g.store.State() == raftstore.Leader && !g.isRaftMember(n.ID) {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), transferTimeout)
		defer cancel()
		if failed := g.proposeEntry(undo, ledger.EncodeRemoveNode(n.ID)); failed != nil {
			g.log.WarnContext(ctx, "node is still advertised but is not a Raft member", "node", n.ID, "error", failed)
		}
	}
	err = g.addNodeError(ctx, n, err)
	if errors.Is(err, leader.ErrNotLeading) {
		return fmt.Errorf("%w: %s", leader.ErrOutcomeUnknown, err.Error())
	}
	return err
}

// checkNewNode refuses a node that cannot read the log, and an API address at which a member would answer for it.
func (g group) checkNewNode(ctx context.Context, n ledger.Node) error {
	for _, other := range g.ledger.Nodes() {
		if other.APIAddress == n.APIAddress && other.ID != n.ID && g.isRaftMember(other.ID) {
			return &pair.Refusal{Reason: apierr.ReasonGroupChange,
				Detail: n.APIAddress + " is the API address of node " + other.ID,
				Do:     "correct the address, or remove that node first"}
		}
	}
	return g.rpc.CheckFormatLevel(ctx, n)
}

// addNodeError logs why a node could not be added and converts the error for the client.
func (g group) addNodeError(ctx context.Context, n ledger.Node, err error) error {
	g.log.InfoContext(ctx, "cannot add node", "node", n.ID, "error", err)
	switch {
	case errors.Is(err, raftstore.ErrUnreachable):
		return apierr.NodeUnreachable(n.ID, n.RaftAddress)
	case errors.Is(err, raftstore.ErrOtherLog):
		return &pair.Refusal{Reason: apierr.ReasonGroupChange,
			Detail: "node " + n.ID + " has the log of another witness, or of this one before it was restored",
			Do:     "stop it, move its data directory away, start it, then retry"}
	case errors.Is(err, raftstore.ErrBehind):
		// Do not wrap the error: the client would retry on a deadline error.
		return apierr.NodeBehind(err.Error(), "find out why it is slow, then retry with a longer --timeout. If its data "+
			"directory was used before, move that away first")
	default:
		return groupError(err)
	}
}

func (g group) isRaftMember(id string) bool {
	return slices.ContainsFunc(g.store.Servers(), func(m raftstore.Server) bool { return m.ID == id })
}

// RemoveNode removes a node from Raft before the ledger, because a voter must stay advertised. A leader that is
// asked to remove itself transfers the leadership, and the next leader removes it.
func (g group) RemoveNode(ctx context.Context, id string) error {
	if g.store.State() != raftstore.Leader {
		return leader.ErrNotLeading
	}
	if id == g.config.Node {
		if err := g.store.CheckRemoval(ctx, id); err != nil {
			return groupError(err)
		}
		if err := g.Transfer(ctx, ""); err != nil {
			return err
		}
		return leader.ErrNotLeading
	}
	if err := g.store.RemoveServer(ctx, id); err != nil && !errors.Is(err, raftstore.ErrUnknownServer) {
		return groupError(err)
	} else if err != nil && !g.isAdvertised(id) {
		return &pair.Refusal{Reason: "UNKNOWN_NODE", Detail: "there is no node " + id, Do: "see witnessctl status"}
	}
	return g.proposeEntry(ctx, ledger.EncodeRemoveNode(id))
}

func (g group) isAdvertised(id string) bool {
	for _, n := range g.ledger.Nodes() {
		if n.ID == id {
			return true
		}
	}
	return false
}

func (g group) Transfer(ctx context.Context, to string) error {
	return groupError(g.store.TransferLeadership(ctx, to))
}

func (g group) Backup(ctx context.Context, w io.Writer) error { return g.store.Backup(ctx, w) }

// Record commits a ledger entry.
func (g group) Record(ctx context.Context, entry []byte) error { return g.proposeEntry(ctx, entry) }

func (g group) proposeEntry(ctx context.Context, entry []byte) error {
	result, err := g.store.Propose(ctx, entry)
	if err != nil {
		return groupError(err)
	}
	if r, ok := result.(ledger.Result); ok && r.Refusal != nil {
		return r.Refusal
	}
	return nil
}

// groupError maps raftstore errors to those that package rpc handles.
func groupError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raftstore.ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", leader.ErrOutcomeUnknown, err)
	case errors.Is(err, raftstore.ErrNotLeader):
		return fmt.Errorf("%w: %w", leader.ErrNotLeading, err)
	case errors.Is(err, raftstore.ErrBehind):
		return apierr.NodeBehind(err.Error(), "wait until witnessctl status shows it caught up")
	case errors.Is(err, raftstore.ErrNoQuorum):
		return apierr.QuorumAtRisk(err.Error())
	case errors.Is(err, raftstore.ErrUnreachable):
		return apierr.SuccessorUnreachable(err.Error())
	case errors.Is(err, raftstore.ErrTooBusy):
		return fmt.Errorf("%w: %w", leader.ErrBusy, err)
	default:
		return err
	}
}

// elapsedSince returns the time since t, or a negative duration if t is zero.
func elapsedSince(t time.Time) time.Duration {
	if t.IsZero() {
		return -1
	}
	return clock.Since(t)
}
