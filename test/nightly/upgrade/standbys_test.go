//go:build linux && long

package upgrade

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
)

func TestMirrorLosesItsData(t *testing.T) {
	l := startPair(t, debianLayout())
	l.StartWriters()
	l.Ctl("pair upgrade sales --to 17 --hold")
	l.b.Kill()
	data := l.b.Path(lab.DataDir) + "/postgresql"
	l.Check(errors.Join(os.RemoveAll(data+"/15/main"), l.b.Start()))
	l.RetryCtl("pair upgrade sales --continue") // The mirror may not have reported yet.
	l.awaitVersion("17")
	l.AwaitValue(l.b, "show data_directory", data+"/17/main")
	l.Verify()
}

func TestReplicaAndArchive(t *testing.T) {
	l := startPair(t, lab.Spec{
		Setup: lab.Setup{Archive: true}, Hosts: []lab.HostSpec{{Name: "db1"}, {Name: "db2"}, {Name: "replica"}},
	})
	replica := l.Fleet.Host("replica")
	l.StartWriters()
	l.Ctl("pair upgrade sales --to 17 --hold")
	l.Ctl("pair upgrade sales --rollback")
	l.awaitVersion("15")
	l.awaitArchived()

	t.Log(l.Ctl("pair upgrade sales --to 17"))
	l.awaitVersion("17")
	l.AwaitValue(replica, "select current_setting('server_version_num')::int / 10000", "17")
	l.Check(postgrestest.OwnDir(l.dir+"/archive", postgrestest.OSUser()))
	l.Query(l.a, "alter system set archive_command = 'cp %p "+l.dir+"/archive/%f'")
	l.Query(l.a, "select pg_reload_conf()")
	l.awaitArchived()

	l.Await("the replica is recloned", func() error { // It may not have announced its new data yet.
		out, err := l.Fleet.Ctl(t.Context(), "pair", "reclone", replica.Name)
		if t.Log(out); strings.Contains(out, "promotion would fail") {
			t.Error("the result has a stale warning")
		}
		return err
	})
	l.FailOver(l.a, l.b)
	l.Verify()
}

// awaitArchived waits until the primary has archived its current WAL segment.
func (l *pairLab) awaitArchived() {
	l.Helper()
	l.AwaitWrites(l.a)
	segment := l.Query(l.a, "select pg_walfile_name(pg_switch_wal() - 1)")
	l.AwaitValue(l.a, "select length(last_archived_wal) = 24 and last_archived_wal >= '"+segment+
		"' from pg_stat_archiver", "t")
}
