package raftstore_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// leadRecorder runs Lead on a node, records the terms, and fails the test if two overlap.
type leadRecorder struct {
	t *testing.T

	mu     sync.Mutex
	terms  []uint64
	busy   bool
	linger time.Duration // how long a term's work takes to return after cancellation
	ended  chan error
}

func startLead(t *testing.T, n *node, work func(ctx context.Context, term uint64)) *leadRecorder {
	o := &leadRecorder{t: t, ended: make(chan error, 1)}
	gone := make(chan struct{})
	t.Cleanup(func() { <-gone })
	go func() {
		defer close(gone)
		o.ended <- n.Lead(t.Context(), func(ctx context.Context, term uint64) {
			o.beginTerm(term)
			if work != nil {
				work(ctx, term)
			}
			<-ctx.Done()
			time.Sleep(o.pause())
			o.endTerm()
		})
	}()
	return o
}

func (o *leadRecorder) beginTerm(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.busy {
		o.t.Error("two terms at once")
	}
	if len(o.terms) > 0 && o.terms[len(o.terms)-1] >= term {
		o.t.Errorf("served term %d after %v", term, o.terms)
	}
	o.busy = true
	o.terms = append(o.terms, term)
}

func (o *leadRecorder) endTerm() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.busy = false
}

func (o *leadRecorder) pause() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.linger
}

func (o *leadRecorder) heldTerms() []uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.terms)
}

// A new leader sees every acknowledged entry, and is confirmed in its own term.
func TestLeadBeginsAfterBarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		var mu sync.Mutex
		var accepted []string
		took := make(chan *node, 10)
		for _, n := range g.nodes {
			startLead(t, n, func(_ context.Context, term uint64) {
				mu.Lock()
				defer mu.Unlock()
				if got := n.machine.read(); !slices.Equal(got, accepted) {
					t.Errorf("%s begins its term with %d entries of %d", n.id, len(got), len(accepted))
				}
				if now := n.CurrentTerm(); now != term {
					t.Errorf("served term %d in term %d", term, now)
				}
				if _, leading := n.Confirmed(term); !leading {
					t.Errorf("served term %d on a node that does not lead", term)
				}
				took <- n
			})
		}
		for range 5 {
			l := <-took
			mu.Lock()
			for _, e := range numberedEntries(50) {
				g.propose(l, e)
				accepted = append(accepted, e)
			}
			mu.Unlock()
			g.network.Isolate(l.id)
			next := <-took
			g.network.HealAll()
			time.Sleep(time.Second)
			took <- next
		}
	})
}

// A term's work is canceled and awaited, even if its node is reelected first.
func TestLeadWaitsForPreviousTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		o := startLead(t, l, nil)
		synctest.Wait()
		o.mu.Lock()
		o.linger = 20 * time.Second
		o.mu.Unlock()
		for range 3 {
			if err := l.TransferLeadership(t.Context(), ""); err != nil {
				t.Fatal(err)
			}
			if err := g.awaitLeader().TransferLeadership(t.Context(), l.id); err != nil {
				t.Fatal(err)
			}
			g.awaitLeader()
		}
		if got := o.heldTerms(); len(got) != 1 {
			t.Fatalf("served terms %v, want still one", got)
		}
		time.Sleep(20 * time.Second)
		got := o.heldTerms()
		if len(got) != 2 || got[1] != l.CurrentTerm() {
			t.Fatalf("served terms %v, want the first and that of term %d", got, l.CurrentTerm())
		}
	})
}

func TestLeadEnds(t *testing.T) {
	t.Run("with its context", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, "a")
			l := g.awaitLeader()
			ctx, cancel := context.WithCancel(t.Context())
			var over context.Context
			ended := make(chan error)
			go func() {
				ended <- l.Lead(ctx, func(ctx context.Context, _ uint64) { over = ctx; <-ctx.Done() })
			}()
			synctest.Wait()
			cancel()
			wantError(t, <-ended, context.Canceled)
			wantError(t, over.Err(), context.Canceled)
		})
	})
	t.Run("with the store", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, "a")
			l := g.awaitLeader()
			o := startLead(t, l, nil)
			synctest.Wait()
			g.stopNode("a")
			wantError(t, <-o.ended, raftstore.ErrClosed)
			if got := o.heldTerms(); len(got) != 1 {
				t.Fatalf("served terms %v, want one", got)
			}
		})
	})
}

// After a failed leadership transfer, the node keeps leading.
func TestTransferThatFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		o := startLead(t, l, nil)
		f := g.followersOf(l)[0]
		g.cutLinks(f, l)
		if err := l.TransferLeadership(t.Context(), f.id); err == nil {
			t.Fatal("handed over to a node that cannot be reached")
		}
		time.Sleep(time.Second)
		g.propose(g.awaitLeader(f.id), "x")
		if got := o.heldTerms(); len(got) == 0 {
			t.Fatal("no leader")
		}
	})
}
