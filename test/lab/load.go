package lab

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// benchScale is pgbench's scale for a pair that names none: 1,000,000 accounts, 150 MB.
	benchScale = 10
	// benchStallTimeout kills a pgbench without progress, like an application's timeout. It exceeds the longest
	// wait of a commit that eventually succeeds.
	benchStallTimeout = 6 * time.Second
	// benchKeepalive lets libpq detect an unreachable host.
	benchKeepalive = "&keepalives_idle=1&keepalives_interval=1&keepalives_count=3&tcp_user_timeout=3000"
)

// bench is a load that may span several runs of pgbench.
type bench struct {
	pair    *Pair
	clients int
	began   time.Time
	ended   sync.WaitGroup
	cancel  context.CancelFunc

	mu         sync.Mutex
	made       float64 // transactions that pgbench has reported
	lastOutput string  // why the last run ended
}

// Load is Pgbench, or the same load on MariaDB.
func (p *Pair) Load(ctx context.Context, sessions int) (stop func() (tps float64, err error), err error) {
	if _, ok := p.Hosts[0].engine.(*mariadbKit); ok {
		return p.benchMariaDB(ctx, sessions)
	}
	return p.Pgbench(ctx, sessions)
}

// Pgbench runs pgbench's default workload from outside against the writable host, restarting it after a failover.
// stop returns the mean transactions per second, including outages. The first call creates the tables.
func (p *Pair) Pgbench(ctx context.Context, clients int) (stop func() (tps float64, err error), err error) {
	if err := p.benchTables(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	b := &bench{pair: p, clients: clients, began: time.Now(), cancel: cancel}
	b.ended.Go(func() {
		for ctx.Err() == nil {
			b.run(ctx)
			_ = clock.Sleep(ctx, retryDelay)
		}
	})
	return b.stop, nil
}

// MeasureThroughput runs pgbench's default workload at full speed, and returns the transactions per second.
func (p *Pair) MeasureThroughput(ctx context.Context, clients, seconds int) (tps float64, err error) {
	if err := p.benchTables(ctx); err != nil {
		return 0, err
	}
	cmd, err := p.pgbenchCommand(ctx, "--no-vacuum", fmt.Sprintf("--time=%d", seconds),
		fmt.Sprintf("--client=%d", clients))
	if err != nil {
		return 0, err
	}
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := p.Hosts[0].fleet.outside.runInside(cmd.Run); err != nil {
		return 0, fmt.Errorf("run pgbench: %w: %s", err, &output)
	}
	_, result, _ := strings.Cut(output.String(), "\ntps = ")
	if _, err := fmt.Sscan(result, &tps); err != nil {
		return 0, fmt.Errorf("read pgbench's result: %w: %s", err, &output)
	}
	return tps, nil
}

func (b *bench) stop() (float64, error) {
	took := time.Since(b.began)
	b.cancel()
	b.ended.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.made == 0 {
		return 0, fmt.Errorf("pgbench completed no transaction; last output: %s", b.lastOutput)
	}
	return b.made / took.Seconds(), nil
}

// benchTables creates pgbench's tables unless this was done before.
func (p *Pair) benchTables(ctx context.Context) error {
	p.benching.Lock()
	defer p.benching.Unlock()
	if p.benched {
		return nil
	}
	scale := cmp.Or(p.Scale, benchScale)
	args := []string{"--init-steps=dtGvp"}
	if p.Sparse {
		args = []string{"--init-steps=dtgp", "--fillfactor=10"} // COPY freezes the rows, so no page is written twice
	}
	cmd, err := p.pgbenchCommand(ctx, append(args, "--initialize", fmt.Sprintf("--scale=%d", scale))...)
	if err != nil {
		return fmt.Errorf("create pgbench's tables: %w", err)
	}
	if err := p.Hosts[0].fleet.outside.runInside(func() error { return runCommand(cmd) }); err != nil {
		return fmt.Errorf("create pgbench's tables: %w", err)
	}
	p.benched = true
	return nil
}

// pgbenchCommand returns the command, to be started.
func (p *Pair) pgbenchCommand(ctx context.Context, args ...string) (*exec.Cmd, error) {
	kit, ok := p.Hosts[0].engine.(*postgresKit)
	if !ok {
		return nil, errors.New("pgbench needs engine postgres")
	}
	addresses := []string{p.Hosts[0].Database, p.Hosts[1].Database}
	args = append(args, libpqURL(addresses, benchKeepalive))
	cmd := exec.CommandContext(ctx, filepath.Join(kit.bin, "pgbench"), args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
	return cmd, nil
}

// run runs pgbench once.
func (b *bench) run(ctx context.Context) {
	cmd, err := b.pair.pgbenchCommand(ctx, "--no-vacuum", "--progress=1", "--time=86400",
		fmt.Sprintf("--client=%d", b.clients), "--jobs=1")
	if err != nil {
		b.recordOutput(err.Error())
		return
	}
	words, err := cmd.StderrPipe()
	if err == nil {
		err = b.pair.Hosts[0].fleet.outside.runInside(cmd.Start)
	}
	if err != nil {
		b.recordOutput(err.Error())
		return
	}
	stuck := time.AfterFunc(benchStallTimeout, func() { _ = cmd.Process.Kill() })
	defer stuck.Stop()
	before, lines := 0.0, bufio.NewScanner(words)
	for lines.Scan() {
		var at, tps float64
		if n, _ := fmt.Sscanf(lines.Text(), "progress: %f s, %f tps", &at, &tps); n < 2 {
			b.recordOutput(lines.Text())
			continue
		}
		b.mu.Lock()
		b.made += tps * (at - before)
		b.mu.Unlock()
		before = at
		if tps > 0 {
			stuck.Reset(benchStallTimeout)
		}
	}
	_ = cmd.Wait() // the exit status is irrelevant, because pgbench is restarted
}

func (b *bench) recordOutput(words string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastOutput = words
}

// busyLoop loads one CPU until its parent exits.
const busyLoop = `while kill -0 $PPID 2>/dev/null; do i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; done`

// LoadCPUs loads that many CPUs at normal priority until ctx is done or the fleet is closed.
func (f *Fleet) LoadCPUs(ctx context.Context, cores int) error {
	for range cores {
		p, err := startProcess(program{log: os.DevNull, path: "sh", args: []string{"-c", busyLoop}})
		if err != nil {
			return fmt.Errorf("start CPU load: %w", err)
		}
		f.killOnClose(p)
		context.AfterFunc(ctx, func() { p.kill() })
	}
	return nil
}

// killOnClose registers a process to be killed with the fleet.
func (f *Fleet) killOnClose(p *process) {
	f.aside.Lock()
	defer f.aside.Unlock()
	f.others = append(f.others, p)
}
