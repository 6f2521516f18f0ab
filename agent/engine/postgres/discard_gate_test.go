//go:build linux

package postgres

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// TestKeepsCommits opens a primary on an older disk. Its mirror gives up nothing until an operator asks for it.
func TestKeepsCommits(t *testing.T) {
	t.Parallel()
	a, b, mark := revertPrimary(t)
	a.becomePrimary(b)
	b.awaitState("has fetched the history of a timeline that it cannot follow", func(engine.State) bool {
		return filesys.Exists(b.inst.Path("pg_wal/00000003.history"))
	})
	var reported []engine.Divergence
	peer := a.asPeer()
	peer.Keep = []lineage.Point{mark.WholeBranch()}
	peer.OnDiverged = func(d engine.Divergence) { reported = append(reported, d) }
	for _, rewind := range []bool{true, false} {
		b.editConfig().Rejoin.AllowRewind = rewind
		if err := b.Follow(timeoutContext(t, eventTimeout), peer, nil); !errors.Is(err, engine.ErrKeepsCommits) {
			t.Fatalf("allow_rewind %v: got %v, want ErrKeepsCommits", rewind, err)
		}
		b.awaitPromotable()
		if s := b.awaitExactEnd(); !s.Promotable || !s.History.Contains(mark) || s.UsedTimeline != 3 {
			t.Errorf("allow_rewind %v: %+v", rewind, s)
		}
		b.awaitRows("1")
		if rewind {
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
		}
	}
	check(t, b.Reclone(timeoutContext(t, eventTimeout), peer, nil))
	if len(reported) != 1 || reported[0].Commits != 1 || reported[0].Unacknowledged {
		t.Fatalf("reported %+v, want one acknowledged commit", reported)
	}
	b.awaitSaved(reported[0].SavedIn, engine.SeverityCritical)
}

// splitOnSameTimeline lets two hosts begin the same timeline and commit, so that only their WAL shows the difference.
// Then b crashes. peer is what b needs to follow a.
func splitOnSameTimeline(t *testing.T) (a, b *host, peer engine.Peer) {
	t.Helper()
	a, b = newPair(t, func(c *Config) {
		c.Settings = map[string]string{"wal_keep_size": "0", "max_slot_wal_keep_size": "2MB"}
	})
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.crashServer()
	copyDir(t, b.cfg.DataDir, a.cfg.DataDir)
	a.becomePrimary(b)
	b.becomePrimary(a)
	check(t, errors.Join(a.ReleaseCommits(t.Context()), b.ReleaseCommits(t.Context())))
	a.mustExec("insert into t select generate_series(2, 1000)")
	b.mustExec("insert into t values (1)")
	b.crashServer()
	peer = a.asPeer()
	peer.Keep = []lineage.Point{b.awaitExactEnd().History.End()}
	return a, b, peer
}

func TestKeepsCommitsOnSameTimeline(t *testing.T) {
	t.Parallel()
	a, b, peer := splitOnSameTimeline(t)
	var saved engine.Divergence
	peer.OnDiverged = func(d engine.Divergence) { saved = d }
	for _, wal := range []string{"present", "removed"} {
		if err := b.Follow(timeoutContext(t, eventTimeout), peer, nil); !errors.Is(err, engine.ErrKeepsCommits) {
			t.Fatalf("with the primary's WAL %s: got %v, want ErrKeepsCommits", wal, err)
		}
		b.awaitRows("1")
		a.fillSegments(6)
		a.mustExec("checkpoint")
		b.crashServer()
		b.reopenEngine()
	}
	peer.Keep, peer.LossAccepted = nil, true
	check(t, b.Follow(timeoutContext(t, eventTimeout), peer, nil))
	if saved.Commits < 1 || saved.Unacknowledged || saved.SavedIn == "" {
		t.Fatalf("reported %+v, want saved, acknowledged commits", saved)
	}
	b.awaitWarning("saved_data", saved.SavedIn)

	// The new copy only lags. Nothing proves that, so it stays too, but is no reason for alarm.
	peer.Keep, peer.LossAccepted, peer.Joined = []lineage.Point{b.awaitExactEnd().History.End()}, false, true
	peer.OnDiverged = func(d engine.Divergence) { t.Errorf("a loss is reported: %+v", d) }
	dirs := b.returnLate(a, peer)
	if len(dirs) != 2 || dirs[0] != saved.SavedIn {
		t.Fatalf("saved %v, want %s and another", dirs, saved.SavedIn)
	}
	b.awaitSaved(dirs[0], engine.SeverityCritical)
	b.awaitSaved(dirs[1], engine.SeverityNotice)
}

// awaitSaved checks the warning that names a saved directory.
func (h *host) awaitSaved(dir string, want engine.Severity) {
	h.t.Helper()
	if w := h.awaitWarning("saved_data", dir); w.Severity != want {
		h.t.Errorf("got %+v, want the severity %v", w, want)
	}
}

// returnLate rejoins after the primary has removed the WAL to compare with, and returns what cannot be pruned.
func (h *host) returnLate(primary *host, peer engine.Peer) []string {
	h.t.Helper()
	check(h.t, h.Stop(timeoutContext(h.t, eventTimeout)))
	primary.fillSegments(6)
	primary.mustExec("checkpoint")
	h.editConfig().Rejoin.KeepDiverged = 0
	check(h.t, h.Follow(timeoutContext(h.t, eventTimeout), peer, nil))
	return h.savedDirs()
}

func TestLateReturnOnSameTimeline(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		a, b, peer := splitOnSameTimeline(t)
		if restart { // The histories then differ, but only after the commit.
			b.becomePrimary(a)
		}
		peer.Joined = !restart // As if the primary had resumed from a memory snapshot.
		if dirs := b.returnLate(a, peer); len(dirs) != 1 {
			t.Fatalf("restart %v: saved %v, want one directory", restart, dirs)
		}
		b.awaitWarning("saved_data", "could not be compared")

		check(t, os.WriteFile(b.cfg.DataDir+".clones", []byte(`{"primary":"a","installed":"2020-01-01T00:00:00Z"}`), 0o600))
		if dirs := b.returnLate(a, peer); len(dirs) != 1 {
			t.Errorf("a clone that has never streamed was saved for good: %v", dirs)
		}
	}
}

// TestReplicaAheadIsNoLoss: a replica and the former primary save the same commit, but only the latter can tell that its
// client was told of it.
func TestReplicaAheadIsNoLoss(t *testing.T) {
	t.Parallel()
	g, a, b, c := newGroup(t)
	b.disconnect()
	a.mustWait(insertSQL)
	g.awaitCount("1", c)
	a.crashServer()
	g.promote(b, a)
	g.releaseCommits()
	g.follow(c, "rewind")
	c.awaitSaved(g.wantSaved(c, 1).SavedIn, engine.SeverityNotice)
	g.exchange(c) // The former primary rejoins as a replica too.
	g.follow(a, "rewind")
	a.awaitSaved(g.wantSaved(a, 1).SavedIn, engine.SeverityCritical)
}

// TestRestartInsideRecord restarts a primary that has sent half a record. Its mirror has no commit to keep or report.
func TestRestartInsideRecord(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	flushed := a.crashInsideRecord(b)
	peer := b.asPeer()
	if peer.Mark = b.awaitExactEnd().History.End(); peer.Mark.Offset >= flushed {
		t.Fatalf("the history ends at %X, inside the record", peer.Mark.Offset)
	}
	check(t, a.Promote(timeoutContext(t, eventTimeout), peer))
	upstream := a.asPeer()
	upstream.Keep = []lineage.Point{peer.Mark.WholeBranch()}
	upstream.OnDiverged = func(d engine.Divergence) { t.Errorf("reported %+v", d) }
	check(t, b.Follow(timeoutContext(t, eventTimeout), upstream, nil))
	a.mustExec("insert into t values (1)")
	if b.awaitRows("1"); len(b.savedDirs()) > 0 {
		t.Errorf("saved %v", b.savedDirs())
	}
	b.crashServer()
	check(t, b.Reclone(timeoutContext(t, eventTimeout), upstream, nil))
}

// TestCanceledWait follows a canceled wait from the warning on the primary to the saved WAL.
func TestCanceledWait(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	thaw := b.freezeReceiver()
	a.mustWait("insert into t values (1)")
	a.awaitWarning("canceled_waits", "")
	thaw()
	a.awaitState("the mirror has the commit", func(s engine.State) bool {
		return !strings.Contains(warningText(s), "canceled")
	})

	b.crashServer()
	a.mustWait("insert into t values (2)")
	check(t, a.holdForNobody(timeoutContext(t, eventTimeout), mustRun(t, a))) // The agent cancels its own probe.
	b.failOver(a)
	a.reopenEngine()
	var got engine.Divergence
	peer := b.asPeer()
	peer.OnDiverged = func(d engine.Divergence) { got = d }
	eventually(t, "a rejoins", func() error { return a.Follow(timeoutContext(t, eventTimeout), peer, nil) })
	if got.Commits != 1 || got.CanceledWaits != 1 || got.Unacknowledged {
		t.Fatalf("reported %+v, want one commit whose wait was canceled", got)
	}
	a.awaitWarning("saved_data", "canceled")

	readme, err := os.ReadFile(filepath.Join(got.SavedIn, walreport.ReadmeFile))
	check(t, err)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", string(regexp.MustCompile(`.*/pg_waldump .*`).Find(readme)))
	cmd.Dir = got.SavedIn
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "desc: INSERT") {
		t.Errorf("the command in\n%s\nprints %s, %v", readme, out, err)
	}
}

// TestTornFiles starts a server with the files that a power cut can leave.
func TestTornFiles(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	a.crashServer()
	for name, text := range map[string]string{
		pgconf.SlotsFile: "\x00\x00", pgconf.RunFile: "", "postmaster.pid": "", "pg_wal/00000003.history": "",
	} {
		check(t, os.WriteFile(a.inst.Path(name), []byte(text), 0o644))
		check(t, os.Chtimes(a.inst.Path(name), time.Time{}, time.Now().Add(-time.Minute)))
	}
	a.becomePrimary(b)

	check(t, os.WriteFile(b.inst.PlaceFile(), nil, 0o600))
	if got := b.observeState(); got.Data != engine.DataUnknown {
		t.Errorf("an empty directory whose mount points are unknown: %+v", got)
	}
}
