//go:build linux

package mariadb

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/need"
)

// makeDir creates a directory beside the data directory.
func (h *host) makeDir(name string) string {
	h.t.Helper()
	dir := filepath.Join(filepath.Dir(h.cfg.DataDir), name)
	check(h.t, mariadbtest.OwnDir(dir))
	return dir
}

func (h *host) reclone(primary *host) error {
	defer primary.startPolling()()
	peer := primary.asPeer()
	peer.Mirror = h.asPeer().Mirror
	err := h.Reclone(timeoutContext(h.t, eventTimeout), peer, nil)
	if err == nil {
		h.awaitChecked()
	}
	return err
}

// TestRelativeLogPaths: the server reports these paths relative to its data directory, which is not the agent's.
func TestRelativeLogPaths(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	for _, h := range []*host{a, b} {
		h.addOption("log_bin=./bin\nrelay_log=./relay")
		h.restartAgent()
	}
	a.becomePrimary(b)
	a.mustRelease()
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20))")
	a.awaitExact()
	a.awaitDeferred()
	b.becomeMirror(a)
	a.holdFor(b)
	b.mustExec("stop slave")
	a.mustRelease()
	a.mustExec("insert into shop.t values (1, 'alone')")
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	check(t, a.inst.UpdateMeta(func(n *instance.Meta) { n.Binlog, n.Relay = "./bin", "./relay" }))
	if was := a.inst.ReadMeta(); was.Binlog != a.inst.Path("bin") || was.Relay != a.inst.Path("relay") {
		t.Errorf("the paths of an earlier release are read as %s and %s", was.Binlog, was.Relay)
	}
	var reported engine.Divergence
	peer := b.asPeer()
	peer.OnDiverged = func(d engine.Divergence) { reported = d }
	a.followWith(b, peer)
	if saved := readSavedDir(reported.SavedIn); saved.Rows["shop.t"] != 1 {
		t.Errorf("reported %+v, saved %+v", reported, saved)
	}
}

// TestLayoutIsKept takes a host whose files are all elsewhere through clones in both directions.
func TestLayoutIsKept(t *testing.T) {
	t.Parallel()
	need.Root(t, "mounts")
	a, b := newHosts(t, func(c *Config) {
		c.Rejoin.KeepDiverged, c.Settings["innodb_undo_tablespaces"] = 0, "2"
	})
	disk, shop, logs := b.makeDir("disk"), b.makeDir("shop"), b.makeDir("logs")
	check(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=200m"))
	t.Cleanup(func() { check(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	check(t, errors.Join(os.Symlink(shop, b.inst.Path("shop")), os.Symlink("../logs", b.inst.Path("logs")),
		os.Chmod(b.cfg.DataDir, 0o751)))
	b.addOption("innodb_data_home_dir=" + disk + "\ninnodb_log_group_home_dir=" + disk + "\naria_log_dir_path=" + disk +
		"\ninnodb_undo_directory=undo\nlog_bin=logs/bin\nlog_error=error\ngeneral_log\ngeneral_log_file=all.log" +
		"\nslow_query_log\nlong_query_time=0\nslow_query_log_file=slow.log\npid_file=" + logs + "/run/pid")
	b.cfg.ListenAddresses = "127.0.0.2"
	b.restartAgent()
	// InnoDB adds undo tablespaces only if its undo logs are empty, which only a slow shutdown guarantees.
	_, err := a.ensureRunning(timeoutContext(t, eventTimeout), false)
	check(t, err)
	a.mustExec("set global innodb_fast_shutdown = 0")
	a.stopManually()
	a.becomePrimary(b)
	if !filesys.Exists(a.inst.Path("undo001")) {
		t.Fatal("the primary has no undo tablespace to send")
	}
	a.mustRelease()
	a.awaitDeferred()
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20))",
		"create table shop.far (n int) data directory '"+a.makeDir("far")+"'", "insert into shop.far values (7)")
	b.becomeMirror(a)
	a.mustExec("insert into shop.t values (1, 'a')")
	check(t, os.WriteFile(b.inst.Path("notes"), nil, 0o600))
	check(t, b.reclone(a))
	a.holdFor(b)
	for _, path := range []string{disk + "/ibdata1", disk + "/ib_logfile0", disk + "/aria_log_control", shop + "/t.ibd",
		logs + "/run/pid", logs + "/bin.index",
		b.inst.Path("undo/undo001"), b.inst.Path("notes"), b.inst.Path("error.err")} {
		if !filesys.Exists(path) {
			t.Errorf("%s is missing", path)
		}
	}
	for _, pattern := range []string{disk + "/witness*", logs + "/witness*", shop + ".*", b.cfg.DataDir + ".log"} {
		if left, _ := filepath.Glob(pattern); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
	if info, err := os.Stat(b.cfg.DataDir); err != nil || info.Mode().Perm() != 0o751 {
		t.Errorf("the data directory: %v, %v", info, err)
	}
	if got := b.queryValue("select @@bind_address"); got != "127.0.0.2,127.0.0.1" || len(b.ListenAddresses()) != 2 {
		t.Errorf("bind_address = %s, and the fence covers %v", got, b.ListenAddresses())
	}
	b.mustExec("set slow_query_log = 1", "select 'a client'")
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	check(t, a.reclone(b))
	awaitSameRows(t, a, b)
	if got := a.queryValue("select n from shop.far"); got != "7" {
		t.Errorf("the table with DATA DIRECTORY has %q", got)
	}
	for _, name := range []string{"all.log", "slow.log"} {
		text, _ := os.ReadFile(b.inst.Path(name))
		if !bytes.Contains(text, []byte("a client")) || bytes.Contains(text, []byte("as wait_alone")) {
			t.Errorf("%s lacks a client's query, or has the agent's polls", name)
		}
	}
}

// TestRecloneInAnyState also checks that a clone which must fail is announced, and leaves the mirror running.
func TestRecloneInAnyState(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	awaitSameRows(t, a, b) // The table's file must exist before it is damaged.
	a.mustRelease()
	run, admin := b.mustObserve().Run, a.openClient("")
	check(t, admin.ExecAll(t.Context(), "set sql_log_bin = 0", "revoke reload on *.* from current_user"))
	if err := b.reclone(a); err == nil || !strings.Contains(err.Error(), "needs RELOAD") || b.mustObserve().Run != run {
		t.Fatalf("without a privilege: %v", err)
	}
	a.restartAgent()
	a.awaitWarning("clone_source_unusable", "RELOAD")
	check(t, admin.ExecAll(t.Context(), "grant reload on *.* to current_user"))

	b.crash()
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.SystemID = "other" }))
	if err := b.reclone(a); !errors.Is(err, engine.ErrForeign) {
		t.Fatalf("another database: %v", err)
	}
	garbage := bytes.Repeat([]byte{0x55}, 52)
	check(t, errors.Join(os.Remove(b.inst.Path("ibdata1")), os.RemoveAll(b.inst.Path("mysql")),
		os.WriteFile(b.inst.Path(instance.MetaFile), garbage, 0o600), os.Chmod(b.inst.Path("shop/t.ibd"), 0),
		os.WriteFile(b.inst.Path("aria_log_control"), garbage, 0o600)))
	check(t, b.reclone(a))
	awaitSameRows(t, a, b)
	b.awaitWarning("diverged_data_kept", "")
}

// TestVacate checks that setup finds a running server, and moves its database only when asked to and reversibly.
func TestVacate(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t)
	a.startManually()
	if found, err := Find(); a.cfg.BinDir == "" && !slices.ContainsFunc(found, func(c Config) bool {
		return c.DataDir == a.cfg.DataDir && c.Socket == a.cfg.Socket && c.ConfigFile == a.cfg.ConfigFile
	}) {
		t.Errorf("found %+v, %v", found, err)
	}
	if IsDefault(t.Context(), a.cfg) {
		t.Error("it counts as the server of the default option files")
	}
	if got := strings.Join(ListEffects(t.Context(), a.cfg), "\n"); !strings.Contains(got, "restarted once") {
		t.Errorf("effects: %s", got)
	}
	ctx, log := engine.BeginUndo(t.Context())
	if _, err := Vacate(ctx, a.cfg, false, false); err == nil {
		t.Fatal("a database was moved without force")
	}
	for _, dry := range []bool{true, false} {
		fixes, err := Vacate(ctx, a.cfg, true, dry)
		if s := a.mustObserve(); err != nil || len(fixes) != 2 || s.Running != dry || dry == (s.Data == engine.DataEmpty) {
			t.Fatalf("dry %t: %v, %v, %+v", dry, fixes, err, s)
		}
	}
	check(t, log.Revert(t.Context()))
	a.awaitState("runs again", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	check(t, a.inst.UpdateMeta(func(n *instance.Meta) { n.Role = instance.WasPrimary }))
	if _, err := Vacate(ctx, a.cfg, true, true); err == nil {
		t.Error("a pair's primary would be stopped")
	}
}

// TestAdoptedServerKeepsArguments: they apply until the option files get another value.
func TestAdoptedServerKeepsArguments(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) { delete(c.Settings, "innodb_log_file_size") })
	a.startManually()
	for _, want := range []string{"8", "8", "12"} {
		if want == "12" {
			a.addOption("innodb_log_file_size=12M")
		}
		a.becomePrimary(b)
		if got := a.queryValue("select @@innodb_log_file_size >> 20"); got != want {
			t.Errorf("innodb_log_file_size = %sM, want %sM", got, want)
		}
		check(t, a.Stop(timeoutContext(t, eventTimeout)))
		a.restartAgent()
	}
}

// TestLostDataDirKeepsBinlog: a binlog on another disk is all that is left of the commits after the data disk failed.
func TestLostDataDirKeepsBinlog(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	logs := b.makeDir("logs")
	b.addOption("log_bin=" + logs + "/bin")
	check(t, os.WriteFile(logs+"/bin.000007", []byte("commits"), 0o644))
	a.becomePrimary(b)
	a.mustRelease()
	a.awaitDeferred()
	b.becomeMirror(a)
	if saved, _ := filepath.Glob(logs + "/witness.diverged-*/bin.000007"); len(saved) != 1 {
		t.Errorf("saved: %v", saved)
	}
}

// TestPIDDirIsNotCreatedByRoot: the server starts all the same.
func TestPIDDirIsNotCreatedByRoot(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	closed := a.makeDir("closed")
	check(t, os.Chmod(closed, 0o555))
	a.addOption("pid_file=" + closed + "/run/pid")
	a.becomePrimary(b)
	if filesys.Exists(closed + "/run") {
		t.Error("the database's user got a directory that it could not have created")
	}
}
