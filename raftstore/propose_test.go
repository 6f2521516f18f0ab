package raftstore_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

func TestProposeReachesEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		entries := numberedEntries(100)
		for i, e := range entries {
			if got, err := l.Propose(t.Context(), []byte(e)); err != nil || got != i+1 {
				t.Fatalf("propose: %v, %v, want %d", got, err, i+1)
			}
		}
		g.awaitSettled(entries, l, g.followersOf(l)[0], g.followersOf(l)[1])
		g.noFaults()
	})
}

func TestProposeRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		f := g.followersOf(l)[0]

		_, err := f.Propose(t.Context(), []byte("x"))
		wantError(t, err, raftstore.ErrNotLeader)
		_, err = l.Propose(t.Context(), make([]byte, 1<<20))
		wantError(t, err, raftstore.ErrTooLarge)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = l.Propose(ctx, []byte("x"))
		wantError(t, err, context.Canceled)
		if errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Fatalf("it was not proposed at all, and the error is %v", err)
		}

		g.stopNode(f.id)
		_, err = f.Propose(t.Context(), []byte("x"))
		wantError(t, err, raftstore.ErrClosed)
		g.awaitSettled(nil, l, g.followersOf(l)[1])
	})
}

// An entry in a partitioned leader's log must not be reported as rejected, because it could still have been
// committed.
func TestProposeOutcomeUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		old := g.awaitLeader()
		g.network.Isolate(old.id)
		_, err := old.Propose(t.Context(), []byte("lost"))
		wantError(t, err, raftstore.ErrOutcomeUnknown)

		l := g.awaitLeader(old.id)
		g.propose(l, "kept")
		g.network.HealAll()
		g.awaitSettled([]string{"kept"}, old, l)
		g.noFaults()
	})
}

func TestProposeGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		g.network.Isolate(l.id)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := l.Propose(ctx, []byte("x"))
		wantError(t, err, raftstore.ErrOutcomeUnknown)
		wantError(t, err, context.DeadlineExceeded)
	})
}

// After a failed local write, the outcome is unknown.
func TestProposeOnFailingDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		l.disk.FailWrites(errors.New("no space"))
		_, err := l.Propose(t.Context(), []byte("x"))
		wantError(t, err, raftstore.ErrOutcomeUnknown)
		l.disk.FailWrites(nil)
		g.propose(g.awaitLeader(), "y")
	})
}

func TestProposeConcurrently(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		entries := numberedEntries(2000)
		var all sync.WaitGroup
		for _, e := range entries {
			all.Go(func() { g.propose(l, e) })
		}
		all.Wait()
		got := l.machine.read()
		slices.Sort(got)
		slices.Sort(entries)
		if !slices.Equal(got, entries) {
			t.Fatalf("%d entries, want %d", len(got), len(entries))
		}
	})
}

// Close completes all pending calls and leaks no goroutine, which would block the synctest bubble.
func TestCloseWhileBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		g.network.Isolate(l.id)
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				_, err := l.Propose(t.Context(), []byte("x"))
				if err == nil {
					t.Error("accepted without a quorum")
				}
			})
			all.Go(func() {
				if err := l.WaitConfirmed(t.Context(), l.CurrentTerm(), l.Mark()); err == nil {
					t.Error("confirmed without a quorum")
				}
			})
		}
		synctest.Wait()
		g.stopNode(l.id)
		all.Wait()
	})
}
