//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/test/postgrestest"
)

func (h *host) awaitExactEnd() engine.State {
	h.t.Helper()
	return h.awaitState("an exact history", func(s engine.State) bool { return s.History != nil && s.History.Exact })
}

// awaitConfirmed returns a mark that covers all commits so far.
func (h *host) awaitConfirmed() lineage.Point {
	h.t.Helper()
	end := h.awaitExactEnd().History.End()
	return h.awaitState("the mirror has confirmed everything", func(s engine.State) bool {
		return s.Mirror.Confirmed.Offset >= end.Offset
	}).Mirror.Confirmed
}

func (h *host) queryLSN(sql string) pgwal.LSN {
	h.t.Helper()
	at, err := pgwal.ParseLSN(h.queryValue(sql))
	check(h.t, err)
	return at
}

// TestStoppedHistory compares the end that is read from a killed server's files with the end that PostgreSQL replays.
func TestStoppedHistory(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) { c.Settings = map[string]string{"wal_keep_size": "0"} })
	const long = "select pg_logical_emit_message(true, 'x', repeat('y', 2500000))"
	for _, test := range []struct {
		name, before, sql string
		torn              bool
	}{
		{
			name: "recycled segments", before: long + "; checkpoint; create table t as select generate_series(1, 30000)",
			sql: "select pg_logical_emit_message(true, 'x', 'y')",
		},
		{name: "segment switch", sql: "select pg_switch_wal()"},
		{name: "record over several segments", sql: long},
		{name: "torn record", sql: long, torn: true},
	} {
		a.takeOver(b)
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
		if test.before != "" {
			a.mustExec(test.before)
		}
		// Not pg_current_wal_flush_lsn(), which can lie within a later record that the crash then cuts off.
		written := a.queryLSN(test.sql)
		segment := a.queryValue("select pg_walfile_name('" + (written - 1100000).String() + "')")
		a.crashServer()
		if test.torn {
			text, err := os.ReadFile(a.inst.Path("pg_wal/" + segment))
			check(t, err)
			text[(written-1100000).Page()%(1<<20)+100]++
			check(t, os.WriteFile(a.inst.Path("pg_wal/"+segment), text, 0o600))
		}
		stopped := a.awaitExactEnd()
		check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
		check(t, a.awaitReplayEnd(timeoutContext(t, eventTimeout), mustRun(t, a)))
		want := a.queryLSN("select pg_last_wal_replay_lsn()")
		if pgwal.LSN(stopped.Position.Offset) != want || want < written != test.torn {
			t.Errorf("%s: the files end at %v, replay at %v, the written WAL at %v", test.name, stopped.Position, want, written)
		}
		if running := a.awaitExactEnd(); !reflect.DeepEqual(running.History, stopped.History) {
			t.Errorf("%s: stopped %+v, running %+v", test.name, stopped.History, running.History)
		}
	}

	a.takeOver(b)
	a.mustExec("set synchronous_commit = local; checkpoint")
	end := a.queryLSN("select pg_logical_emit_message(true, 'x', repeat('y', 30000))")
	a.awaitExactEnd()
	dir, h := a.walDir(1<<20), a.walEnd.Last(mustRun(t, a).ID).History
	begin := dir.Boundary(t.Context(), h, (end - 1).Page())
	if length := end - begin; length < 30000 || length > 30200 {
		t.Errorf("the last boundary before a record of 30 kB that ends at %v is %v", end, begin)
	}
	a.crashServer()
	part := pgwal.Span{Begin: begin, End: end}
	intact := dir.IsIntact(t.Context(), h, part)
	check(t, os.Truncate(filepath.Join(dir.Path, pgwal.SegmentName(h.End().Timeline, begin, 1<<20)), 0))
	if !intact || dir.IsIntact(t.Context(), h, part) {
		t.Errorf("intact before the damage: %v, want true, and false afterwards", intact)
	}
}

// TestHistoryOfDelayedReplica checks that WAL counts although it has not been replayed, in every state of the server.
func TestHistoryOfDelayedReplica(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	peer := a.asPeer()
	peer.Delay = time.Hour
	check(t, b.Follow(timeoutContext(t, eventTimeout), peer, nil))
	a.mustExec("create table t (n int)")
	a.mustExec("insert into t select generate_series(1, 30000)")
	peer.Mark = a.awaitConfirmed()
	for i, step := range []func(){
		func() {}, a.crashServer, b.crashServer, func() { check(t, b.becomeStandby(timeoutContext(t, eventTimeout))) },
	} {
		step()
		s := b.awaitExactEnd()
		if !s.History.Contains(peer.Mark) || s.Position.Offset < peer.Mark.Offset || s.Replayed.Offset >= peer.Mark.Offset {
			t.Errorf("step %d: history %+v, position %v, replayed %v; want %+v", i, s.History, s.Position, s.Replayed, peer.Mark)
		}
	}
	b.crashServer()
	check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
	b.awaitRows("30000")
}

// revertPrimary returns a pair whose stopped primary has an older disk, and the mark. The mirror has one more row.
func revertPrimary(t *testing.T) (a, b *host, mark lineage.Point) {
	t.Helper()
	a, b = newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	snapshot := filepath.Join(a.cfg.SocketDir, "snapshot")
	copyDir(t, b.cfg.DataDir, snapshot)
	b.becomeMirror(a)
	a.mustExec("insert into t values (1)")
	mark = a.awaitConfirmed()
	a.crashServer()
	a.reopenEngine() // The former one may still be writing to the directory.
	copyDir(t, snapshot, a.cfg.DataDir)
	return a, b, mark
}

func TestOlderThanMark(t *testing.T) {
	t.Parallel()
	a, b, mark := revertPrimary(t)
	if h := a.awaitExactEnd().History; !h.Lacks(mark) {
		t.Errorf("history %+v, mark %+v", h, mark)
	}
	peer := b.asPeer()
	peer.Mark = mark
	if err := a.Promote(timeoutContext(t, eventTimeout), peer); !errors.Is(err, engine.ErrOlder) {
		t.Fatalf("got %v, want ErrOlder", err)
	}
	peer = a.asPeer()
	peer.Mark = mark
	check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
	if steps := a.rejoin(b); steps[:6] != "attach" {
		t.Errorf("rejoined by %s", steps)
	}
	a.awaitRows("1")
}

// TestOtherDatabase: a higher system identifier passes the mark only if it continues the WAL, as an upgrade does.
func TestOtherDatabase(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	own := a.awaitExactEnd()
	peer := b.asPeer()
	peer.Mark = own.History.End()
	peer.Mark.Series--
	peer.Mark.Offset += 1 << 30
	refused := func(what string) {
		t.Helper()
		if err := a.Promote(timeoutContext(t, eventTimeout), peer); !errors.Is(err, engine.ErrOlder) {
			t.Fatalf("%s: got %v, want ErrOlder", what, err)
		}
	}
	refused("stopped")
	a.byHand("start", "-o", a.handOptions())
	refused("started manually")
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	peer.Mark.Offset = own.History.End().Offset / 2
	check(t, a.Promote(timeoutContext(t, eventTimeout), peer))

	// A mirror takes over while the mark is still the old version's.
	b.becomeMirror(a)
	b.awaitSavedMark(1)
	a.crashServer()
	former := a.asPeer()
	former.Mark = peer.Mark
	check(t, b.Promote(timeoutContext(t, eventTimeout), former))
}

// TestSkippedTimelines promotes a mirror after a restart of the primary that it has not seen.
func TestSkippedTimelines(t *testing.T) {
	t.Parallel()
	var archive string
	a, b := newPair(t, func(c *Config) {
		archive = filepath.Join(filepath.Dir(filepath.Dir(c.DataDir)), "archive")
		check(t, postgrestest.OwnDir(archive, postgrestest.OSUser()))
		c.Settings = map[string]string{
			"archive_mode": "on", "archive_command": "test ! -e " + archive + "/%f && cp %p " + archive + "/%f",
		}
	})
	awaitArchived := func(h *host, name string) {
		t.Helper()
		eventually(t, "archive "+name, func() error {
			r := mustRun(t, h)
			h.archiveQueue.Repair(t.Context(), h.inst, r, h.warningConn.Bind(r))
			_, err := os.Stat(filepath.Join(archive, name))
			return err
		})
	}
	partial := a.queryValue("select pg_walfile_name(pg_current_wal_flush_lsn())") + ".partial"
	b.crashServer()
	restored := newHost(t, filepath.Dir(archive), "restored")
	copyDir(t, b.cfg.DataDir, restored.cfg.DataDir)
	a.crashServer()
	a.becomePrimary(b)
	awaitArchived(a, partial)
	a.crashServer()
	if used := a.observeState().UsedTimeline; used != 3 {
		t.Fatalf("the stopped primary has used timeline %d, want 3", used)
	}
	peer := a.asPeer()
	peer.UsedTimeline = 4
	check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t values (1)")
	segment := b.queryValue("select pg_walfile_name(pg_switch_wal())")
	if segment[:8] != "00000005" {
		t.Fatalf("the new primary writes %s, want timeline 5", segment)
	}
	awaitArchived(b, segment)
	awaitArchived(b, "00000004.history")
	restored.byHand("-w", "-o", restored.handOptions()+" -c restore_command='cp "+archive+"/%f %p'", "start")
	restored.awaitRows("1")
	if steps := a.rejoin(b); steps[:6] != "rewind" || len(a.savedDirs()) > 0 {
		t.Errorf("rejoined by %s, saved %v", steps, a.savedDirs())
	}

	// A running standby crosses a gap by itself.
	b.crashServer()
	peer.UsedTimeline = 7
	check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
	b.mustExec("insert into t values (2)")
	a.awaitRows("2")
}
