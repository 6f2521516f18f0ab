//go:build linux

// Command scale measures the cost and load capacity of a three-node witness. The nodes are real processes with
// TLS on loopback; the agents are simulated, thousands per process. Run `make bench-scale AGENTS=1000`.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
)

func main() {
	var b bench
	agents := flag.Int("agents", 1000, "number of hosts; two form a pair")
	flag.IntVar(&b.instances, "instances", 1, "number of pairs on each two hosts")
	flag.DurationVar(&b.steady, "steady", 20*time.Second, "how long to measure the steady state")
	flag.DurationVar(&b.idle, "idle", 10*time.Second, "how long to measure idle nodes")
	flag.IntVar(&b.pace, "pace", 200, "agents started per second at first; 0: all at once")
	flag.DurationVar(&b.timeout, "timeout", 5*time.Minute, "timeout for the witness to recover from each event")
	flag.StringVar(&b.programs, "programs", "", "directory with the programs to run instead of this module's")
	flag.StringVar(&b.raftProfile, "raft-profile", "local", "the nodes' raft.profile: local or wide")
	flag.StringVar(&b.without, "without", "", "comma-separated steps to skip: "+strings.Join(b.stepNames(), ", "))
	isWorker := flag.Bool("worker", false, "internal: run as a worker process")
	flag.Parse()
	report.Main(func(ctx context.Context) (report.Verdict, error) {
		if *isWorker {
			return report.Passed, serveWorker(ctx)
		}
		return report.Passed, b.run(ctx, *agents/2)
	})
}

type bench struct {
	steady, idle    time.Duration
	pace, instances int
	timeout         time.Duration
	programs        string
	raftProfile     string
	without         string

	fleet   *lab.Fleet
	hosts   []HostSpec // the hosts of a pair are adjacent
	workers workers
	// idleCPU is the CPU time that idle nodes use per second.
	idleCPU    time.Duration
	idleMemory int    // memory of idle nodes
	table      string // the rows for the manual
}

// step is a scenario that runs after all agents have connected.
type step struct {
	name string
	run  func(context.Context) error
}

func (b *bench) steps() []step {
	return []step{
		{"return", func(ctx context.Context) error { return b.restartAllHosts(ctx, false) }},
		{"steady", b.measureSteady},
		{"screens", b.measureMonitored},
		{"storm", func(ctx context.Context) error { return b.failHosts(ctx, halfOfThePrimaries(false)) }},
		{"storm-kill", func(ctx context.Context) error { return b.failHosts(ctx, halfOfThePrimaries(true)) }},
		{"site", func(ctx context.Context) error { return b.failHosts(ctx, siteLoss(false)) }},
		{"site-kill", func(ctx context.Context) error { return b.failHosts(ctx, siteLoss(true)) }},
		{"return-kill", func(ctx context.Context) error { return b.restartAllHosts(ctx, true) }},
	}
}

func (b *bench) stepNames() (names []string) {
	for _, s := range b.steps() {
		names = append(names, s.name)
	}
	return names
}

func (b *bench) run(ctx context.Context, pairs int) error {
	steps := b.steps()
	for _, name := range strings.FieldsFunc(b.without, func(c rune) bool { return c == ',' }) {
		if !slices.Contains(b.stepNames(), name) {
			return fmt.Errorf("-without: there is no step %q; there are %s", name, strings.Join(b.stepNames(), ", "))
		}
		steps = slices.DeleteFunc(steps, func(s step) bool { return s.name == name })
	}
	if b.raftProfile != "local" && b.raftProfile != "wide" {
		return fmt.Errorf("-raft-profile: there is no profile %q; there are local and wide", b.raftProfile)
	}
	// The nodes inherit this; the default is that of deploy/systemd/witnessd.service.
	err := os.Setenv("GOGC", cmp.Or(os.Getenv("GOGC"), "200"))
	if err != nil {
		return err
	}
	options := lab.Options{Engine: "demo", Programs: b.programs, RaftProfile: b.raftProfile, Log: os.Stdout}
	if b.fleet, err = lab.Start(ctx, options); err != nil {
		return err
	}
	defer b.fleet.Close()
	if err := b.setUp(ctx, pairs); err != nil {
		return err
	}
	for _, s := range steps {
		fmt.Printf("\n== %s\n", s.name)
		if err := s.run(ctx); err != nil {
			return err
		}
	}
	return b.checkOutcome()
}

// setUp creates the pairs and starts their agents.
func (b *bench) setUp(ctx context.Context, pairs int) error {
	for _, n := range slices.Compact([]int{min(10, pairs), pairs}) {
		if err := b.createPairs(ctx, n); err != nil {
			return err
		}
		if err := b.measureIdle(ctx); err != nil {
			return err
		}
	}
	if err := b.startWorkers(ctx); err != nil {
		return err
	}
	return b.startHosts(ctx, "new agents connect", b.allHosts(), b.pace)
}

// checkOutcome stops the workers, and fails if any primary was stopped or wrongly replaced.
func (b *bench) checkOutcome() error {
	s, err := b.workers.readState(nil)
	if err == nil {
		err = report.SaveTable(fmt.Sprintf("One run, in which %d primaries stopped and %d failed over needlessly.\n\n%s%s",
			s.Tally[stopped], s.Tally[moved], report.FormatHeader(fmt.Sprint(len(b.hosts), " hosts"), "result"), b.table))
	}
	if s.Tally[stopped]+s.Tally[moved] > 0 {
		err = errors.Join(err, fmt.Errorf("the witness did not sustain the load: %v", s.Tally))
	} else if err == nil {
		fmt.Printf("\nThe witness sustained %d hosts: no primary stopped, and none was replaced without cause.\n",
			len(b.hosts))
	}
	return errors.Join(err, b.workers.forEach(func(_ int, c worker) error { return c.close() }))
}

// createPairs creates pairs up to the given total.
func (b *bench) createPairs(ctx context.Context, pairs int) error {
	conn, err := b.fleet.Nodes[0].Connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	first := len(b.hosts)
	for i := first; i < 2*pairs; i++ {
		b.hosts = append(b.hosts, HostSpec{Name: fmt.Sprintf("db%05d", i), Number: i})
	}
	begun := time.Now()
	const atOnce = 16
	failed := make(chan error, atOnce)
	for n := range atOnce {
		go func() {
			for i := first/2*b.instances + n; i < pairs*b.instances; i += atOnce {
				if err := b.createPair(ctx, witnessv1.NewAdminServiceClient(conn), i); err != nil {
					failed <- err
					return
				}
			}
			failed <- nil
		}()
	}
	for range atOnce {
		err = errors.Join(err, <-failed)
	}
	if err != nil {
		return fmt.Errorf("create the pairs: %w", err)
	}
	fmt.Printf("%d pairs created in %.1f s\n", (pairs-first/2)*b.instances, time.Since(begun).Seconds())
	return nil
}

// createPair tries again while there is no leader yet.
func (b *bench) createPair(ctx context.Context, admin witnessv1.AdminServiceClient, n int) error {
	hosts, instance := b.hosts[n/b.instances*2:], instanceName(n%b.instances)
	return testenv.Poll(ctx, b.timeout, func() error {
		_, err := admin.CreatePair(ctx, &witnessv1.CreatePairRequest{
			Name: fmt.Sprintf("pair%05d", n), Primary: hosts[0].Name, Members: []*witnessv1.Member{
				{Host: hosts[0].Name, Instance: instance}, {Host: hosts[1].Name, Instance: instance},
			},
		})
		return err
	})
}

func (b *bench) stopHosts(who hostSet) error { return b.workers.callAll("Worker.Stop", who) }

func (b *bench) allHosts() hostSet {
	all := make(hostSet, len(b.workers))
	for i := range b.hosts {
		all[i/hostsPerWorker] = append(all[i/hostsPerWorker], i%hostsPerWorker)
	}
	return all
}

// startWorkers starts the processes that run the agents.
func (b *bench) startWorkers(ctx context.Context) error {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return err
	}
	workerCount := (len(b.hosts) + hostsPerWorker - 1) / hostsPerWorker
	memory := int64(machine.Totalram) * int64(machine.Unit) * 2 / 3 / int64(workerCount)
	for specs := range slices.Chunk(b.hosts, hostsPerWorker) {
		for i := range specs {
			var err error
			if specs[i].Files, err = b.fleet.Files(identity.Host, specs[i].Name); err != nil {
				return err
			}
		}
		c, err := startWorker(ctx, WorkerConfig{Memory: memory, Endpoints: b.fleet.Endpoints(), Hosts: specs,
			Instances: b.instances})
		if err != nil {
			return err
		}
		b.workers = append(b.workers, c)
	}
	return nil
}
