package raftstore_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

func TestChangesThatWouldLoseTheQuorum(t *testing.T) {
	for name, lose := range map[string]func(g *group, id string){
		"stopped": (*group).stopNode,
		"cut off": func(g *group, id string) { g.network.Isolate(id) },
		"far behind": func(g *group, id string) { // it answers heartbeats
			g.stopNode(id)
			g.propose(g.awaitLeader(), numberedEntries(100)...)
			g.nodes[id].options.StallLimit = time.Hour
			g.startNode(id).disk.Hang()
		},
		"emptied": func(g *group, id string) { g.wipeNode(id); g.startNode(id) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, "a", "b", "c")
				l := g.awaitLeader()
				healthy, lost := g.followersOf(l)[0], g.followersOf(l)[1]
				lose(g, lost.id) // just now, so its last response is recent
				last := l.Status().Last
				for _, id := range []string{healthy.id, l.id} {
					err := l.RemoveServer(t.Context(), id)
					wantError(t, err, raftstore.ErrNoQuorum)
					if !strings.Contains(err.Error(), "far behind: "+lost.id) {
						t.Errorf("error: %v", err)
					}
					wantError(t, l.AddServer(t.Context(), raftstore.Server{ID: id, Address: "typo:1"}), raftstore.ErrNoQuorum)
				}
				g.addNode("d", nil)
				wantError(t, l.AddServer(t.Context(), raftstore.Server{ID: lost.id, Address: "d:1"}), raftstore.ErrUnreachable)
				if got := l.Status().Last; got != last {
					t.Fatalf("the log grew from %d to %d", last, got)
				}

				// Either order of replacing the lost node keeps the quorum.
				if err := l.AddServer(t.Context(), testServer("d")); err != nil {
					t.Fatal(err)
				}
				if err := l.RemoveServer(t.Context(), lost.id); err != nil {
					t.Fatal(err)
				}
				g.propose(l, "x")
			})
		})
	}
}

// A node that already runs at its new address counts, although the leader has not yet replicated to it there.
func TestMoveWhileAnotherNodeIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		f := g.followersOf(l)[0]
		g.stopNode(g.followersOf(l)[1].id)
		g.stopNode(f.id)
		stream, err := g.network.Host("elsewhere").Stream(1)
		if err != nil {
			t.Fatal(err)
		}
		o := f.options
		o.Bootstrap, o.Machine, o.Stream, o.Stores = nil, &listMachine{}, stream, f.disk.Stores()
		if f.Store, err = raftstore.Open(o); err != nil {
			t.Fatal(err)
		}
		// Only the moved node reaches the other, so it becomes the leader and moves itself.
		if err := g.awaitLeader(l.id).AddServer(t.Context(), raftstore.Server{ID: f.id, Address: "elsewhere:1"}); err != nil {
			t.Fatal(err)
		}
		g.propose(f, "x")
	})
}

// Of five nodes with one down, two may be removed one after the other, but not three at once.
func TestConcurrentRemovals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c", "d", "e")
		g.network.SetLatency(time.Millisecond)
		l := g.awaitLeader()
		followers := g.followersOf(l)
		g.stopNode(followers[0].id)
		results := make(chan error)
		for _, f := range followers[1:] {
			go func() { results <- l.RemoveServer(t.Context(), f.id) }()
		}
		refused := slices.DeleteFunc([]error{<-results, <-results, <-results}, func(err error) bool { return err == nil })
		if len(refused) != 1 {
			t.Fatalf("refused: %v", refused)
		}
		wantError(t, refused[0], raftstore.ErrNoQuorum)
		g.propose(l, "x")
	})
}
