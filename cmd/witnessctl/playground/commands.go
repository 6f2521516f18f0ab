//go:build linux || darwin

package playground

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// action is a command of the prompt.
type action struct {
	name, args, summary string
	minArgs, maxArgs    int
	run                 func(ctx context.Context, args []string) error
}

func (p *playground) actions() []action {
	const many = math.MaxInt
	return []action{
		{"crash", "HOST...", "kill a database; its host and agent keep running", 1, many, p.crash},
		{"lose", "NAME...", "kill everything on a host or a witness node", 1, many, p.lose},
		{"start", "NAME...", "bring lost hosts or nodes back", 1, many, p.bringBack},
		{"writer", "", "show the writer's longest pause and lost rows", 0, 0, p.showWriters},
		{"machines", "", "list hosts and nodes, and how to connect to them", 0, 0, p.showMachines},
		{"log", "NAME", "show the end of an agent's or a node's log", 1, 1, p.showLog},
		{"on", "HOST COMMAND", "run witness-agent status or break-glass on a host", 2, many, p.runAgent},
		{"wait", "", "wait until every pair is ready to fail over", 0, 0, p.awaitPairs},
		{"sleep", "DURATION", "do nothing, for example for 5s", 1, 1, sleep},
		{"help", "[COMMAND]", "show this list, or the help of a witnessctl command", 0, many, p.showHelp},
		{"quit", "", "stop and remove the playground; also Ctrl-C or Ctrl-D", 0, 0,
			func(context.Context, []string) error { return errQuit }},
	}
}

func (p *playground) findAction(name string) (action, bool) {
	for _, a := range p.actions() {
		if a.name == name {
			return a, true
		}
	}
	return action{}, false
}

const systemctlHint = `instead of systemctl, use "start NAME" and "lose NAME"`

// systemctlCommand matches a pasted remedy, which often has a semicolon that splitWords would refuse.
var systemctlCommand = regexp.MustCompile(`^(on\s+\S+\s+)?(sudo\s+)?systemctl\b`)

func (p *playground) execute(ctx context.Context, line string) error {
	if systemctlCommand.MatchString(line) {
		return errors.New("the playground has no systemd; " + systemctlHint)
	}
	words, err := splitWords(line)
	if len(words) == 0 {
		return err
	}
	name := words[0]
	args := words[1:]
	if a, ok := p.findAction(name); ok {
		if len(args) < a.minArgs || len(args) > a.maxArgs {
			return fmt.Errorf("usage: %s", strings.TrimSpace(a.name+" "+a.args))
		}
		return a.run(ctx, args)
	}
	switch name {
	case "exit":
		return errQuit
	case "witness-agent", "sudo":
		return errors.New("name the host that runs the command, as in: on db1 witness-agent status")
	case ctlProgram:
		words = args
	}
	switch cmd, _, _ := cli.Command().Find(words); {
	case cmd.Name() == "demo":
		return errors.New("this is a playground already; start a second one in another shell")
	case !cmd.HasParent() && name != ctlProgram && !strings.HasPrefix(name, "-"):
		return fmt.Errorf("there is no command %q (see help)%s", name, cli.Suggestion(cmd, name))
	}
	return p.runInForeground(ctx, p.path(ctlProgram), words)
}

func (p *playground) showHelp(ctx context.Context, args []string) error {
	if _, ours := p.findAction(strings.Join(args, " ")); len(args) > 0 && !ours {
		return p.runInForeground(ctx, p.path(ctlProgram), append([]string{"help"}, args...))
	}
	for _, a := range p.actions() {
		p.out.printf("  %-16s %s\n", a.name+" "+a.args, a.summary)
	}
	p.out.printf(`
A pair's name stands for its primary, "leader" for the leading node, "witness"
for all nodes, and "all" for every machine.

Any witnessctl command works too, and Ctrl-C then ends only that command:
  status    pair list    pair show sales    pair switchover sales    events
`)
	p.printAccess()
	return nil
}

// errCommandFailed is the failure of a program that has printed its own error.
var errCommandFailed = errors.New("the command failed")

// interruptTimeout is how long a program has after Ctrl-C to report what keeps running, and to restore the terminal.
const interruptTimeout = 2 * time.Second

// runInForeground runs a script with the user's terminal, directory and environment.
func (p *playground) runInForeground(ctx context.Context, path string, args []string) error {
	cmd := p.script(path, args...)
	cmd.Dir = ""
	cmd.Env = nil
	cmd.SysProcAttr = nil
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if p.Interactive && !p.Tour { // Otherwise the program could consume the following commands.
		cmd.Stdin = os.Stdin
	}
	started, err := p.start(p.lifetime, cmd)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptTimeout, started.kill) })()
	<-started.exited
	if started.err != nil {
		return fmt.Errorf("%w: %w", errCommandFailed, started.err)
	}
	return nil
}

func (p *playground) runAgent(ctx context.Context, args []string) error {
	hosts, err := p.resolveRunningHosts(ctx, args[:1])
	if err != nil {
		return err
	}
	args = args[1:]
	for len(args) > 0 && (args[0] == "sudo" || args[0] == "witness-agent") { // as pasted from a remedy
		args = args[1:]
	}
	return p.runInForeground(ctx, hosts[0].path("witness-agent"), args)
}

// resolve returns the machines that the names stand for, each once.
func (p *playground) resolve(ctx context.Context, names []string) (found []*machine, err error) {
	known := map[string][]*machine{"all": p.machines(), "witness": p.nodes}
	for _, m := range p.machines() {
		known[m.name] = []*machine{m}
	}
	for _, w := range p.writers {
		if slices.Contains(names, w.pair) { // The last write may predate a switchover that has just ended.
			known[w.pair] = []*machine{w.verify(ctx, p.scale(verifyTimeout)).host}
		}
	}
	for _, name := range names {
		if name == "leader" {
			if name, err = p.findLeader(ctx); err != nil {
				return nil, fmt.Errorf("find the leader: %w", err)
			}
		}
		if known[name] == nil {
			return nil, fmt.Errorf("there is no machine %q; choose from %s", name, joinNames(p.machines()))
		}
		for _, m := range known[name] {
			if !slices.Contains(found, m) {
				found = append(found, m)
			}
		}
	}
	return found, ctx.Err()
}

func (p *playground) resolveRunningHosts(ctx context.Context, names []string) ([]*machine, error) {
	hosts, err := p.resolve(ctx, names)
	for _, h := range hosts {
		if h.program != agentProgram {
			return nil, fmt.Errorf("%s is a witness node and has no database; to kill it: lose %[1]s", h.name)
		}
		if !h.process.running() {
			return nil, fmt.Errorf("%s is down; to bring it back: start %[1]s", h.name)
		}
	}
	return hosts, err
}

func (p *playground) findLeader(ctx context.Context) (leader string, err error) {
	nodes, err := client.New(client.Config{Endpoints: p.endpoints(), CertDir: p.path("admin")})
	if err != nil {
		return "", err
	}
	defer nodes.Close()
	ctx, cancel := context.WithTimeout(ctx, p.scale(verifyTimeout))
	defer cancel()
	err = poll(ctx, func() bool {
		status, _ := nodes.Witness().GetStatus(ctx, &witnessv1.GetStatusRequest{})
		leader = status.GetLeader()
		return slices.ContainsFunc(p.nodes, func(n *machine) bool { return n.name == leader && n.process.running() })
	})
	if err != nil {
		return "", errors.New("no node reports one; to bring the nodes back: start witness")
	}
	return leader, nil
}

func (p *playground) crash(ctx context.Context, names []string) error {
	hosts, err := p.resolveRunningHosts(ctx, names)
	if err != nil {
		return err
	}
	return runAll(hosts, func(h *machine) error {
		pid, err := p.database.findServer(ctx, h)
		if err != nil || pid <= 0 {
			return fmt.Errorf("the database on %s is not running; see why: log %[1]s", h.name)
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			return fmt.Errorf("kill the database on %s: %w", h.name, err)
		}
		p.out.printf("Killed the database on %s. Its agent keeps running.\n", h.name)
		// The next command must not reach the dying server.
		return poll(ctx, func() bool { return syscall.Kill(pid, 0) != nil })
	})
}

func (p *playground) lose(ctx context.Context, names []string) error {
	machines, err := p.resolve(ctx, names)
	if err != nil {
		return err
	}
	for _, m := range machines {
		m.process.kill()
	}
	for _, m := range machines {
		<-m.process.exited
	}
	lost := joinNames(machines)
	p.out.printf("Lost %s. To undo: start %s\n", lost, strings.ReplaceAll(lost, ",", ""))
	return nil
}

func (p *playground) bringBack(ctx context.Context, names []string) error {
	machines, err := p.resolve(ctx, names)
	if err != nil {
		return err
	}
	down := slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return m.process.running() })
	if len(down) == 0 {
		p.out.printf("Already running: %s.\n", joinNames(machines))
		return nil
	}
	if err := runAll(down, p.boot); err != nil {
		return err
	}
	p.out.printf("Started %s.\n", joinNames(down))
	return nil
}

// verifyAll returns a result for each of p.writers.
func (p *playground) verifyAll(ctx context.Context, timeout time.Duration) ([]result, error) {
	results := make([]result, len(p.writers))
	var verifying sync.WaitGroup
	for i, w := range p.writers {
		verifying.Go(func() { results[i] = w.verify(ctx, p.scale(timeout)) })
	}
	verifying.Wait()
	return results, ctx.Err()
}

func (p *playground) showWriters(ctx context.Context, _ []string) error {
	results, err := p.verifyAll(ctx, verifyTimeout)
	if err != nil {
		return err
	}
	for i, r := range results {
		p.out.printf("%-8s %s\n", p.writers[i].pair, r.describe())
	}
	return nil
}

func (p *playground) showMachines(context.Context, []string) error {
	const format = "%-5s %-8s %-6s %-23s %s\n"
	printRow := func(m *machine, group, connect string) {
		state := "down"
		if m.process.running() {
			state = "up"
		}
		p.out.printf(format, m.name, group, state, "http://"+m.http.String(), connect)
	}
	p.out.printf(format, "NAME", "PART OF", "STATE", "HEALTH AND METRICS", "CONNECT")
	for _, n := range p.nodes {
		printRow(n, "witness", "--endpoint "+n.service.String())
	}
	for _, w := range p.writers {
		for _, h := range w.hosts {
			printRow(h, w.pair, p.database.clientCommand(h))
		}
	}
	return nil
}

func (p *playground) showLog(ctx context.Context, names []string) error {
	machines, err := p.resolve(ctx, names)
	for _, m := range machines {
		text, err := os.ReadFile(m.path("log"))
		if err != nil {
			return err
		}
		p.out.printf("%s:\n%s\n", m.path("log"), lastLines(text))
	}
	return err
}

func (p *playground) awaitPairs(ctx context.Context, _ []string) error {
	for _, m := range p.machines() {
		if !m.process.running() {
			p.out.printf("%s is down, which may keep a pair from becoming ready.\n", m.name)
		}
	}
	if err := runAll(p.writers, func(w *writer) error { return p.awaitPair(ctx, w, "--armed") }); err != nil {
		return err
	}
	p.out.printf("Every pair is ready to fail over.\n")
	return nil
}

func sleep(ctx context.Context, args []string) error {
	d, err := time.ParseDuration(args[0])
	if _, notNumber := strconv.ParseFloat(args[0], 64); notNumber == nil {
		d, err = time.ParseDuration(args[0] + "s")
	}
	if err != nil || d < 0 {
		return fmt.Errorf("%q is not a duration such as 5s", args[0])
	}
	return clock.Sleep(ctx, d)
}
