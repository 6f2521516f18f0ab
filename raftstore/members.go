package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Server is a member of the group.
type Server struct {
	ID       string
	Address  string // as the other nodes dial it
	Nonvoter bool   // receives entries and has no vote: it is being added
}

func (s Server) toRaft() raft.Server {
	suffrage := raft.Voter
	if s.Nonvoter {
		suffrage = raft.Nonvoter
	}
	return raft.Server{ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Address), Suffrage: suffrage}
}

func fromRaft(s raft.Server) Server {
	return Server{ID: string(s.ID), Address: string(s.Address), Nonvoter: s.Suffrage != raft.Voter}
}

// latestConfiguration returns the newest configuration in this node's log, committed or not. Raft computes
// quorums from it.
func (s *Store) latestConfiguration() raft.Configuration {
	// This future is already resolved.
	future := s.raft.GetConfiguration()
	if future.Error() != nil {
		return raft.Configuration{}
	}
	return future.Configuration()
}

// Servers returns the members of the group as this node knows them.
func (s *Store) Servers() []Server {
	var all []Server
	for _, m := range s.latestConfiguration().Servers {
		all = append(all, fromRaft(m))
	}
	return all
}

func (s *Store) findServer(id string) (Server, error) {
	all := s.Servers()
	i := slices.IndexFunc(all, func(m Server) bool { return m.ID == id })
	if i < 0 {
		return Server{}, fmt.Errorf("%w: %s", ErrUnknownServer, id)
	}
	return all[i], nil
}

// Errors of membership changes, for errors.Is.
var (
	// ErrBehind means that a node lacks entries, or that its position is unknown. Its text goes last in a message.
	ErrBehind = errors.New("behind")

	// ErrUnreachable means that a node that was to be added, or to lead, does not answer; nothing was changed.
	ErrUnreachable = errors.New("does not answer")

	// ErrOtherLog means that a node that was to be added has the log of another group; nothing was changed.
	ErrOtherLog = errors.New("has the log of another group")

	// ErrTransferring means that this node is handing over its leadership already.
	ErrTransferring = errors.New("a leadership transfer is already in progress")

	// ErrRemoved means that the node was removed while it was being added.
	ErrRemoved = errors.New("it was removed while it was being added")
)

// Reach checks, without changing anything, whether AddServer may be called: a new node must answer, and belong to no
// other group. A voter need not answer, because its new address may be announced before it runs there; the other
// voters must then be a majority (ErrNoQuorum).
func (s *Store) Reach(ctx context.Context, add Server) error {
	_, err := s.checkAddition(ctx, add)
	return err
}

// checkAddition implements Reach. The report is zero for an unreachable voter.
func (s *Store) checkAddition(ctx context.Context, add Server) (report, error) {
	members := s.Servers()
	for _, m := range members {
		if m.Address == add.Address && m.ID != add.ID {
			return report{}, fmt.Errorf("%s is the address of node %s: correct the address, or remove that node first",
				add.Address, m.ID)
		}
	}
	known, unknown := s.findServer(add.ID)
	voter := unknown == nil && !known.Nonvoter
	r, err := s.network.probe(ctx, add)
	switch {
	case err != nil && (!voter || errors.Is(err, errWrongNode)):
		return r, fmt.Errorf("node %s %w at %s: %w", add.ID, ErrUnreachable, add.Address, err)
	case err == nil && s.otherGroup(r, unknown == nil):
		return r, fmt.Errorf("node %s %w", add.ID, ErrOtherLog)
	case !voter || known.Address == add.Address:
		return r, nil
	case err == nil && r.mayVote():
		return r, s.checkQuorum(ctx, voterIDs(members), add.ID, "")
	default:
		return r, s.checkQuorum(ctx, voterIDs(members), "", add.ID)
	}
}

// maxTermLag is how many terms a member can lag. A node that lags more belonged to the group from before a
// restore. See newGroupTerm.
const maxTermLag = 1000

// otherGroup reports whether a node holds the log of another group. Where an identity is missing, terms are compared.
func (s *Store) otherGroup(r report, member bool) bool {
	ours := s.identity.get().Group
	theirs := r.Group
	term := s.raft.CurrentTerm()
	switch {
	case ours != "" && theirs != "":
		return ours != theirs
	case r.term > 0 && r.term+maxTermLag < term:
		return true
	case member, r.Empty, r.isBlank(), r.catchingUp() && theirs == "":
		return false
	default:
		return r.term > term || (!r.oldRelease() && ours != theirs)
	}
}

// AddServer adds a node that was started with an empty directory, or changes a member's address. A new node
// catches up as a nonvoter first, because an empty voter would raise the quorum without helping to reach it. If
// it has not caught up shortly before ctx ends, it is removed again.
//
// Only the leader can add a node. ErrNotLeader always means that nothing was changed, even if leadership is lost
// during the call, so a retry cannot bring back a node that was removed since.
func (s *Store) AddServer(ctx context.Context, add Server) error {
	if s.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	defer s.beginAdding(raft.ServerID(add.ID))()
	r, member, index, err := s.setMember(ctx, add)
	if err != nil {
		return s.undoAddition(ctx, add.ID, member, err)
	}
	if known, err := s.findServer(add.ID); err == nil && !known.Nonvoter && !r.Empty {
		s.awaitAllMembers(ctx, index)
		return nil
	}
	working, cancel := s.reserveUndoTime(ctx)
	defer cancel()
	if err := s.catchUpAndPromote(working, add, r, index); err != nil {
		return s.undoAddition(ctx, add.ID, member, asOutcomeUnknown(err))
	}
	return nil
}

// setMember adds a node as a nonvoter, or changes a member's address and leaves its vote. It returns the node's report,
// whether it was a member before, and the index of the change.
func (s *Store) setMember(ctx context.Context, add Server) (r report, member bool, index uint64, err error) {
	unlock, err := s.lockMembers(ctx)
	if err != nil {
		return r, true, 0, err
	}
	defer unlock()
	_, unknown := s.findServer(add.ID)
	member = unknown == nil
	if r, err = s.checkAddition(ctx, add); err != nil {
		return r, member, 0, err
	}
	id := raft.ServerID(add.ID)
	if r.Empty && !member {
		s.network.admitted.add(id, r.Directory, s.raft.CurrentTerm())
	}
	index, err = s.changeMembers(ctx, func() raft.IndexFuture {
		return s.raft.AddNonvoter(id, raft.ServerAddress(add.Address), 0, s.timing.RPC)
	})
	if err != nil {
		err = fmt.Errorf("add node %s: %w", add.ID, err)
	}
	return r, member, index, err
}

// beginAdding makes Supervise skip a node until the returned function is called.
func (s *Store) beginAdding(id raft.ServerID) (end func()) {
	count := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.adding[id] += n
		if s.adding[id] == 0 {
			delete(s.adding, id)
		}
	}
	count(1)
	return func() { count(-1) }
}

func (s *Store) isBeingAdded(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.adding[id] > 0
}

// reserveUndoTime returns a context that expires before ctx, leaving time to undo a failed addition and report it.
func (s *Store) reserveUndoTime(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, limited := ctx.Deadline()
	if !limited {
		return context.WithCancel(ctx)
	}
	room := min(3*s.timing.RPC, deadline.Sub(clock.Now())/2)
	return context.WithDeadline(ctx, deadline.Add(-room))
}

// catchUpAndPromote waits until a member has the entry at index, and makes it a voter if requested.
func (s *Store) catchUpAndPromote(ctx context.Context, add Server, r report, index uint64) error {
	id := raft.ServerID(add.ID)
	term := s.raft.CurrentTerm()
	if r.Empty {
		if err := s.readmitMember(ctx, id, r.Directory); err != nil {
			return fmt.Errorf("admit node %s: %w", add.ID, err)
		}
	}
	if err := s.awaitCatchUp(ctx, id, index); err != nil {
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", s.lagError(id, term, index), err)
		}
		return fmt.Errorf("node %s has not caught up: %w", add.ID, err)
	}
	if add.Nonvoter {
		return nil
	}
	return s.promoteNonvoter(ctx, add)
}

// promoteNonvoter gives a vote to a nonvoter that has caught up.
func (s *Store) promoteNonvoter(ctx context.Context, node Server) error {
	index, err := s.addVoter(ctx, node.ID)
	if err != nil {
		return fmt.Errorf("give node %s a vote: %w", node.ID, err)
	}
	s.peers.log.InfoContext(ctx, "node has caught up and has a vote", "node", node.ID)
	s.awaitAllMembers(ctx, index)
	return nil
}

func (s *Store) addVoter(ctx context.Context, id string) (index uint64, err error) {
	unlock, err := s.lockMembers(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	known, err := s.findServer(id)
	if err != nil {
		return 0, ErrRemoved
	}
	if known.Nonvoter {
		if err := s.checkQuorum(ctx, append(voterIDs(s.Servers()), id), "", ""); err != nil {
			return 0, err
		}
	}
	return s.changeMembers(ctx, func() raft.IndexFuture {
		return s.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(known.Address), 0, s.timing.RPC)
	})
}

// asOutcomeUnknown converts errors that promise "nothing was changed", for use after a change.
func asOutcomeUnknown(err error) error {
	if errors.Is(err, ErrNotLeader) || errors.Is(err, ErrTooBusy) {
		return fmt.Errorf("%w: %s", ErrOutcomeUnknown, err.Error()) // keep the text, but do not wrap
	}
	return err
}

// undoAddition removes a node that could not be added, unless it was already a member, and returns the cause of
// the failure. It runs even if ctx is canceled, because nothing else would clean up.
func (s *Store) undoAddition(ctx context.Context, id string, wasMember bool, why error) error {
	known, err := s.findServer(id)
	if wasMember || err != nil || !known.Nonvoter || s.raft.State() != raft.Leader {
		return why
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*s.timing.RPC)
	defer cancel()
	if err := s.RemoveServer(undo, id); err != nil {
		return fmt.Errorf("%w; it is still a member, without a vote: %s", why, err.Error())
	}
	if !errors.Is(why, ErrBehind) {
		return why
	}
	return fmt.Errorf("%w; it was removed again", why)
}

// awaitAllMembers waits up to one RPC timeout until every member has the entry at index. In raft v1.8.0 a member
// refuses to vote for a node that it does not yet know as a voter. If the leader of three nodes failed now, the
// other two could not elect a new one (seen in TestAddServer).
func (s *Store) awaitAllMembers(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, s.timing.RPC)
	defer cancel()
	for _, m := range s.latestConfiguration().Servers {
		if m.ID != s.id && s.awaitCatchUp(ctx, m.ID, index) != nil {
			return
		}
	}
}

// awaitCatchUp waits until the member's log has the entry at index.
func (s *Store) awaitCatchUp(ctx context.Context, id raft.ServerID, index uint64) error {
	term := s.raft.CurrentTerm()
	for {
		changed := s.confirm.changed.nextSignal()
		switch {
		case s.confirm.acceptanceOf(id, term).match >= index:
			return nil
		case s.raft.State() != raft.Leader || s.raft.CurrentTerm() != term:
			return ErrNotLeader
		}
		if _, err := s.findServer(string(id)); err != nil {
			return ErrRemoved
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.closing:
			return ErrClosed
		}
	}
}

// RemoveServer removes a node from the group, even if the node no longer exists. A leader that removes itself
// steps down. It works only on the leader, and only if a quorum remains (ErrNoQuorum).
func (s *Store) RemoveServer(ctx context.Context, id string) error {
	unlock, err := s.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := s.findServer(id); err != nil {
		return err
	}
	if err := s.CheckRemoval(ctx, id); err != nil {
		return err
	}
	_, err = s.changeMembers(ctx, func() raft.IndexFuture {
		return s.raft.RemoveServer(raft.ServerID(id), 0, s.timing.RPC)
	})
	if err != nil {
		return fmt.Errorf("remove node %s: %w", id, err)
	}
	return nil
}

// changeMembers requests a membership change, waits until it is committed, and returns its log index.
func (s *Store) changeMembers(ctx context.Context, request func() raft.IndexFuture) (index uint64, err error) {
	if s.raft.State() != raft.Leader {
		return 0, ErrNotLeader
	}
	done, err := s.callRaft(ctx.Done(), func() (any, error) {
		future := request()
		err := future.Error()
		switch {
		case err == nil:
			return future.Index(), nil
		case errors.Is(err, raft.ErrNotLeader),
			errors.Is(err, raft.ErrLeadershipLost),
			errors.Is(err, raft.ErrEnqueueTimeout),
			errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return nil, proposalError(err)
		}
		return nil, err // raft rejected the change with a reason
	})
	if err != nil {
		return 0, withCancelCause(ctx, err)
	}
	return done.(uint64), nil
}
