package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leadership is one period in which this node leads. It begins when raft announces it, but counts for Lead,
// Confirmed and ReadIndex only after a barrier of its term has been applied.
type leadership struct {
	done chan struct{} // closed when raft announces its end, or the next one
	term uint64        // zero until the barrier is applied. Guarded by Store.mu
}

// watchLeadership is the only reader of raft's LeaderCh, and never calls raft: the channel has one slot, for
// the newest value, so a slow reader misses changes. It may deliver true twice: lost and won again between
// two reads. Runs until Close.
func (s *Store) watchLeadership(news <-chan bool) {
	var entering sync.WaitGroup
	defer entering.Wait()
	for {
		select {
		case leads := <-news:
			s.endLeading()
			if leads {
				r := s.beginLeading()
				entering.Go(func() { s.applyBarrier(r) })
			}
		case <-s.closing:
			s.endLeading()
			return
		}
	}
}

func (s *Store) beginLeading() *leadership {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leadership = &leadership{done: make(chan struct{})}
	return s.leadership
}

func (s *Store) endLeading() {
	s.mu.Lock()
	if s.leadership != nil {
		close(s.leadership.done)
		s.leadership = nil
	}
	s.mu.Unlock()
	s.leaderships.wakeAll()
	s.confirm.changed.wakeAll()
}

// applyBarrier applies a barrier and then activates the leadership. Raft announces a leader before its state has
// caught up. During a leadership transfer that later fails, it rejects barriers without announcing anything.
func (s *Store) applyBarrier(r *leadership) {
	for {
		// Terms only rise, so if the term is the same before and after the barrier, the barrier belongs to it.
		term := s.raft.CurrentTerm()
		_, err := s.callRaft(r.done, func() (any, error) {
			return nil, s.raft.Barrier(s.timing.RPC).Error()
		})
		if err == nil && s.raft.State() == raft.Leader && s.raft.CurrentTerm() == term {
			s.mu.Lock()
			r.term = term
			s.mu.Unlock()
			s.leaderships.wakeAll()
			s.confirm.changed.wakeAll()
			return
		}
		select {
		case <-time.After(s.timing.Commit):
		case <-r.done:
			return
		}
	}
}

// leadingTerm returns the term that this node leads and has applied a barrier of, or zero.
func (s *Store) leadingTerm() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leadership == nil {
		return 0
	}
	return s.leadership.term
}

// Lead runs work for each term that this node leads, until ctx ends or the store is closed, and returns the
// reason. work starts after a barrier of its term is applied, so the machine includes all entries acknowledged by
// former leaders. Its context is canceled when leadership is lost. This node may notice that late: use Confirmed
// before responding as the leader.
//
// Calls of work never overlap, however long one takes, and work is not restarted within a term. Call Lead once.
func (s *Store) Lead(ctx context.Context, work func(ctx context.Context, term uint64)) error {
	var last *leadership
	for {
		r, term, err := s.nextLeadership(ctx, last)
		if err != nil {
			return err
		}
		last = r
		runWhileLeading(ctx, r, func(ctx context.Context) { work(ctx, term) })
	}
}

func (s *Store) nextLeadership(ctx context.Context, last *leadership) (*leadership, uint64, error) {
	for {
		changed := s.leaderships.nextSignal()
		s.mu.Lock()
		r := s.leadership
		term := uint64(0)
		if r != nil {
			term = r.term
		}
		s.mu.Unlock()
		if ctx.Err() != nil {
			return nil, 0, context.Cause(ctx)
		}
		if term != 0 && r != last {
			return r, term, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-s.closing:
			return nil, 0, ErrClosed
		}
	}
}

// runWhileLeading runs work with a context that is canceled when leadership is lost, and waits for it.
func runWhileLeading(ctx context.Context, r *leadership, work func(context.Context)) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case <-r.done:
			cancel(ErrNotLeader)
		case <-ctx.Done():
		}
	})
	work(ctx)
	cancel(nil)
	watch.Wait()
}
