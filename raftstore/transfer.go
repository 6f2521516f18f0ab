package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// Raft blocks all proposals during a leadership transfer. In raft v1.8.0, a transfer to a lagging node in
// replication backoff (up to ten seconds) times out, and the next attempt blocks the leader until the backoff
// ends. So a transfer starts only once it can succeed, and proposals continue until then.

// maxEntryLag is how many entries may be in flight to an up-to-date node. A node that lags more is refused
// immediately.
const maxEntryLag = 64

// TransferLeadership transfers leadership to the named node or, if to is empty, to the most up-to-date one. It
// returns once this node has stepped down. On error this node still leads: ErrBehind, within an election timeout,
// means that the target lags or is unreachable, and ErrUnreachable that only its API is unreachable.
func (s *Store) TransferLeadership(ctx context.Context, to string) error {
	if s.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	candidates, err := s.transferCandidates(to)
	if err != nil {
		return err
	}
	target, err := s.chooseSuccessor(ctx, candidates)
	if err != nil {
		return err
	}
	err = s.runRequest(ctx, func() error { return s.raft.LeadershipTransferToServer(target.ID, target.Address).Error() })
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		// Raft's main goroutine accepts one transfer at a time, and another one is already queued.
		return ErrTransferring
	case err != nil:
		return fmt.Errorf("hand over the leadership: %w", err)
	}
	return nil
}

// chooseSuccessor returns the most up-to-date candidate whose API is reachable, because agents must reach the
// leader.
func (s *Store) chooseSuccessor(ctx context.Context, candidates []raft.Server) (raft.Server, error) {
	for {
		target, err := s.mostCurrent(ctx, candidates)
		if err != nil {
			return target, err
		}
		if err = s.reachAPI(ctx, string(target.ID)); err == nil {
			return target, nil
		}
		candidates = slices.DeleteFunc(candidates, func(c raft.Server) bool { return c.ID == target.ID })
		if len(candidates) == 0 {
			// Do not wrap the check's deadline error, which would be mistaken for the caller's.
			return target, fmt.Errorf("the API of node %s %w: %s", target.ID, ErrUnreachable, err.Error())
		}
	}
}

// transferCandidates returns the possible targets of a leadership transfer.
func (s *Store) transferCandidates(to string) ([]raft.Server, error) {
	if to == "" {
		all := slices.DeleteFunc(slices.Clone(s.latestConfiguration().Servers), func(m raft.Server) bool {
			return m.ID == s.id || m.Suffrage != raft.Voter
		})
		if len(all) == 0 {
			return nil, errors.New("there is no other voting node")
		}
		return all, nil
	}
	target, err := s.findServer(to)
	switch {
	case err != nil:
		return nil, err
	case target.Nonvoter:
		return nil, fmt.Errorf("node %s has no vote and cannot lead", to)
	case to == string(s.id):
		return nil, fmt.Errorf("node %s is already the leader", to)
	}
	return []raft.Server{target.toRaft()}, nil
}

// mostCurrent returns the candidate with the longest log among those that have all current entries and answer a
// message sent after this call. It returns their lag as an error after an election timeout, or at once if all are
// far behind.
func (s *Store) mostCurrent(ctx context.Context, candidates []raft.Server) (raft.Server, error) {
	term := s.raft.CurrentTerm()
	last := s.raft.LastIndex()
	mark := s.Mark()
	bounded, cancel := context.WithTimeout(ctx, s.timing.Election)
	defer cancel()
	for {
		changed := s.confirm.changed.nextSignal()
		var best raft.Server
		most := uint64(0)
		hopeless := true
		for _, c := range candidates {
			a := s.confirm.acceptanceOf(c.ID, term)
			if a.send > mark && a.match >= last && a.match > most {
				best = c
				most = a.match
			}
			// A node's position is unknown until it has accepted an entry of this term.
			hopeless = hopeless && a.match > 0 && a.match+maxEntryLag < last
		}
		switch {
		case s.raft.State() != raft.Leader || s.raft.CurrentTerm() != term:
			return best, ErrNotLeader
		case most > 0:
			return best, nil
		case hopeless:
			return best, s.allBehind(candidates, term, last)
		}
		select {
		case <-changed:
		case <-bounded.Done():
			if ctx.Err() != nil {
				return best, context.Cause(ctx)
			}
			return best, s.allBehind(candidates, term, last)
		case <-s.closing:
			return best, ErrClosed
		}
	}
}

func (s *Store) allBehind(candidates []raft.Server, term, last uint64) error {
	err := s.lagError(candidates[0].ID, term, last)
	for _, c := range candidates[1:] {
		err = fmt.Errorf("%w, %w", err, s.lagError(c.ID, term, last))
	}
	return err
}

// lagError describes how far a node is behind the entry at last.
func (s *Store) lagError(id raft.ServerID, term, last uint64) error {
	match := s.confirm.acceptanceOf(id, term).match
	switch {
	case match == 0:
		return fmt.Errorf("%s has accepted no entry from this leader yet and may be far %w", id, ErrBehind)
	case match >= last:
		return fmt.Errorf("%s does not answer and may be %w", id, ErrBehind)
	case last-match == 1:
		return fmt.Errorf("%s is 1 entry %w", id, ErrBehind)
	default:
		return fmt.Errorf("%s is %d entries %w", id, last-match, ErrBehind)
	}
}
