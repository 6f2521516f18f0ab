// Package drain measures write downtime while a host is drained and the witness's leader is killed midway.
//
//	go run ./test/bench drain -pairs 50 -runs 5
//
// With -program it measures the same while a script runs on each host in turn.
//
// Everything runs on loopback: three nodes, one agent with the primaries, five with the mirrors, and two databases for
// each pair (demodb), to which two clients write continuously.
package drain

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/ports"
)

const (
	// full is the host with all primaries; mirrorHosts share the mirrors.
	full        = "full"
	mirrorHosts = 5
	// writeInterval is the pause between a client's writes; requestTimeout bounds each write.
	writeInterval  = 100 * time.Millisecond
	requestTimeout = 5 * time.Second
)

// Run parses the flags of this mode and measures.
func Run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("matrix drain", flag.ExitOnError)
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
	*fleet.Fleet
	bin   string
	pairs []*pair
}

// pair holds the observations of one pair's clients.
type pair struct {
	name      string
	databases [2]string // addresses

	mu      sync.Mutex
	last    time.Time // when a write was last acknowledged
	longest time.Duration
}

func measure(ctx context.Context, pairs, runs int, kill, keep bool, order []string) error {
	bin, err := os.MkdirTemp("", "programs")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(bin) }()
	if err := fleet.Build(ctx, bin); err != nil {
		return err
	}
	f, err := fleet.Start(ctx, fleet.Options{Engine: "demo", Programs: bin, Log: os.Stderr, Keep: keep})
	if err != nil {
		return err
	}
	defer f.Close()
	l := &testbed{Fleet: f, bin: bin}
	if err := l.createPairs(ctx, pairs); err != nil {
		return err
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, p := range l.pairs {
		for _, address := range p.databases {
			clients.Go(func() { p.write(ctx, address) })
		}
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
	return nil
}

func mirrorHost(i int) string { return fmt.Sprintf("m%d", i%mirrorHosts) }

// run drains and undrains the host.
func (l *testbed) run(ctx context.Context, run int, kill bool, order []string) ([]time.Duration, error) {
	if err := l.untilArmed(ctx); err != nil {
		return nil, err
	}
	l.takeGaps()
	if err := clock.Sleep(ctx, 10*time.Second); err != nil {
		return nil, err
	}
	quiet := l.takeGaps()
	began := time.Now()
	var killed *fleet.Node
	var notKilled error
	var killer sync.WaitGroup
	if kill {
		killer.Go(func() { killed, notKilled = l.killLeader(ctx) })
	}
	out, err := l.Ctl(ctx, append(order, "--reason", "measured")...)
	took := time.Since(began)
	killer.Wait()
	if err := errors.Join(err, notKilled); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", strings.Join(order, " "), err, out)
	}
	gaps := l.takeGaps()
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
		if out, err := l.Ctl(ctx, "host", "undrain", full); err != nil {
			return nil, fmt.Errorf("undrain: %w\n%s", err, out)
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
func (l *testbed) killLeader(ctx context.Context) (*fleet.Node, error) {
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

// takeGaps returns the longest times without an acknowledged write since the last call, sorted.
func (l *testbed) takeGaps() []time.Duration {
	var gaps []time.Duration
	for _, p := range l.pairs {
		p.mu.Lock()
		gaps = append(gaps, max(p.longest, time.Since(p.last)))
		p.longest, p.last = 0, time.Now()
		p.mu.Unlock()
	}
	slices.Sort(gaps)
	return gaps
}

// write writes to one host's database regardless of its role.
func (p *pair) write(ctx context.Context, address string) {
	for n := 0; ctx.Err() == nil; {
		conn, err := (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, "tcp", address)
		if err != nil {
			_ = clock.Sleep(ctx, writeInterval)
			continue
		}
		for answers := bufio.NewScanner(conn); ctx.Err() == nil; n++ {
			_ = conn.SetDeadline(time.Now().Add(requestTimeout))
			if _, err := fmt.Fprintf(conn, "SET %d x\n", n%1000); err != nil || !answers.Scan() {
				break
			}
			if answers.Text() == "OK" {
				p.mu.Lock()
				now := time.Now()
				p.longest, p.last = max(p.longest, now.Sub(p.last)), now
				p.mu.Unlock()
			}
			_ = clock.Sleep(ctx, writeInterval)
		}
		_ = conn.Close()
		_ = clock.Sleep(ctx, writeInterval)
	}
}

// createPairs creates the pairs.
func (l *testbed) createPairs(ctx context.Context, pairs int) error {
	instances := map[string]*strings.Builder{}
	for i := range pairs {
		p := &pair{name: fmt.Sprintf("p%03d", i), last: time.Now()}
		for j, host := range []string{full, mirrorHost(i)} {
			address, err := ports.Free()
			if err != nil {
				return err
			}
			p.databases[j] = address
			data := filepath.Join(l.Dir(), host, p.name)
			if instances[host] == nil {
				instances[host] = &strings.Builder{}
			}
			fmt.Fprintf(instances[host], "  - name: %s\n    engine: demo\n    demo: {data_dir: %s, listen: %q}\n", p.name, data,
				address)
			if err := os.MkdirAll(filepath.Dir(data), 0o755); err != nil {
				return err
			}
			if host != full {
				continue
			}
			made := exec.CommandContext(ctx, filepath.Join(l.bin, "demodb"), "init", "--dir", data)
			if out, err := made.CombinedOutput(); err != nil {
				return fmt.Errorf("create database: %w: %s", err, out)
			}
		}
		l.pairs = append(l.pairs, p)
	}
	for host, list := range instances {
		if err := l.startAgent(host, list.String()); err != nil {
			return err
		}
	}
	for i, p := range l.pairs {
		out, err := l.Ctl(ctx, "pair", "create", p.name, "--host", full+"="+p.name,
			"--host", mirrorHost(i)+"="+p.name, "--primary", full, "--timeout", "30s")
		if err != nil {
			return fmt.Errorf("create %s: %w: %s", p.name, err, out)
		}
	}
	return nil
}

func (l *testbed) startAgent(host, instances string) error {
	free, err := ports.Several(2)
	if err != nil {
		return err
	}
	tls, err := l.TLS(identity.Host, host)
	if err != nil {
		return err
	}
	dir := filepath.Join(l.Dir(), host)
	config := fmt.Sprintf("%shost: %s\nstate_dir: %s/state\nrun_dir: %s/run\nwitness:\n  endpoints: [%s]\n"+
		"link: {listen: %q, advertise: %q}\nhttp: {listen: %q}\nfence: {level: engine, table: drain_%d}\n"+
		"programs: {probe: {command: [/bin/true]}}\ninstances:\n%s",
		tls, host, dir, dir, strings.Join(l.Endpoints(), ", "), free[0], free[0], free[1], os.Getpid(), instances)
	file := filepath.Join(dir, "agent.yaml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	agent := exec.Command(filepath.Join(l.bin, "witness-agent"), "run", "--config", file) // killed with the fleet
	agent.Stdout, agent.Stderr = log, log
	agent.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := agent.Start(); err != nil {
		return err
	}
	go func() { _ = agent.Wait() }()
	return nil
}

// untilArmed waits until every pair could fail over.
func (l *testbed) untilArmed(ctx context.Context) error {
	for _, p := range l.pairs {
		if out, err := l.Ctl(ctx, "pair", "wait", p.name, "--armed", "--for", "2m"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	return nil
}
