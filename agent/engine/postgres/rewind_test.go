//go:build linux

package postgres

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// fillSegments writes a row into each of several WAL segments.
func (h *host) fillSegments(count int) {
	h.t.Helper()
	for range count {
		h.mustExec("insert into t values (0); select pg_switch_wal()")
	}
}

// TestRewindWithoutCheckpoint: a former primary is rewound, not cloned, if it was lost before the first checkpoint
// after its promotion, and if the new primary no longer has the WAL from where the last common checkpoint began.
func TestRewindWithoutCheckpoint(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) {
		c.Settings = map[string]string{"checkpoint_timeout": "1d", "max_wal_size": "10GB", "wal_keep_size": "0"}
	})
	a.editConfig().Rejoin.AllowClone, b.editConfig().Rejoin.AllowClone = false, false
	failOver := func(from, to *host, rows string, lose func()) {
		t.Helper()
		to.awaitRows(rows)
		check(t, to.Stop(timeoutContext(t, eventTimeout)))
		check(t, from.ReleaseCommits(timeoutContext(t, eventTimeout)))
		from.fillSegments(2)
		lose()
		to.becomePrimary(from)
		check(t, to.ReleaseCommits(timeoutContext(t, eventTimeout)))
		check(t, from.Follow(timeoutContext(t, eventTimeout), to.asPeer(), nil))
		from.awaitRows(rows)
	}

	// Dirty pages slow down the checkpoint after b's promotion.
	a.mustExec("create table filler as select generate_series(1, 50000)")
	a.mustExec("insert into t values (0)")
	b.awaitRows("1")
	a.crashServer()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.editConfig().Rejoin.AllowRewind = false // A rewind would ask b for a checkpoint.
	a.rejoin(b)
	a.editConfig().Rejoin.AllowRewind = true
	b.fillSegments(3)
	failOver(b, a, "4", func() {
		timeline := b.observeState().Position.Timeline
		b.crashServer()
		if c, err := b.inst.ReadControl(t.Context(), b.cfg.DataDir); err != nil || uint64(c.Checkpoint.Timeline) >= timeline {
			t.Fatalf("b has completed a checkpoint on timeline %d: %+v, %v", timeline, c, err)
		}
	})

	// A checkpoint that spans several segments, as under load.
	a.mustExec("insert into filler select generate_series(1, 50000)")
	backup, done := a.newClient(), make(chan error, 1)
	go func() { done <- backup.exec("select pg_backup_start('spread checkpoint')", eventTimeout) }()
	eventually(t, "the checkpoint has begun", func() error {
		if a.queryValue("select count(*) from pg_stat_activity where wait_event = 'CheckpointWriteDelay'") == "0" {
			return os.ErrNotExist
		}
		return nil
	})
	a.fillSegments(3)
	a.mustExec("alter system set checkpoint_completion_target = 0")
	a.mustExec("select pg_reload_conf()")
	check(t, <-done)
	a.fillSegments(2)
	failOver(a, b, "9", a.crashServer)
}

// TestOwnFilesKept: a host keeps its configuration and certificates through a rewind, through a clone, and when its
// agent dies in the middle of a rewind.
func TestOwnFilesKept(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	names := []string{"tls/deep/server-key", "tls/other.crt", "site/more.inc", "conf.d/site.conf", "crl/1a.r0", "admins",
		"bin/ask"}
	for _, h := range []*host{a, b} {
		for _, name := range names {
			check(t, os.MkdirAll(filepath.Dir(h.inst.Path(name)), 0o700))
			check(t, os.WriteFile(h.inst.Path(name), []byte("# of "+h.name+"\n"), 0o400))
		}
		check(t, appendText(h.inst.Path("conf.d/site.conf"), "include '../site/more.inc'\n"))
		check(t, appendText(h.inst.Path("site/more.inc"), "ssl_key_file = '"+h.inst.Path("tls/deep/server-key")+"'\n"+
			"ssl_crl_dir = 'crl'\nssl_passphrase_command = 'sh bin/ask %p'\n"))
		check(t, appendText(h.inst.Path("postgresql.conf"), "include_dir 'conf.d'\ninclude_if_exists 'local.inc'\n"))
		check(t, appendText(h.inst.Path("admins"), "somebody\n"))
		check(t, appendText(h.inst.Path("pg_hba.conf"), "host all @admins 10.0.0.0/8 reject\n"))
	}
	partners := []string{"conf.d/only-b.conf", "local.inc"}
	for _, name := range append(partners, "linked.crt") {
		check(t, os.WriteFile(b.inst.Path(name), []byte("# of b\n"), 0o600))
	}
	check(t, os.Symlink("tls/other.crt", a.inst.Path("linked.crt")))
	runTool(t, "chown", "-hR", a.user.Name+":", a.cfg.DataDir, b.cfg.DataDir)
	verify := func(want string) {
		t.Helper()
		if steps := a.rejoin(b); !strings.HasPrefix(steps, want) || want == "rewind" && strings.Contains(steps, "clone") {
			t.Fatalf("rejoined by %q, want %s", steps, want)
		}
		for _, name := range append(names, "linked.crt") {
			text, err := os.ReadFile(a.inst.Path(name))
			check(t, err)
			if info, _ := os.Stat(a.inst.Path(name)); !strings.HasPrefix(string(text), "# of a") || info.Mode() != 0o400 {
				t.Errorf("after the %s, %s is %q, %v", want, name, text, info.Mode())
			}
		}
		for _, name := range []string{a.inst.Path(partners[0]), a.inst.Path(partners[1]),
			a.cfg.DataDir + hostfiles.OwnFilesSuffix} {
			if filesys.Exists(name) {
				t.Errorf("after the %s there is %s", want, name)
			}
		}
	}
	diverge(t, a, b)
	verify("rewind")

	// a diverges again, and its agent dies once pg_rewind has begun to copy.
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.rejoin(a)
	a.mustExec("truncate t")
	diverge(t, a, b)
	// A small database could be rewound before the cancellation takes effect.
	a.cfg.BinDir = filepath.Join(wrapProgram(t, "pg_rewind", `$real "$@" && exec sleep 600`), "bin")
	a.reopenEngine()
	ctx, cancel := context.WithCancel(timeoutContext(t, eventTimeout))
	defer cancel()
	err := a.Follow(ctx, b.asPeer(), func(p engine.Progress) {
		if p.Step == "rewind" && p.Total > 0 {
			cancel()
		}
	})
	if err == nil || filesys.Exists(a.cfg.DataDir) {
		t.Fatalf("the rewind was not interrupted: %v", err)
	}
	check(t, a.Engine.Close())
	a.openEngine()
	verify("clone")
}
