//go:build linux && long

package copies

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// runRecipe runs a section of the guide, with pairs of old and new text replaced.
func runRecipe(l *lab.GuideLab, heading string, replace ...string) (string, error) {
	script := strings.NewReplacer(replace...).Replace(lab.GuideBlock(l.T, "check-copies.md", heading, "sh"))
	out, err := exec.CommandContext(l.Context(), "bash", "-ec", script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// repeatWhileReady repeats a check for longer than an agent needs to report a warning. The pair must stay ready.
func repeatWhileReady(l *lab.GuideLab, check func()) {
	l.Helper()
	for began := time.Now(); time.Since(began) < 15*time.Second; {
		check()
		l.Ctl("pair explain " + lab.PairName + " --exit-code")
	}
}

func TestAmcheck(t *testing.T) {
	need.Root(t, "acting as the database's user")
	bin := postgrestest.Require(t)
	l := lab.StartGuide(t, "postgres", lab.Spec{})
	primary, mirror := l.Pair.Hosts[0], l.Pair.Hosts[1]
	l.Query(primary, "create table big as select n, md5(n::text) from generate_series(1, 200000) n; "+
		"alter table big add primary key (n)")
	l.StartWriters()
	amcheck := func(h *lab.Host) (string, error) {
		_, port, _ := net.SplitHostPort(h.Database)
		return runRecipe(l, map[*lab.Host]string{primary: "PostgreSQL", mirror: "On a standby"}[h], "pg_amcheck", fmt.Sprintf(
			"setpriv --reuid %[1]s --regid %[1]s --clear-groups %s/pg_amcheck -h %s -p %s",
			postgrestest.OSUser(), bin, h.Path(lab.SocketDir), port))
	}
	repeatWhileReady(l, func() {
		for _, h := range l.Pair.Hosts {
			if out, err := amcheck(h); err != nil {
				t.Fatalf("%s: %v\n%s", h.Name, err, out)
			}
			l.AwaitValue(mirror, "select to_regproc('verify_heapam') is not null", "t")
		}
	})
	l.Verify()

	name := l.Query(mirror, "select current_setting('data_directory') || '/' || pg_relation_filepath('big')")
	l.Query(primary, "checkpoint")
	end := l.Query(primary, "select pg_current_wal_lsn()")
	l.AwaitValue(mirror, "select pg_last_wal_replay_lsn() >= '"+end+"'", "t")
	l.Query(mirror, "checkpoint") // The restart must not replay the page.
	mirror.Kill()
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	l.Check(err)
	_, err = f.WriteAt(bytes.Repeat([]byte{0xff}, 8192), 500*8192)
	l.Check(errors.Join(err, f.Close(), mirror.Start()))
	l.AwaitValue(mirror, "select 1", "1")
	if out, err := amcheck(mirror); err == nil || !strings.Contains(out, "block 500") {
		t.Errorf("the damaged page is not reported: %v\n%s", err, out)
	}
}

func TestTableChecksum(t *testing.T) {
	mariadbtest.Require(t)
	need.Program(t, "pt-table-checksum")
	l := lab.StartGuide(t, "mariadb", lab.Spec{})
	primary, mirror := l.Pair.Hosts[0], l.Pair.Hosts[1]
	execute := func(h *lab.Host, sql string) {
		out, err := exec.CommandContext(t.Context(), "mariadb", "--socket", h.MariaDBSocket(), "-e", sql).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", sql, err, out)
		}
	}
	execute(primary, "create table app.big (n int primary key, s text) select seq n, md5(seq) s from app.seq_1_to_200000")
	l.StartWriters()
	compare := func() string {
		socket := " --socket " + primary.MariaDBSocket()
		out, err := runRecipe(l, "MariaDB", "pt-table-checksum", "pt-table-checksum"+socket, "mariadb", "mariadb"+socket)
		if err == nil {
			position := out[strings.LastIndex(out, "\n")+1:]
			out, err = runRecipe(l, "Read the result", "mariadb", "mariadb --socket "+mirror.MariaDBSocket(),
				"POSITION", position)
		}
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return out
	}
	repeatWhileReady(l, func() {
		if differences := compare(); differences != "" {
			t.Fatalf("equal copies are said to differ:\n%s", differences)
		}
	})

	before, err := mirror.CopyID()
	l.Check(err)
	l.FailOver(primary, mirror)
	l.FailOver(mirror, primary)
	if after, err := mirror.CopyID(); err != nil || after != before {
		t.Errorf("the mirror was cloned: %v", err)
	}
	l.Verify()

	execute(mirror, "set sql_log_bin = 0; update app.big set s = 'changed' where n = 150000")
	if differences := compare(); !strings.HasPrefix(differences, "app\tbig\t") {
		t.Errorf("the changed row is not reported: %q", differences)
	}
}
