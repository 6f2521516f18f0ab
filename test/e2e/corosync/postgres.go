//go:build linux

package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	// serviceAddress is the VIP of the resource group, on the fleet's network.
	serviceAddress = "10.77.200.1"
	// commitsPerNode is how many commits each node must acknowledge.
	commitsPerNode = 200
)

func (l *clusterLab) failOverPostgres() {
	group := l.createDatabase()
	l.startPacemaker(l.c1, group)
	l.awaitResource(l.c1, "address")
	l.startPacemaker(l.c2, group)
	l.await("Pacemaker to probe c2", func() bool {
		return strings.Contains(l.c2.Log("pacemaker/detail"), "Result of probe operation for address")
	})
	clients := l.newClients()
	install := func() error { return clients.AsOwner(l.ctx, serviceAddress, clients.Install) }
	l.check(testenv.Poll(l.ctx, stepTimeout, install))
	began := time.Now()
	clients.Start(l.ctx, serviceAddress)
	defer clients.Stop()
	awaitCommits := func(from time.Time) {
		l.await("acknowledged commits", func() bool { return len(clients.CommitsSince(from)) >= commitsPerNode })
	}
	awaitCommits(began)
	l.play("find-leader; wins c2: kill-node leader, power-off c1")
	l.awaitResource(l.c2, "address")
	awaitCommits(time.Now())
	l.Figures[downtime], _ = clients.LongestGap(began)
	copies, err := clients.ReadCopies(l.ctx, stepTimeout, serviceAddress)
	l.history = &check.History{Engine: "postgres", First: 1, Ops: clients.Ops(), Copies: copies, Findings: l.Findings}
	l.Result = check.Judge(l.history)
	l.check(err)
}

// createDatabase initializes PostgreSQL in a directory that both nodes see, and returns its resource group.
func (l *clusterLab) createDatabase() string {
	const mountPoint = "/var/lib/shared"
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(installed) == 0 {
		l.fatalf("PostgreSQL is not installed: run make tools")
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

func (l *clusterLab) newClients() *workload.Loop {
	machine, err := l.fleet.NewMachine("writer")
	l.check(err)
	return &workload.Loop{
		Dialect: workload.For("postgres"), Interval: 20 * time.Millisecond, Timeout: time.Second, First: 1,
		Connect: func(ctx context.Context, address string, owner bool) (workload.Session, error) {
			config, err := pgconn.ParseConfig("postgres://postgres@" + address + ":5432/postgres?sslmode=disable")
			if err != nil {
				return nil, err
			}
			if config.DialFunc, config.ConnectTimeout = machine.Dial, time.Second; !owner {
				config.User = workload.PostgresUser
			}
			return workload.ConnectPostgres(ctx, config)
		},
	}
}
