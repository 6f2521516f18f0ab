package raftstore_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// lostCommit is a group in which only the witness knows that the entry "lost" was committed.
type lostCommit struct {
	*group
	witness, reverted, absent *node
}

// loseCommit commits an entry with two nodes, isolates the witness, and reverts the other. With sameTerm, the revert
// also undoes an election, so that the next leader has the term of the lost entry.
func loseCommit(t *testing.T, trailingLogs uint64, sameTerm bool) lostCommit {
	g := newGroupOnFiles(t, trailingLogs, "a", "b", "c")
	g.finalEntries()
	c := lostCommit{group: g, witness: g.awaitLeader()}
	c.reverted, c.absent = g.followersOf(c.witness)[0], g.followersOf(c.witness)[1]
	g.stopNode(c.absent.id)
	old := filepath.Join(t.TempDir(), "old")
	must(t, os.CopyFS(old, os.DirFS(c.reverted.options.Dir)))
	if sameTerm {
		g.stopNode(c.witness.id)
		g.startNode(c.witness.id)
	}
	g.propose(g.awaitLeader(), "lost")
	g.awaitSettled([]string{"last", "lost"}, c.witness)
	g.network.Isolate(c.witness.id)
	g.stopNode(c.reverted.id)
	must(t, os.RemoveAll(c.reverted.options.Dir))
	must(t, os.Rename(old, c.reverted.options.Dir))
	g.startNode(c.reverted.id)
	g.startNode(c.absent.id)
	g.awaitLeader(c.witness.id)
	return c
}

func (g *group) restartNode(n *node) {
	g.stopNode(n.id)
	g.startNode(n.id)
}

// wantCopy checks that the group agrees on a state without the entry, and that the witness has a backup with it and
// reports that until the file is moved away.
func (c lostCommit) wantCopy() {
	t := c.t
	t.Helper()
	c.awaitAllVoters()
	if state := c.finalEntries(); slices.Contains(state, "lost") {
		t.Fatalf("nothing was lost: %q", state)
	}
	c.restartNode(c.witness)
	c.finalEntries()
	c.witness.wantProblems(t, "committed_changes_dropped")
	c.reverted.wantProblems(t)
	c.absent.wantProblems(t)
	paths, _ := filepath.Glob(c.witness.path("dropped-*.backup"))
	if len(paths) != 1 {
		t.Fatalf("copies: %q", paths)
	}
	backup, err := os.Open(paths[0])
	must(t, err)
	defer backup.Close()
	restored := &listMachine{}
	_, err = raftstore.Restore(raftstore.Restoration{
		Dir: t.TempDir(), Self: testServer("z"), Backup: backup, Machine: restored,
	})
	if must(t, err); !slices.Equal(restored.read(), []string{"last", "lost"}) {
		t.Errorf("the copy holds %q", restored.read())
	}
	must(t, os.Remove(paths[0]))
	time.Sleep(4 * time.Second)
	c.witness.wantProblems(t)
	c.noFaults()
}

func TestDroppedCommits(t *testing.T) {
	type scenario struct {
		restarted, snapshot bool // the witness, before it returns
		longer, compacted   bool // the leader's log
		sameTerm            bool
		exits               bool
	}
	for name, s := range map[string]scenario{
		"restarted":                {restarted: true},
		"restarted, longer log":    {restarted: true, longer: true},
		"restarted, snapshot sent": {restarted: true, longer: true, compacted: true},
		"applied":                  {exits: true},
		"applied, snapshot sent":   {longer: true, compacted: true, exits: true},
		"in its snapshot":          {restarted: true, snapshot: true, longer: true, exits: true},
		"two leaders of one term":  {restarted: true, sameTerm: true, longer: true, exits: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var trailingLogs uint64
				if s.compacted {
					trailingLogs = 1
				}
				c := loseCommit(t, trailingLogs, s.sameTerm)
				l := c.awaitLeader(c.witness.id)
				if s.snapshot {
					must(t, c.witness.Snapshot(t.Context()))
				}
				if s.restarted {
					c.restartNode(c.witness)
				}
				if s.longer {
					c.propose(l, numberedEntries(5)...)
				}
				if s.compacted {
					must(t, l.Snapshot(t.Context()))
					time.Sleep(5 * time.Second) // earlier requests have timed out
				}
				c.network.HealAll()
				if s.exits {
					c.witness.awaitFault(t, "lacks committed changes")
					c.restartNode(c.witness)
				}
				c.wantCopy()
			})
		})
	}
}

// A node that discards its log must not take the quorum with it.
func TestDivergedNodeKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := loseCommit(t, 0, false)
		c.stopNode(c.reverted.id)
		time.Sleep(2 * time.Second)
		c.network.HealAll()
		c.witness.awaitFault(t, "lacks committed changes")
		c.stopNode(c.witness.id)
		time.Sleep(5 * time.Second)
		c.startNode(c.witness.id)
		c.propose(c.awaitLeader(), "x")
		c.startNode(c.reverted.id)
		c.wantCopy()
	})
}

// Truncating uncommitted entries, compacting and catching up by a snapshot drop nothing that was committed.
func TestOrdinaryTruncationIsNoProblem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroupOnFiles(t, 3, "a", "b", "c")
		for round := range 4 {
			g.finalEntries()
			old := g.awaitLeader()
			g.network.Isolate(old.id)
			if _, err := old.Propose(t.Context(), []byte("uncommitted")); err == nil {
				t.Fatal("committed alone")
			}
			l := g.awaitLeader(old.id)
			g.propose(l, numberedEntries(4)...)
			if round&1 != 0 {
				g.restartNode(old)
			}
			if round&2 != 0 {
				must(t, l.Snapshot(t.Context()))
			}
			g.network.HealAll()
		}
		g.finalEntries()
		time.Sleep(4 * time.Second)
		for _, n := range g.nodes {
			n.wantProblems(t)
		}
		g.noFaults()
	})
}
