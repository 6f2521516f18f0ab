package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// ErrNoQuorum means that the reachable voters would not be a majority after a change; nothing was changed. Raft
// uses a new configuration as soon as it is in the log, so such a change could be neither committed nor undone.
var ErrNoQuorum = errors.New("the witness would lose its quorum")

func majority(voters int) int { return voters/2 + 1 }

func voterIDs(members []Server) []string {
	var ids []string
	for _, m := range members {
		if !m.Nonvoter {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Answering returns the members that accept a message of this leader sent after the call, and the leader itself. It
// waits at most one RPC timeout, and not for members whose last message failed. It is nil if this node does not lead.
func (s *Store) Answering(ctx context.Context) []string {
	answering, _ := s.awaitAnswers(ctx, func(answering []string) bool { // nil on error
		return !slices.ContainsFunc(s.Servers(), func(m Server) bool {
			return !slices.Contains(answering, m.ID) && !s.peers.lastContact(raft.ServerID(m.ID)).lost
		})
	})
	return answering
}

// awaitAnswers collects responding members until there are enough, for at most one RPC timeout.
func (s *Store) awaitAnswers(ctx context.Context, enough func(answering []string) bool) ([]string, error) {
	term := s.raft.CurrentTerm()
	mark := s.Mark()
	wait, cancel := context.WithTimeout(ctx, s.timing.RPC)
	defer cancel()
	for {
		changed := s.ConfirmChanged()
		answering := []string{string(s.id)}
		for _, m := range s.withoutSelf(s.Servers()) {
			if s.confirm.acceptanceOf(raft.ServerID(m.ID), term).send > mark {
				answering = append(answering, m.ID)
			}
		}
		switch {
		case s.raft.State() != raft.Leader || s.raft.CurrentTerm() != term:
			return nil, ErrNotLeader
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case enough(answering), wait.Err() != nil:
			return answering, nil
		}
		select {
		case <-changed:
		case <-wait.Done():
		case <-s.closing:
			return nil, ErrClosed
		}
	}
}

// checkQuorum returns ErrNoQuorum unless a majority of voters is reachable and up to date; a voter that lags far
// behind would delay every commit. The node named absent does not count, because it is unreachable at its new
// address. The node named present counts, because it has responded at its new address.
func (s *Store) checkQuorum(ctx context.Context, voters []string, present, absent string) error {
	term := s.raft.CurrentTerm()
	committed := s.raft.CommitIndex()
	silent := func(answering []string) []string {
		return slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
			current := id == string(s.id) || s.keepsUp(raft.ServerID(id), term, committed)
			return id == present || (id != absent && current && slices.Contains(answering, id))
		})
	}
	needed := majority(len(voters))
	enough := func(answering []string) bool { return len(voters)-len(silent(answering)) >= needed }
	answering, err := s.awaitAnswers(ctx, enough)
	if err != nil || enough(answering) {
		return err
	}
	missing := silent(answering)
	return fmt.Errorf("%w: %d of %d voting nodes would answer, and %d are needed; not answering or far behind: %s",
		ErrNoQuorum, len(voters)-len(missing), len(voters), needed, strings.Join(missing, ", "))
}

// CheckRemoval returns ErrNoQuorum if the group would lose quorum without the member. It changes nothing.
func (s *Store) CheckRemoval(ctx context.Context, id string) error {
	voters := voterIDs(s.Servers())
	if !slices.Contains(voters, id) {
		return nil
	}
	if len(voters) == 1 {
		return fmt.Errorf("%w: %s is its only voting node", ErrNoQuorum, id)
	}
	return s.checkQuorum(ctx, slices.DeleteFunc(voters, func(voter string) bool { return voter == id }), "", "")
}

// lockMembers excludes other changes of the members. Two removals that are each safe may not be safe together.
func (s *Store) lockMembers(ctx context.Context) (unlock func(), err error) {
	select {
	case s.changing <- struct{}{}:
		return func() { <-s.changing }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-s.closing:
		return nil, ErrClosed
	}
}
