//go:build linux

package upgrade

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
)

func TestDebianLayout(t *testing.T) {
	spec := debianLayout()
	spec.Setup.Lines = [2][]string{{"cluster_name = '15/main'", "work_mem = 5MB"}, {"work_mem = 6MB"}}
	l := startPair(t, spec)
	l.Query(l.a, "create table orders with (autovacuum_enabled = off) as select generate_series(1, 100) id")
	l.Query(l.a, "alter system set temp_buffers = '9MB'")
	l.Query(l.b, "alter system set temp_buffers = '10MB'")
	l.StartWriters()

	t.Log(l.Ctl(l.readCommands("Upgrade")[0]))
	l.awaitVersion("17")
	const settings = "select current_setting('work_mem') || ' ' || current_setting('temp_buffers')"
	l.AwaitValue(l.a, settings, "5MB 9MB")
	l.AwaitValue(l.b, settings, "6MB 10MB")
	l.AwaitValue(l.a, "show cluster_name", "17/main")
	l.AwaitValue(l.b, "select count(*) from pg_stats where tablename = 'orders'", "1")
	for saved, h := range l.Pair.Hosts { // Only the mirror keeps its old data.
		data, config := h.Path(lab.DataDir)+"/postgresql", h.Path(lab.ConfigDir)+"/postgresql"
		l.AwaitValue(h, "show data_directory", data+"/17/main")
		l.AwaitValue(h, "show hba_file", config+"/17/main/pg_hba.conf")
		l.awaitFiles(data+"/17/main.before-upgrade", saved)

		list := exec.CommandContext(t.Context(), "pg_lsclusters", "--no-header")
		list.Env = append(os.Environ(), "PG_CLUSTER_CONF_ROOT="+config)
		if out, err := list.Output(); err != nil || !regexp.MustCompile(`^17 +main .*\n$`).Match(out) {
			t.Errorf("pg_lsclusters: %v: %s; want only 17/main", err, out)
		}
		l.Check(errors.Join(os.RemoveAll(data+"/15"), os.RemoveAll(config+"/15")))
	}
	l.cleanUp(l.b)
	l.awaitFiles(l.b.Path(lab.DataDir)+"/postgresql/17/main.before-upgrade", 0)
	l.Verify()
}
