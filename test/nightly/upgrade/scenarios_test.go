//go:build linux && long

package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestSecondUpgrade ends at the version of Debian stable, whose minor release is current. Debian's 18 can lag behind,
// and pg_upgrade may reject the schema of a more recent minor release.
func TestSecondUpgrade(t *testing.T) {
	l := startPair(t, debianLayout())
	l.Check(os.Symlink(postgrestest.RequireMajor(t, "16"), l.dir+"/bin-16"))
	l.StartWriters()
	l.Ctl("pair upgrade sales --to 16")
	l.awaitVersion("16")
	// The agents' configurations still name version 15, of which nothing is left.
	l.Check(os.Remove(l.dir + "/bin-15"))
	for _, h := range l.Pair.Hosts {
		l.Check(os.RemoveAll(h.Path(lab.DataDir) + "/postgresql/15"))
		l.Check(os.RemoveAll(h.Path(lab.ConfigDir) + "/postgresql/15"))
	}
	l.wantFailure("pair upgrade sales --to 16", "choose a later version")
	l.Ctl("pair upgrade sales --to 17")
	l.awaitVersion("17")
	l.FailOver(l.a, l.b)
	l.Verify()
}

func TestPlainLayoutWithTablespaceAndWALDisk(t *testing.T) {
	l := startPair(t, lab.Spec{Setup: lab.Setup{LogApart: true, Settings: map[string]string{
		"shared_preload_libraries": "pg_stat_statements", "logging_collector": "on", "log_filename": "server.log",
	}}})
	data := func(h *lab.Host) string { return h.Path(lab.DataDir) + "/data" }
	// The hosts share this machine's paths, so only a clone can give the mirror a tablespace of its own.
	l.b.Kill()
	l.Check(errors.Join(l.b.Wipe(), postgrestest.OwnDir(l.dir+"/space", postgrestest.OSUser())))
	l.Query(l.a, "create tablespace space location '"+l.dir+"/space'")
	l.Query(l.a, "create extension pg_stat_statements; create table far tablespace space as select 42 answer")
	l.Check(l.b.Start())
	l.AwaitArmed()
	l.b.Kill()
	wal := l.b.Path(lab.WALDir) + "/pg_wal"
	l.Check(errors.Join(os.Rename(data(l.b)+"/pg_wal", wal), os.Symlink(wal, data(l.b)+"/pg_wal"), l.b.Start()))
	l.StartWriters()
	l.awaitVersion("15")

	l.Ctl("pair upgrade sales --to 18 --hold")
	l.Ctl("pair upgrade sales --rollback")
	l.awaitVersion("15")
	l.awaitFiles(l.dir+"/space/PG_18_*", 0)
	l.awaitFiles(l.a.Path(lab.WALDir)+"/pg_wal*", 1)

	l.Ctl("pair upgrade sales --to 18 --hold")
	l.Ctl("pair upgrade sales --continue")
	l.awaitVersion("18")
	l.awaitFiles(l.dir+"/space/PG_15_*", 0)
	l.awaitFiles(l.a.Path(lab.WALDir)+"/pg_wal*", 1)
	l.cleanUp(l.b)
	l.awaitFiles(l.dir+"/space*/PG_15_*", 0)
	l.awaitFiles(wal, 0)
	l.awaitFiles(data(l.a)+".update_extensions.sql", 1)
	l.AwaitValue(l.a, "select pg_read_file('log/server.log') ~ 'starting PostgreSQL 15'", "t")
	for _, h := range l.Pair.Hosts {
		l.AwaitValue(h, "select answer from far", "42")
		if target, err := os.Readlink(data(h) + "/pg_wal"); filepath.Dir(target) != h.Path(lab.WALDir) {
			t.Errorf("the WAL of %s is in %q (%v), want it on its WAL disk", h.Name, target, err)
		}
	}
	l.FailOver(l.a, l.b)
	l.Verify()
}

// TestAnalyzeOutlastsTimeouts checks that the upgrade finishes although ANALYZE takes longer than clients may.
func TestAnalyzeOutlastsTimeouts(t *testing.T) {
	l := startPair(t, lab.Spec{})
	l.Query(l.a, `create function slow(int) returns int immutable language sql as 'select $1 from pg_sleep(1.5)';
		create table t as select 1 n; create index on t (slow(n))`)
	l.Ctl("pair upgrade sales --to 17 --hold")
	// Version 15 would reject the setting. The new version inherits this file.
	saved := l.a.Path(lab.DataDir) + "/data.before-upgrade"
	l.Check(os.WriteFile(saved+"/postgresql.auto.conf", []byte("transaction_timeout = 1s\n"), 0o600))
	l.Ctl("pair upgrade sales --continue")
	l.AwaitValue(l.a, "show transaction_timeout", "1s")
	l.awaitFiles(saved, 0)
}

func TestFailedChecks(t *testing.T) {
	l := startPair(t, debianLayout())
	l.StartWriters()
	started := l.Query(l.a, "select pg_postmaster_start_time()")
	l.wantFailure("pair upgrade sales --to 99", "install its server package")
	for _, c := range []struct {
		host           *lab.Host
		do, undo, want string
	}{
		{l.b, "alter system set vacuum_defer_cleanup_age = 1", "alter system reset all", "vacuum_defer_cleanup_age"},
		{l.a, "alter system set shared_preload_libraries = old_snapshot", "alter system reset all", "old_snapshot"},
		{l.a, "create extension adminpack", "drop extension adminpack", "adminpack in database postgres"},
		{l.a, "create table grants (a aclitem)", "drop table grants", "aclitem"},
		{
			l.a, "create subscription feed connection '' publication p with (connect = false, slot_name = none)",
			"drop subscription feed", "subscription feed",
		},
	} {
		l.Query(c.host, c.do)
		l.wantFailure("pair upgrade sales --to 17", c.want)
		l.Query(c.host, c.undo)
	}
	l.Ctl(l.readCommands("Check")[0])
	for _, h := range l.Pair.Hosts {
		l.awaitFiles(h.Path(lab.DataDir)+"/postgresql/17", 0)
	}
	l.AwaitValue(l.a, "select pg_postmaster_start_time()", started)
	l.awaitVersion("15")
	l.Verify()
}

func TestWayBack(t *testing.T) {
	l := startPair(t, debianLayout())
	l.StartWriters()
	l.Query(l.a, "create view removed as select checkpoints_timed from pg_stat_bgwriter")
	l.wantFailure("pair upgrade sales --to 17", "checkpoints_timed")
	l.awaitVersion("15")
	l.Query(l.a, "drop view removed")

	commands := l.readCommands("Roll back")
	l.Ctl(commands[0])
	l.a.Kill()
	l.Check(l.a.Start())
	l.Ctl(commands[1])
	l.awaitVersion("15")
	l.awaitFiles(l.a.Path(lab.DataDir)+"/postgresql/17", 0)
	l.FailOver(l.a, l.b)
	l.Verify()
}

func TestAgentsKilled(t *testing.T) {
	l := startPair(t, debianLayout())
	l.StartWriters()
	l.Ctl("pair upgrade sales --to 17 --wait=false")
	for _, at := range []struct {
		host *lab.Host
		file string
	}{
		{l.a, ".upgrading/17/PG_VERSION"},              // in initdb
		{l.a, ".before-upgrade/postmaster.pid"},        // pg_upgrade runs the old server
		{l.a, ".before-upgrade/global/pg_control.old"}, // it links the files
		{l.a, "/PG_VERSION"},                           // in the commit
		{l.b, ".before-upgrade"},
		{l.b, ".cloning"},
	} {
		name := at.host.Path(lab.DataDir) + "/postgresql/17/main" + at.file
		l.Check(testenv.PollEvery(t.Context(), 2*time.Millisecond, 3*time.Minute, func() error { _, err := os.Stat(name); return err }))
		l.restartAgent(at.host)
	}
	l.awaitVersion("17")
	l.Verify()
}

// TestReturnToSavedData returns to the mirror's saved data. The cluster has none of initdb's defaults.
func TestReturnToSavedData(t *testing.T) {
	l := startPair(t, lab.Spec{}, "--data-checksums", "--encoding=LATIN1", "--locale=C", "--locale-provider=icu",
		"--icu-locale=de", "--wal-segsize=2", "--allow-group-access")
	l.StartWriters()
	l.AwaitWrites(l.a)
	l.Ctl("pair upgrade sales --to 17 --hold")
	l.AwaitRows(l.b)
	l.Ctl("pair upgrade sales --continue")
	l.AwaitValue(l.a, `select concat_ws(' ', current_setting('data_checksums'), current_setting('server_encoding'),
		current_setting('data_directory_mode'), datlocale) from pg_database where datname = 'template0'`, "on LATIN1 0750 de")

	l.Ctl("pair remove sales")
	for _, h := range l.Pair.Hosts {
		h.Kill()
		l.Check(errors.Join(h.Wipe(), os.Remove(h.Path(lab.DataDir)+"/data.upgrade-to-17.json")))
	}
	data := l.b.Path(lab.DataDir) + "/data"
	l.Check(errors.Join(unix.Rename(data+".before-upgrade", data), l.a.Start(), l.b.Start()))
	l.RetryCtl("pair create sales --host db1=db --host db2=db --primary db2")
	l.AwaitArmed()
	l.Verify()
}
