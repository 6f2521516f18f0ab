//go:build linux

package postgres

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// TestLowerSetting covers a mirror with a lower max_connections than its primary, which pauses replay and would
// exit if promoted. The mirror reports this, Follow restarts it with the higher value, and it is then promotable,
// even if the primary is gone.
func TestLowerSetting(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.editConfig().Settings = map[string]string{"max_connections": "150"}
	a.becomePrimary(b)
	a.mustExec("insert into t values (1)")
	reported := b.awaitState("has noticed", func(s engine.State) bool { return !s.Promotable })
	if reported.Following || !strings.Contains(reported.NotPromotable, "max_connections") {
		t.Errorf("%+v", reported)
	}
	a.crashServer()
	if err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil); err == nil {
		t.Error("it follows a primary that is gone")
	}
	b.awaitPromotable()
	b.becomePrimary(a)
	if n := b.queryValue("select count(*) from t"); n != "1" {
		t.Errorf("the new primary has %s rows of 1", n)
	}
}

// TestPausedByHand checks that manually paused replay does not delay a promotion while the backlog is small. With
// a larger one the mirror reports the expected delay, and resumes replay when the primary is gone.
func TestPausedByHand(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.mustExec("select pg_wal_replay_pause()")
	a.mustExec("insert into t values (1)")
	if s := b.observeState(); !s.Promotable || s.ServeIn != 0 {
		t.Errorf("%+v", s)
	}
	if w := b.awaitWarning("replay_paused", "by hand"); !w.BlocksSwitchover {
		t.Errorf("the dry run of a switchover would pass: %+v", w)
	}
	// At this rate the following WAL takes minutes to replay.
	b.Engine.replay.replays.Rate = 1 << 10
	a.mustExec("insert into t select generate_series(1, 10000)")
	late := b.awaitState("is late", func(s engine.State) bool { return !s.Promotable })
	if late.ServeIn < time.Minute || !strings.Contains(late.NotPromotable, "pg_wal_replay_resume") {
		t.Errorf("%+v", late)
	}
	if w := b.awaitWarning("replay_behind", "30s"); !w.BlocksSwitchover {
		t.Errorf("a healthy primary would be stopped: %+v", w)
	}
	a.crashServer()
	r, err := b.currentRun()
	check(t, err)
	check(t, b.resumeReplay(timeoutContext(t, eventTimeout), r))
	b.awaitState("resumes replay and can be promoted", func(s engine.State) bool {
		return s.Promotable && s.Replayed == s.Position
	})
}

// TestReplayStalls checks that stalled replay makes the pair not ready, however small the backlog, unless a query
// is blocking it.
func TestReplayStalls(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) { c.Settings = map[string]string{"max_standby_streaming_delay": "-1"} })
	b.awaitPairReady()
	startup := parseNumber(t, b.queryValue("select pid from pg_stat_activity where backend_type = 'startup'"))
	check(t, unix.Kill(startup, unix.SIGSTOP))
	b.awaitState("not ready", func(s engine.State) bool {
		a.observeState() // Its probe commits write a little WAL.
		return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool {
			return w.Code == "replay_stalled" && w.NotReady
		})
	})
	check(t, unix.Kill(startup, unix.SIGCONT))
	b.awaitPairReady()

	b.newClient().mustExec("begin; select from t")
	a.mustExec("truncate t")
	got := b.pollFor(replayStallTimeout+time.Second, func(s engine.State) bool {
		return !s.Promotable || strings.Contains(warningText(s), "replay")
	})
	if !got.Promotable || got.Replayed == got.Position || strings.Contains(warningText(got), "replay") {
		t.Errorf("while a report holds up replay: %+v", got)
	}
}

// TestUnreadableLog checks that a mirror with unreadable WAL reports that a promotion would lose commits.
func TestUnreadableLog(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.mustExec("select pg_wal_replay_pause()")
	a.mustExec("insert into t select generate_series(1, 500000)")
	end := a.observeState().Position.Offset
	has := b.awaitState("has received all", func(s engine.State) bool { return s.Position.Offset >= end })
	a.crashServer()
	c, err := b.inst.ReadControl(timeoutContext(t, eventTimeout), b.cfg.DataDir)
	check(t, err)
	const page = 8 << 10
	at := has.Replayed.Offset/page*page + 2<<20
	name := b.inst.Path("pg_wal/" + pgwal.SegmentName(uint32(has.Position.Timeline), pgwal.LSN(at), c.SegmentSize))
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	check(t, err)
	_, err = f.WriteAt(make([]byte, page), int64(at%c.SegmentSize))
	check(t, errors.Join(err, f.Close()))
	b.mustExec("select pg_wal_replay_resume()")
	reported := b.awaitState("has reached the unreadable WAL", func(s engine.State) bool {
		return strings.Contains(s.NotPromotable, "read its WAL")
	})
	if reported.Promotable || reported.Replayed.Offset > at {
		t.Errorf("%+v", reported)
	}
}

// TestPausedPromotion checks that manually paused replay does not slow a promotion.
func TestPausedPromotion(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("select pg_wal_replay_pause()")
	a.mustExec("insert into t values (1)")
	a.crashServer()
	b.becomePrimary(a)
	if n := b.queryValue("select count(*) from t"); n != "1" {
		t.Errorf("the new primary has %s rows of 1", n)
	}
}
