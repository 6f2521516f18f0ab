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
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/safefile"
	"github.com/witnessd/witnessd/test/ports"
)

// ready waits until no warning keeps the pair from being ready.
func (h *host) ready() {
	h.t.Helper()
	h.until("ready", func(s engine.State) bool {
		return !slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.NotReady })
	})
}

// warns waits for a warning with the code whose text or remedy has the words.
func (h *host) warns(code, words string) (found engine.Warning) {
	h.t.Helper()
	h.until("warns of "+code+" with "+words, func(s engine.State) bool {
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
	if w := h.warns(code, words); !w.NotReady {
		h.t.Errorf("the pair stays ready with %+v", w)
	}
}

// reopen restarts the host's agent.
func (h *host) reopen() {
	h.t.Helper()
	check(h.t, h.Engine.Close())
	h.open()
}

// release lets the host commit without a mirror.
func (h *host) release() {
	h.t.Helper()
	check(h.t, h.ReleaseCommits(within(h.t, ample)))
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
	a.must(limits, "insert into shop.t values (1, 'one')")
	b.must(limits, "set global max_session_mem_used = 65536")
	b.reopen()
	a.reopen()
	a.serve(b)
	a.holds(b)
	b.notReady("replication_impossible", "sql_select_limit")
	if got := a.inheritedLimits(within(t, ample)); !strings.Contains(got, "max_join_size = 1") {
		t.Errorf("limits of a backup: %q", got)
	}
	for _, h := range []*host{a, b} {
		h.must("set global sql_select_limit = 1")
		h.ready()
	}
	check(t, a.ProbePartner(within(t, ample), b.peer()))
	a.crash()
	b.serve(a)
	if got := b.one("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}

// TestBackupLock checks that a backup on either host leaves the pair ready, and delays no emergency.
func TestBackupLock(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	backup := a.client("")
	check(t, backup.do(within(t, ample), "flush tables with read lock"))
	a.warns("commits_locked", "backup")
	a.ready()
	if got := a.see(); got.Stalled > lockShown {
		t.Errorf("a lock counts as a hung disk: %+v", got)
	}
	a.reopen()
	a.serve(b)
	a.release()
	check(t, backup.do(within(t, ample), "unlock tables"))
	a.holds(b)

	backup = b.client("")
	check(t, backup.do(within(t, ample), "flush tables with read lock"))
	a.must("insert into shop.t values (1, 'during')")
	began := now()
	b.until("outlasts the limit for a stall", func(s engine.State) bool {
		if strings.Contains(hold.JoinWarnings(s.Warnings), "long transaction") {
			t.Fatalf("a lock counts as a long transaction: %+v", s)
		}
		return since(began) > applierStallLimit+applierStallLimit/4
	})
	b.ready()

	// A report's row lock is no long transaction either.
	check(t, backup.do(within(t, ample), "unlock tables"))
	same(t, a, b)
	check(t, backup.do(within(t, ample), "begin", "select * from shop.t lock in share mode"))
	a.must("update shop.t set who = 'locked'")
	eventually(t, "the applier waits for the row", func() error {
		if locked, err := b.applierLocked(within(t, ample), b.known()); err != nil || !locked {
			return errors.Join(err, errors.New("it does not count as locked"))
		}
		return nil
	})
	a.crash()
	b.serve(a)
	if got := b.one("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}

// TestChecks breaks one thing after the other in one pair, and expects each to be named.
func TestChecks(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.ready()
	b.ready()

	b.must("set global tx_read_only = on, global binlog_commit_wait_count = 9, global binlog_commit_wait_usec = 1000000")
	check(t, os.Chmod(b.cfg.Settings["tmpdir"], 0o555))
	a.must("set global binlog_format = statement", "set global replicate_ignore_db = 'shop'")
	b.notReady("promote_allow_writes", "tx_read_only")
	b.notReady("promote_hold_commits", "tmpdir")
	a.notReady("binlog_format", "binlog_format = STATEMENT")
	if w := a.warns("replication_filter", "replicate_ignore_db = shop"); !w.BlocksSwitchover {
		t.Errorf("%+v", w)
	}
	b.notReady("promote_hold_commits", "binlog_commit_wait_usec")
	a.warns("settings_changed", "binlog_format = STATEMENT")
	b.must("set global tx_read_only = off, global binlog_commit_wait_count = 0")
	check(t, os.Chmod(b.cfg.Settings["tmpdir"], 0o755))

	// A session that logs statements is terminated when the agent restores the format.
	old := a.client("")
	before, err := old.one(within(t, ample), "select connection_id() as id")
	check(t, err)
	a.must("set global replicate_ignore_db = ''")
	a.holds(b)
	eventually(t, "the session is terminated", func() error {
		if a.session(func(s row) bool { return s["id"] == before["id"] }) != "" {
			return errors.New("it is still there")
		}
		return nil
	})

	a.must("set global wsrep_forced_binlog_format = statement")
	a.notReady("binlog_format", "wsrep_forced_binlog_format")
	a.holds(b)

	a.must("create role inner_role", "create role outer_role", "grant read_only admin on *.* to inner_role",
		"grant inner_role to outer_role", "create user webshop", "grant outer_role to webshop",
		"create table shop.ledger (n int primary key) engine = aria with system versioning")
	a.reopen()
	a.serve(b)
	if w := a.warns("read_only_bypass", "'webshop'@'%'"); strings.Contains(w.Text, "'app'") || w.NotReady {
		t.Errorf("%+v", w)
	}
	a.warns("non_transactional_tables", "shop.ledger")

	check(t, b.ProbePartner(within(t, ample), a.peer()))
	a.must("alter user " + a.cfg.ReplicationUser + " identified by 'changed'")
	if err := b.ProbePartner(within(t, ample), a.peer()); !errors.Is(err, engine.ErrLoginRefused) ||
		!strings.Contains(err.Error(), "replication_tls") {
		t.Errorf("with a wrong password: %v", err)
	}
	check(t, a.prepareAccount(within(t, ample), a.acting))

	// The trigger keeps the applier busy without using CPU.
	a.must("insert into shop.t values (1, 'one')", "create table shop.slow (n int primary key)",
		"create trigger shop.sleeps before insert on shop.slow for each row set @x = sleep(3600 * @@global.read_only)")
	a.must("set session binlog_format = statement, tx_isolation = 'REPEATABLE-READ'", "insert into shop.slow values (1)")
	b.notReady("applier_stalled", "primary key")
	if got := b.see(); got.ServeIn < applierStallLimit || !got.Promotable {
		t.Errorf("%+v", got)
	}

	check(t, b.Fence(within(t, ample)))
	if err := a.ProbePartner(within(t, ample), b.peer()); err == nil || errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("without a server: %v", err)
	}

	a.release()
	a.SetPaired(false)
	c := a.client("")
	eventually(t, "no connection outside a pair", func() error {
		a.see()
		all, err := c.sessions(within(t, ample))
		if left := slices.DeleteFunc(all, func(s row) bool { return !s.isClient() }); len(left) > 1 {
			return fmt.Errorf("%v", left)
		}
		return err
	})
}

// TestBrokenOptionFiles checks that option files with which no server starts stop no server and no promotion.
func TestBrokenOptionFiles(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.option("inodb_buffer_pool_size = secret")
	b.option("[unclosed")
	if w := a.warns("handover_startable", "inodb_buffer_pool_size"); w.NotReady || !w.BlocksSwitchover ||
		!w.BlocksRestart || strings.Contains(w.Text, "secret") {
		t.Errorf("%+v", w)
	}
	if _, err := a.HandOver(within(t, ample), b.peer()); err == nil || a.see().Role != engine.RolePrimary {
		t.Errorf("a server that could not start again was handed over: %v", err)
	}
	if w := b.warns("option_files_invalid", "could not start"); !w.BlocksRestart {
		t.Errorf("%+v", w)
	}
	b.ready()
	a.crash()
	b.serve(a)
	b.release()
	b.must("insert into shop.t values (1, 'served')")
	b.warns("promote_option_file", "option files")
}

// TestPluginOption checks that a host without a server is cloned although only a plugin knows one of its options.
func TestPluginOption(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	b.option("server_audit_logging = OFF")
	if _, err := (&following{Engine: b.Engine, peer: a.peer()}).checkClone(within(t, ample), "a test"); err != nil {
		t.Error(err)
	}
	if err := b.checkStartable(within(t, ample)); !errors.Is(err, errPluginsUnknown) {
		t.Errorf("without a server: %v", err)
	}
}

// TestImperfectMirrorIsPromoted checks what a promotion tolerates, reports and repairs afterwards.
func TestImperfectMirrorIsPromoted(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.must("stop slave", "set global replicate_ignore_db = 'shop', global lock_wait_timeout = 77", "start slave")
	b.notReady("replication_filter", "replicate_ignore_db")
	a.crash()

	// Two agents have died during a replay.
	b.must("stop slave")
	for range 2 {
		_, err := b.liftLimits(within(t, ample))
		check(t, err)
		b.reopen()
	}
	// A setting that is read after the agent's own.
	gate, _, err := b.restFile()
	check(t, err)
	text, err := os.ReadFile(gate)
	check(t, err)
	later := strings.Replace(string(text), "slave_net_timeout = 4", "slave_net_timeout = 60", 1)
	check(t, os.WriteFile(gate, []byte(later), 0o644))
	check(t, b.checkGate(within(t, ample)))

	b.serve(a)
	eventually(t, "the limits are restored", func() error {
		if got := b.one("select @@global.lock_wait_timeout"); got != "77" {
			return errors.New(got)
		}
		return nil
	})
	b.warns("promoted_with_filter", "replicate_ignore_db = shop")
	b.reopen()
	b.warns("promoted_with_filter", b.stateFile(".filtered"))
	check(t, os.Remove(b.stateFile(".filtered")))
	if left, err := b.skippedRowsWarning(); err != nil || len(left) > 0 {
		t.Errorf("after the record was deleted: %v, %v", left, err)
	}
}

// TestStalls checks which primaries count as hung.
func TestStalls(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.serve(b)
	a.release()

	// The agent's commit waits for others to join it. Then the log looks as it does while a bulk load is synced.
	a.must("set global binlog_commit_wait_count = 100, global binlog_commit_wait_usec = 600000000")
	a.until("a commit that hangs is a stall", func(s engine.State) bool { return s.Stalled > 0 })
	files, err := logFiles(a.readNote().Binlog)
	check(t, err)
	info, err := os.Stat(files[len(files)-1])
	check(t, err)
	check(t, os.Truncate(files[len(files)-1], 4<<30))
	a.until("a large commit is no stall", func(s engine.State) bool { return s.Stalled == 0 })
	check(t, os.Truncate(files[len(files)-1], info.Size()))
	a.crash()
	a.serve(b)
	a.release()

	// The established sessions go on. For this agent nothing listens at the clients' address, and then at no socket.
	a.cfg.Listen = ports.For(t)
	a.reopen()
	a.until("is served over the socket", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	check(t, a.greet(within(t, ample)))
	check(t, os.Remove(a.cfg.Socket))
	a.notReady("connection_failed", "")
	a.until("can serve nobody", func(s engine.State) bool { return s.Stalled > 0 })
}

// TestNoteOnFullDisk checks that the role can be recorded without a free block.
func TestNoteOnFullDisk(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a file system")
	}
	_, h := newHosts(t)
	check(t, unix.Mount("tmpfs", h.cfg.DataDir, "tmpfs", 0, "size=64k"))
	t.Cleanup(func() { check(t, unix.Unmount(h.cfg.DataDir, unix.MNT_DETACH)) })
	check(t, h.writeNote(func(n *note) { n.Role = wasMirror }))
	check(t, h.reserveNote())
	if err := os.WriteFile(h.path("filler"), make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	check(t, h.checkNote())
	check(t, h.recordRole(t.Context(), &promotion{}))
	check(t, h.recordAlone())
	if got := h.readNote(); got.Role != wasPrimary || !got.Alone {
		t.Errorf("%+v", got)
	}
	if err := h.checkDirectory("the data directory", h.cfg.DataDir); err == nil || !strings.Contains(err.Error(), "full") {
		t.Errorf("a full disk: %v", err)
	}
	check(t, h.writeNote(func(n *note) { n.Binlog = h.path("bin") }))
	h.notReady("storage_unusable", "full")
	check(t, os.Rename(h.path(noteFile+safefile.SpareSuffix), h.path("taken")))
	if h.checkNote() == nil {
		t.Error("the check passes without a spare")
	}
}

// TestMirrorRepairs checks which accidents on a mirror cost a clone, and what a clone keeps.
func TestMirrorRepairs(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	rejoin := func(what string, wantClone bool) {
		t.Helper()
		b.until("stops following after "+what, func(s engine.State) bool { return !s.Following })
		a.release()
		if steps := b.follows(a); strings.Contains(steps, "clone") != wantClone {
			t.Fatalf("after %s it came back by %q", what, steps)
		}
		a.holds(b)
		same(t, a, b)
	}
	own := filepath.Join(b.cfg.DataDir, "tls", "host", "server.pem")
	check(t, os.MkdirAll(filepath.Dir(own), 0o755))
	check(t, os.WriteFile(own, []byte("b's own"), 0o600))
	// What a server keeps that was once a replica of another.
	a.must("create table shop.rate (n int primary key) engine = memory",
		"set global gtid_slave_pos = concat(@@gtid_binlog_pos, ',5-77-123456')")

	b.must("stop slave", "set global replicate_wild_ignore_table = 'shop.t'", "start slave")
	b.notReady("replication_filter", "replicate_wild_ignore_table = shop.t")
	a.must("insert into shop.t values (1, 'skipped')")
	b.must("stop slave", "set global replicate_wild_ignore_table = ''", "start slave")
	b.notReady("replication_filter", "may lack")
	rejoin("a filter", true)
	if text, err := os.ReadFile(own); err != nil || string(text) != "b's own" {
		t.Errorf("the host's certificate after a clone: %q, %v", text, err)
	}

	reader, err := b.tool(t.Context(), binlogProgram, "--no-defaults", "--read-from-remote-server", "--stop-never",
		"--socket="+b.cfg.Socket, "--user=reporting", "witness-bin.000001")
	check(t, err)
	b.must("set session sql_log_bin = 0", "create user reporting@localhost", "grant replication slave on *.* to reporting@localhost")
	check(t, reader.Start())
	t.Cleanup(func() { _ = reader.Wait() })
	eventually(t, "a replica of the mirror", func() error { return atLeast(len(b.session(row.dumps)), 1) })
	b.must("select * from shop.rate")
	rejoin("the first read of a MEMORY table", false)
	b.warns("replica_cut_off", "reporting")

	b.must("insert into shop.t values (2, 'on the mirror')")
	rejoin("a write", true)
	b.warns("diverged_data_kept", "1 in shop.t")

	// No clone can follow a primary that logs rows of a table which the backup does not contain.
	a.release()
	check(t, b.Stop(within(t, ample)))
	check(t, os.RemoveAll(b.cfg.DataDir))
	defer a.looked()()
	clones := 0
	err = b.Follow(within(t, ample), a.peer(), func(p engine.Progress) {
		if p.Detail == "preparing the backup" {
			clones++
			a.must("set session sql_log_bin = 0", "create or replace table shop.unlogged (n int primary key)",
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
	before := a.see().Position.Offset
	a.must("reset master")
	a.until("the mirror is not attached", func(s engine.State) bool { return !s.Mirror.Attached })
	a.release()
	a.until("skips the old numbers", func(s engine.State) bool { return s.Position.Offset > before })
	a.must("insert into shop.t values (1, 'after')")
	b.follows(a)
	a.holds(b)
	same(t, a, b)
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
	a.byHand("TZ=Asia/Tokyo")
	a.serve(b)
	r, err := a.server()
	check(t, err)
	variables, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", r.PID))
	check(t, err)
	if got := string(variables); !strings.Contains(got, "TZ=Asia/Tokyo") || !strings.Contains(got, "CONFIGURED=yes") {
		t.Errorf("the restarted server has %q", got)
	}
}
