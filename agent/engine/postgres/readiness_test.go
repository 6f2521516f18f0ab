//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// appendConfig appends to postgresql.conf, reloads the server, and returns a function that removes the lines.
func (h *host) appendConfig(lines string) (undo func()) {
	h.t.Helper()
	check(h.t, appendText(h.inst.AdminFile(), lines))
	h.signalPostmaster(unix.SIGHUP)
	return func() {
		text, err := os.ReadFile(h.inst.AdminFile())
		check(h.t, err)
		check(h.t, os.WriteFile(h.inst.AdminFile(), []byte(strings.Replace(string(text), lines, "", 1)), 0o600))
		h.signalPostmaster(unix.SIGHUP)
	}
}

// failOver does what the agent does when the primary is lost.
func (h *host) failOver(lost *host) {
	h.t.Helper()
	lost.crashServer()
	peer := lost.asPeer()
	peer.Alone = true
	check(h.t, h.Promote(timeoutContext(h.t, eventTimeout), peer))
	check(h.t, h.ReleaseCommits(timeoutContext(h.t, eventTimeout)))
	h.awaitDeferred(h.promotePlan)
}

// TestDryRunNamesCause checks that a dry run reports why an operation would fail, but does not block the attempt.
func TestDryRunNamesCause(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	a.awaitPairReady()
	b.awaitPairReady()

	// Each host has one fault at a time, so that both are checked in the same round.
	for _, dirs := range [][2]string{{"pg_xact", "pg_wal"}, {"pg_logical", "base/1"}} {
		check(t, os.Chmod(a.inst.Path(dirs[0]), 0o500))
		check(t, os.Chmod(b.inst.Path(dirs[1]), 0o500))
		a.observeState()
		b.awaitNotReady("promote_end_recovery", dirs[1])
		a.awaitNotReady("primary_storage", dirs[0])
		if got := b.observeState(); !got.Promotable {
			t.Errorf("a failed check forbids the attempt: %s", got.NotPromotable)
		}
		check(t, os.Chmod(a.inst.Path(dirs[0]), 0o700))
		check(t, os.Chmod(b.inst.Path(dirs[1]), 0o700))
	}

	check(t, appendText(a.inst.Path(pgconf.AutoConf), "no such = = syntax\n"))
	undo := b.appendConfig("default_transaction_read_only = on\npost_auth_delay = 1000\n")
	b.observeState()
	a.awaitNotReady("release_reload_settings", pgconf.AutoConf)
	b.awaitNotReady("read_only_default", "postgresql.conf")
	b.awaitNotReady("connect_delayed", "post_auth_delay")
	check(t, b.tryLogin()) // The agent does not wait.
	check(t, os.WriteFile(a.inst.Path(pgconf.AutoConf), nil, 0o600))
	undo()

	included := a.inst.Path("tuning.conf")
	check(t, os.WriteFile(included, nil, 0o644))
	a.appendConfig("include 'tuning.conf'\n")
	a.awaitState("has checked the include", func(engine.State) bool {
		_, err := a.plainCommits(t.Context())
		return err == nil
	})
	a.awaitPairReady()
	check(t, appendText(included, "foo bar baz\n"))
	a.awaitWarning("handover_stop_server", "tuning.conf")
	check(t, os.WriteFile(included, nil, 0o644))

	for _, h := range []*host{a, b} {
		check(t, appendText(h.inst.Path("pg_hba.conf"), "hots all all all trust\n"))
	}
	if w := a.awaitWarning("handover_stop_server", "pg_hba.conf"); !w.BlocksSwitchover || !w.BlocksRestart || w.NotReady {
		t.Errorf("a primary that could not start again: %+v", w)
	}
	if w := b.awaitWarning("config_invalid", "could not start again"); !w.BlocksRestart {
		t.Errorf("a mirror that could not start again: %+v", w)
	}
	b.awaitPairReady()
}

// TestNothingOptionalStopsPromotion: a typo, a lowered synchronous_commit and a lack of slots only raise warnings.
func TestNothingOptionalStopsPromotion(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings = map[string]string{"max_replication_slots": "1"} })
	b.mustExec("select pg_create_physical_replication_slot('other')")
	b.appendConfig("synchronous_commit = remote_write\nstatement_timeout = '1h'\napp.tenant = 'it''s'\n")
	b.awaitState("has checked the new settings", func(engine.State) bool {
		r, _ := b.currentRun()
		return strings.Contains(b.validSettings(r), "app.tenant")
	})
	correct := b.appendConfig("log_min_duration_typo = 500\n")
	check(t, b.Engine.Close()) // The last valid settings must outlive the agent.
	b.openEngine()
	b.awaitPairReady()

	b.failOver(a)
	c := b.newClient()
	c.mustExec("insert into t values (1)")
	if got := c.queryValue(
		"select current_setting('statement_timeout') || current_setting('app.tenant')"); got != "1hit's" {
		t.Errorf("settings after the release: %s", got)
	}
	b.awaitWarning("promote_create_slot", "slots are in use")

	c.mustExec("select pg_drop_replication_slot('other')")
	correct()
	b.appendConfig("work_mem = '7MB'\n")
	b.awaitState("reads postgresql.conf again, and has its slot", func(s engine.State) bool {
		return c.queryValue("show work_mem") == "7MB" && !strings.Contains(warningText(s), "create_slot")
	})
	if got := c.queryValue("select slot_name like 'witness%' from pg_replication_slots"); got != "t" {
		t.Error("the slot was not created")
	}
}

// TestAdoptedWithTypo checks that an adopted primary with a configuration error warns that it could not release
// commits, and keeps running after an agent restart.
func TestAdoptedWithTypo(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.byHand("-w", "-o", a.handOptions(), "start")
	a.becomePrimary(b)
	run := a.awaitPairReady().Run
	correct := a.appendConfig("log_min_duration_typo = 500\n")
	check(t, a.Engine.Close())
	a.openEngine()
	a.becomePrimary(b)
	a.awaitNotReady("release_reload_settings", "log_min_duration_typo")
	if err := a.ReleaseCommits(timeoutContext(t, eventTimeout)); !errors.Is(err, sqlconn.ErrUnloadable) {
		t.Errorf("the check fails, but the release returns %v", err)
	}
	correct()
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	if got := a.observeState(); got.Run != run || got.Commits != engine.CommitsAlone {
		t.Errorf("%+v", got)
	}
}

// TestSessionsInheritNothing: both hosts are observed, and change roles, under settings that break ordinary queries.
func TestSessionsInheritNothing(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec(`create role nobody; create schema trap;
		create function trap.pg_is_in_recovery() returns bool language sql as 'select false';
		alter database postgres set default_transaction_isolation = serializable;
		alter database postgres set search_path = trap, pg_catalog;
		alter database postgres set exit_on_error = on;
		alter role postgres set role = nobody;
		alter role postgres set default_transaction_read_only = on;
		alter role postgres set statement_timeout = 1;
		alter role postgres set idle_session_timeout = 1;
		alter role postgres set array_nulls = off;
		alter role postgres set session_preload_libraries = missing`)
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	for _, h := range []*host{a, b} {
		check(t, h.Engine.Close())
		h.openEngine()
	}
	if got := b.awaitPairReady(); got.Role != engine.RoleMirror {
		t.Errorf("%+v", got)
	}
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.awaitPairReady()
}

// TestNoSessionCanStart: a server on which no session can start counts as hung, unless a setting is the cause.
func TestNoSessionCanStart(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	a.awaitPairReady()
	undo := a.appendConfig("session_preload_libraries = 'missing'\n")
	a.awaitNotReady("login_failed", "session_preload_libraries")
	a.health.mu.Lock()
	if errors.Is(a.health.loginErr, engine.ErrHung) {
		t.Errorf("a restart would not help: %v", a.health.loginErr)
	}
	a.health.mu.Unlock()
	undo()

	socket, err := filepath.Glob(filepath.Join(a.cfg.SocketDir, ".s.PGSQL.*[0-9]"))
	check(t, err)
	check(t, os.Chmod(socket[0], 0))
	if err := a.tryLogin(); !errors.Is(err, sqlconn.ErrRefused) {
		t.Errorf("a server with a closed socket is alive: %v", err)
	}
	check(t, os.Chmod(socket[0], 0o777))

	// The statistics of many tables do not fit into the main segment.
	a.mustExec(`do $$ begin for i in 1..1500 loop execute format('create table part_%s ()', i); end loop; end $$`)
	segments, err := filepath.Glob(a.inst.Path("pg_dynshmem/mmap.*"))
	check(t, err)
	for _, name := range segments {
		check(t, os.Remove(name))
	}
	a.health.expireLogin()
	a.awaitState("stalled", func(s engine.State) bool {
		return s.Stalled > 0 && s.Refused == "" && strings.Contains(warningText(s), "shared memory")
	})
	check(t, a.Engine.Close())
	a.openEngine()
	if _, err := a.Observe(timeoutContext(t, eventTimeout)); !errors.Is(err, engine.ErrHung) {
		t.Errorf("without a kept connection: %v", err)
	}
}

// TestLeftAlone: the engine keeps no connection to an instance in no pair, and does not touch pg_upgrade's server.
func TestLeftAlone(t *testing.T) {
	t.Parallel()
	a, b := serveAlone(t)
	a.awaitPairReady()
	a.SetPaired(false)
	a.awaitState("has no connection", func(s engine.State) bool {
		return s.Role == engine.RolePrimary &&
			a.queryValue("select count(*) from pg_stat_activity where application_name like 'witness%'") == "0"
	})
	a.SetPaired(true)
	a.awaitPairReady()

	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.byHand("-w", "-o", "-b "+a.handOptions()+" -c listen_addresses=''", "start")
	defer a.byHand("-w", "-m", "immediate", "stop") // It fails if the engine has ended the server.
	if got := a.observeState(); got.Running || got.Promotable {
		t.Errorf("pg_upgrade's server is taken for the instance: %+v", got)
	}
	check(t, a.Fence(timeoutContext(t, eventTimeout)))
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	if err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, instance.ErrUpgrade) {
		t.Errorf("promotion during pg_upgrade: %v", err)
	}
}

func TestCompleteCloneDropsItsWarning(t *testing.T) {
	t.Parallel()
	_, b := newPair(t)
	const reason = "not yet received enough WAL"
	check(t, os.WriteFile(b.inst.Path(pgconf.IncompleteFile), nil, 0o600))
	b.awaitNotReady("promote_start_server", reason)
	check(t, os.Remove(b.inst.Path(pgconf.IncompleteFile)))
	if text := warningText(b.observeState()); strings.Contains(text, reason) {
		t.Errorf("stale warning: %s", text)
	}
}
