//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

func wantErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want %q", err, want)
	}
}

// awaitWarningText repeats the checks without their pauses until the warnings have a text, or no longer have it.
func (h *host) awaitWarningText(text string, present bool) {
	h.t.Helper()
	h.awaitState(text, func(s engine.State) bool {
		h.warnings.Expire()
		h.quickScan.poller.Expire()
		h.fullScan.poller.Expire()
		return strings.Contains(warningText(s), text) == present
	})
}

func TestRejoinAndRestartWarnings(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	a.runShell("touch server.key pg_stat_tmp/skipped && chmod 400 server.key && chmod 0 pg_stat_tmp/skipped")
	if files, err := checks.ScanRejoinFiles(t.Context(), a.inst, false); err != nil || len(files.Inaccessible) > 0 ||
		files.Visited > 200 {
		t.Errorf("a quick scan of harmless files: %+v, %v", files, err)
	}
	for _, c := range []struct {
		run            func(string)
		do, undo, want string
	}{
		{a.runShell, "touch x.bak; chmod 0 x.bak", "rm -f x.bak", "cannot read " + a.inst.Path("x.bak")},
		{a.runShell, "mkdir -m 0 pg_wal/lost+found", "rmdir pg_wal/lost+found", "lost+found"},
		// Not a table's file, which autovacuum or a checkpoint could need meanwhile.
		{a.runShell, "touch base/1/x; chmod 400 base/1/x", "rm -f base/1/x", "cannot write " + a.inst.Path("base/1/x")},
		{a.runShell, "chmod 755 .", "chmod 700 .", "would not start again: " + a.cfg.DataDir},
		{a.runShell, "chmod 500 pg_twophase", "chmod 700 pg_twophase", "would not start again: user"},
	} {
		c.run(c.do)
		a.awaitWarningText(c.want, true)
		c.run(c.undo)
		a.awaitWarningText(c.want, false)
	}
	disk := filepath.Join(a.cfg.SocketDir, "disk")
	fill := onSmallDisk(t, disk, 8)
	a.runShell("mkdir ../disk/space")
	a.mustExec("create tablespace space location '" + disk + "/space'")
	a.mustExec("create table far (n int primary key using index tablespace space)")
	free := fill()
	a.awaitWarningText(disk+" has too little free space", true)
	free()
	a.awaitWarningText("too little free space", false)
}

// TestRejoinIsCheckedFirst: a rewind or reclone that would fail leaves the standby running, and names the right host.
func TestRejoinIsCheckedFirst(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	diverge(t, a, b)
	follow := func() error { return a.Follow(timeoutContext(t, eventTimeout), b.asPeer(), nil) }
	a.editConfig().Rejoin.AllowClone = false
	b.runShell("echo x > x.bak; chmod 0 x.bak")
	wantErrorText(t, follow(), "the server on b cannot read")
	wantErrorText(t, a.Reclone(t.Context(), b.asPeer(), nil), "fix that on b")
	a.awaitRows("1001")
	b.runShell("rm -f x.bak; truncate -s 4T huge")
	wantErrorText(t, follow(), "are free")
	b.runShell("rm huge")
	a.runShell("chmod 400 base/1/PG_VERSION")
	wantErrorText(t, follow(), "base/1/PG_VERSION on this host")
	a.runShell("chmod 600 base/1/PG_VERSION; touch only-here; chmod 0 only-here")
	check(t, follow())
	a.awaitRows("2")

	b.runShell("echo x > ../secret; chmod 0 ../secret; ln -s ../secret link") // A backup skips links.
	check(t, a.Reclone(t.Context(), b.asPeer(), nil))
}

func TestRecloneDamaged(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	reclone := func() error { return b.Reclone(timeoutContext(t, eventTimeout), a.asPeer(), nil) }
	for _, damage := range []string{
		"head -c 8192 /dev/zero > global/pg_control",
		"echo garbage | dd of=global/pg_control conv=notrunc",
		"rm -r global PG_VERSION pg_wal postgresql.conf",
		"for f in PG_VERSION *.conf witness/* postmaster.* pg_wal/0*; do head -c 100 /dev/zero > \"$f\"; done",
	} {
		b.crashServer()
		b.runShell(damage + "; touch base/old; echo outdated > README.txt")
		check(t, b.Engine.Close())
		b.openEngine()
		if s, err := b.Observe(t.Context()); err == nil && s.Promotable && strings.Contains(damage, "global") {
			t.Errorf("%s: the mirror counts as promotable", damage)
		}
		if err := reclone(); err != nil {
			t.Fatalf("%s: %v", damage, err)
		}
		b.awaitRows("0")
		saved := b.savedDirs()[0]
		if readme, _ := os.ReadFile(saved + "/README.txt"); string(readme) == "outdated\n" {
			t.Errorf("%s: the directory keeps the README from when it was last saved", damage)
		}
		check(t, errors.Join(os.Remove(saved+"/base/old"), os.RemoveAll(saved)))
	}
	b.crashServer()
	copyDir(t, templateDir(t, "two"), b.cfg.DataDir)
	for _, damage := range []string{"true", "rm global/pg_control"} {
		if b.runShell(damage); !errors.Is(reclone(), engine.ErrForeign) {
			t.Errorf("another database is not refused after %q", damage)
		}
	}
	check(t, os.WriteFile(b.inst.PlaceFile(), []byte(`{"mounts": {"/unmounted/wal": "/unmounted"}}`), 0o600))
	if err := reclone(); !errors.Is(err, instance.ErrUnmounted) {
		t.Errorf("got %v for an unmounted disk", err)
	}
}

// TestRecloneWhileStreaming: a standby that streams has no commits of its own, whatever its pg_control holds.
func TestRecloneWhileStreaming(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.runShell("dd if=/dev/zero of=global/pg_control bs=8k count=1 conv=notrunc")
	peer := a.asPeer()
	peer.OnDiverged = func(d engine.Divergence) { t.Errorf("a loss is reported: %+v", d) }
	check(t, b.Reclone(timeoutContext(t, eventTimeout), peer, nil))
	if found, err := b.discardedWarning(t.Context(), nil, nil); err != nil || len(found) > 0 {
		t.Errorf("got %+v, %v", found, err)
	}
}

// TestRecloneLostTablespace: the clone's tablespace takes the path of an emptied one, and stays there.
func TestRecloneLostTablespace(t *testing.T) {
	t.Parallel()
	a, b := serveAlone(t)
	a.runShell("mkdir ../space")
	a.mustExec("create tablespace space location '" + a.cfg.SocketDir + "/space'")
	a.mustExec("alter table t set tablespace space")
	b.rejoin(a)
	b.crashServer()
	b.runShell("mkdir -m 700 ../space && ln -sfn " + b.cfg.SocketDir + "/space pg_tblspc/*")
	check(t, b.Reclone(timeoutContext(t, eventTimeout), a.asPeer(), nil))
	b.awaitRows("0")
}
