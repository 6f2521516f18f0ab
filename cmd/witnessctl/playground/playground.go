//go:build linux || darwin

package playground

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Timeouts, before --slack.
const (
	readyTimeout   = 2 * time.Minute
	requestTimeout = 10 * time.Second
	verifyTimeout  = 6 * time.Second // longer than the failover after a lost host
)

// playground is a running witnessctl demo.
type playground struct {
	cli.DemoOptions
	*workspace
	out          *screen
	database     database
	nodes, hosts []*machine
	writers      []*writer // one per pair
	consoleURL   string

	lifetime   context.Context // of the machines, which outlive the command that starts them
	quit       context.CancelCauseFunc
	background sync.WaitGroup
	ready      atomic.Bool                        // the start has succeeded
	interrupt  atomic.Pointer[context.CancelFunc] // cancels the command that the user has typed; nil if none runs
}

// machine is a witness node or a database host.
type machine struct {
	name, dir, program string
	service            netip.AddrPort // the node's API, or the database
	peer               netip.AddrPort // Raft, or the link between agents
	http               netip.AddrPort
	process            *process
}

func (m *machine) path(names ...string) string { return filepath.Join(m.dir, filepath.Join(names...)) }

// Run starts a playground, plays the tour or the commands on standard input, and removes the playground.
func Run(ctx context.Context, o cli.DemoOptions) (err error) {
	// The caller's context ends with the first Ctrl-C, which may be meant for only one command.
	ctx, quit := context.WithCancelCause(context.WithoutCancel(ctx))
	defer quit(nil)
	ctx = proc.CancelOnHangup(ctx)
	p := &playground{DemoOptions: o, lifetime: ctx, quit: quit, out: &screen{to: os.Stdout, onError: quit}}
	defer p.handleSignals()()
	p.workspace, err = newWorkspace()
	if err != nil {
		return fmt.Errorf("create the playground's directory: %w; set TMPDIR to a writable directory", err)
	}
	defer func() {
		if err != nil {
			err = cmp.Or(context.Cause(ctx), err)
		}
		quit(nil)
		p.background.Wait()
		if failed := p.remove(); failed != nil {
			err = errors.Join(err, failed)
			return
		}
		p.out.printf("The playground is stopped and removed.\n")
	}()
	began := clock.Now()
	p.out.printf("Starting a witness of three nodes and three database pairs on 127.0.0.1 ...\n")
	if err := p.setUp(ctx); err != nil {
		return fmt.Errorf("start the playground: %w", err)
	}
	p.ready.Store(true)
	p.printWelcome(clock.Since(began))
	if o.Tour {
		return p.playTour(ctx)
	}
	for _, w := range p.writers {
		p.background.Go(func() { p.announcePauses(ctx, w) })
	}
	return p.readCommands(ctx, os.Stdin)
}

func (p *playground) handleSignals() (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	restore := proc.IgnoreBrokenPipe() // The screen reports the failed write.
	go func() {
		for received := range signals {
			if cancel := p.interrupt.Load(); cancel != nil && received == os.Interrupt {
				(*cancel)()
			} else {
				p.quit(nil)
			}
		}
	}()
	return func() {
		restore()
		signal.Stop(signals)
		close(signals)
	}
}

func (p *playground) scale(d time.Duration) time.Duration { return time.Duration(float64(d) * p.Slack) }
func (p *playground) machines() []*machine                { return slices.Concat(p.nodes, p.hosts) }

// setUp returns when every pair accepts writes and is ready to fail over.
func (p *playground) setUp(ctx context.Context) (err error) {
	p.database = builtin{p.program(databaseProgram)}
	if p.Engine == "postgres" {
		p.database, err = newPostgres(p.workspace)
		if err != nil {
			return err
		}
	}
	p.nodes, err = p.newMachines(nodeProgram, "w", 3)
	if err != nil {
		return err
	}
	p.hosts, err = p.newMachines(agentProgram, "db", 7)
	if err != nil {
		return err
	}
	p.writers = []*writer{
		{pair: "sales", hosts: p.hosts[:3], connect: p.database.connect},
		{pair: "orders", hosts: p.hosts[3:5], connect: p.database.connect},
		{pair: "billing", hosts: p.hosts[5:], connect: p.database.connect},
	}
	if err := p.configure(); err != nil {
		return err
	}
	if err := runAll(p.nodes, p.boot); err != nil {
		return err
	}
	if err := runAll(p.writers, func(w *writer) error { return p.createPair(ctx, w) }); err != nil {
		return err
	}
	return p.startConsole(ctx)
}

func (p *playground) newMachines(program, prefix string, count int) (machines []*machine, err error) {
	for i := range count {
		name := prefix + strconv.Itoa(i+1)
		m := &machine{name: name, dir: p.path(name), program: program}
		for _, address := range []*netip.AddrPort{&m.service, &m.peer, &m.http} {
			*address, err = p.reserveAddress()
			if err != nil {
				return nil, err
			}
		}
		machines = append(machines, m)
	}
	return machines, nil
}

// boot starts a node, or an agent, which starts its database.
func (p *playground) boot(m *machine) error {
	log, err := os.OpenFile(m.path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	defer log.Close()
	cmd := p.command(p.program(m.program), "run", "--config", m.path(configFile))
	cmd.Stdout = log
	cmd.Stderr = log
	started, err := p.start(p.lifetime, cmd)
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	m.process = started
	p.background.Go(func() {
		<-started.exited
		if started.killed {
			return
		}
		if p.ready.Load() {
			p.out.notify("%s has exited; see why: log %[1]s; bring it back: start %[1]s", m.name)
			return
		}
		text, _ := os.ReadFile(m.path("log"))
		p.quit(fmt.Errorf("%s exited during the start (%v): %s", m.name, cmd.ProcessState,
			cmp.Or(lastLines(text), "its log is empty; check the free space in "+filepath.Dir(p.dir))))
	})
	return nil
}

func (p *playground) createPair(ctx context.Context, w *writer) error {
	if err := p.database.create(ctx, w.hosts); err != nil {
		return err
	}
	primary := w.hosts[0]
	mirror := w.hosts[1]
	replicas := w.hosts[2:]
	if err := p.runQuietly(ctx, "pair", "create", w.pair, "--host", primary.name, "--host", mirror.name); err != nil {
		return err
	}
	if err := runAll(w.hosts, p.boot); err != nil {
		return err
	}
	if err := p.awaitPair(ctx, w, "--armed"); err != nil {
		return err
	}
	for _, h := range w.hosts {
		p.background.Go(func() { w.writeTo(ctx, h) })
	}
	for _, h := range replicas {
		if err := p.runQuietly(ctx, "replica", "add", w.pair, "--host", h.name); err != nil {
			return err
		}
		if err := p.awaitPair(ctx, w, "--armed", "--host", h.name); err != nil {
			return err
		}
	}
	return w.verify(ctx, p.scale(readyTimeout)).unknown
}

func (p *playground) awaitPair(ctx context.Context, w *writer, conditions ...string) error {
	return p.runQuietly(ctx, append([]string{"pair", "wait", w.pair, "--wait=" + p.scale(readyTimeout).String()},
		conditions...)...)
}

// script returns a command for one of the playground's scripts. Naming the shell lets it run from a noexec mount.
func (p *playground) script(path string, args ...string) *exec.Cmd {
	return p.command(append([]string{"/bin/sh", path}, args...)...)
}

// runQuietly runs witnessctl, and uses its output only to explain a failure.
func (p *playground) runQuietly(ctx context.Context, args ...string) error {
	var out bytes.Buffer
	cmd := p.script(p.path(ctlProgram), append(args, "--timeout", p.scale(readyTimeout).String())...)
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := p.run(ctx, cmd); err != nil {
		return fmt.Errorf("witnessctl %s: %w: %s", strings.Join(args, " "), err, lastLines(out.Bytes()))
	}
	return nil
}

func (p *playground) startConsole(ctx context.Context) error {
	cmd := p.script(p.path(ctlProgram), "console")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		_, err = p.start(ctx, cmd)
	}
	if err == nil {
		_, err = fmt.Fscan(out, &p.consoleURL)
	}
	if err != nil {
		return fmt.Errorf("start the console: %w", err)
	}
	return nil
}

func (p *playground) printWelcome(took time.Duration) {
	p.out.printf("Ready after %.1f s. A writer keeps inserting rows into each pair.\n\n", took.Seconds())
	p.out.printf("  witness  nodes %s\n", joinNames(p.nodes))
	for _, w := range p.writers {
		p.out.printf("  %-8s primary %s, mirror (synchronous standby) %s", w.pair, w.hosts[0].name, w.hosts[1].name)
		for _, h := range w.hosts[2:] {
			p.out.printf(", replica %s", h.name)
		}
		p.out.printf("\n")
	}
	p.printAccess()
}

func (p *playground) printAccess() {
	p.out.printf("\nConsole:          %s\nIn another shell: %s pair list\n                  %s status\n",
		p.consoleURL, p.path(ctlProgram), p.hosts[0].path("witness-agent"))
	p.out.printf("For API clients:  export WITNESS_TLS=%s WITNESS_ENDPOINTS=%s\n",
		proc.ShellQuote(p.path("admin")), strings.Join(p.endpoints(), ","))
	if !p.Tour {
		p.out.printf("\nRemedies are worded for real machines; %s.\n", systemctlHint)
	}
}

func joinNames(machines []*machine) string {
	var names []string
	for _, m := range machines {
		names = append(names, m.name)
	}
	return strings.Join(names, ", ")
}

// lastLines returns the end of a program's output.
func lastLines(output []byte) string {
	const limit = 15
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	return strings.Join(lines[max(0, len(lines)-limit):], "\n")
}
