//go:build linux && long

package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/postgrestest"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/lab"
)

func TestMirrorLosesItsData(t *testing.T) {
	l := startPair(t, debianLayout())
	l.StartWriters()
	l.Ctl("pair upgrade sales --to 17 --hold")
	l.b.Kill()
	data := l.b.Path(fleet.DataDir) + "/postgresql"
	l.Check(errors.Join(os.RemoveAll(data+"/15/main"), l.b.Start()))
	l.Await("the upgrade continues", func() error { // The mirror may not have reported yet.
		_, err := l.Fleet.Ctl(t.Context(), "pair", "upgrade", lab.Name, "--continue")
		return err
	})
	l.awaitVersion("17")
	l.awaitResult(l.b, "show data_directory", data+"/17/main")
	l.StopWriters(l.a, l.b)
}

func TestReplicaAndArchive(t *testing.T) {
	l := startPair(t, fleet.Setup{Archive: true})
	replica := l.addReplica()
	l.StartWriters()
	l.Ctl("pair upgrade sales --to 17 --hold")
	l.Ctl("pair upgrade sales --rollback")
	l.awaitVersion("15")
	l.awaitArchived()

	t.Log(l.Ctl("pair upgrade sales --to 17"))
	l.awaitVersion("17")
	l.awaitResult(replica, "select current_setting('server_version_num')::int / 10000", "17")
	l.Check(postgrestest.OwnDir(l.dir+"/archive", postgrestest.OSUser()))
	l.query(l.a, "alter system set archive_command = 'cp %p "+l.dir+"/archive/%f'")
	l.query(l.a, "select pg_reload_conf()")
	l.awaitArchived()

	l.Await("the replica is recloned", func() error { // It may not have announced its new data yet.
		out, err := l.Fleet.Ctl(t.Context(), "pair", "reclone", replica.Name)
		if t.Log(out); strings.Contains(out, "promotion would fail") {
			t.Error("the result has a stale warning")
		}
		return err
	})
	l.failOver()
	l.StopWriters(l.a, l.b, replica)
}

// addReplica adds a host that has the same binaries as the others.
func (l *pairLab) addReplica() *fleet.Host {
	l.Helper()
	h, err := l.Fleet.NewHost("replica")
	l.Check(err)
	file := filepath.Join(l.Fleet.Dir(), h.Name, "witness-agent.yaml")
	text, err := os.ReadFile(file)
	text = regexp.MustCompile(`bin_dir: .*`).ReplaceAllLiteral(text, []byte("bin_dir: "+l.a.Made.BinDir))
	l.Check(errors.Join(err, os.WriteFile(file, text, 0o600), h.Start()))
	l.Await("the replica is added", func() error {
		_, err := l.Fleet.Ctl(l.Context(), "replica", "add", lab.Name, "--host", h.Name+"=db", "--wait")
		return err
	})
	return h
}

// awaitArchived waits until the primary has archived its current WAL segment.
func (l *pairLab) awaitArchived() {
	l.Helper()
	l.AwaitWrites(l.a)
	segment := l.query(l.a, "select pg_walfile_name(pg_switch_wal() - 1)")
	l.awaitResult(l.a, "select length(last_archived_wal) = 24 and last_archived_wal >= '"+segment+
		"' from pg_stat_archiver", "t")
}
