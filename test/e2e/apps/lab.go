package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

// The systems under test.
const (
	postgres     = "postgres"
	mariadb      = "mariadb"
	underPatroni = "patroni"
	inCloud      = "cloud" // PostgreSQL in a routed network
)

const (
	testdata = "test/e2e/apps/testdata/"
	// stepTimeout bounds one wait, on a busy machine.
	stepTimeout = 2 * time.Minute
)

// dialect is what differs between the engines. insert takes a table, a value, and the seconds that it must last.
type dialect struct{ database, user, password, insert string }

var dialects = map[string]dialect{
	postgres: {"postgres", workload.PostgresUser, "test", "INSERT INTO %s SELECT %d FROM pg_sleep(%.3f)"},
	mariadb:  {"app", "app", "", "INSERT INTO %s VALUES (%d + 0 * SLEEP(%.3f))"},
}

// appLab is a pair of servers with all routes and applications.
type appLab struct {
	*lab.Lab
	options
	dialect
	manager manager
	profile string

	routes     []route
	balancer   *balancer // only in the cloud
	pools      []pool
	benchmarks []benchmark
	lastID     atomic.Int64 // of the requests
	rowsBefore int64        // in the table requests, after the last event
	stuck      bool         // an application has not recovered
}

// startLab returns a lab whose programs run until ctx ends.
func startLab(ctx context.Context, o options, system, profile string) (*appLab, error) {
	spec := lab.Spec{Options: lab.Options{Engine: system, Namespaces: true, Programs: o.programs}}
	switch system {
	case underPatroni:
		spec.Engine, spec.Unmanaged = postgres, true
	case inCloud:
		spec.Engine, spec.Gates, spec.Routed = postgres, true, true
	default:
		spec.Gates, spec.Address = true, true
	}
	if profile != defaultProfile {
		spec.Policy = []string{"--profile", profile}
	}
	spec.Setup.Settings = map[string]string{"max_connections": "200"}
	f, err := lab.StartLab(ctx, spec)
	if err != nil {
		return nil, err
	}
	l := &appLab{Lab: f, options: o, dialect: dialects[spec.Engine], manager: witness{f}, profile: profile}
	steps := []func(context.Context) error{l.createTables, l.startRoutes, l.startPools, l.prepareBenchmarks}
	if system == underPatroni {
		m := patroniManager{lab.Patroni{Lab: f}}
		l.manager, err = m, m.Start(ctx, m.StartMember)
	}
	for ; err == nil && len(steps) > 0; steps = steps[1:] {
		err = steps[0](ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the lab for %s: %w\n%s", system, err, l.readLogs(20)), f.Finish())
	}
	return l, nil
}

func (l *appLab) path(name string) string { return filepath.Join(l.Dir(), name) }

// withLogin returns a command line with the account in its environment. The clients of MariaDB read it there too.
func (l *appLab) withLogin(command ...string) []string {
	return append([]string{"env", "PGUSER=" + l.user, "PGPASSWORD=" + l.password}, command...)
}

// createTables creates the tables without keys, so that a transaction that was applied twice shows.
func (l *appLab) createTables(ctx context.Context) error {
	sql := "CREATE TABLE requests (n bigint); CREATE TABLE benchmarks (n bigint)"
	if l.Spec.Engine == postgres {
		sql += fmt.Sprintf("; CREATE USER %s; GRANT ALL ON requests, benchmarks TO %[1]s", l.user)
	}
	_, err := l.Pair.Hosts[0].Query(ctx, sql)
	return err
}

// countRows returns how often a table holds each value.
func countRows(ctx context.Context, h *lab.Host, table string) (map[int64]int, error) {
	counts := map[int64]int{}
	return counts, testenv.Poll(ctx, stepTimeout, func() error {
		rows, err := h.Query(ctx, "SELECT n, count(*) FROM "+table+" GROUP BY n")
		for _, r := range rows {
			n, _ := strconv.ParseInt(r[0], 10, 64) // both columns are integers
			counts[n], _ = strconv.Atoi(r[1])
		}
		return err
	})
}

// readLogs returns the last lines of every log.
func (l *appLab) readLogs(lines int) string {
	var b strings.Builder
	paths, _ := filepath.Glob(l.path("*.log")) // the pattern is valid
	for _, path := range paths {
		text, _ := os.ReadFile(path) // the others are still useful
		all := strings.SplitAfter(string(text), "\n")
		fmt.Fprintf(&b, "--- %s\n%s", filepath.Base(path), strings.Join(all[max(0, len(all)-lines):], ""))
	}
	return b.String() + l.AllLogs(lines)
}
