//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	pairName = "app"
	// armTimeout is how long the pair may take to arm, after the first start or a fault.
	armTimeout = time.Minute
	// proxy is the service with the applications' address.
	proxy = "db"
)

// engine is what differs between the Compose files.
type engine struct {
	file, base, volume, port string
	user, hostnameSQL        string
	connect                  func(ctx context.Context, address, password string) (workload.Session, error)
}

var engines = map[string]engine{
	"postgres": {
		"compose.yaml", "postgres:18", "/var/lib/postgresql", "5432", "postgres", "select pg_read_file('/etc/hostname')",
		func(ctx context.Context, address, password string) (workload.Session, error) {
			config, err := pgconn.ParseConfig("postgres://app:" + password + "@" + address + "/app?sslmode=disable")
			if err != nil {
				return nil, err
			}
			return workload.ConnectPostgres(ctx, config)
		},
	},
	"mariadb": {
		"mariadb.yaml", "mariadb:11.8", "/var/lib/mysql", "3306", "mysql", "select @@hostname",
		func(ctx context.Context, address, password string) (workload.Session, error) {
			config := mysql.NewConfig()
			config.Net, config.Addr, config.User, config.Passwd, config.DBName = "tcp", address, "app", password, "app"
			return workload.ConnectMariaDB(ctx, config)
		},
	},
}

// lab is one Compose project with its clients.
type lab struct {
	engine
	name  string
	slack int

	password  string
	addresses sync.Map // of the hosts, as last seen
	clients   workload.Loop
	primary   string // when the pair was last armed
}

func (l *lab) scale(limit time.Duration) time.Duration { return limit * time.Duration(l.slack) }

func otherHost(host string) string { return map[string]string{"db1": "db2", "db2": "db1"}[host] }

// runRows starts the project, and runs the chosen rows.
func (l *lab) runRows(ctx context.Context, chosen *regexp.Regexp) error {
	began := time.Now()
	if err := l.compose(ctx, "up", "--detach"); err != nil {
		return err
	}
	// As in the guide, without a retry.
	_, err := l.execIn(ctx, "console", "witnessctl", "pair", "wait", pairName, "--armed", "--allow-missing")
	if err := errors.Join(err, l.awaitArmed(ctx, began)); err != nil {
		return err
	}
	fmt.Printf("%-28s armed after %4.1f s\n", "up", time.Since(began).Seconds())
	isSkipped := func(r row) bool { return !chosen.MatchString(r.name) }
	if err := l.readPassword(ctx); err != nil {
		return err
	}
	if err := l.runFaults(ctx, slices.DeleteFunc(l.listRows(), isSkipped)); err != nil {
		return err
	}
	for _, r := range slices.DeleteFunc(l.listLifecycleRows(), isSkipped) {
		began := time.Now()
		if err := r.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		fmt.Printf("%-28s passed after %4.1f s\n", r.name, time.Since(began).Seconds())
	}
	return nil
}

// runFaults runs rows while clients commit, and judges the history.
func (l *lab) runFaults(ctx context.Context, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	if err := l.startClients(ctx); err != nil {
		return err
	}
	defer l.clients.Stop()
	for _, r := range rows {
		if err := l.runRow(ctx, r); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	copies, err := l.clients.ReadCopies(ctx, armTimeout, l.primary, otherHost(l.primary))
	result := check.Judge(&check.History{Engine: l.name, First: l.clients.First, Ops: l.clients.Ops(), Copies: copies})
	fmt.Printf("%d of %d commits lost; %d responses of a second primary\n", result.Lost, result.Commits, result.OutOfTurn)
	return errors.Join(err, result.Err())
}

func (l *lab) runRow(ctx context.Context, r row) error {
	began := time.Now()
	if err := r.run(ctx); err != nil {
		return err
	}
	if err := l.awaitArmed(ctx, time.Now()); err != nil {
		return err
	}
	if err := errors.Join(l.awaitCommit(ctx, l.primary), l.awaitProxy(ctx)); err != nil {
		return err
	}
	pause, _ := l.clients.LongestGap(began)
	fmt.Printf("%-28s armed after %4.1f s; longest pause %5.2f s; primary %s\n", r.name, time.Since(began).Seconds(),
		pause.Seconds(), l.primary)
	limit := l.scale(r.maxPause)
	return testenv.Want(limit == 0 || pause <= limit, "writes paused for more than %v", limit)
}

// ctl retries while the witness is not reached, which can last for seconds after Podman has stopped any container.
func (l *lab) ctl(ctx context.Context, args ...string) (out string, result error) {
	const notReached = 4
	err := testenv.Poll(ctx, armTimeout, func() error {
		out, result = l.execIn(ctx, "console", append([]string{"witnessctl"}, args...)...)
		exit, failed := errors.AsType[*exec.ExitError](result)
		return testenv.Want(!failed || exit.ExitCode() != notReached, "the witness was not reached")
	})
	return out, errors.Join(err, result)
}

// awaitArmed also requires every node, and notes the primary and the hosts' addresses.
func (l *lab) awaitArmed(ctx context.Context, since time.Time) error {
	return testenv.PollEvery(ctx, 500*time.Millisecond, l.scale(armTimeout)-time.Since(since), func() error {
		if err := l.readAddresses(ctx); err != nil {
			return err
		}
		if _, err := l.ctl(ctx, "pair", "wait", pairName, "--armed", "--wait=5s"); err != nil {
			return err
		}
		if status, err := l.ctl(ctx, "status"); err != nil || !strings.Contains(status, "3 of 3 voting nodes are up") {
			return errors.Join(err, errors.New(status))
		}
		for _, host := range []string{"db1", "db2"} {
			role, err := l.execIn(ctx, host, "witness-agent", "container", "health")
			if err != nil {
				return err
			}
			if strings.HasPrefix(role, "primary") {
				l.primary = host
			}
		}
		return nil
	})
}

func (l *lab) readAddresses(ctx context.Context) error {
	format := fmt.Sprintf("{{.Config.Hostname}} {{(index .NetworkSettings.Networks %q).IPAddress}}", l.resource("default"))
	out, err := execute(ctx, "podman", "inspect", "--format", format, l.container("db1"), l.container("db2"))
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) == 2 {
			l.addresses.Store(fields[0], fields[1])
		}
	}
	return err
}

func (l *lab) readPassword(ctx context.Context) (err error) {
	l.password, err = l.execIn(ctx, "db1", "cat", l.volume+"/.witness-agent/password")
	return err
}

// startClients gives each host clients of its own, which a proxy would keep away from a second primary.
func (l *lab) startClients(ctx context.Context) error {
	l.clients = workload.Loop{
		Dialect: workload.For(l.name), Interval: 20 * time.Millisecond, Timeout: 5 * time.Second, First: 1,
		Connect: func(ctx context.Context, host string, _ bool) (workload.Session, error) {
			ip, _ := l.addresses.Load(host)
			return l.connectTo(ctx, host, fmt.Sprint(ip))
		},
	}
	if err := l.clients.AsOwner(ctx, l.primary, l.clients.Install); err != nil {
		return err
	}
	for _, host := range []string{"db1", "db2", "db1", "db2"} {
		l.clients.Start(ctx, host)
	}
	return l.awaitCommit(ctx, l.primary)
}

// connectTo checks who answers, because the address may have passed to the other host.
func (l *lab) connectTo(ctx context.Context, host, ip string) (workload.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, l.scale(time.Second))
	defer cancel()
	s, err := l.connect(ctx, net.JoinHostPort(ip, l.port), l.password)
	if err != nil {
		return nil, err
	}
	rows, err := s.Query(ctx, l.hostnameSQL)
	if err == nil && strings.TrimSpace(rows[0][0]) != host {
		err = fmt.Errorf("%s answers at %s, instead of %s", rows[0][0], ip, host)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// awaitCommit waits for a new commit on a host.
func (l *lab) awaitCommit(ctx context.Context, host string) error {
	since := time.Now()
	return testenv.Poll(ctx, l.scale(armTimeout), func() error {
		commits := l.clients.CommitsSince(since)
		return testenv.Want(len(commits) > 0 && commits[len(commits)-1].Host == host, "no commit on %s: %v", host,
			l.clients.LastError())
	})
}

// awaitProxy waits until the published port leads to the primary.
func (l *lab) awaitProxy(ctx context.Context) error {
	return testenv.Poll(ctx, l.scale(10*time.Second), func() error {
		s, err := l.connectTo(ctx, l.primary, "127.0.0.1")
		if err != nil {
			return fmt.Errorf("connect to the published port: %w", err)
		}
		s.Close()
		return nil
	})
}
