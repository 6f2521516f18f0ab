//go:build linux && long

package upgrade

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
)

var (
	rounds = flag.Int("rounds", 3, "how often to measure the write downtime")
	tables = flag.Int("tables", 100, "tables in the measured database")
)

// TestDowntime compares the writers' longest gap with a bare stop, pg_upgrade --link and start of the same schema.
func TestDowntime(t *testing.T) {
	schema := fmt.Sprintf(`do $$ begin for i in 1..%d loop
		execute format('create table t%%s (id int primary key, body text)', i); commit; end loop; end $$`, *tables)
	var ratios []float64
	for round := range *rounds {
		ok := t.Run(strconv.Itoa(round), func(t *testing.T) {
			l := startPair(t, lab.Spec{})
			bare, pair := l.measureBare(schema), l.measurePair(schema)
			t.Logf("pair upgrade %.2f s, bare %.2f s", pair.Seconds(), bare.Seconds())
			ratios = append(ratios, pair.Seconds()/bare.Seconds())
		})
		if !ok {
			return
		}
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	t.Logf("%d tables: median ratio %.2f of %.2f", *tables, median, ratios)
	if median > 1.5 {
		t.Error("want at most 1.5")
	}
}

func (l *pairLab) measurePair(schema string) time.Duration {
	l.Query(l.a, schema)
	writers, err := l.Pair.Run(l.Context(), l.a, l.Pair.PlainWriters()[:1])
	l.Check(err)
	defer writers.Stop()
	began := time.Now()
	l.Ctl("pair upgrade sales --to 17")
	begun, _ := l.a.LogTime(began, "major upgrade", "begun")
	converted, _ := l.a.LogTime(began, "major upgrade", "converted")
	l.Logf("the pair's pg_upgrade took %.2f s", converted.Sub(begun).Seconds())
	gap := writers.Gap(began, time.Now())
	l.Check(writers.Check(l.Context(), l.a).Err())
	return gap
}

// measureBare leaves out what an administrator can do beforehand, and uses as many jobs as the agent.
func (l *pairLab) measureBare(schema string) time.Duration {
	run := func(program string, args ...string) error {
		args = append([]string{filepath.Join(l.dir, program)}, args...)
		if os.Geteuid() == 0 {
			user := postgrestest.OSUser()
			args = append([]string{"setpriv", "--reuid", user, "--regid", user, "--init-groups"}, args...)
		}
		cmd := exec.CommandContext(l.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env = l.dir, []string{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8", "PGHOST=" + l.dir, "PGPORT=50431"}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", program, err, out)
		}
		return nil
	}
	control := func(version, action string) error {
		return run("bin-"+version+"/pg_ctl", "-D", version, "-l", "server.log", "-o", "-h '' -k "+l.dir, action)
	}
	for _, version := range []string{"15", "17"} {
		l.Check(run("bin-"+version+"/initdb", "--wal-segsize=1", version))
		defer control(version, "stop")
	}
	l.Check(control("15", "start"))
	l.Check(run("bin-15/psql", "-X", "-v", "ON_ERROR_STOP=1", "-c", schema, "-c", "checkpoint", "postgres"))
	began := time.Now()
	l.Check(control("15", "stop"))
	l.Check(run("bin-17/pg_upgrade", "--link", "-b", "bin-15", "-d", "15", "-D", "17", fmt.Sprint("-j", min(runtime.NumCPU(), 8))))
	l.Check(control("17", "start"))
	return time.Since(began)
}
