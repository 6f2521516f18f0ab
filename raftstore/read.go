package raftstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// ReadIndex returns an index for a linearizable read: a node that has applied it (WaitApplied) reflects every
// entry acknowledged before this call. It writes no log entry; it reads the commit index and then confirms
// leadership.
func (s *Store) ReadIndex(ctx context.Context) (uint64, error) {
	// A leader does not know the full commit index until a barrier of its term is applied.
	term := s.leadingTerm()
	if term == 0 {
		return 0, ErrNotLeader
	}
	index, err := s.lastMachineIndex(s.raft.CommitIndex())
	if err != nil {
		return 0, err
	}
	if err := s.WaitConfirmed(ctx, term, s.Mark()); err != nil {
		return 0, err
	}
	return index, nil
}

// Read waits until the local state includes every entry acknowledged before this call. It works only on the
// leader.
func (s *Store) Read(ctx context.Context) error {
	index, err := s.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return s.WaitApplied(ctx, index)
}

// lastMachineIndex returns the index of the last state machine entry at or before the given index. Barriers and
// membership changes never reach the machine, so waiting for one would block forever.
func (s *Store) lastMachineIndex(committed uint64) (uint64, error) {
	applied := s.fsm.applied.Load()
	for index := committed; index > applied; index-- {
		var entry raft.Log
		if err := s.log.GetLog(index, &entry); errors.Is(err, raft.ErrLogNotFound) {
			break // compacted entries are in a snapshot, so they were applied
		} else if err != nil {
			return 0, fmt.Errorf("read the log at %d: %w", index, err)
		}
		if entry.Type == raft.LogCommand {
			return index, nil
		}
	}
	return applied, nil
}
