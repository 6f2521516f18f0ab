package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
)

var benchmarkNames = []string{"pgbench", "sysbench"}

// benchmark is one session of pgbench or sysbench. Both exit at their first error, and report no single commits. Each
// transaction inserts the session's number into the table benchmarks, which shows whether the session makes progress.
type benchmark struct {
	name    string // from clientName
	route   route
	number  int64
	command []string
}

// session is a benchmark during one event.
type session struct {
	benchmark
	running atomic.Bool
	output  string // complete once it is not running
}

func (l *appLab) prepareBenchmarks(context.Context) error {
	for _, r := range l.routes {
		for _, tool := range benchmarkNames {
			if l.Spec.Engine == mariadb && (tool == "pgbench" || !r.hasOneAddress()) {
				continue
			}
			number := int64(len(l.benchmarks))
			command, err := l.writeScript(tool, r, number)
			if err != nil {
				return err
			}
			l.benchmarks = append(l.benchmarks, benchmark{clientName(tool, r.name), r, number, l.withLogin(command...)})
		}
	}
	return nil
}

// writeScript writes a benchmark's transaction, and returns the command that runs it.
func (l *appLab) writeScript(tool string, r route, number int64) ([]string, error) {
	path, sql := l.path(fmt.Sprint(tool, number)), fmt.Sprintf(l.insert, "benchmarks", number, 0.2)
	script := fmt.Sprintf(`function thread_init() c = sysbench.sql.driver():connect() end
		function event() c:query("BEGIN") c:query(%q) c:query("COMMIT") end`, sql)
	command := []string{"sysbench", path, "run", "--time=86400", "--verbosity=1"}
	if l.Spec.Engine == mariadb {
		return append(command, "--db-driver=mysql", "--mysql-host="+r.first.Host, fmt.Sprint("--mysql-port=", r.first.Port),
			"--mysql-user="+l.user, "--mysql-db="+l.database), os.WriteFile(path, []byte(script), 0o600)
	}
	conninfo, err := r.formatSettings("libpq")
	bin, errBin := postgrestest.Binaries()
	command = append(command, "--db-driver=pgsql", "--pgsql-host=", fmt.Sprint("--pgsql-port=", r.first.Port),
		"--pgsql-user="+l.user, "--pgsql-db="+conninfo)
	if tool == "pgbench" {
		script = "BEGIN;\n" + sql + ";\nCOMMIT;\n"
		command = []string{filepath.Join(bin, tool), "--no-vacuum", "--time=86400", "--file=" + path, conninfo}
	}
	return command, errors.Join(err, errBin, os.WriteFile(path, []byte(script), 0o600))
}

// start starts the session, which ends with ctx at the latest.
func (s *session) start(ctx context.Context, machine lab.ProgramMachine) error {
	var stdout, stderr strings.Builder
	p, err := lab.StartProgram(ctx, machine, &stderr, s.command...)
	if err != nil {
		return err
	}
	s.running.Store(true)
	go func() {
		for line := range p.Lines {
			stdout.WriteString(line + " ")
		}
		s.output = fmt.Sprintf("%.300s", strings.Join(strings.Fields(stderr.String()+stdout.String()), " "))
		s.running.Store(false)
	}()
	return nil
}
