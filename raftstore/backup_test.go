package raftstore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// takeBackup returns a backup of a group with these entries, and the term and index it had.
func takeBackup(t *testing.T, entries ...string) (text []byte, was raftstore.Status) {
	t.Helper()
	g := newGroup(t, "a", "b", "c")
	l := g.awaitLeader()
	g.propose(l, entries...)
	var w bytes.Buffer
	if err := l.BackupSnapshot(t.Context(), &w); err != nil {
		t.Fatal(err)
	}
	return w.Bytes(), l.Status()
}

// A restored group starts with the old state plus the restore entry, continues above the old index and term, and
// accepts empty nodes.
func TestRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		entries := numberedEntries(20)
		text, was := takeBackup(t, entries...)
		dir := filepath.Join(t.TempDir(), "new")
		result, err := raftstore.Restore(raftstore.Restoration{
			Dir: dir, Self: testServer("x"), Backup: bytes.NewReader(text),
			Machine: &listMachine{}, Entry: func() ([]byte, error) { return []byte("a new generation"), nil },
		})
		if err != nil || result != 21 {
			t.Fatalf("restore: %v, %v", result, err)
		}
		g := newGroup(t)
		x := g.addNode("x", func(o *raftstore.Options) { o.Dir = dir })
		if l := g.awaitLeader(); l.CurrentTerm() <= was.Term || l.Status().Last <= was.Last {
			t.Errorf("the new group is at %+v, the old one was at %+v", l.Status(), was)
		}
		entries = append(entries, "a new generation")
		g.awaitSettled(entries, x)
		for _, id := range []string{"y", "z"} {
			g.addNode(id, nil)
			if err := x.AddServer(t.Context(), testServer(id)); err != nil {
				t.Fatal(err)
			}
		}
		g.propose(x, "more")
		g.awaitSettled(append(entries, "more"), x, g.nodes["y"], g.nodes["z"])
		g.stopNode("x")
		g.startNode("x")
		g.awaitSettled(append(entries, "more"), x)
		g.noFaults()
	})
}

// A restored node is still listed as a member in the old group's log, and as a peer by nodes restarted with wiped
// directories. It must join neither.
func TestRestoredNodeAmongItsOldPeers(t *testing.T) {
	for name, emptied := range map[string]bool{"as they were": false, "on emptied directories": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, "a", "b", "c")
				g.propose(g.awaitLeader(), "old")
				g.awaitSettled([]string{"old"}, g.nodes["a"])
				var text bytes.Buffer
				if err := g.nodes["a"].BackupSnapshot(t.Context(), &text); err != nil {
					t.Fatal(err)
				}
				dir, first := filepath.Join(t.TempDir(), "new"), g.nodes["b"].options.Bootstrap
				for _, id := range []string{"a", "b", "c"} {
					g.stopNode(id)
				}
				if _, err := raftstore.Restore(raftstore.Restoration{
					Dir: dir, Self: testServer("a"), Backup: &text, Machine: &listMachine{},
					Entry: func() ([]byte, error) { return []byte("restored"), nil },
				}); err != nil {
					t.Fatal(err)
				}
				for _, id := range []string{"b", "c"} {
					if emptied {
						g.addNode(id, func(o *raftstore.Options) { o.Bootstrap = first })
					} else {
						g.startNode(id)
					}
				}
				if !emptied { // wiped nodes do not found a group
					g.propose(g.awaitLeader(), "by the others")
				}
				a := g.addNode("a", func(o *raftstore.Options) { o.Dir = dir })
				time.Sleep(10 * time.Second)
				g.propose(a, "more")
				g.awaitSettled([]string{"old", "restored", "more"}, a)
				if members := a.Servers(); len(members) != 1 {
					t.Errorf("members %v", members)
				}
				last := a.Status().Last
				if emptied {
					g.wantNoLeader("a")
				} else {
					wantError(t, a.AddServer(t.Context(), testServer("b")), raftstore.ErrOtherLog)
				}
				if got := a.Status().Last; got != last {
					t.Errorf("the log grew from %d to %d", last, got)
				}
				for _, id := range []string{"b", "c"} { // restart them correctly
					g.stopNode(id)
					g.addNode(id, nil)
					if err := a.AddServer(t.Context(), testServer(id)); err != nil {
						t.Fatal(err)
					}
				}
				g.awaitSettled([]string{"old", "restored", "more"}, a, g.nodes["b"], g.nodes["c"])
				g.noFaults()
			})
		})
	}
}

func TestRestoreRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		text, _ := takeBackup(t, "one", "two")
		damaged := bytes.Replace(slices.Clone(text), []byte("one"), []byte("ONE"), 1)
		full := t.TempDir()
		if err := os.WriteFile(filepath.Join(full, "raft.db"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		tests := []struct {
			name   string
			dir    string
			backup []byte
			want   string
		}{
			{"a directory in use", full, text, "not empty"},
			{"nothing", t.TempDir(), nil, "not a backup"},
			{"another file", t.TempDir(), bytes.Repeat([]byte("x"), 1000), "not a backup"},
			{"half a backup", t.TempDir(), text[:len(text)-10], "ends too early"},
			{"only a header", t.TempDir(), text[:20], "header is invalid"},
			{"a backup without its last bytes", t.TempDir(), text[:len(text)-1], "checksum"},
			{"a damaged backup", t.TempDir(), damaged, "checksum"},
		}
		for _, test := range tests {
			_, err := raftstore.Restore(raftstore.Restoration{
				Dir: test.dir, Self: testServer("x"), Backup: bytes.NewReader(test.backup), Machine: &listMachine{},
			})
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s: error %v, want one with %q", test.name, err, test.want)
			}
			if left, err := os.ReadDir(test.dir); test.dir != full && (err != nil || len(left) > 0) {
				t.Errorf("%s: left %v, %v", test.name, left, err)
			}
		}
	})
}
