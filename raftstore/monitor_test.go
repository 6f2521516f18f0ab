package raftstore_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newGroupOnFiles starts a supervised group whose nodes have data directories.
func newGroupOnFiles(t *testing.T, trailingLogs uint64, ids ...string) *group {
	t.Helper()
	root := t.TempDir()
	return newSupervisedGroup(t, func(o *raftstore.Options) {
		o.Dir, o.TrailingLogs = filepath.Join(root, o.ID), trailingLogs
		o.NewMachine = func() raftstore.Machine { return &listMachine{} }
	}, ids...)
}

func (n *node) path(name string) string { return filepath.Join(n.options.Dir, name) }

func (n *node) wantProblems(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, p := range n.Problems() {
		got = append(got, p.Code)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has the problems %q, want %q", n.id, got, want)
	}
}

func (n *node) awaitFault(t *testing.T, want string) {
	t.Helper()
	select {
	case f := <-n.faults:
		if !strings.Contains(f.err.Error(), want) {
			t.Errorf("%s reported %v, want %q", n.id, f.err, want)
		}
	case <-time.After(15 * time.Second):
		t.Fatalf("%s reported no fault", n.id)
	}
}

func overwriteLog(t *testing.T, n *node, content []byte) {
	f, err := os.OpenFile(n.path("raft.db"), os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.Write(content)
	must(t, err)
}

func TestFilesChangeUnderARunningNode(t *testing.T) {
	tests := map[string]struct {
		change func(t *testing.T, n *node, oldLog []byte)
		fault  string
		votes  bool // after the restart, before it has heard of a leader
	}{
		"all deleted": {func(t *testing.T, n *node, _ []byte) { must(t, os.RemoveAll(n.options.Dir)) }, "was deleted", false},
		"hidden": {func(t *testing.T, n *node, _ []byte) {
			must(t, os.Rename(n.options.Dir, n.options.Dir+".hidden"))
			must(t, os.Mkdir(n.options.Dir, 0o700))
		}, "hidden by a mount", false},
		"log replaced": {func(t *testing.T, n *node, old []byte) {
			must(t, raftstore.WriteFile(n.path("raft.db"), old))
		}, "was replaced", true},
		"log deleted": {func(t *testing.T, n *node, _ []byte) {
			must(t, os.Remove(n.path("raft.db")))
		}, "or deleted", true},
		"log overwritten":               {overwriteLog, "was replaced", false},
		"log overwritten, then written": {overwriteLog, "write log entries: the log file was replaced", false},
		"identity deleted": {func(t *testing.T, n *node, _ []byte) {
			must(t, os.Remove(n.path("identity")))
		}, "identity was deleted", true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newGroupOnFiles(t, 0, "a", "b", "c")
				g.finalEntries()
				n := g.followersOf(g.awaitLeader())[0]
				old, err := os.ReadFile(n.path("raft.db"))
				must(t, err)
				g.finalEntries()
				test.change(t, n, old)
				if strings.HasPrefix(test.fault, "write") {
					g.propose(g.awaitLeader(), "x")
				}
				n.awaitFault(t, test.fault)
				g.stopNode(n.id)
				g.startNode(n.id)
				if s := n.Status(); test.votes == (s.Empty || s.CatchingUp) {
					t.Errorf("after the restart: %+v", s)
				}
				g.awaitAllVoters()
				g.finalEntries()
				g.noFaults()
			})
		})
	}
}

// replaceAllLogs changes the log files of all nodes after one more entry, and restarts the nodes.
func replaceAllLogs(t *testing.T, replace func(n *node, oldLog []byte)) *group {
	g := newGroupOnFiles(t, 0, "a", "b", "c")
	g.finalEntries()
	leader := g.awaitLeader()
	nodes, old := append(g.followersOf(leader), leader), map[*node][]byte{}
	for _, n := range nodes {
		content, err := os.ReadFile(n.path("raft.db"))
		must(t, err)
		old[n] = content
	}
	g.propose(leader, "latest")
	g.finalEntries()
	for _, n := range nodes {
		replace(n, old[n])
	}
	for _, n := range nodes {
		n.awaitFault(t, "was replaced")
	}
	for _, n := range nodes {
		g.stopNode(n.id)
	}
	for _, n := range nodes {
		g.startNode(n.id)
	}
	return g
}

func TestLogsOfAllNodesReplacedLoseNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := replaceAllLogs(t, func(n *node, old []byte) { must(t, raftstore.WriteFile(n.path("raft.db"), old)) })
		if entries := g.finalEntries(); !slices.Contains(entries, "latest") {
			t.Errorf("the entries are %q", entries)
		}
		if found, _ := filepath.Glob(g.awaitLeader().path("raft.db.found-*")); len(found) != 1 {
			t.Errorf("the other file was kept as %q", found)
		}
		g.noFaults()
	})
}

func TestLogsOfAllNodesOverwrittenCanBeRecovered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var last *node
		g := replaceAllLogs(t, func(n *node, old []byte) {
			overwriteLog(t, n, old)
			last = n
		})
		g.wantNoLeader()
		g.stopNode(last.id)
		offline, err := raftstore.OpenOffline(last.options.Dir, last.id, last.options.Insecure, nil)
		must(t, err)
		must(t, offline.Close())
	})
}

func TestDeletedSnapshotIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroupOnFiles(t, 1, "a")
		n, entries := g.awaitLeader(), numberedEntries(3)
		g.propose(n, entries...)
		must(t, n.Snapshot(t.Context()))
		must(t, os.RemoveAll(n.path("snapshots")))
		must(t, os.Remove(n.path("format")))
		time.Sleep(4 * time.Second)
		g.stopNode("a")
		g.awaitSettled(entries, g.startNode("a"))
		n.wantProblems(t)
		g.noFaults()
	})
}

// The first node of a group that has grown founds nothing after it has seen its files deleted, even if no other node
// calls it.
func TestEmptiedFirstNodeFoundsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroupOnFiles(t, 0, "a")
		a := g.awaitLeader()
		for _, id := range []string{"b", "c"} {
			g.addNode(id, nil)
			must(t, a.AddServer(t.Context(), testServer(id)))
		}
		g.network.Isolate("a")
		must(t, os.RemoveAll(a.options.Dir))
		a.awaitFault(t, "was deleted")
		g.stopNode("a")
		g.startNode("a")
		time.Sleep(10 * time.Second)
		if s := a.Status(); !s.Empty {
			t.Fatalf("it has founded a group: %+v", s)
		}
		g.network.HealAll()
		g.awaitAllVoters()
		g.finalEntries()
	})
}
