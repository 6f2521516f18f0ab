//go:build linux

package postgres

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// onSmallDisk mounts a file system of the given size in megabytes on a directory, and returns a function that
// fills it.
func onSmallDisk(t *testing.T, dir string, megabytes int) (fill func() (free func())) {
	t.Helper()
	need.Root(t, "mounts")
	check(t, postgrestest.OwnDir(dir, postgrestest.OSUser()))
	check(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+strconv.Itoa(megabytes)+"m"))
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	check(t, postgrestest.OwnDir(dir, postgrestest.OSUser()))
	return func() func() {
		path := filepath.Join(dir, "full")
		f, err := os.Create(path)
		check(t, err)
		defer f.Close()
		for block := make([]byte, 4096); err == nil; {
			_, err = f.Write(block)
		}
		return func() { check(t, os.Remove(path)) }
	}
}

// onSmallDataDisk is onSmallDisk for a host's data directory. The WAL stays on a disk with free space.
func onSmallDataDisk(t *testing.T, h *host) (fill func() (free func())) {
	t.Helper()
	fill = onSmallDisk(t, h.cfg.DataDir, 64)
	runTool(t, "cp", "-a", templateDir(t, "one")+"/.", h.cfg.DataDir)
	h.moveWAL(filepath.Dir(h.cfg.DataDir))
	return fill
}

// moveWAL moves a host's WAL to another directory, as for a dedicated WAL disk.
func (h *host) moveWAL(dir string) {
	h.t.Helper()
	copyDir(h.t, filepath.Join(h.cfg.DataDir, "pg_wal"), filepath.Join(dir, "pg_wal"))
	check(h.t, os.RemoveAll(filepath.Join(h.cfg.DataDir, "pg_wal")))
	check(h.t, os.Symlink(filepath.Join(dir, "pg_wal"), filepath.Join(h.cfg.DataDir, "pg_wal")))
}

// TestDataDiskFull checks that on a full data disk statements fail, the server keeps running, and warnings appear
// before and after it fills. The engine can still release commits.
func TestDataDiskFull(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	fill := onSmallDataDisk(t, a)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	c := a.newClient()
	c.mustExec("create table t (n int)")
	c.mustExec("create table import as select 1 n")
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	a.awaitPairReady()
	free := fill()
	err := c.exec("insert into t select generate_series(1, 1000000)", eventTimeout)
	if err == nil || !strings.Contains(err.Error(), "No space left on device") {
		t.Fatalf("an insert on a full disk: %v", err)
	}
	a.awaitNotReady("primary_storage", "is full")
	if text := warningText(a.observeState()); strings.Contains(text, "would fail") {
		t.Errorf("unexpected warning, since the release has a spare file: %s", text)
	}
	waiting := a.startWaitingCommit("update import set n = 2")
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-waiting.done)
	a.awaitState("warns", func(s engine.State) bool {
		return strings.Contains(warningText(s), "data disk") && strings.Contains(warningText(s), "100 % full")
	})
	run := a.observeState().Run
	got := a.pollFor(3*time.Second, func(s engine.State) bool { return s.Role != engine.RolePrimary })
	if got.Run != run || got.Role != engine.RolePrimary {
		t.Fatalf("%+v", got)
	}
	a.awaitState("does not hang", func(s engine.State) bool { return s.Stalled == 0 })
	free()
	c.mustExec("insert into t values (1)")
	a.awaitState("the warning is cleared", func(s engine.State) bool {
		return len(s.Warnings) == 1 && s.Warnings[0].Code == "clone_impossible" // The data directory is a mount point.
	})
}

// TestLogDiskFull checks that a server's exit on a full WAL disk is reported immediately. Stop works on the full
// disk, and a start fails until space is freed.
func TestLogDiskFull(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	wal := filepath.Join(filepath.Dir(a.cfg.DataDir), "wal")
	fill := onSmallDisk(t, wal, 24)
	a.moveWAL(wal)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	c := a.newClient()
	c.mustExec("create table t (n int)")
	free := fill()
	if err := c.exec("insert into t select generate_series(1, 1000000)", eventTimeout); err == nil {
		t.Fatal("acknowledged on a full disk")
	}
	select {
	case <-a.Exits():
	case <-time.After(eventTimeout):
		t.Fatal("the server is still running")
	}
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	if err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer()); err == nil {
		t.Error("promoted on a full disk")
	}
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	free()
	a.becomePrimary(b)
	if n := a.queryValue("select count(*) from t"); n != "0" {
		t.Errorf("%s rows of a transaction that failed", n)
	}
}

// TestMirrorDiskFull checks that a mirror that cannot write WAL no longer counts as attached, so that its primary
// continues without it.
func TestMirrorDiskFull(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	fill := onSmallDisk(t, filepath.Join(filepath.Dir(b.cfg.DataDir), "wal"), 24)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.moveWAL(filepath.Join(filepath.Dir(b.cfg.DataDir), "wal"))
	b.becomeMirror(a)
	fill()
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into t select generate_series(1, 300000)")
	a.awaitState("alone", func(s engine.State) bool {
		return !s.Mirror.Attached || s.Mirror.Flushed.Offset+1<<20 < s.Position.Offset
	})
	time.Sleep(100 * time.Millisecond)
	if got := a.observeState(); got.Mirror.Attached && got.Mirror.Flushed.Offset >= got.Position.Offset {
		t.Errorf("%+v", got)
	}
}

// TestReleaseOnFullDiskWithTypo: the last valid settings need several blocks, and other writers take each freed block.
func TestReleaseOnFullDiskWithTypo(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	fill := onSmallDataDisk(t, a)
	check(t, appendText(a.inst.AdminFile(), "app.note = '"+strings.Repeat("x", 10_000)+"'\n"))
	a.becomePrimary(b)
	a.awaitPairReady()
	waiting := a.startWaitingCommit("create table t (n int)")
	a.appendConfig("work_memory = 1MB\n")
	a.awaitWarning("restart_impossible", "work_memory")
	defer fill()()

	ctx, cancel := context.WithTimeout(t.Context(), eventTimeout)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	writer.Go(func() {
		for clock.Sleep(ctx, time.Millisecond) == nil {
			_ = appendText(a.inst.Path("full"), strings.Repeat("x", spareSize))
		}
	})
	check(t, a.ReleaseCommits(ctx))
	check(t, <-waiting.done)
	check(t, a.ReleaseCommits(ctx)) // The spare is now the former, short file.
}
