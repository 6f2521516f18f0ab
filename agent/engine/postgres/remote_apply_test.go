//go:build linux

package postgres

import (
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// TestRemoteApply checks that with remote_apply in any scope, a mirror's confirmed position stops with its replay
// and advances again once it keeps up. Without remote_apply, the flush LSN counts.
func TestRemoteApply(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	admin, reader := a.newClient(), b.newClient()
	var writer *client
	behind := func(s engine.State) bool { return s.Mirror.Flushed.Offset < s.Position.Offset }
	late := func(engine.State) bool { return a.Engine.applied.late }
	for _, who := range []struct{ name, set, reset, session string }{
		{"nobody", "select 1", "select 1", ""},
		{"role", "alter role postgres set synchronous_commit = remote_apply",
			"alter role postgres reset synchronous_commit", ""},
		{"database", "alter database postgres set synchronous_commit = remote_apply",
			"alter database postgres reset synchronous_commit", ""},
		{"session", "select 1", "select 1", "set synchronous_commit = remote_apply"},
		{"server", "alter system set synchronous_commit = remote_apply", "alter system reset synchronous_commit", ""},
	} {
		admin.mustExec(who.set)
		admin.mustExec("select pg_reload_conf()")
		reader.mustExec("select pg_wal_replay_pause()")
		writer = a.newClient()
		if who.session != "" {
			writer.mustExec(who.session)
		}
		done := make(chan error, 1)
		go func() { done <- writer.exec("insert into t values (1)", time.Minute) }()
		a.awaitState(who.name+": the mirror is late", late)
		if who.name == "nobody" {
			// A single check can see WAL that the server has just written by itself.
			a.awaitState("the mirror confirms although it is late", func(s engine.State) bool { return late(s) && !behind(s) })
		} else {
			// Every mirror lags briefly, which must not raise a warning.
			s := a.awaitState(who.name+": the mirror confirms nothing, and a warning appears", func(s engine.State) bool {
				return behind(s) && warningText(s) != ""
			})
			if !s.Mirror.Attached {
				t.Errorf("%s: %+v", who.name, s)
			}
		}
		reader.mustExec("select pg_wal_replay_resume()")
		check(t, <-done)
		a.awaitState(who.name+": the mirror confirms again", func(s engine.State) bool { return !late(s) && !behind(s) })
		admin.mustExec(who.reset)
	}
}

// TestSlowFlushIsNotRemoteApply checks that commits which wait only for the mirror's flush are not taken for
// remote_apply while replay is late.
func TestSlowFlushIsNotRemoteApply(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	receiver := parseNumber(t, b.queryValue("select pid from pg_stat_wal_receiver"))
	b.mustExec("select pg_wal_replay_pause()")
	writer := a.newClient()
	writer.mustExec("insert into t values (1)")
	a.awaitState("replay is late", func(engine.State) bool { return a.Engine.applied.late })
	observeFor := func(what string, d time.Duration) {
		for began := time.Now(); time.Since(began) < d; time.Sleep(20 * time.Millisecond) {
			if s := a.observeState(); a.Engine.applied.waited {
				t.Fatalf("%s is taken for remote_apply: %+v", what, s)
			}
		}
	}

	check(t, syscall.Kill(receiver, syscall.SIGSTOP))
	defer syscall.Kill(receiver, syscall.SIGCONT)
	done := make(chan error, 1)
	go func() {
		done <- writer.exec(`do $$ declare stop timestamptz := clock_timestamp() + '6 s'; begin
			while clock_timestamp() < stop loop insert into t values (2); commit; end loop; end $$`, time.Minute)
	}()
	observeFor("one slow commit", 3*time.Second)
	if len(a.Engine.applied.commits) == 0 {
		t.Error("the waiting commit was not seen")
	}
	check(t, syscall.Kill(receiver, syscall.SIGCONT))
	observeFor("a procedure's series of commits", 3*time.Second)
	check(t, <-done)
}

// TestLateMirror checks that a mirror is still late when it reaches an old end of the WAL, but not when it
// reaches a recent one.
func TestLateMirror(t *testing.T) {
	var a applyTracker
	start := time.Now()
	for i, sample := range []struct {
		end, replayed pgwal.LSN
		after         time.Duration
		late          bool
	}{
		{100, 100, 0, false},
		{200, 100, time.Second, false}, // reached the first end
		{300, 150, 2 * time.Second, false},
		{400, 150, 4 * time.Second, true},
		{500, 250, 9 * time.Second, true}, // reached the end of 8 s ago
		{600, 400, 11 * time.Second, true},
		{700, 500, 12 * time.Second, true},  // reached the end of 3 s ago
		{800, 750, 13 * time.Second, false}, // reached the end of 1 s ago
	} {
		a.addSample("run", sample.end, sample.replayed, start.Add(sample.after))
		if a.late != sample.late {
			t.Errorf("sample %d: late is %v", i, a.late)
		}
	}
}
