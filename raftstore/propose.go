package raftstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// maxEntrySize is raft's suggested limit. Entries are sent sequentially, so a large one delays the rest.
const maxEntrySize = raft.SuggestedMaxDataSize

// Propose appends data to the log, waits until it is applied, and returns the result of this node's Machine. If
// ctx ends first, the outcome is unknown.
func (s *Store) Propose(ctx context.Context, data []byte) (result any, err error) {
	if len(data) > maxEntrySize {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(data), maxEntrySize)
	}
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	select {
	case <-s.closing:
		return nil, ErrClosed
	default:
	}
	if s.raft.State() != raft.Leader {
		return nil, ErrNotLeader
	}
	result, err = s.callRaft(ctx.Done(), func() (any, error) {
		future := s.raft.Apply(data, s.timing.RPC)
		if err := future.Error(); err != nil {
			return nil, proposalError(err)
		}
		return future.Response(), nil
	})
	return result, withCancelCause(ctx, err)
}

// proposalError classifies raft's errors for the proposer. The outcome is unknown unless the entry was certainly
// rejected before reaching a log. That includes a failed local write, which may still have reached the disk.
func proposalError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return ErrTooBusy
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
}

// callRaft runs a raft request on a separate goroutine, because raft's futures take no context. It returns the
// result, or a bare ErrOutcomeUnknown if cancelled is closed first. Close waits for these goroutines, because
// raft resolves every future while it runs but may abandon some at shutdown.
func (s *Store) callRaft(cancelled <-chan struct{}, request func() (any, error)) (any, error) {
	type answer struct {
		value any
		err   error
	}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, ErrClosed
	}
	answers := make(chan answer, 1)
	s.requests.Go(func() {
		value, err := request()
		answers <- answer{value, err}
	})
	s.mu.Unlock()
	select {
	case a := <-answers:
		return a.value, a.err
	case <-cancelled:
		return nil, ErrOutcomeUnknown
	}
}

// runRequest is like callRaft, for a request that returns only an error.
func (s *Store) runRequest(ctx context.Context, request func() error) error {
	_, err := s.callRaft(ctx.Done(), func() (any, error) { return nil, request() })
	return withCancelCause(ctx, err)
}

// withCancelCause adds the context's cause to the error of an abandoned request.
func withCancelCause(ctx context.Context, err error) error {
	if err == ErrOutcomeUnknown { //nolint:errorlint // the bare value is that of callRaft
		return fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return err
}
