//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// withArchive gives hosts a shared archive beside their directories, and lets them remove WAL early.
func withArchive(t *testing.T) func(*Config) {
	return func(c *Config) {
		check(t, postgrestest.OwnDir(filepath.Join(c.DataDir, "../../archive"), postgrestest.OSUser()))
		c.Settings = map[string]string{
			"archive_mode": "on", "archive_command": "cp %p ../../archive/%f", "restore_command": "cp ../../archive/%f %p",
			"wal_keep_size": "0", "max_slot_wal_keep_size": "2MB",
		}
	}
}

// outrunMirror adds six rows, and leaves the WAL of the first ones only in the archive.
func (h *host) outrunMirror() {
	h.t.Helper()
	first := h.queryValue("select pg_walfile_name(pg_current_wal_lsn())")
	h.fillSegments(6)
	h.allArchived()
	h.mustExec("checkpoint")
	if filesys.Exists(h.inst.Path("pg_wal/" + first)) {
		h.t.Fatalf("%s still has %s", h.name, first)
	}
}

func (h *host) runShell(command string) {
	h.t.Helper()
	check(h.t, h.inst.RunShell(h.t.Context(), command, command, h.cfg.DataDir))
}

func TestRejoinFromArchive(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, withArchive(t))
	check(t, a.ReleaseCommits(t.Context()))
	rejoin := func(h, primary *host, wantClones int) {
		t.Helper()
		if clones, err := h.followCountingClones(3, eventTimeout, primary); err != nil || clones != wantClones {
			t.Fatalf("got %d clones and %v, want %d", clones, err, wantClones)
		}
		h.awaitRows(primary.countRows())
	}

	t.Log("catch up across a change of timeline")
	check(t, b.Stop(t.Context()))
	a.fillSegments(2)
	check(t, a.Stop(t.Context()))
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(t.Context()))
	a.outrunMirror()
	rejoin(b, a, 0)

	t.Log("rewind after both hosts have removed the WAL around the divergence")
	a.fillSegments(1)
	a.mustExec("insert into t values (1)")
	b.awaitRows(a.countRows())
	check(t, b.Stop(t.Context()))
	a.outrunMirror()
	takeOver(t, a, b)
	b.outrunMirror()
	rejoin(a, b, 0)
	if got := a.readSummary().Committed; got < 6 {
		t.Errorf("%d diverged commits were saved, want at least 6", got)
	}

	t.Log("clone if the archived WAL is damaged")
	check(t, a.Stop(t.Context()))
	b.fillSegments(1)
	damaged := b.queryValue("select pg_walfile_name(pg_current_wal_insert_lsn())")
	b.outrunMirror()
	b.runShell("mv ../../archive/" + damaged + " ../../archive/hidden")
	a.editConfig().Rejoin.AllowClone = false
	err := a.Follow(timeoutContext(t, eventTimeout), b.asPeer(), nil)
	if !errors.Is(err, engine.ErrNeedsClone) {
		t.Fatalf("got %v at a gap in the archive, want a refused clone", err)
	}
	a.awaitState("a standby that still runs", func(s engine.State) bool { return s.Running })
	a.editConfig().Rejoin.AllowClone = true
	b.runShell("mv ../../archive/hidden ../../archive/" + damaged)
	b.runShell("dd if=/dev/zero bs=48 seek=1 count=1 conv=notrunc of=../../archive/" + damaged)
	rejoin(a, b, 1)
}

func TestCloneCommand(t *testing.T) {
	t.Parallel()
	a, b := serveAlone(t, withArchive(t))
	a.runShell(fmt.Sprintf("%s/pg_basebackup -h %s -p %s -U postgres -c fast -N -X none -D ../../archive/base && "+
		"touch ../../archive/base/global/restored", a.inst.BinDir(), a.cfg.SocketDir, a.inst.ListenPort()))
	a.outrunMirror()
	b.editConfig().Rejoin.AllowClone = false // A request overrides it.
	reclone := func(then string, wantBackup bool) {
		t.Helper()
		b.editConfig().Rejoin.CloneCommand = `cp -R ../../archive/base/. "$PGDATA" && ` + then
		eventually(t, then, func() error { return b.Reclone(timeoutContext(t, eventTimeout), a.asPeer(), nil) })
		if got := filesys.Exists(b.inst.Path("global/restored")); got != wantBackup {
			t.Errorf("%s: cloned from the backup: %v, want %v", then, got, wantBackup)
		}
		b.awaitRows("6")
	}

	// Interrupt the first clone when it is consistent, but lacks what is not archived yet.
	b.editConfig().Rejoin.CloneCommand = "cp -R ../../archive/base/. ."
	ctx, cancel := context.WithCancel(timeoutContext(t, eventTimeout))
	defer cancel()
	err := b.Reclone(ctx, a.asPeer(), func(p engine.Progress) {
		if p.Step == "attach" {
			cancel()
		}
	})
	if state := b.observeState(); !errors.Is(err, context.Canceled) || state.Promotable || !state.Running {
		t.Fatalf("after %v: %+v", err, state)
	}
	if err := b.Promote(t.Context(), a.asPeer()); !errors.Is(err, engine.ErrNoData) {
		t.Fatalf("promoting a backup that has not caught up: %v", err)
	}
	b.rejoin(a)

	// This backup passes the checks, but does not start. Interrupt the copy of the primary that replaces it.
	b.runShell("touch original")
	b.editConfig().Rejoin.CloneCommand += " && sed -i /CHECKPOINT/d backup_label"
	ctx, cancel = context.WithCancel(timeoutContext(t, eventTimeout))
	defer cancel()
	err = b.Reclone(ctx, a.asPeer(), func(p engine.Progress) {
		if p.Step == "clone" && !filesys.Exists(b.inst.Path("base")) {
			cancel()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want the unusable backup deleted before the next copy", err)
	}
	b.editConfig().Rejoin.AllowClone = true
	eventually(t, "the clone", func() error { return b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil) })
	b.awaitRows("6")
	if saved := b.savedDirs(); len(saved) != 1 || !filesys.Exists(saved[0]+"/original") {
		t.Errorf("saved directories: %v, want only the original", saved)
	}
	check(t, b.Stop(t.Context()))
	b.moveWAL(b.cfg.SocketDir)
	reclone("true", true)
	if walLink(b.cfg.DataDir) == "" {
		t.Error("the WAL has left its disk")
	}
	reclone("rm ../../archive/0*", false)
}
