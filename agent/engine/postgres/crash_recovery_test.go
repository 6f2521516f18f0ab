//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// crashBeforeCheckpoint switches over from a to b, removes the pages of a table that b's WAL refers to, and kills b
// before its first checkpoint. The table is either dropped, or its pages are lost.
func crashBeforeCheckpoint(t *testing.T, a, b *host, dropped bool) {
	t.Helper()
	a.mustExec("create table gone as select n, 1 as same from generate_series(1, 5000) n")
	a.mustExec("create index on gone using hash (same)")
	a.mustExec("insert into t values (1)")
	a.mustExec("checkpoint")
	b.awaitRows("1")
	b.mustExec("checkpoint")
	// Vacuuming a hash index refers to a chain's first page without a full-page image.
	a.mustExec("delete from gone where n > 4500")
	a.mustExec("vacuum gone")
	// PostgreSQL starts a spread checkpoint at the promotion, and sleeps after each page.
	a.mustExec("create table much as select n, repeat('x', 500) from generate_series(1, 5000) n")
	a.mustExec("insert into t values (2)")
	b.awaitRows("2")
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	if steps := a.becomeMirror(b); steps != "attach catch-up" {
		t.Fatalf("the other host rejoined by %q", steps)
	}
	index := b.inst.Path(b.queryValue("select pg_relation_filepath('gone_same_idx')"))
	if dropped {
		b.mustExec("drop table gone")
	}
	b.crashServer()
	if !dropped {
		check(t, os.Truncate(index, 0))
	}
	c, err := b.inst.ReadControl(timeoutContext(t, eventTimeout), b.Engine.cfg.DataDir)
	check(t, err)
	if detectEarlyCrash(c) == (earlyCrash{}) {
		t.Fatalf("killed after its first checkpoint: %+v", c)
	}
}

// failToStart starts a server that exits at once, and then fences it, as the agent does after every exit.
func (h *host) failToStart() {
	h.t.Helper()
	r, err := h.startStandby(timeoutContext(h.t, eventTimeout), pgconf.RunSettings{})
	check(h.t, err)
	if err := h.awaitReady(timeoutContext(h.t, eventTimeout), r); err == nil {
		h.t.Fatal("the server has started")
	}
	check(h.t, h.killServer(timeoutContext(h.t, eventTimeout), 0))
	check(h.t, h.Fence(h.t.Context()))
	if r.Asked.Load() {
		h.t.Fatal("the failed start counts as a stop by the agent")
	}
}

// TestCrashBeforeFirstCheckpoint checks that a primary killed after a DROP TABLE and before its first checkpoint
// recovers without a clone: as a mirror, or as the primary if it is the only host left.
func TestCrashBeforeFirstCheckpoint(t *testing.T) {
	t.Parallel()
	for _, as := range []string{"mirror", "primary"} {
		t.Run(as, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			crashBeforeCheckpoint(t, a, b, true)
			b.failToStart()
			if as == "primary" {
				b.lastRun().BeganRecovery.Store(false) // A busy host can miss it.
				_, err := b.startStandby(timeoutContext(t, eventTimeout), pgconf.RunSettings{})
				check(t, err)
				if filesys.Exists(b.earlyCrashFile()) {
					t.Error("the next start has not recovered the data")
				}
				b.becomePrimary(a)
				b.awaitRows("2")
				return
			}
			a.becomePrimary(b)
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			a.mustExec("insert into t values (3)")
			if steps := b.rejoin(a); !strings.HasSuffix(steps, "rewind catch-up") {
				t.Errorf("rejoined by %q", steps)
			}
			b.awaitRows("3")
			if kept := b.savedDirs(); len(kept) != 0 {
				t.Errorf("saved %v, although the other host has everything", kept)
			}
		})
	}
}

// restartEngine replaces the engine, as a restart of the agent does.
func (h *host) restartEngine() {
	h.t.Helper()
	check(h.t, h.Engine.Close())
	h.openEngine()
}

// TestEarlyCrashAcrossAgentRestart checks that the only copy is recovered by an agent that has not seen its pg_control
// before the first failed start, and that a record that cannot be written blocks no start and is written later.
func TestEarlyCrashAcrossAgentRestart(t *testing.T) {
	t.Parallel()
	for name, full := range map[string]bool{"disk has space": false, "disk is full at first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			crashBeforeCheckpoint(t, a, b, true)
			if full {
				draft := b.earlyCrashFile() + ".new"
				check(t, os.Symlink("/dev/full", draft))
				b.failToStart()
				if filesys.Exists(b.earlyCrashFile()) {
					t.Fatal("the record was written")
				}
				check(t, os.Remove(draft))
				c, err := b.inst.ReadControl(t.Context(), b.cfg.DataDir)
				check(t, err)
				b.updateEarlyCrash(c) // As the next start does first.
			} else {
				b.failToStart()
			}
			b.restartEngine()
			b.becomePrimary(a)
			b.awaitRows("2")
			if filesys.Exists(b.earlyCrashFile()) {
				t.Error("the record has outlived the recovery")
			}
		})
	}
}

// TestStaleEarlyCrash checks that a stored record is dropped unless it describes the data, and once that has an
// upstream. Recovery as a primary would otherwise write on another host's timeline.
func TestStaleEarlyCrash(t *testing.T) {
	t.Parallel()
	h, _ := newHosts(t)
	standby := pgwal.Control{
		SystemID: "7", State: "in archive recovery",
		Checkpoint: pgwal.Point{Timeline: 1, At: 100}, MinRecovery: pgwal.Point{Timeline: 2, At: 200},
	}
	for name, c := range map[string]struct {
		change func(*pgwal.Control)
		kept   bool
	}{
		"same data":        {func(*pgwal.Control) {}, true},
		"other cluster":    {func(c *pgwal.Control) { c.SystemID = "8" }, false},
		"later checkpoint": {func(c *pgwal.Control) { c.Checkpoint.At++ }, false},
		"later timeline":   {func(c *pgwal.Control) { c.MinRecovery.Timeline++ }, false},
		"upstream": {func(*pgwal.Control) {
			check(t, h.ensureGate())
			check(t, h.writeRunFile(pgconf.RunSettings{Upstream: "host=b"}))
		}, false},
	} {
		h.earlyCrash = newEarlyCrash(standby)
		h.saveEarlyCrash()
		h.restartEngine()
		control := standby
		c.change(&control)
		h.updateEarlyCrash(control)
		if known, stored := h.earlyCrash != (earlyCrash{}), filesys.Exists(h.earlyCrashFile()); known != c.kept ||
			stored != c.kept {
			t.Errorf("%s: known %v, stored %v, want %v", name, known, stored, c.kept)
		}
	}
}

// TestEarlyCrashWithOtherLogging checks that the recovery does not depend on where and how much the server logs, and
// that the recovered server logs as configured.
func TestEarlyCrashWithOtherLogging(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]map[string]string{
		"csvlog":  {"logging_collector": "on", "log_destination": "csvlog"},
		"nowhere": {"log_destination": "", "log_min_messages": "panic"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			crashBeforeCheckpoint(t, a, b, true)
			b.editConfig().Settings = settings
			b.becomePrimary(a)
			b.awaitRows("2")
			for setting, want := range settings {
				if got := b.queryValue("show " + setting); got != want {
					t.Errorf("%s is %q, want %q", setting, got, want)
				}
			}
		})
	}
}

// TestLostPagesNotRecovered checks that single-user recovery is refused for pages that no drop explains. The only copy
// stays down, and a standby is saved and cloned.
func TestLostPagesNotRecovered(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	crashBeforeCheckpoint(t, a, b, false)
	for range 2 {
		wantErrorText(t, b.Promote(timeoutContext(t, eventTimeout), a.asPeer()), "references to invalid pages")
	}
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	if clones, err := b.climbLadder(a); clones != 1 || err != nil {
		t.Fatalf("%d clones, and then %v", clones, err)
	}
	if kept := b.savedDirs(); len(kept) != 1 || !filesys.Exists(filepath.Join(kept[0], "PG_VERSION")) {
		t.Errorf("kept %v", kept)
	}
}
