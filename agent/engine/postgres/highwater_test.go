//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func TestHolds(t *testing.T) {
	const forked, forkedEarly = "1\t0/100\tx\n", "1\t0/80\tx\n"
	for _, test := range []struct {
		name         string
		then         string
		thenTimeline uint32
		at           pgwal.LSN
		now          string
		nowTimeline  uint32
		end          pgwal.LSN
		want         bool
	}{
		{name: "further", thenTimeline: 1, at: 0x80, nowTimeline: 1, end: 0x90, want: true},
		{name: "level", thenTimeline: 1, at: 0x80, nowTimeline: 1, end: 0x80, want: true},
		{name: "behind", thenTimeline: 1, at: 0x80, nowTimeline: 1, end: 0x7F},
		{name: "promoted later", thenTimeline: 1, at: 0x80, now: forked, nowTimeline: 2, end: 0x180, want: true},
		{name: "promoted there", thenTimeline: 1, at: 0x100, now: forked, nowTimeline: 2, end: 0x100, want: true},
		{name: "promoted before", thenTimeline: 1, at: 0x90, now: forkedEarly, nowTimeline: 2, end: 0x180},
		{name: "on the same new timeline", then: forked, thenTimeline: 2, at: 0x180, now: forked, nowTimeline: 2,
			end: 0x180, want: true},
		{name: "another timeline of that number", then: forked, thenTimeline: 2, at: 0x180, now: forkedEarly,
			nowTimeline: 2, end: 0x200},
		{name: "before the promotion", then: forked, thenTimeline: 2, at: 0x180, nowTimeline: 1, end: 0x200},
		{name: "WAL ends exactly at the timeline switch", then: forked, thenTimeline: 2, at: 0x90,
			nowTimeline: 1, end: 0x90, want: true},
		{name: "a new receiver starts at the beginning of its segment",
			thenTimeline: 1, at: 0x80, now: forked, nowTimeline: 2,
			end: 0x90, want: true},
		{name: "history extends beyond the WAL", thenTimeline: 1, at: 0x98, now: forked, nowTimeline: 2, end: 0x90},
	} {
		then, err := pgwal.ParseHistory(test.then, pgwal.Point{Timeline: test.thenTimeline, At: test.at})
		check(t, err)
		now, err := pgwal.ParseHistory(test.now, pgwal.Point{Timeline: test.nowTimeline, At: test.end})
		check(t, err)
		if got := now.Holds(then.Mark(test.at)); got != test.want {
			t.Errorf("%s: %v", test.name, got)
		}
	}
}

func TestLevel(t *testing.T) {
	start := time.Unix(1000, 0)
	l := catchUpTarget{}
	for i, step := range []struct {
		run     string
		own     pgwal.Point
		primary pgwal.LSN
		after   time.Duration
		want    bool
	}{
		{"a", pgwal.Point{Timeline: 1, At: 0x80}, 0x100, 0, false},
		// The goal stays: a busy primary is always ahead.
		{"a", pgwal.Point{Timeline: 1, At: 0x90}, 0x120, time.Second, false},
		{"a", pgwal.Point{Timeline: 1, At: 0x100}, 0x140, 2 * time.Second, false},
		{"a", pgwal.Point{Timeline: 1, At: 0x110}, 0x180, 3 * time.Second, false},
		{"a", pgwal.Point{Timeline: 2, At: 0x150}, 0x200, 5 * time.Second, false}, // that was the end of an older timeline
		{"a", pgwal.Point{Timeline: 2, At: 0x200}, 0x300, 6 * time.Second, false},
		{"a", pgwal.Point{Timeline: 2, At: 0x210}, 0x300, 8 * time.Second, true},
		{"b", pgwal.Point{Timeline: 2, At: 0x210}, 0x300, 9 * time.Second, false},
	} {
		if got := l.addSample(step.run, step.own, step.primary, start.Add(step.after)); got != step.want {
			t.Errorf("sample %d: %v", i, got)
		}
	}
}

// awaitSavedMark waits until the saved high-water mark has reached the given position.
func (h *host) awaitSavedMark(least uint64) {
	h.t.Helper()
	eventually(h.t, h.name+" has saved its high-water mark", func() error {
		h.observeState()
		var got highWater
		text, err := os.ReadFile(h.cfg.StateFile)
		if err == nil {
			err = json.Unmarshal(text, &got)
		}
		if err == nil && uint64(got.At) < least {
			err = errors.New(got.String())
		}
		return err
	})
}

// reopenEngine replaces the engine as a restart of the agent does.
func (h *host) reopenEngine() {
	h.t.Helper()
	h.awaitReapedServer()
	check(h.t, h.Engine.Close())
	h.openEngine()
}

// awaitReapedServer waits until the engine has reaped a server that was killed: it is the test's own child, and another
// engine would not do it.
func (h *host) awaitReapedServer() {
	h.mu.Lock()
	r := h.current
	h.mu.Unlock()
	if r != nil && !postmaster.InDataDir(r.PID, h.Engine.cfg.DataDir) {
		<-r.Gone
	}
}

// olderDisk makes a pair and then puts an older copy of the mirror's disk in place of its own.
func olderDisk(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	snapshot := filepath.Join(b.cfg.SocketDir, "snapshot")
	copyDir(t, b.cfg.DataDir, snapshot)
	b.becomeMirror(a)
	a.mustExec("insert into t select generate_series(1, 50000)")
	b.awaitSavedMark(a.observeState().Position.Offset)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	if got := b.observeState(); !got.Promotable {
		t.Fatalf("stopped, with its own disk: %+v", got)
	}
	copyDir(t, snapshot, b.cfg.DataDir)
	return a, b
}

// TestOlderDisk checks that no agent promotes a mirror with a restored older disk, which lacks acknowledged
// commits, until it has caught up.
func TestOlderDisk(t *testing.T) {
	t.Parallel()
	a, b := olderDisk(t)
	a.crashServer()
	refused := func(what string) {
		t.Helper()
		if got := b.awaitExactEnd(); got.Promotable || !strings.Contains(got.NotPromotable, "older disk or snapshot") {
			t.Errorf("%s: %+v", what, got)
		}
	}
	b.reopenEngine()
	refused("stopped")
	check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
	refused("running")
	began := time.Now()
	err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer())
	if !errors.Is(err, engine.ErrNoData) || !strings.Contains(err.Error(), b.cfg.StateFile) {
		t.Fatalf("promoted: %v", err)
	}
	t.Logf("refused in %v", time.Since(began))
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	if err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer()); !errors.Is(err, engine.ErrNoData) {
		t.Fatalf("promoted while stopped: %v", err)
	}
	if got := b.observeState(); got.Role != engine.RoleMirror {
		t.Fatalf("after the refusal: %+v", got)
	}

	a.becomePrimary(b)
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") || strings.Contains(steps, "rewind") {
		t.Errorf("rejoined by %s", steps)
	}
	b.awaitPromotable()
	a.crashServer()
	b.becomePrimary(a)
	if n := b.queryValue("select count(*) from t"); n != "50000" {
		t.Errorf("%s rows", n)
	}
}

// TestOlderDiskAccepted checks that an operator can accept older data as the best remaining copy.
func TestOlderDiskAccepted(t *testing.T) {
	startLongTest(t)
	a, b := olderDisk(t)
	a.crashServer()
	check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
	if got := b.observeState(); got.Promotable {
		t.Fatalf("%+v", got)
	}
	check(t, os.Remove(b.cfg.StateFile))
	if got := b.awaitPromotable(); !got.History.LossAccepted {
		t.Errorf("after the file was deleted: %+v", got)
	}
	peer := a.asPeer()
	peer.Mark = a.awaitExactEnd().History.End()
	check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
	b.observeState()
	lasts := b.awaitExactEnd().History.LossAccepted
	if b.crashServer(); !lasts || b.awaitExactEnd().History.LossAccepted {
		t.Error("the loss must be accepted for as long as that primary runs, and no longer")
	}
}

// TestCrashedMirrorPromotable checks that a mirror killed under load is promotable after replay, even if its last
// received record is torn.
func TestCrashedMirrorPromotable(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	stop, stopped := make(chan struct{}), make(chan error, 1)
	load := a.newClient()
	go func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			// Records of more than a page, which are sent in parts.
			err := load.exec("select pg_logical_emit_message(true, 'x', repeat('y', "+
				strconv.Itoa(20000+i%7*4096)+"))", eventTimeout)
			if err != nil {
				stopped <- err
				return
			}
		}
	}()
	torn := 0
	for range 8 {
		for range 20 {
			b.observeState()
		}
		had := b.observeState()
		b.crashServer()
		b.awaitReapedServer()
		check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
		got := b.awaitPromotable()
		if got.Position.Offset < had.Position.Offset {
			torn++
		}
		check(t, b.Engine.checkMarks(timeoutContext(t, eventTimeout), &attempt{run: mustRun(t, b), wasStandby: true}))
		b.becomeMirror(a)
	}
	t.Logf("%d of 8 crashes left the mirror behind what it had received", torn)
	close(stop)
	check(t, <-stopped)
	// Promoting a stopped mirror must wait for a long replay.
	a.mustExec("insert into t select generate_series(1, 300000)")
	end := a.observeState().Position.Offset
	b.awaitState("has replayed all", func(s engine.State) bool { return s.Replayed.Offset >= end })
	a.crashServer()
	b.crashServer()
	b.awaitReapedServer()
	b.becomePrimary(a)
}

func mustRun(t *testing.T, h *host) *postmaster.Run {
	t.Helper()
	r, err := h.currentRun()
	check(t, err)
	return r
}

// TestHighWaterLifecycle checks that normal operations on a healthy pair, including agent restarts, never leave a
// mirror behind its high-water mark.
func TestHighWaterLifecycle(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	rows := 0
	for round := range 2 {
		a.mustExec("insert into t values (1)")
		rows++
		b.awaitState("has the row",
			func(s engine.State) bool { return s.Replayed.Offset >= a.observeState().Position.Offset })
		b.awaitSavedMark(a.observeState().Position.Offset)

		check(t, b.Stop(timeoutContext(t, eventTimeout)))
		b.reopenEngine()
		check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
		b.awaitPromotable()
		b.becomeMirror(a)
		b.crashServer()
		b.reopenEngine()

		// These commits exist only on a, which must discard them to replicate from b.
		a.mustExec("insert into t select generate_series(1, 1000)")
		a.crashServer()
		b.becomePrimary(a)
		check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
		b.mustExec("insert into t values (1)")
		rows++
		a.reopenEngine()
		if round == 1 {
			a.editConfig().Rejoin.AllowRewind = false
		}
		if steps := a.rejoin(b); !strings.Contains(steps, []string{"rewind", "clone"}[round]) {
			t.Errorf("rejoined by %s", steps)
		}
		a.awaitState("promotable after "+[]string{"rewind", "clone"}[round],
			func(s engine.State) bool { return s.Promotable && s.Following })
		got, err := b.HandOver(timeoutContext(t, eventTimeout), a.asPeer())
		check(t, err)
		if !got.MirrorHasEverything {
			t.Fatalf("%+v", got)
		}
		a.becomePrimary(b)
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
		b.rejoin(a)
	}
	b.awaitRows(strconv.Itoa(rows))
}

// TestHighWaterAfterRejoin checks that after an operator has rolled the primary back, its mirror is promotable as soon
// as it has been rewound or cloned.
func TestHighWaterAfterRejoin(t *testing.T) {
	startLongTest(t)
	for _, way := range []string{"rewind", "clone"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t, func(c *Config) { c.Rejoin.AllowRewind = way == "rewind" })
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			snapshot := filepath.Join(a.cfg.SocketDir, "snapshot")
			copyDir(t, b.cfg.DataDir, snapshot)
			b.becomeMirror(a)
			a.mustExec("insert into t select generate_series(1, 1000)")
			b.awaitSavedMark(a.observeState().Position.Offset)
			check(t, a.Stop(timeoutContext(t, eventTimeout)))
			// Its WAL receiver would retry on its own, and may appear to be streaming.
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			copyDir(t, snapshot, a.cfg.DataDir)
			a.becomePrimary(b)
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			a.mustExec("insert into t values (2)")
			if got := b.observeState(); !got.Promotable {
				t.Fatalf("before: %+v", got)
			}
			if steps := b.rejoin(a); !strings.Contains(steps, way) {
				t.Errorf("rejoined by %s", steps)
			}
			b.awaitRows("1")
		})
	}
}

// forgeHighWater restarts the host's engine with a high-water mark beyond the host's WAL.
func (h *host) forgeHighWater(systemID string) {
	h.t.Helper()
	text, err := json.Marshal(highWater{
		Receiver: pgconf.ReceiverName(h.asPeer().Pair, h.asPeer().Mirror), SystemID: systemID,
		Mark: pgwal.Mark{Timeline: 2, At: 1 << 40},
	})
	check(h.t, err)
	check(h.t, h.Engine.Close())
	check(h.t, os.WriteFile(h.cfg.StateFile, text, 0o600))
	h.openEngine()
}

// TestHighWaterDuringReplay checks that a standby is not refused for WAL that it has yet to replay.
func TestHighWaterDuringReplay(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
	c := b.newClient()
	c.mustExec("select pg_wal_replay_pause()")
	eventually(t, "replay pauses", func() error {
		if got := c.queryValue(
			"select wait_event from pg_stat_activity where backend_type = 'startup'"); got != "RecoveryPause" {
			return errors.New(got)
		}
		return nil
	})
	b.forgeHighWater(a.observeState().SystemID)
	if err := b.Promote(timeoutContext(t, 300*time.Millisecond), a.asPeer()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while it replays: %v", err)
	}
	c.mustExec("select pg_wal_replay_resume()")
	if err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer()); !errors.Is(err, engine.ErrNoData) {
		t.Errorf("when it has replayed: %v", err)
	}
}

// TestHighWaterCaughtUp checks that a manually rebuilt mirror whose WAL lacks the mark is promotable once it has
// caught up, and a new pair's mirror immediately.
func TestHighWaterCaughtUp(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	lie := func() { b.forgeHighWater(a.observeState().SystemID) }
	lie()
	if got := b.observeState(); got.Promotable {
		t.Fatalf("%+v", got)
	}
	began := time.Now()
	b.awaitPromotable()
	t.Logf("caught up after %v", time.Since(began))
	b.awaitSavedMark(1)

	lie()
	if got := b.observeState(); got.Promotable {
		t.Fatalf("%+v", got)
	}
	peer := a.asPeer()
	peer.Pair = "another"
	b.setReceiver(peer)
	if got := b.observeState(); !got.Promotable {
		t.Errorf("in another pair: %+v", got)
	}

	// A corrupt file neither blocks a promotion nor accepts a loss.
	check(t, b.Engine.Close())
	check(t, os.WriteFile(b.cfg.StateFile, []byte("{"), 0o600))
	b.openEngine()
	if got := b.observeState(); !got.Promotable || got.History.LossAccepted {
		t.Errorf("with a broken file: %+v", got)
	}
}

// TestHighWaterUnknownTimeline checks that a mirror can be promoted if its timeline is unknown because it rejects local
// replication connections.
func TestHighWaterUnknownTimeline(t *testing.T) {
	startLongTest(t)
	for name, way := range map[string]struct {
		hba  string
		full bool
	}{
		"rejected by pg_hba.conf": {hba: "local replication all reject\n"},
		"asked for a password":    {hba: "local replication all scram-sha-256\n"},
		"all WAL senders in use":  {full: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			a.mustExec("insert into t values (1)")
			b.awaitSavedMark(a.observeState().Position.Offset)
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			hba, err := os.ReadFile(b.inst.Path("pg_hba.conf"))
			check(t, err)
			check(t, os.WriteFile(b.inst.Path("pg_hba.conf"), append([]byte(way.hba), hba...), 0o600))
			b.reopenEngine()
			a.crashServer()
			check(t, b.becomeStandby(timeoutContext(t, eventTimeout)))
			if way.full {
				b.fillSenders()
			}
			b.awaitPromotable()
			b.reopenEngine() // As if there had been no Observe call in between.
			b.becomePrimary(a)
		})
	}
}

// fillSenders occupies all WAL senders of the host's server.
func (h *host) fillSenders() {
	h.t.Helper()
	address, port, err := net.SplitHostPort(h.cfg.Listen)
	check(h.t, err)
	for {
		conn, err := pgconn.Connect(timeoutContext(h.t, eventTimeout), sqlconn.DSN(map[string]string{
			"host": address, "port": port, "user": h.cfg.Superuser, "sslmode": "disable", "replication": "true",
		}))
		if sqlconn.HasCode(err, sqlconn.CodeTooMany) {
			return
		}
		check(h.t, err)
		h.t.Cleanup(func() { _ = conn.Conn().Close() })
	}
}

// TestHighWaterClearedFirst checks that the old mark of a recreated mirror is already cleared if the agent exits
// while waiting for the first WAL.
func TestHighWaterClearedFirst(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.forgeHighWater(a.observeState().SystemID)
	check(t, os.WriteFile(b.inst.Path(pgconf.IncompleteFile), nil, 0o600))
	f := &follower{Engine: b.Engine, peer: a.asPeer(), end: pgwal.Point{Timeline: 99}}
	if err := f.awaitStreaming(timeoutContext(t, 300*time.Millisecond), mustRun(t, b)); !errors.Is(err,
		context.DeadlineExceeded) {
		t.Fatalf("changes of a timeline that does not exist: %v", err)
	}
	if filesys.Exists(b.inst.Path(pgconf.IncompleteFile)) {
		t.Error("the data still counts as incomplete")
	}
	b.reopenEngine()
	b.awaitPromotable()
}
