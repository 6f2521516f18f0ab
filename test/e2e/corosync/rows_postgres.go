package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

const (
	// serviceAddress is the VIP of the resource group, on the fleet's network.
	serviceAddress = "10.77.200.1"
	// rowsPerNode is how many rows each node must acknowledge.
	rowsPerNode = 200
)

func listPostgresRows() []row {
	return []row{{
		name: "postgres", modes: witnessModes, run: (*lab).failOverPostgres,
		text: "A group of Filesystem, pgsql and IPaddr2 runs on a shared directory, under a writer. Its node loses power " +
			"as the leader is killed. No acknowledged row is lost. The directory keeps its page cache.",
	}}
}

func (l *lab) failOverPostgres() {
	group := l.createDatabase()
	l.startPacemaker(l.c1, group)
	l.awaitResource(l.c1, "address")
	l.startPacemaker(l.c2, group)
	l.await("Pacemaker to probe c2", func() bool {
		return strings.Contains(l.c2.Log("pacemaker/detail"), "Result of probe operation for address")
	})
	machine, err := l.fleet.NewMachine("writer")
	l.check(err)
	w := &writer{machine: machine}
	stop := w.start(l.ctx)
	defer stop()
	awaitRows := func() {
		want := w.count.Load() + rowsPerNode
		l.await("acknowledged rows", func() bool { return w.count.Load() >= want })
	}

	awaitRows()
	leader := l.findLeader()
	l.expectWinner(l.c2, func() {
		l.killNode(leader)
		l.powerOff(l.c1)
	})
	l.awaitResource(l.c2, "address")
	awaitRows()
	stop()

	stored, err := w.countStored(l.ctx)
	l.check(err)
	if stored != len(w.acknowledged) {
		l.errorf("only %d of %d acknowledged rows are stored", stored, len(w.acknowledged))
	}
	l.record(downtime, w.longestGap)
	l.Figures[rowsWritten] = float64(len(w.acknowledged))
}

// createDatabase initializes PostgreSQL in a directory that both nodes see, and returns its resource group.
func (l *lab) createDatabase() string {
	const mountPoint = "/var/lib/shared"
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(installed) == 0 {
		l.fatalf("PostgreSQL is not installed: run deploy/ci/install-postgres")
	}
	bin, shared := filepath.Dir(slices.Max(installed)), filepath.Join(l.fleet.Dir(), "shared")
	for _, h := range l.hosts {
		l.run(h, "install", "-d", "-o", "postgres", shared, mountPoint, "/run/postgresql", "/var/lib/postgresql")
	}
	l.run(l.c1, "runuser", "-u", "postgres", "--", bin+"/initdb", "--no-sync", shared+"/data")
	l.check(os.WriteFile(shared+"/data/pg_hba.conf", []byte("local all all trust\nhost all all samenet trust\n"), 0o600))
	l.check(os.WriteFile(shared+"/data/postgresql.auto.conf", []byte("listen_addresses = '*'\n"), 0o600))
	return `<group id="service">` +
		formatResource("disk", "Filesystem", "device="+shared, "directory="+mountPoint, "fstype=none", "options=bind",
			"force_unmount=false") +
		formatResource("database", "pgsql", "pgctl="+bin+"/pg_ctl", "psql="+bin+"/psql", "pgdata="+mountPoint+"/data") +
		formatResource("address", "IPaddr2", "ip="+serviceAddress, "cidr_netmask=16", "nic=eth0") +
		`</group>`
}

// writer inserts numbered rows through the VIP. Only count may be read while it runs.
type writer struct {
	machine      fleet.Machine
	conn         *pgx.Conn
	count        atomic.Int64
	acknowledged []int64
	longestGap   time.Duration // between two acknowledgments
}

func (w *writer) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		var last time.Time
		for id := int64(1); clock.Sleep(ctx, 20*time.Millisecond) == nil; id++ {
			if w.insertRow(ctx, id) != nil {
				continue
			}
			if w.count.Add(1) > 1 {
				w.longestGap = max(w.longestGap, time.Since(last))
			}
			w.acknowledged, last = append(w.acknowledged, id), time.Now()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// connect opens a connection unless the last one is still open.
func (w *writer) connect(ctx context.Context) error {
	if w.conn != nil && !w.conn.IsClosed() {
		return nil
	}
	config, err := pgx.ParseConfig("postgres://postgres@" + serviceAddress + ":5432/postgres?sslmode=disable")
	if err != nil {
		return err
	}
	config.DialFunc = w.machine.Dial
	if w.conn, err = pgx.ConnectConfig(ctx, config); err != nil {
		return err
	}
	_, err = w.conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS written (id bigint PRIMARY KEY)")
	return err
}

func (w *writer) insertRow(ctx context.Context, id int64) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := w.connect(ctx); err != nil {
		return err
	}
	_, err := w.conn.Exec(ctx, "INSERT INTO written VALUES ($1)", id)
	return err
}

// countStored returns how many of the acknowledged rows the database has, and closes the connection.
func (w *writer) countStored(ctx context.Context) (stored int, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := w.connect(ctx); err != nil {
		return 0, err
	}
	err = w.conn.QueryRow(ctx, "SELECT count(*) FROM written WHERE id = ANY($1)", w.acknowledged).Scan(&stored)
	return stored, errors.Join(err, w.conn.Close(ctx))
}
