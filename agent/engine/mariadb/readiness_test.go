//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// awaitPairReady waits until no warning keeps the pair from being ready.
func (h *host) awaitPairReady() {
	h.t.Helper()
	h.awaitState("ready", func(s engine.State) bool {
		return !slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.NotReady })
	})
}

// awaitWarning waits for a warning with the code whose text or remedy has the words.
func (h *host) awaitWarning(code, words string) (found engine.Warning) {
	h.t.Helper()
	h.awaitState("warns of "+code+" with "+words, func(s engine.State) bool {
		return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool {
			found = w
			return w.Code == code && strings.Contains(w.Text+w.Remedy, words)
		})
	})
	return found
}

// notReady is awaitWarning for a warning that must make the pair not ready.
func (h *host) notReady(code, words string) {
	h.t.Helper()
	if w := h.awaitWarning(code, words); !w.NotReady {
		h.t.Errorf("the pair stays ready with %+v", w)
	}
}

// restartAgent restarts the host's agent.
func (h *host) restartAgent() {
	h.t.Helper()
	check(h.t, h.Engine.Close())
	h.openEngine()
}

// mustRelease lets the host commit without a mirror.
func (h *host) mustRelease() {
	h.t.Helper()
	check(h.t, h.ReleaseCommits(timeoutContext(h.t, eventTimeout)))
}

// TestSessionsInheritNothing runs a pair's whole life on servers whose defaults would break an ordinary session.
func TestSessionsInheritNothing(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) {
		maps.Copy(c.Settings, map[string]string{
			"autocommit": "0", "completion_type": "RELEASE", "sql_safe_updates": "ON",
			"transaction_isolation": "SERIALIZABLE", "sql_mode": "ORACLE,NO_BACKSLASH_ESCAPES,EMPTY_STRING_IS_NULL",
			"wait_timeout": "1", "idle_transaction_timeout": "1", "lock_wait_timeout": "0",
			"max_allowed_packet": "1024", "net_buffer_length": "1024", "old_passwords": "ON",
			"init_connect":             "set names latin1, tx_read_only = 1",
			"slave_max_statement_time": "0.000001", "max_binlog_cache_size": "1048576",
		})
	})
	// mariadb-backup's own session would inherit these.
	const limits = "set global sql_select_limit = 0, global max_join_size = 1, global max_statement_time = 0.000001, " +
		"global tmp_disk_table_size = 1024"
	a.mustExec(limits, "insert into shop.t values (1, 'one')")
	b.mustExec(limits, "set global max_session_mem_used = 65536")
	b.restartAgent()
	a.restartAgent()
	a.becomePrimary(b)
	a.holdFor(b)
	b.notReady("replication_impossible", "sql_select_limit")
	if got := a.inheritedLimits(timeoutContext(t, eventTimeout)); !strings.Contains(got, "max_join_size = 1") {
		t.Errorf("limits of a backup: %q", got)
	}
	for _, h := range []*host{a, b} {
		h.mustExec("set global sql_select_limit = 1")
		h.awaitPairReady()
	}
	check(t, a.ProbePartner(timeoutContext(t, eventTimeout), b.asPeer()))
	a.crash()
	b.becomePrimary(a)
	if got := b.queryValue("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}

// TestBackupLock checks that a backup on either host leaves the pair ready, and delays no emergency.
func TestBackupLock(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	backup := a.openClient("")
	check(t, backup.ExecAll(timeoutContext(t, eventTimeout), "flush tables with read lock"))
	a.awaitWarning("commits_locked", "backup")
	a.awaitPairReady()
	if got := a.mustObserve(); got.Stalled > lockWarningDelay {
		t.Errorf("a lock counts as a hung disk: %+v", got)
	}
	a.restartAgent()
	a.becomePrimary(b)
	a.mustRelease()
	check(t, backup.ExecAll(timeoutContext(t, eventTimeout), "unlock tables"))
	a.holdFor(b)

	backup = b.openClient("")
	check(t, backup.ExecAll(timeoutContext(t, eventTimeout), "flush tables with read lock"))
	a.mustExec("insert into shop.t values (1, 'during')")
	began := clock.Now()
	b.awaitState("outlasts the limit for a stall", func(s engine.State) bool {
		if strings.Contains(lease.JoinWarnings(s.Warnings), "long transaction") {
			t.Fatalf("a lock counts as a long transaction: %+v", s)
		}
		return clock.Since(began) > applierStallTimeout+applierStallTimeout/4
	})
	b.awaitPairReady()

	// A report's row lock does not count as a long transaction either.
	check(t, backup.ExecAll(timeoutContext(t, eventTimeout), "unlock tables"))
	awaitSameRows(t, a, b)
	check(t, backup.ExecAll(timeoutContext(t, eventTimeout), "begin", "select * from shop.t lock in share mode"))
	a.mustExec("update shop.t set who = 'locked'")
	eventually(t, "the applier waits for the row", func() error {
		if locked, err := b.applierLocked(timeoutContext(t, eventTimeout), b.lastRun()); err != nil || !locked {
			return errors.Join(err, errors.New("it does not count as locked"))
		}
		return nil
	})
	a.crash()
	b.becomePrimary(a)
	if got := b.queryValue("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}

// TestChecks breaks one thing after the other in one pair, and expects each to be named.
func TestChecks(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.awaitPairReady()
	b.awaitPairReady()

	b.mustExec("set global tx_read_only = on, global binlog_commit_wait_count = 9, global " +
		"binlog_commit_wait_usec = 1000000")
	check(t, os.Chmod(b.cfg.Settings["tmpdir"], 0o555))
	a.mustExec("set global binlog_format = statement", "set global replicate_ignore_db = 'shop'")
	b.notReady("promote_allow_writes", "tx_read_only")
	b.notReady("promote_hold_commits", "tmpdir")
	a.notReady("binlog_format", "binlog_format = STATEMENT")
	if w := a.awaitWarning("replication_filter", "replicate_ignore_db = shop"); !w.BlocksSwitchover {
		t.Errorf("%+v", w)
	}
	b.notReady("promote_hold_commits", "binlog_commit_wait_usec")
	a.awaitWarning("settings_changed", "binlog_format = STATEMENT")
	b.mustExec("set global tx_read_only = off, global binlog_commit_wait_count = 0")
	check(t, os.Chmod(b.cfg.Settings["tmpdir"], 0o755))

	// A session that logs statements is terminated when the agent restores the format.
	old := a.openClient("")
	before, err := old.QueryRow(timeoutContext(t, eventTimeout), "select connection_id() as id")
	check(t, err)
	a.mustExec("set global replicate_ignore_db = ''")
	a.holdFor(b)
	eventually(t, "the session is terminated", func() error {
		if a.findSession(func(s sqlconn.Row) bool { return s["id"] == before["id"] }) != "" {
			return errors.New("it is still there")
		}
		return nil
	})

	a.mustExec("set global wsrep_forced_binlog_format = statement")
	a.notReady("binlog_format", "wsrep_forced_binlog_format")
	a.holdFor(b)

	a.mustExec("create role inner_role", "create role outer_role", "grant read_only admin on *.* to inner_role",
		"grant inner_role to outer_role", "create user webshop", "grant outer_role to webshop",
		"create user cron@localhost", "grant outer_role to cron@localhost",
		"create table shop.ledger (n int primary key) engine = aria with system versioning")
	a.restartAgent()
	a.becomePrimary(b)
	a.awaitDeferred()
	// The standbys report the accounts that other hosts can use.
	if w := a.awaitWarning("read_only_bypass", "'cron'@'localhost'"); strings.Contains(w.Text, "'%'") || w.NotReady {
		t.Errorf("%+v", w)
	}
	a.awaitWarning("non_transactional_tables", "shop.ledger")

	check(t, b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()))
	a.mustExec("alter user " + a.cfg.ReplicationUser + " identified by 'changed'")
	if err := b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()); !errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("with a wrong password: %v", err)
	}
	check(t, a.prepareAccount(timeoutContext(t, eventTimeout), a.adminConn))

	// The trigger keeps the applier busy without using CPU.
	a.mustExec("insert into shop.t values (1, 'one')", "create table shop.slow (n int primary key)",
		"create trigger shop.sleeps before insert on shop.slow for each row set @x = sleep(3600 * @@global.read_only)")
	a.mustExec("set session binlog_format = statement, tx_isolation = 'REPEATABLE-READ'",
		"insert into shop.slow values (1)")
	b.notReady("applier_stalled", "primary key")
	if got := b.mustObserve(); got.ServeIn < applierStallTimeout || !got.Promotable {
		t.Errorf("%+v", got)
	}

	check(t, b.Fence(timeoutContext(t, eventTimeout)))
	if err := a.ProbePartner(timeoutContext(t, eventTimeout), b.asPeer()); err == nil ||
		errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("without a server: %v", err)
	}

	a.mustRelease()
	a.SetPaired(false)
	c := a.openClient("")
	eventually(t, "no connection outside a pair", func() error {
		a.mustObserve()
		all, err := c.ProcessList(timeoutContext(t, eventTimeout))
		if left := slices.DeleteFunc(all, func(s sqlconn.Row) bool { return !s.IsClient() }); len(left) > 1 {
			return fmt.Errorf("%v", left)
		}
		return err
	})
}

// TestBrokenOptionFiles checks that invalid option files neither stop a running server nor block a promotion.
func TestBrokenOptionFiles(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.addOption("inodb_buffer_pool_size = secret")
	b.addOption("[unclosed")
	if w := a.awaitWarning("handover_startable", "inodb_buffer_pool_size"); w.NotReady || !w.BlocksSwitchover ||
		!w.BlocksRestart || strings.Contains(w.Text, "secret") {
		t.Errorf("%+v", w)
	}
	if _, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer()); err == nil ||
		a.mustObserve().Role != engine.RolePrimary {
		t.Errorf("a server that could not start again was handed over: %v", err)
	}
	if w := b.awaitWarning("option_files_invalid", "could not start"); !w.BlocksRestart {
		t.Errorf("%+v", w)
	}
	b.awaitPairReady()
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	b.mustExec("insert into shop.t values (1, 'served')")
	b.awaitWarning("promote_option_file", "option files")
}

// TestPluginOption checks that a host without a server is cloned although only a plugin knows one of its options.
func TestPluginOption(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	b.addOption("server_audit_logging = OFF")
	if err := (&rejoin{Engine: b.Engine, peer: a.asPeer()}).checkClone(timeoutContext(t, eventTimeout),
		"a test"); err != nil {
		t.Error(err)
	}
	if err := b.inst.CheckStartable(timeoutContext(t, eventTimeout), b.checkConn); !errors.Is(err,
		instance.ErrPluginsUnknown) {
		t.Errorf("without a server: %v", err)
	}
}

// TestImperfectMirrorIsPromoted checks what a promotion tolerates, reports and repairs afterwards.
func TestImperfectMirrorIsPromoted(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("stop slave", "set global replicate_ignore_db = 'shop', global lock_wait_timeout = 77", "start slave")
	b.notReady("replication_filter", "replicate_ignore_db")
	a.crash()

	// Two agents have died during a replay.
	b.mustExec("stop slave")
	for range 2 {
		_, err := b.liftLimits(timeoutContext(t, eventTimeout))
		check(t, err)
		b.restartAgent()
	}
	// A setting that is read after the agent's own.
	gate, _, err := b.inst.GateFile()
	check(t, err)
	text, err := os.ReadFile(gate)
	check(t, err)
	later := strings.Replace(string(text), "slave_net_timeout = 4", "slave_net_timeout = 60", 1)
	check(t, os.WriteFile(gate, []byte(later), 0o644))
	check(t, b.inst.CheckGate(timeoutContext(t, eventTimeout)))

	b.becomePrimary(a)
	eventually(t, "the limits are restored", func() error {
		if got := b.queryValue("select @@global.lock_wait_timeout"); got != "77" {
			return errors.New(got)
		}
		return nil
	})
	b.awaitWarning("promoted_with_filter", "replicate_ignore_db = shop")
	b.restartAgent()
	b.awaitWarning("promoted_with_filter", b.inst.StateFile(".filtered"))
	check(t, os.Remove(b.inst.StateFile(".filtered")))
	if left, err := b.skippedRowsWarning(); err != nil || len(left) > 0 {
		t.Errorf("after the record was deleted: %v, %v", left, err)
	}
}

// TestStalls checks which primaries count as hung.
func TestStalls(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	a.mustRelease()

	// The agent's commit waits for others to join it. Then the log looks as it does while a bulk load is synced.
	a.mustExec("set global binlog_commit_wait_count = 100, global binlog_commit_wait_usec = 600000000")
	a.awaitState("a commit that hangs is a stall", func(s engine.State) bool { return s.Stalled > 0 })
	files, err := binlog.Files(a.inst.ReadMeta().Binlog)
	check(t, err)
	info, err := os.Stat(files[len(files)-1])
	check(t, err)
	check(t, os.Truncate(files[len(files)-1], 4<<30))
	a.awaitState("a large commit is no stall", func(s engine.State) bool { return s.Stalled == 0 })
	check(t, os.Truncate(files[len(files)-1], info.Size()))
	a.crash()
	a.becomePrimary(b)
	a.mustRelease()

	// Existing sessions keep working. For this agent, first the TCP address and then the socket become unreachable.
	a.cfg.Listen = testenv.AddressFor(t)
	a.restartAgent()
	a.awaitState("is served over the socket", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	check(t, a.tryConnect(timeoutContext(t, eventTimeout)))
	check(t, os.Remove(a.cfg.Socket))
	a.notReady("connection_failed", "")
	a.awaitState("rejects all clients", func(s engine.State) bool { return s.Stalled > 0 })
}

// TestMetaOnFullDisk checks that the role can be recorded without a free block.
func TestMetaOnFullDisk(t *testing.T) {
	t.Parallel()
	need.Root(t, "mounts")
	_, h := newHosts(t)
	check(t, unix.Mount("tmpfs", h.cfg.DataDir, "tmpfs", 0, "size=64k"))
	t.Cleanup(func() { check(t, unix.Unmount(h.cfg.DataDir, unix.MNT_DETACH)) })
	check(t, h.inst.UpdateMeta(func(n *instance.Meta) { n.Role = instance.WasMirror }))
	check(t, h.inst.ReserveMeta())
	if err := os.WriteFile(h.inst.Path("filler"), make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	check(t, h.inst.CheckMeta())
	check(t, h.recordRole(t.Context(), &promotion{}))
	check(t, h.recordAlone())
	if got := h.inst.ReadMeta(); got.Role != instance.WasPrimary || !got.Alone {
		t.Errorf("%+v", got)
	}
	if err := h.checkDirectory("the data directory", h.cfg.DataDir); err == nil || !strings.Contains(err.Error(), "full") {
		t.Errorf("a full disk: %v", err)
	}
	check(t, h.inst.UpdateMeta(func(n *instance.Meta) { n.Binlog = h.inst.Path("bin") }))
	h.notReady("storage_unusable", "full")
	check(t, os.Rename(h.inst.Path(instance.MetaFile+filesys.SpareSuffix), h.inst.Path("taken")))
	if h.inst.CheckMeta() == nil {
		t.Error("the check passes without a spare")
	}
}

// TestMirrorRepairs checks which accidents on a mirror cost a clone, and what a clone keeps.
func TestMirrorRepairs(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	rejoin := func(what string, wantClone bool) {
		t.Helper()
		b.awaitState("stops following after "+what, func(s engine.State) bool { return !s.Following })
		a.mustRelease()
		if steps := b.becomeMirror(a); strings.Contains(steps, "clone") != wantClone {
			t.Fatalf("after %s it rejoined by %q", what, steps)
		}
		a.holdFor(b)
		awaitSameRows(t, a, b)
	}
	own := filepath.Join(b.cfg.DataDir, "tls", "host", "server.pem")
	check(t, os.MkdirAll(filepath.Dir(own), 0o755))
	check(t, os.WriteFile(own, []byte("b's own"), 0o600))
	// A position left over from when the server replicated from another one.
	a.mustExec("create table shop.rate (n int primary key) engine = memory",
		"set global gtid_slave_pos = concat(@@gtid_binlog_pos, ',5-77-123456')")

	b.mustExec("stop slave", "set global replicate_wild_ignore_table = 'shop.t'", "start slave")
	b.notReady("replication_filter", "replicate_wild_ignore_table = shop.t")
	a.mustExec("insert into shop.t values (1, 'skipped')")
	b.mustExec("stop slave", "set global replicate_wild_ignore_table = ''", "start slave")
	b.notReady("replication_filter", "may lack")
	rejoin("a filter", true)
	if text, err := os.ReadFile(own); err != nil || string(text) != "b's own" {
		t.Errorf("the host's certificate after a clone: %q, %v", text, err)
	}

	reader, err := b.inst.Command(t.Context(), instance.BinlogProgram, "--no-defaults", "--read-from-remote-server",
		"--stop-never",
		"--socket="+b.cfg.Socket, "--user=reporting", "witness-bin.000001")
	check(t, err)
	b.mustExec("set session sql_log_bin = 0", "create user reporting@localhost",
		"grant replication slave on *.* to reporting@localhost")
	check(t, reader.Start())
	t.Cleanup(func() { _ = reader.Wait() })
	eventually(t, "a replica of the mirror",
		func() error { return atLeast(len(b.findSession(sqlconn.Row.IsBinlogDump)), 1) })
	b.mustExec("select * from shop.rate")
	rejoin("the first read of a MEMORY table", false)
	b.awaitWarning("replica_cut_off", "reporting")

	b.mustExec("insert into shop.t values (2, 'on the mirror')")
	rejoin("a write", true)
	b.awaitWarning("diverged_data_kept", "1 in shop.t")

	// No clone can follow a primary that logs rows of a table which the backup does not contain.
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, os.RemoveAll(b.cfg.DataDir))
	defer a.startPolling()()
	clones := 0
	err = b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), func(p engine.Progress) {
		if p.Detail == "preparing the backup" {
			clones++
			a.mustExec("set session sql_log_bin = 0", "create or replace table shop.unlogged (n int primary key)",
				"set session sql_log_bin = 1", "insert into shop.unlogged values (1)")
		}
	})
	if clones != 1 || !errors.Is(err, engine.ErrNeedsClone) {
		t.Errorf("%d clones: %v", clones, err)
	}
}

// TestResetMaster checks that a mirror which waits at a deleted log does not count, and cannot continue at a reused
// GTID.
func TestResetMaster(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	before := a.mustObserve().Position.Offset
	mark := a.awaitExact().End()
	a.mustExec("reset master")
	if got := a.mustObserve().History; !got.Contains(mark) {
		t.Errorf("after the reset the history %+v lacks %+v", got, mark)
	}
	a.awaitState("the mirror is not attached", func(s engine.State) bool { return !s.Mirror.Attached })
	a.mustRelease()
	a.awaitState("skips the old numbers", func(s engine.State) bool { return s.Position.Offset > before })
	a.mustExec("insert into shop.t values (1, 'after')")
	b.becomeMirror(a)
	a.holdFor(b)
	awaitSameRows(t, a, b)
}

// TestAdoptedServerKeepsEnvironment checks the restart of a server that listens at another address than the configured
// one.
func TestAdoptedServerKeepsEnvironment(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) { c.Environment = map[string]string{"CONFIGURED": "yes"} })
	text, err := os.ReadFile(a.cfg.ConfigFile)
	check(t, err)
	text = append(text, "bind_address=127.0.0.2\nlog_bin=own\nlog_slave_updates=ON\n"...)
	check(t, os.WriteFile(a.cfg.ConfigFile, text, 0o644))
	a.startManually("TZ=Asia/Tokyo")
	a.becomePrimary(b)
	r, err := a.findServer()
	check(t, err)
	variables, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", r.PID))
	check(t, err)
	if got := string(variables); !strings.Contains(got, "TZ=Asia/Tokyo") || !strings.Contains(got, "CONFIGURED=yes") {
		t.Errorf("the restarted server has %q", got)
	}
}
