package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
)

// This file measures write downtime while a host is drained and the witness's leader is killed midway.
//
//	go run ./test/bench drain -pairs 50 -runs 5
//
// With -program it measures the same while a script runs on each host in turn.
//
// Everything runs on loopback: three nodes, one agent with the primaries, five with the mirrors, and two databases for
// each pair (demodb), to which two clients write continuously.

const (
	// full is the host with all primaries; mirrorHosts share the mirrors.
	full        = "full"
	mirrorHosts = 5
	// writeInterval is the pause between a client's writes.
	writeInterval = 100 * time.Millisecond
	// quietDelay is how long the pairs are observed before each run.
	quietDelay = 10 * time.Second
)

// runDrain parses the flags of this mode and measures.
func runDrain(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench drain", flag.ExitOnError)
	pairs := flags.Int("pairs", 50, "how many primaries are on the host")
	runs := flags.Int("runs", 1, "number of drain and undrain cycles")
	kill := flags.Bool("kill", true, "kill the leader when a third has moved")
	program := flags.Bool("program", false, "run a program on every host instead, once")
	keep := flags.Bool("keep", false, "leave logs and data behind")
	_ = flags.Parse(args) // exits on error
	order := []string{"host", "drain", full}
	if *program {
		order, *runs = []string{"fleet", "run", "probe", full}, 1
		for i := range mirrorHosts {
			order = append(order, mirrorHost(i))
		}
	}
	return measure(ctx, *pairs, *runs, *kill, *keep, order)
}

// testbed is the whole system.
type testbed struct {
	*lab.Fleet
	pairs   []*lab.Pair
	clients []*lab.Clients // of each pair
}

func measure(ctx context.Context, pairs, runs int, kill, keep bool, order []string) error {
	f, err := lab.Start(ctx, lab.Options{Engine: "demo", Log: os.Stderr, Keep: keep})
	if err != nil {
		return err
	}
	defer f.Close()
	l := &testbed{Fleet: f}
	if err := l.createPairs(ctx, pairs); err != nil {
		return err
	}
	for _, p := range l.pairs {
		writers := p.PlainWriters()
		writers[0].Interval, writers[1].Interval = writeInterval, writeInterval
		clients, err := p.Run(ctx, p.Hosts[0], writers)
		if err != nil {
			return err
		}
		defer clients.Stop()
		l.clients = append(l.clients, clients)
	}
	fmt.Println("| run | took | median | 90 % | 99 % | longest | above 1 s | quiet: longest | load |")
	fmt.Println("|---:|---:|---:|---:|---:|---:|---:|---:|---:|")
	var all []time.Duration
	for run := range runs {
		gaps, err := l.run(ctx, run+1, kill, order)
		if err != nil {
			return err
		}
		all = append(all, gaps...)
	}
	slices.Sort(all)
	fmt.Printf("all %d: %s\n", len(all), summarizeGaps(all))
	for _, clients := range l.clients {
		err = errors.Join(err, clients.Check(ctx).Err())
	}
	return err
}

func mirrorHost(i int) string { return fmt.Sprintf("m%d", i%mirrorHosts) }

// run drains and undrains the host.
func (l *testbed) run(ctx context.Context, run int, kill bool, order []string) ([]time.Duration, error) {
	if err := clock.Sleep(ctx, quietDelay); err != nil {
		return nil, err
	}
	quiet, began := l.listGaps(time.Now().Add(-quietDelay)), time.Now()
	var killed *lab.Node
	var notKilled error
	var killer sync.WaitGroup
	if kill {
		killer.Go(func() { killed, notKilled = l.killLeader(ctx) })
	}
	err := l.Command(ctx, append(order, "--reason", "measured")...)
	took := time.Since(began)
	killer.Wait()
	if err := errors.Join(err, notKilled); err != nil {
		return nil, err
	}
	gaps := l.listGaps(began)
	load, _ := os.ReadFile("/proc/loadavg")
	fmt.Printf("| %d | %.1f s | %s | %d ms | %s |\n", run, took.Seconds(), summarizeGaps(gaps),
		quiet[len(quiet)-1].Milliseconds(), strings.Fields(string(load))[0])
	if killed != nil {
		err = killed.Start()
	}
	if err != nil {
		return nil, err
	}
	if order[0] == "host" { // the pairs of a drained host arm only after this
		if err := l.Command(ctx, "host", "undrain", full); err != nil {
			return nil, err
		}
	}
	return gaps, l.untilArmed(ctx)
}

func summarizeGaps(gaps []time.Duration) string {
	slow := 0
	for _, g := range gaps {
		if g > time.Second {
			slow++
		}
	}
	at := func(share float64) int64 { return gaps[min(len(gaps)-1, int(share*float64(len(gaps))))].Milliseconds() }
	return fmt.Sprintf("%d ms | %d ms | %d ms | %d ms | %d", at(0.5), at(0.9), at(0.99), at(1), slow)
}

// killLeader waits until a third of the pairs has moved.
func (l *testbed) killLeader(ctx context.Context) (*lab.Node, error) {
	for {
		out, err := l.Ctl(ctx, "host", "list")
		if err != nil {
			return nil, fmt.Errorf("%w: %s", err, out)
		}
		for line := range strings.Lines(out) {
			left := 0
			if n, _ := fmt.Sscanf(line, full+" %d", &left); n == 1 && left <= len(l.pairs)*2/3 {
				leader, err := l.Leader(ctx)
				if err == nil {
					leader.Kill()
				}
				return leader, err
			}
		}
		if err := clock.Sleep(ctx, 20*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// listGaps returns each pair's longest time without an acknowledged write, sorted.
func (l *testbed) listGaps(since time.Time) (gaps []time.Duration) {
	now := time.Now()
	for _, clients := range l.clients {
		gaps = append(gaps, clients.Gap(since, now))
	}
	slices.Sort(gaps)
	return gaps
}

// createPairs starts the hosts, and returns when all pairs are armed.
func (l *testbed) createPairs(ctx context.Context, pairs int) (err error) {
	hosts := map[string]*lab.Host{}
	for i := range pairs {
		p := &lab.Pair{Name: fmt.Sprintf("p%03d", i)}
		for j, name := range []string{full, mirrorHost(i)} {
			if hosts[name] == nil {
				if hosts[name], err = l.NewHost(name); err != nil {
					return err
				}
			}
			if p.Hosts[j], err = hosts[name].AddInstance(p.Name); err != nil {
				return err
			}
		}
		if err := p.Hosts[0].Initialize(ctx); err != nil {
			return err
		}
		l.pairs = append(l.pairs, p)
	}
	for _, h := range hosts {
		if err := errors.Join(h.AddAgentConfig("programs: {probe: {command: [/bin/true]}}"), h.Start()); err != nil {
			return err
		}
	}
	for i, p := range l.pairs {
		err := l.Command(ctx, "pair", "create", p.Name, "--host", full+"="+p.Name, "--host", mirrorHost(i)+"="+p.Name,
			"--primary", full, "--timeout", "30s")
		if err != nil {
			return err
		}
	}
	return l.untilArmed(ctx)
}

// untilArmed waits until every pair could fail over.
func (l *testbed) untilArmed(ctx context.Context) error {
	for _, p := range l.pairs {
		if err := l.Command(ctx, "pair", "wait", p.Name, "--armed", "--wait=2m"); err != nil {
			return err
		}
	}
	return nil
}
