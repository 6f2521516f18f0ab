//go:build linux

package postgres

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// TestThrottledClone checks that a clone honors clone_rate and reports its progress throughout.
func TestThrottledClone(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	const rate = 4 << 20
	b.editConfig().Rejoin.CloneRate = "4M"
	var seen []engine.Progress
	began := time.Now()
	check(t, b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), func(p engine.Progress) {
		if p.Step == "clone" && p.Total > 0 {
			seen = append(seen, p)
		}
	}))
	took := time.Since(began)
	if len(seen) < 3 {
		t.Fatalf("%d progress reports: %v", len(seen), seen)
	}
	last := seen[len(seen)-1]
	if least := time.Duration(float64(last.Total) / rate * 0.7 * float64(time.Second)); took < least {
		t.Errorf("%d bytes took %v, want at least %v", last.Total, took, least)
	}
	middle := seen[0]
	for _, p := range seen {
		if p.Left > 0 {
			middle = p
		}
	}
	if middle.Rate <= 0 || middle.Rate > rate*3/2 || middle.Left <= 0 {
		t.Errorf("in the middle: %v of %v", middle, last)
	}
	t.Logf("%v; took %v", middle, took)
}

// TestTablespaces checks that a clone creates tablespaces next to the existing ones, a rewind covers them, and a
// replaced directory keeps its own until it is deleted.
func TestTablespaces(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	place := filepath.Join(filepath.Dir(filepath.Dir(a.cfg.DataDir)), "fast")
	check(t, postgrestest.OwnDir(place, a.cfg.OSUser))
	c := a.newClient()
	c.mustExec("create tablespace fast location '" + place + "'")
	c.mustExec("create table t (n int) tablespace fast")
	b.becomeMirror(a)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))

	spaces := func() []string {
		found, err := filepath.Glob(place + "*")
		check(t, err)
		return found
	}
	if got := spaces(); len(got) != 2 || !strings.Contains(got[1], copiedSuffix) {
		t.Fatalf("after the clone: %v", got)
	}
	diverge(t, a, b)
	if steps := a.rejoin(b); steps != "rewind keep-aside rewind catch-up" {
		t.Fatalf("rejoined by %q", steps)
	}
	a.awaitRows("2")

	b.mustExec("revoke pg_checkpoint from " + a.cfg.ReplicationUser)
	// A rewind that was interrupted just before the final rename is complete.
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	check(t, os.WriteFile(a.inst.Path(pgconf.IncompleteFile), nil, 0o600))
	check(t, os.Rename(a.Engine.cfg.DataDir, a.Engine.cfg.DataDir+instance.RewindingSuffix))
	if steps := a.rejoin(b); steps != "catch-up" {
		t.Fatalf("rejoined by %q", steps)
	}
	for range 2 { // The second clone deletes the directory that the first one saved.
		check(t, a.Stop(timeoutContext(t, eventTimeout)))
		check(t, os.Rename(a.Engine.cfg.DataDir, a.Engine.cfg.DataDir+instance.RewindingSuffix))
		if steps := a.rejoin(b); steps != "clone keep-aside catch-up" {
			t.Fatalf("rejoined by %q", steps)
		}
		a.awaitRows("2")
		got := spaces()
		kept := a.savedDirs()
		// The rewind's saved directory stays, as does the newest of the others.
		if len(got) != 3 || len(kept) != 2 {
			t.Fatalf("tablespaces %v, kept %v", got, kept)
		}
		links, err := instance.OwnTablespaces(kept[1])
		check(t, err)
		for _, target := range links {
			if !strings.HasSuffix(target, instance.DivergedInfix+strings.SplitN(kept[1], instance.DivergedInfix, 2)[1]) ||
				!filesys.Exists(target) {
				t.Errorf("the replaced copy's tablespace is at %s", target)
			}
		}
	}
	b.mustExec("insert into t values (3)")
	a.awaitRows("3")
}

// TestInterruptedCloneTablespaces checks that deleting an unfinished clone also deletes its tablespaces at their
// final paths, but no foreign data.
func TestInterruptedCloneTablespaces(t *testing.T) {
	startLongTest(t)
	_, h := newHosts(t)
	dir, place := h.cfg.DataDir+instance.CloningSuffix, filepath.Join(filepath.Dir(h.cfg.DataDir), "fast")
	clone := func() *follower {
		check(t, os.RemoveAll(dir))
		check(t, os.MkdirAll(filepath.Join(dir, "pg_tblspc"), 0o700))
		space := tablespace{oid: "1", source: place, base: place}
		check(t, os.MkdirAll(filepath.Join(space.workDir(), "PG_15"), 0o700))
		check(t, os.Symlink(space.workDir(), filepath.Join(dir, "pg_tblspc", "1")))
		f := &follower{Engine: h.Engine}
		check(t, f.placeTablespaces(dir, []tablespace{space}))
		return f
	}
	for _, left := range []string{instance.CloningSuffix, instance.ClonedSuffix} {
		f := clone()
		if !filesys.Exists(filepath.Join(place, "PG_15")) {
			t.Fatal("the tablespace is not at its preferred path")
		}
		if left == instance.ClonedSuffix {
			check(t, os.Rename(dir, h.cfg.DataDir+left))
		}
		check(t, f.removeClone(h.cfg.DataDir+left))
		if filesys.Exists(place) || filesys.Exists(h.cfg.DataDir+left) {
			t.Errorf("left behind by a clone that ended as %s", left)
		}
	}
	f := clone()
	check(t, os.RemoveAll(place)) // It was deleted manually, and the path now holds foreign data.
	check(t, os.MkdirAll(filepath.Join(place, "PG_15"), 0o700))
	check(t, f.writeCloneMark(place, h.cfg.DataDir+" another time\n"))
	check(t, f.removeClone(dir))
	if !filesys.Exists(filepath.Join(place, "PG_15")) {
		t.Error("a foreign tablespace was deleted")
	}
}

// TestRefusedReceiver checks that a WAL receiver that the primary keeps refusing does not count as following,
// although it briefly shows "streaming" at each attempt.
func TestRefusedReceiver(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{"wal_retrieve_retry_interval": "1ms"}
	})
	a.becomePrimary(b)
	b.becomeMirror(a)
	f := &follower{Engine: b.Engine, peer: a.asPeer(), receiver: b.setReceiver(a.asPeer())}
	var err error
	f.conninfo, err = b.inst.ReceiverConninfo(t.Context(), a.asPeer().Address, f.receiver)
	check(t, err)
	// A test commit, as the primary's agent makes every second.
	a.mustExec("select pg_switch_wal(); create table t (n int)")
	eventually(t, "follows", func() error {
		if r, err := f.alreadyStreaming(t.Context()); r == nil {
			return errors.Join(errors.New("not yet"), err)
		}
		return nil
	})
	eventually(t, "the receiver's age alone shows that it was accepted", func() error {
		if b.queryValue("select "+strings.Replace(isAcceptedSQL, isStreamingSQL, "false", 1)) != "t" {
			return errors.New("not yet")
		}
		return nil
	})
	c := a.newClient()
	// the receiver reconnects within milliseconds, so terminate it each time.
	eventually(t, "the slot is gone", func() error {
		return c.exec("select pg_terminate_backend(active_pid) from pg_replication_slots; select pg_sleep(random() / 100); "+
			"select pg_drop_replication_slot('"+f.receiver+"')", eventTimeout)
	})
	streams, mirror := 0, b.newClient()
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
		if r, err := f.alreadyStreaming(t.Context()); r != nil {
			t.Fatalf("it follows a primary that refuses it: %v", err)
		}
		if b.observeState().Following { // The agent would never call Follow.
			t.Fatal("it reports that it follows a primary that refuses it")
		}
		if mirror.queryValue("select count(*) from pg_stat_wal_receiver where status = 'streaming'") == "1" {
			streams++
		}
	}
	t.Logf("it was seen to stream %d times", streams)
}

// TestNoRoom checks that a clone that does not fit is refused, with the sizes, before anything changes.
// Directories that the clone would prune anyway are deleted first if that frees enough space.
func TestNoRoom(t *testing.T) {
	startLongTest(t)
	need.Root(t, "mounts")
	templateDir(t, "one")
	disk, err := os.MkdirTemp("", "small") //nolint:usetesting // The instance's owner must get in.
	check(t, err)
	t.Cleanup(func() { check(t, os.Remove(disk)) })
	check(t, unix.Mount("small", disk, "tmpfs", 0, "size=150m,mode=0755"))
	t.Cleanup(func() { check(t, unix.Unmount(disk, 0)) })
	a, b := newHosts(t, func(c *Config) {
		if strings.HasSuffix(filepath.Dir(c.DataDir), "/b") {
			c.DataDir = filepath.Join(disk, "data")
			check(t, postgrestest.OwnDir(c.DataDir, c.OSUser))
		}
	})
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, os.Chown(disk, b.user.UID, b.user.GID))
	kept := b.cfg.DataDir + instance.DivergedInfix + "20260101T000000.000Z"
	check(t, os.Mkdir(kept, 0o700))
	fill := func(name string, size int) {
		check(t, os.WriteFile(name, make([]byte, size), 0o600))
	}
	fill(filepath.Join(disk, "other"), 90<<20)
	err = b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
	if !errors.Is(err, datadir.ErrNoSpace) || !strings.Contains(err.Error(), "MB in "+disk) ||
		!strings.Contains(err.Error(), "MB are free") {
		t.Fatalf("got %v", err)
	}
	t.Log(err)
	if !filesys.Exists(kept) || filesys.Exists(b.cfg.DataDir+instance.CloningSuffix) {
		t.Error("files were changed")
	}
	check(t, os.Remove(filepath.Join(disk, "other")))
	fill(filepath.Join(kept, "old"), 90<<20)
	if err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil); !errors.Is(err, datadir.ErrNoSpace) ||
		!filesys.Exists(kept) {
		t.Errorf("a directory that must be kept: %v", err)
	}
	b.editConfig().Rejoin.KeepDiverged = 0
	if err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil); !errors.Is(err, datadir.ErrNoSpace) ||
		!filesys.Exists(kept) {
		t.Errorf("a directory that may be the only copy: %v", err)
	}
	proof := walreport.Summary{Discarded: walreport.Discarded{Time: "t", Directory: kept, Verified: true}}
	check(t, b.savedStore().Summarize(kept, proof.Describe("")))
	b.becomeMirror(a)
	if filesys.Exists(kept) {
		t.Error("a prunable directory still exists")
	}
}

// TestSlots checks that a new primary retains WAL from its promotion on, and that the former primary keeps no
// slot.
func TestSlots(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	slots := func(h *host) string {
		return h.queryValue(`select coalesce(string_agg(slot_name || ' ' || wal_status, ','), 'none')
			from pg_replication_slots`)
	}
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.crashServer()
	b.becomePrimary(a)
	if got := slots(b); got != pgconf.ReceiverName(a.asPeer().Pair, a.asPeer().Mirror)+" reserved" {
		t.Errorf("right after the promotion: %s", got)
	}
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.rejoin(b)
	if got := slots(a); got != "none" {
		t.Errorf("on the old primary: %s", got)
	}
	// The next call drops a slot that reappeared unnoticed.
	a.mustExec("select pg_create_physical_replication_slot('witness_old', true)")
	a.becomeMirror(b)
	if got := slots(a); got != "none" {
		t.Errorf("after following again: %s", got)
	}
}

// TestLostSlot checks that a long outage of the mirror does not fill the primary's disk. Warnings appear along
// the way, and the mirror is cloned.
func TestLostSlot(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{"max_slot_wal_keep_size": "8MB", "wal_keep_size": "0", "max_wal_size": "4MB",
			"min_wal_size": "2MB"}
	})
	a.becomePrimary(b)
	b.becomeMirror(a)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	c := a.newClient()
	c.mustExec("create table filler (t text)")
	ask := func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		return sqlconn.Query(ctx, c.PgConn, sql, args...)
	}
	seenParts := map[string]bool{}
	for range 30 {
		c.mustExec("insert into filler select repeat('x', 100) from generate_series(1, 5000)")
		c.mustExec("checkpoint")
		warning := a.checkText(a.slotWarnings(timeoutContext(t, eventTimeout), mustRun(t, a), ask))
		for _, part := range []string{"% of max_slot_wal_keep_size (8.4 MB)", "exceeds its limit", "has lost"} {
			if strings.Contains(warning, part) {
				seenParts[part] = true
			}
		}
		if seenParts["has lost"] {
			break
		}
	}
	if !seenParts["has lost"] || !seenParts["% of max_slot_wal_keep_size (8.4 MB)"] {
		t.Errorf("warnings: %v", seenParts)
	}
	if steps := b.rejoin(a); steps != "clone keep-aside catch-up" {
		t.Errorf("rejoined by %q", steps)
	}
	if got := a.checkText(a.slotWarnings(timeoutContext(t, eventTimeout), mustRun(t, a), ask)); got != "" {
		t.Errorf("afterwards: %s", got)
	}
}
