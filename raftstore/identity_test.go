package raftstore_test

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
)

// newSupervisedGroup starts a group whose nodes run Supervise, as those of a witness do.
func newSupervisedGroup(t *testing.T, change func(*raftstore.Options), ids ...string) *group {
	t.Helper()
	g := newGroup(t)
	g.supervised = true
	for _, id := range ids {
		g.addNode(id, func(o *raftstore.Options) {
			o.Bootstrap = testServers(ids...)
			if change != nil {
				change(o)
			}
		})
	}
	return g
}

func testServers(ids ...string) (all []raftstore.Server) {
	for _, id := range ids {
		all = append(all, testServer(id))
	}
	return all
}

// wipeNode stops nodes and replaces their disks.
func (g *group) wipeNode(ids ...string) {
	for _, id := range ids {
		g.stopNode(id)
		g.nodes[id].disk = raftstoretest.NewDisk()
	}
}

// wantNoLeader fails if a node other than the ones named leads at any time in the next ten seconds.
func (g *group) wantNoLeader(except ...string) {
	g.t.Helper()
	for range 200 {
		for _, n := range g.nodes {
			if n.State() == raftstore.Leader && !slices.Contains(except, n.id) {
				g.t.Fatalf("%s leads, with the entries %v", n.id, n.machine.read())
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// awaitAllVoters waits until all nodes are voters of one group with an identity, and returns the identity.
func (g *group) awaitAllVoters() string {
	g.t.Helper()
	var last raftstore.Status
	g.waitUntil(func() bool {
		groups := make(map[string]bool)
		for _, n := range g.nodes {
			last = n.Status()
			groups[last.Group] = true
			if last.Empty || last.CatchingUp || last.Leader == "" || len(n.Servers()) != len(g.nodes) ||
				slices.ContainsFunc(n.Servers(), func(s raftstore.Server) bool { return s.Nonvoter }) {
				return false
			}
		}
		return len(groups) == 1 && last.Group != ""
	}, func() string { return "the group is incomplete, see node " + last.ID })
	return last.Group
}

// A wiped node must not help elect a node that lacks entries accepted by the two others.
func TestEmptiedNodeDoesNotVote(t *testing.T) {
	for name, listed := range map[string]bool{"with the list of first members": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newSupervisedGroup(t, nil, "a", "b", "c")
				id := g.awaitAllVoters()
				g.stopNode("c")
				g.propose(g.awaitLeader(), "accepted")
				g.stopNode("a")
				g.wipeNode("b")
				if !listed {
					g.nodes["b"].options.Bootstrap = nil
				}
				g.startNode("b")
				g.startNode("c")
				g.wantNoLeader()
				g.startNode("a")
				if got := g.awaitAllVoters(); got != id {
					t.Errorf("the identity changed from %s to %s", id, got)
				}
				g.stopNode("a") // b has its vote again
				g.propose(g.awaitLeader(), "later")
				g.awaitSettled([]string{"accepted", "later"}, g.nodes["b"], g.nodes["c"])
				g.noFaults()
			})
		})
	}
}

// A wiped node receives no entries while it is a voter, and regains its vote only after catching up.
func TestEmptiedNodeRejoinsAsNonvoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, func(o *raftstore.Options) { o.TrailingLogs = 1 }, "a", "b", "c")
		g.network.SetLatency(10 * time.Millisecond)
		l := g.awaitLeader()
		f, entries := g.followersOf(l)[0], numberedEntries(10)
		g.propose(l, entries...)
		if err := l.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second directory needs an admission of its own
			g.wipeNode(f.id)
			g.startNode(f.id)
			g.waitUntil(func() bool { return !f.Status().Empty }, func() string { return "it was not admitted" })
			if slices.Contains(l.Servers(), testServer(f.id)) {
				t.Fatal("it was admitted as a voter")
			}
			g.waitUntil(func() bool { return slices.Contains(l.Servers(), testServer(f.id)) }, func() string { return "no vote" })
			if got := f.machine.read(); !slices.Equal(got, entries) {
				t.Fatalf("it has a vote, and the entries %v", got)
			}
			g.awaitAllVoters()
		}
	})
}

// A leader whose only response comes from a wiped node may have been deposed with that node's lost vote.
func TestEmptiedNodeFillsNoQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, nil, "a", "b", "c")
		l := g.awaitLeader()
		f := g.followersOf(l)
		g.stopNode(f[0].id)
		g.wipeNode(f[1].id)
		g.startNode(f[1].id)
		_, err := l.Propose(t.Context(), []byte("x"))
		wantError(t, err, raftstore.ErrOutcomeUnknown)
		g.wantNoLeader()
	})
}

func TestTwoEmptiedNodesFoundNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, nil, "a", "b", "c")
		g.propose(g.awaitLeader(), "kept")
		g.awaitSettled([]string{"kept"}, g.nodes["a"])
		was := g.nodes["a"].Status()
		g.stopNode("a")
		g.wipeNode("b", "c")
		g.startNode("b")
		g.startNode("c")
		g.wantNoLeader()
		g.startNode("a")
		g.wantNoLeader()
		if is := g.nodes["a"].Status(); is.Last != was.Last || is.Group != was.Group || !g.nodes["b"].Status().Empty {
			t.Errorf("a was %+v, and is %+v", was, is)
		}
	})
}

// With all disks empty there is nothing to lose. The first start waits for a node that is late, and for restarts.
func TestFoundingWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, nil, "a", "b", "c")
		former := g.awaitAllVoters()
		g.wipeNode("a", "b", "c")
		g.startNode("a")
		g.startNode("b")
		g.wantNoLeader()
		g.stopNode("b")
		g.startNode("b")
		g.startNode("c")
		began := time.Now()
		if id := g.awaitAllVoters(); id == former || time.Since(began) > 2*time.Second {
			t.Errorf("identity %s after %v; the former group had %s", id, time.Since(began), former)
		}
	})
}

// A single-node group has grown, but the founder's bootstrap list still has only itself.
func TestEmptiedSoleFounderRejoins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, nil, "a")
		entries := numberedEntries(600) // its first batch ends while it is the only member
		g.propose(g.awaitLeader(), entries...)
		for _, id := range []string{"b", "c"} {
			g.addNode(id, nil)
			if err := g.nodes["a"].AddServer(t.Context(), testServer(id)); err != nil {
				t.Fatal(err)
			}
		}
		g.wipeNode("a")
		g.awaitLeader()
		g.network.SetLatency(10 * time.Millisecond)
		a := g.startNode("a")
		g.waitUntil(func() bool { return len(a.Servers()) == 1 }, func() string {
			return "a has not received the first " +
				"batch"
		})
		g.network.Isolate("a")
		g.wantNoLeader("b", "c")
		if leader, known := a.Leader(); known {
			t.Errorf("it still considers %s the leader", leader.ID)
		}
		g.network.HealAll()
		g.awaitAllVoters()
		g.awaitSettled(entries, a)
	})
}

// The initial members are wiped. The nodes that hold the data were added later, and are then stopped for a
// recovery.
func TestEmptiedFoundersRememberLaterMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, nil, "a", "b", "c")
		for _, id := range []string{"d", "e"} {
			g.addNode(id, nil)
			if err := g.awaitLeader().AddServer(t.Context(), testServer(id)); err != nil {
				t.Fatal(err)
			}
		}
		g.wipeNode("a", "b", "c")
		g.startNode("a")
		g.wantNoLeader()
		g.stopNode("d")
		g.stopNode("e")
		g.startNode("b") // these two are never called
		g.startNode("c")
		g.wantNoLeader()
	})
}

// A node of another group runs under a member's name and address, with a higher term and a longer log.
func TestNodeOfAnotherGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		other := newSupervisedGroup(t, nil, "a", "b", "c")
		for range 3 {
			if err := other.awaitLeader().TransferLeadership(t.Context(), ""); err != nil {
				t.Fatal(err)
			}
		}
		other.finalEntries()
		other.stopNode("c")
		g := newSupervisedGroup(t, nil, "a", "b", "c")
		g.awaitAllVoters()
		g.stopNode("c")
		g.propose(g.awaitLeader(), "ours")
		g.nodes["c"].disk = other.nodes["c"].disk
		was, l := g.startNode("c").Status(), g.awaitLeader()
		term := l.CurrentTerm()
		time.Sleep(10 * time.Second)
		if is := g.nodes["c"].Status(); is.Last != was.Last || is.Leader != "" || l.CurrentTerm() != term {
			t.Errorf("c was %+v, and is %+v; the leader's term went from %d to %d", was, is, term, l.CurrentTerm())
		}
		if got := l.Answering(t.Context()); len(got) != 2 {
			t.Errorf("answering: %v", got)
		}
		wantError(t, l.AddServer(t.Context(), testServer("c")), raftstore.ErrOtherLog)
		g.stopNode(l.id)
		g.wantNoLeader()
	})
}

// Two old nodes return after the restored group has grown, so the sole-voter rule no longer protects it.
func TestRestoredGroupMeetsUnrestoredNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, nil, "a", "b", "c")
		former := g.awaitAllVoters()
		g.finalEntries()
		var text bytes.Buffer
		if err := g.nodes["a"].BackupSnapshot(t.Context(), &text); err != nil {
			t.Fatal(err)
		}
		for id := range g.nodes {
			g.stopNode(id)
		}
		dir := t.TempDir()
		_, err := raftstore.Restore(raftstore.Restoration{Dir: dir, Self: testServer("a"), Backup: &text, Machine: &listMachine{}})
		if err != nil {
			t.Fatal(err)
		}
		a := g.addNode("a", func(o *raftstore.Options) { o.Dir = dir })
		g.addNode("d", nil)
		if err := g.awaitLeader().AddServer(t.Context(), testServer("d")); err != nil {
			t.Fatal(err)
		}
		g.startNode("b")
		g.startNode("c")
		g.propose(g.awaitLeader("a", "d"), "unrestored")
		time.Sleep(10 * time.Second)
		g.propose(a, "restored")
		g.awaitSettled([]string{"last", "restored"}, a, g.nodes["d"])
		if id := a.Status().Group; id == former || id == "" || g.nodes["b"].CurrentTerm() > 100 {
			t.Errorf("identity %q, formerly %s; b is in term %d", id, former, g.nodes["b"].CurrentTerm())
		}
	})
}

func onDirectories(t *testing.T) func(*raftstore.Options) {
	return func(o *raftstore.Options) { o.Dir = t.TempDir() }
}

func TestDirectoryIdentity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, onDirectories(t), "a", "b", "c")
		g.awaitAllVoters()
		for id := range g.nodes {
			g.stopNode(id)
		}
		dir := g.nodes["a"].options.Dir
		_, err := tryOpen(t, g, raftstore.Options{ID: "b", Dir: dir})
		wantError(t, err, raftstore.ErrOtherNode)
		if !strings.Contains(err.Error(), "belongs to node a, and this is node b") {
			t.Errorf("error: %v", err)
		}

		path := filepath.Join(dir, "identity")
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, bytes.Replace(text, []byte(`"a"`), []byte(`"b"`), 1), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err = tryOpen(t, g, raftstore.Options{ID: "b", Dir: dir})
		wantError(t, err, raftstore.ErrDamaged)

		// Only the log is deleted. The remaining identity must not be accepted as a founder's.
		for _, name := range []string{"raft.db", "snapshots"} {
			if err := os.RemoveAll(filepath.Join(g.nodes["b"].options.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		g.startNode("b")
		g.startNode("c")
		g.wantNoLeader()
	})
}

// Directories of older releases have no identity file. The group gets an identity once every member has answered.
func TestMigration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newSupervisedGroup(t, onDirectories(t), "a", "b", "c")
		g.finalEntries()
		for id := range g.nodes {
			g.stopNode(id)
		}
		for _, n := range g.nodes {
			if err := os.Remove(filepath.Join(n.options.Dir, "identity")); err != nil {
				t.Fatal(err)
			}
		}
		g.startNode("a")
		g.startNode("b")
		g.propose(g.awaitLeader(), "migrating")
		time.Sleep(5 * time.Second)
		if id := g.awaitLeader().Status().Group; id != "" {
			t.Fatalf("identity %s without c", id)
		}
		g.startNode("c")
		id := g.awaitAllVoters()
		for name := range g.nodes {
			g.stopNode(name)
			if got := g.startNode(name).Status().Group; got != id {
				t.Errorf("%s has the identity %q after a restart, want %s", name, got, id)
			}
		}
		g.awaitSettled([]string{"last", "migrating"}, slices.Collect(maps.Values(g.nodes))...)
	})
}
