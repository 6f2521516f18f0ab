//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// rejoin makes the host a mirror and checks that it is promotable.
func (h *host) rejoin(partner *host) string {
	h.t.Helper()
	steps := h.becomeMirror(partner)
	if got := h.observeState(); !got.Following || !got.Promotable {
		h.t.Errorf("%s: %+v", h.name, got)
	}
	return steps
}

// awaitRows waits until the host has the given number of rows.
func (h *host) awaitRows(want string) {
	h.t.Helper()
	c := h.newClient()
	eventually(h.t, h.name+" has "+want+" rows", func() error {
		if got := c.queryValue("select count(*) from t"); got != want {
			return errors.New(got)
		}
		return nil
	})
}

// diverge makes b the primary while a has a row that b never got.
func diverge(t *testing.T, a, b *host) {
	t.Helper()
	a.mustExec("insert into t values (1)")
	b.awaitRows("1")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into t select generate_series(1, 1000)")
	a.crashServer()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t values (2)")
}

// TestHandOver checks that a clean handover proves that the mirror has all WAL. The former primary then streams
// without a rewind, and can be switched back.
func TestHandOver(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for i, pair := range [][2]*host{{a, b}, {b, a}} {
		from, to := pair[0], pair[1]
		from.mustExec("insert into t values (1)")
		began := time.Now()
		got, err := from.HandOver(timeoutContext(t, eventTimeout), to.asPeer())
		check(t, err)
		t.Logf("handed over in %v", time.Since(began))
		if !got.MirrorHasEverything || got.Final.Offset != to.observeState().Position.Offset {
			t.Fatalf("handover %d: %+v, the mirror has %v", i, got, to.observeState().Position)
		}
		to.becomePrimary(from)
		if steps := from.rejoin(to); steps != "attach catch-up" {
			t.Errorf("the old primary rejoined by %q", steps)
		}
		if n := from.queryValue("select count(*) from pg_replication_slots"); n != "0" {
			t.Errorf("%s slots left on a mirror", n)
		}
	}
	a.awaitRows("2")
	if got, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer()); err != nil {
		t.Errorf("the primary: %v", err)
	} else if !got.MirrorHasEverything {
		t.Errorf("%+v", got)
	}
}

// TestHandOverUnproved checks that a handover assumes nothing without the mirror's confirmation.
func TestHandOverUnproved(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into t values (1)")
	got, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	if err != nil || got.MirrorHasEverything || got.Final.Offset == 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

// TestRewind checks that a rewind discards and records diverged changes, and preserves the host's configuration.
func TestRewind(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	hba := a.inst.Path("pg_hba.conf")
	text, err := os.ReadFile(hba)
	check(t, err)
	check(t, os.WriteFile(hba, append(text, "# a's own\n"...), 0o600))
	diverge(t, a, b)
	if steps := a.rejoin(b); steps != "rewind keep-aside rewind catch-up" {
		t.Errorf("rejoined by %q", steps)
	}
	a.awaitRows("2")
	note, err := os.ReadFile(a.cfg.DataDir + ".discarded")
	check(t, err)
	if !strings.Contains(string(note), `"timeline":2`) {
		t.Errorf("record of discarded WAL: %s", note)
	}
	if text, err = os.ReadFile(hba); err != nil || !strings.Contains(string(text), "# a's own") {
		t.Errorf("pg_hba.conf was replaced: %v", err)
	}
	s := a.readSummary()
	if s.Committed == 0 || !strings.Contains(string(note), s.Directory) || s.Timeline != 2 || s.Incomplete != "" {
		t.Errorf("summary %+v of %s", s, note)
	}
	if big := s.Transactions[len(s.Transactions)-1]; big.Outcome != walreport.OutcomeCommitted || big.Records < 1000 ||
		big.Bytes < 50000 || big.Time == "" || len(s.Relations) == 0 {
		t.Errorf("the transaction of 1000 rows: %+v, relations %v", big, s.Relations)
	}
	if wal, err := os.ReadDir(filepath.Join(s.Directory, "pg_wal")); err != nil || len(wal) < 2 {
		t.Errorf("saved WAL: %v, %v", wal, err)
	}
	eventually(t, "the warning", func() error {
		if w := warningText(a.observeState()); !strings.Contains(w, "that b does not have were discarded") {
			return errors.New(w)
		}
		return nil
	})
	if a.observeState().SystemID != b.observeState().SystemID {
		t.Error("another database system")
	}
}

// TestClone checks that a host is cloned if a rewind cannot work, unless the configuration forbids it. The old
// directory is saved and eventually pruned.
func TestClone(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	diverge(t, a, b)
	a.editConfig().Rejoin.AllowClone = false
	b.mustExec("revoke pg_checkpoint from " + a.cfg.ReplicationUser)
	err := a.Follow(timeoutContext(t, eventTimeout), b.asPeer(), nil)
	if !errors.Is(err, engine.ErrNeedsClone) || !strings.Contains(err.Error(), "grant pg_checkpoint") {
		t.Fatalf("got %v", err)
	}
	a.editConfig().Rejoin.AllowClone = true
	if steps := a.rejoin(b); steps != "rewind clone keep-aside catch-up" {
		t.Errorf("rejoined by %q", steps)
	}
	a.awaitRows("2")
	first := a.savedDirs()
	if len(first) != 1 || !filesys.Exists(filepath.Join(first[0], "PG_VERSION")) {
		t.Fatalf("kept %v", first)
	}
	if s := a.readSummary(); s.Committed == 0 || s.Incomplete != "" {
		t.Errorf("summary %+v", s)
	}

	// A second time, from an interrupted rewind.
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	check(t, os.Rename(a.Engine.cfg.DataDir, a.Engine.cfg.DataDir+instance.RewindingSuffix))
	if got := a.observeState(); got.Data != engine.DataIncomplete || got.Promotable {
		t.Errorf("after an interrupted rewind: %+v", got)
	}
	if err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, engine.ErrNoData) {
		t.Errorf("an incomplete copy: %v", err)
	}
	if steps := a.rejoin(b); steps != "clone keep-aside catch-up" {
		t.Errorf("rejoined by %q", steps)
	}
	// The directory with unique commits stays, as does the newest one without any.
	if kept := a.savedDirs(); len(kept) != 2 || kept[0] != first[0] {
		t.Errorf("kept %v, before %v", kept, first)
	}
}

// readSummary returns the last rejoin's summary of discarded WAL.
func (h *host) readSummary() walreport.Summary {
	h.t.Helper()
	kept := h.savedDirs()
	if len(kept) == 0 {
		h.t.Fatal("nothing was saved")
	}
	text, err := os.ReadFile(filepath.Join(kept[len(kept)-1], walreport.SummaryFile))
	check(h.t, err)
	var s walreport.Summary
	check(h.t, json.Unmarshal(text, &s))
	if readme, err := os.ReadFile(filepath.Join(kept[len(kept)-1], walreport.ReadmeFile)); err != nil ||
		!strings.Contains(string(readme), "committed") {
		h.t.Errorf("no text summary: %v", err)
	}
	return s
}

// TestSameHistory promotes both hosts at the same LSN, so that their histories match but their WAL differs.
// Streaming would silently corrupt the mirror.
func TestSameHistory(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	for _, h := range []*host{b, a} {
		other := map[*host]*host{a: b, b: a}[h]
		h.becomePrimary(other)
		check(t, h.ReleaseCommits(timeoutContext(t, eventTimeout)))
		h.mustExec("insert into t values (1)")
		check(t, h.Stop(timeoutContext(t, eventTimeout)))
	}
	check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t select generate_series(1, 1000)")
	if steps := a.rejoin(b); steps != "clone keep-aside catch-up" {
		t.Errorf("rejoined by %q", steps)
	}
	a.awaitRows("1001")
}

// TestForeign checks that data that does not belong to the pair is left untouched.
func TestForeign(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)

	other := templateDir(t, "two")
	copyDir(t, other, b.cfg.DataDir)
	refused := func(what string) {
		t.Helper()
		err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
		if !errors.Is(err, engine.ErrForeign) {
			t.Errorf("%s: got %v", what, err)
		}
	}
	refused("another database system")
	if !filesys.Exists(b.inst.Path("PG_VERSION")) || filesys.Exists(b.inst.Path(pgconf.StandbySignal)) {
		t.Error("it was modified")
	}

	check(t, os.RemoveAll(b.cfg.DataDir))
	check(t, postgrestest.OwnDir(b.cfg.DataDir, b.cfg.OSUser))
	check(t, os.WriteFile(b.inst.Path("letters.txt"), []byte("Dear"), 0o600))
	refused("a directory of something else")
	if got := b.observeState(); got.Data != engine.DataUnknown || got.Promotable {
		t.Errorf("a directory of something else: %+v", got)
	}
	if !filesys.Exists(b.inst.Path("letters.txt")) {
		t.Error("it was deleted")
	}

	check(t, os.Remove(b.inst.Path("letters.txt")))
	peer := a.asPeer()
	peer.SystemID = "1"
	if err := b.Follow(timeoutContext(t, eventTimeout), peer, nil); !errors.Is(err, engine.ErrForeign) {
		t.Errorf("a partner with another database: %v", err)
	}
	if err := b.becomeStandby(timeoutContext(t, eventTimeout)); !errors.Is(err, engine.ErrNoData) {
		t.Errorf("an empty directory as a standby: %v", err)
	}
}

// TestFollowCopy checks that a standby is refused as an upstream, so that two mirrors never follow each other.
func TestFollowCopy(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
	if err == nil || !strings.Contains(err.Error(), "standby itself") {
		t.Errorf("got %v", err)
	}
	if len(b.savedDirs()) != 0 || b.observeState().Data != engine.DataEmpty {
		t.Errorf("%+v", b.observeState())
	}
}
