package raftstore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// A node that lags beyond the retained log gets a snapshot while proposals continue. The resulting gap in its log
// must not count as corruption on restart.
func TestCatchUpBySnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		first := []raftstore.Server{testServer("a"), testServer("b"), testServer("c")}
		for _, s := range first {
			g.addNode(s.ID, func(o *raftstore.Options) {
				o.Dir, o.Bootstrap, o.TrailingLogs = t.TempDir(), first, 5
			})
		}
		l := g.awaitLeader()
		f := g.followersOf(l)[0]
		flow := startFlow(g, l)
		for range 2 {
			flow.awaitEntries(20)
			g.stopNode(f.id)
			flow.awaitEntries(20)
			if err := l.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
			g.startNode(f.id)
			flow.awaitEntries(20)
		}
		flow.stop()
		g.stopNode(f.id)
		g.startNode(f.id)
		g.awaitSettled(flow.accepted, g.nodes["a"], g.nodes["b"], g.nodes["c"])
		g.noFaults()
	})
}

// proposer proposes entries sequentially on a leader that is never stopped, so that every outcome is known.
type proposer struct {
	g        *group
	cancel   context.CancelFunc
	ended    sync.WaitGroup
	mu       sync.Mutex
	accepted []string
}

func startFlow(g *group, leader *node) *proposer {
	ctx, cancel := context.WithCancel(g.t.Context())
	f := &proposer{g: g, cancel: cancel}
	f.ended.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			entry := fmt.Sprint("entry ", n)
			if _, err := leader.Propose(g.t.Context(), []byte(entry)); err != nil {
				g.t.Errorf("propose %s: %v", entry, err)
				return
			}
			f.mu.Lock()
			f.accepted = append(f.accepted, entry)
			f.mu.Unlock()
			time.Sleep(time.Millisecond)
		}
	})
	return f
}

// awaitEntries waits until the given number of further entries has been accepted.
func (f *proposer) awaitEntries(n int) {
	f.g.t.Helper()
	f.mu.Lock()
	want := len(f.accepted) + n
	f.mu.Unlock()
	f.g.waitUntil(func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.accepted) >= want
	}, func() string { return "proposals have stalled" })
}

func (f *proposer) stop() {
	f.cancel()
	f.ended.Wait()
}
