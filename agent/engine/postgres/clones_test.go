//go:build linux

package postgres

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// TestSlowRestore checks that a slow or hung restore_command does not keep a standby from streaming.
func TestSlowRestore(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.editConfig().Settings = map[string]string{"restore_command": "sleep 12; false", "cluster_name": "15/main"}
	if clones, err := b.followCountingClones(1, time.Minute, a); clones != 1 || err != nil {
		t.Errorf("%d clones; the mirror follows: %v", clones, err)
	}
}

// TestSlowReplay checks that a standby whose replay stalls beyond every timeout is neither cloned again nor
// restarted.
func TestSlowReplay(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	over := make(chan struct{})
	held := make(chan int)
	go func() {
		defer close(held)
		first := 0
		for {
			select {
			case <-over:
				return
			case <-time.After(time.Millisecond):
			}
			found, _ := postmaster.ServerProcesses(b.Engine.cfg.DataDir) // Not there yet; retry.
			for _, p := range found.Children {
				if p.PID == first || !strings.HasPrefix(strings.TrimSpace(postmaster.ProcessTitle(p.PID)), "startup") {
					continue
				}
				_ = unix.Kill(p.PID, unix.SIGSTOP)
				if first == 0 {
					first = p.PID
					time.AfterFunc(streamTimeout+2*time.Second, func() { _ = unix.Kill(p.PID, unix.SIGCONT) })
				}
			}
		}
	}()
	clones, err := b.followCountingClones(2, time.Minute, a)
	close(over)
	<-held
	if clones != 1 || err != nil {
		t.Errorf("%d clones; the mirror follows: %v", clones, err)
	}
}

// TestStartRefused checks that a clone that cannot start because of a local problem is kept, along with manual
// fixes and across agent restarts, and streams once it can.
func TestStartRefused(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	c := a.newClient()
	c.mustExec("create table t (n int)")
	conf := a.inst.Path("postgresql.conf")
	text, err := os.ReadFile(conf)
	check(t, err)
	check(t, os.WriteFile(conf, append(text, "shared_preload_libraries = 'nowhere'\n"...), 0o600))

	clones, err := b.followCountingClones(2, time.Minute, a)
	if clones != 1 || err == nil || !strings.Contains(err.Error(), "nowhere") {
		t.Errorf("%d clones, and then: %v", clones, err)
	}
	check(t, b.Engine.Close())
	b.openEngine()
	if clones, err = b.followCountingClones(1, time.Minute, a); clones != 0 || err == nil {
		t.Errorf("after a restart of the agent %d clones, and then: %v", clones, err)
	}
	if note, err := os.ReadFile(b.cfg.DataDir + ".clones"); err != nil || !strings.Contains(string(note), "nowhere") {
		t.Errorf("clone history: %s, %v", note, err)
	}
	f := &follower{Engine: b.Engine, peer: a.asPeer()}
	if err := f.clonePrimary(timeoutContext(t, eventTimeout), "any reason"); !errors.Is(err, engine.ErrNeedsClone) {
		t.Errorf("a fresh clone was cloned again: %v", err)
	}
	check(t, os.WriteFile(b.inst.Path("postgresql.conf"), append(text, "# b's own\n"...), 0o600))
	if clones, err = b.followCountingClones(1, time.Minute, a); clones != 0 || err != nil {
		t.Errorf("after the correction %d clones: %v", clones, err)
	}
	if now, err := os.ReadFile(b.inst.Path("postgresql.conf")); err != nil || !strings.Contains(string(now), "# b's own") {
		t.Errorf("the correction is gone: %v", err)
	}
	if filesys.Exists(b.cfg.DataDir + ".clones") {
		t.Error("the clone history still exists")
	}

	// A copy that has streamed is replaced once for a fault of its own, but not twice in a row.
	file := a.queryValue("select pg_relation_filepath('information_schema.sql_parts')")
	for _, want := range []error{nil, engine.ErrNeedsClone} {
		check(t, b.Stop(timeoutContext(t, eventTimeout)))
		check(t, os.Remove(b.inst.Path(file)))
		if _, err := b.climbLadder(a); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// TestOnlyCopy checks that data that only the former primary has after a forced failover is kept and reported
// until an operator removes it, regardless of later clones and rejoin.keep_diverged.
func TestOnlyCopy(t *testing.T) {
	startLongTest(t)
	for _, way := range []string{"rewind", "clone"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t, func(c *Config) { c.Rejoin.KeepDiverged, c.Rejoin.AllowRewind = 0, way == "rewind" })
			diverge(t, a, b)
			var draft engine.Divergence
			peer := b.asPeer()
			peer.OnSaving = func(d engine.Divergence) {
				if d.Commits != 0 && filesys.Exists(a.cfg.DataDir) {
					draft = d
				}
			}
			eventually(t, "a rejoins", func() error { return a.Follow(timeoutContext(t, eventTimeout), peer, nil) })
			first := a.savedDirs()
			if len(first) != 1 || draft.SavedIn != first[0] || draft.Unacknowledged {
				t.Fatalf("kept %v, and a crash would have reported %+v", first, draft)
			}
			for range 2 {
				check(t, a.Stop(timeoutContext(t, eventTimeout)))
				check(t, os.Rename(a.Engine.cfg.DataDir, a.Engine.cfg.DataDir+instance.RewindingSuffix))
				if steps := a.rejoin(b); !strings.HasPrefix(steps, "clone") {
					t.Errorf("rejoined by %q", steps)
				}
			}
			if kept := a.savedDirs(); !slices.Equal(kept, first) {
				t.Errorf("kept %v, before %v", kept, first)
			}
			named := func(want bool) {
				t.Helper()
				eventually(t, "the warning", func() error {
					if w := warningText(a.observeState()); strings.Contains(w, first[0]) != want {
						return errors.New(w)
					}
					return nil
				})
			}
			named(true)
			check(t, os.RemoveAll(first[0]))
			named(false)
		})
	}
}

// TestStaleRewindKept checks that a clone does not prune an interrupted rewind that it finds beside a data directory.
// Nothing is known about the data that was being rewound.
func TestStaleRewindKept(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) { c.Rejoin.KeepDiverged, c.Rejoin.AllowRewind = 0, false })
	diverge(t, a, b)
	stale := a.cfg.DataDir + instance.RewindingSuffix
	check(t, os.Mkdir(stale, 0o700))
	check(t, os.WriteFile(filepath.Join(stale, "only-here"), nil, 0o600))
	if steps := a.rejoin(b); !strings.Contains(steps, "clone") {
		t.Fatalf("rejoined by %q", steps)
	}
	kept := a.savedDirs()
	if len(kept) != 2 || !filesys.Exists(filepath.Join(kept[0], "only-here")) {
		t.Errorf("kept %v, want the interrupted rewind and the diverged data", kept)
	}
}

// TestCloneOnWALDisk checks that a clone uses this host's WAL disk, can be retried after that disk was full, and
// that a replaced directory's WAL is deleted with it.
func TestCloneOnWALDisk(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.editConfig().Rejoin.KeepDiverged = 0
	disk := filepath.Join(filepath.Dir(b.cfg.DataDir), "wal")
	fill := onSmallDisk(t, disk, 24)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.moveWAL(disk)
	b.becomeMirror(a)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	for _, full := range []bool{true, false} {
		check(t, b.Stop(timeoutContext(t, eventTimeout)))
		check(t, os.WriteFile(b.inst.Path(pgconf.IncompleteFile), nil, 0o600))
		check(t, os.Remove(b.inst.Path("global/pg_control")))
		check(t, os.Rename(b.Engine.cfg.DataDir, b.Engine.cfg.DataDir+instance.RewindingSuffix))
		check(t, os.Remove(filepath.Join(b.Engine.cfg.DataDir+instance.RewindingSuffix, pgconf.IncompleteFile)))
		if full {
			free := fill()
			if err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil); err == nil ||
				!strings.Contains(err.Error(), "space") {
				t.Errorf("onto a full disk: %v", err)
			}
			free()
		}
		b.becomeMirror(a)
		to := walLink(b.Engine.cfg.DataDir)
		segments, err := filepath.Glob(disk + "/*/0*")
		check(t, err)
		if filepath.Dir(to) != disk || len(segments) == 0 ||
			slices.ContainsFunc(segments, func(name string) bool { return filepath.Dir(name) != to }) {
			t.Errorf("the WAL is at %q, and its disk has %v", to, segments)
		}
	}
}

// TestCloneOutdated checks that an inconsistent clone is redone once if the primary has removed the WAL that it
// needs.
func TestCloneOutdated(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{"wal_keep_size": "0", "max_wal_size": "2MB", "min_wal_size": "2MB"}
	})
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	_, port, _ := net.SplitHostPort(a.cfg.Listen)
	_, err := b.inst.Output(timeoutContext(t, eventTimeout), "pg_basebackup", "--pgdata="+b.cfg.DataDir,
		"--wal-method=none",
		"--checkpoint=fast",
		"--host="+a.cfg.SocketDir, "--port="+port, "--username="+a.cfg.Superuser)
	check(t, err)
	f := &follower{Engine: b.Engine, peer: a.asPeer()}
	check(t, f.prepareCopy(b.cfg.DataDir, "clone"))
	c := a.newClient()
	c.mustExec("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
	c.mustExec("create table t (n int)")
	for range 6 {
		c.mustExec("insert into t select generate_series(1, 20000)")
		c.mustExec("checkpoint")
	}
	if clones, err := b.followCountingClones(1, 2*time.Minute, a); clones != 1 || err != nil {
		t.Errorf("%d clones; the mirror follows: %v", clones, err)
	}
}

// TestCloneStreamsWithoutAgent: the agent exits once it has started a clone, and the next one finds it streaming.
func TestCloneStreamsWithoutAgent(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create table streamed ()")
	a.awaitConfirmed()
	check(t, os.WriteFile(b.inst.Path(pgconf.IncompleteFile), nil, 0o600))
	run := mustRun(t, b).ID
	b.reopenEngine()
	check(t, b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil))
	if got := b.observeState(); got.Data != engine.DataPresent || !got.Promotable || got.Run != run {
		t.Errorf("want a promotable mirror without a restart, got %+v", got)
	}
}
