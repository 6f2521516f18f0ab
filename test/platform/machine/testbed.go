//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

// A testbed is the machines and the administrator's workstation, which is this process's mount namespace.
type testbed struct {
	dir        string
	packages   string // the release that is installed
	engine     engine
	hosts      map[string]*host
	key, names string         // every machine's authorized_keys and /etc/hosts
	clients    *workload.Loop // of the current row
	next       check.History  // how the next row's history begins
	ordinary   *host          // whose database is in no pair any more
	spare      *host          // its former mirror
}

var (
	nodes     = []string{"witness1", "witness2", "witness3"}
	databases = []string{"db1", "db2"}
)

const (
	bridge   = "br0"
	network  = "10.78.0."
	pair     = "payroll"
	sessions = 3
)

func newLaboratory(ctx context.Context, dir, packages string, e engine) (*testbed, error) {
	packages, err := filepath.Abs(packages)
	if err != nil {
		return nil, err
	}
	l := &testbed{dir: dir, packages: packages, engine: e, hosts: map[string]*host{}}
	all := slices.Concat(nodes, databases, []string{laptop})
	var names strings.Builder
	for n, name := range all {
		h := &host{
			name: name, address: fmt.Sprint(network, n+2), dir: filepath.Join(dir, name),
			group: groupOf(dir) + "/" + name,
		}
		l.hosts[name] = h
		fmt.Fprintln(&names, h.address, name)
	}
	l.names = names.String()
	if l.key, err = l.setUpWorkstation(ctx, l.names); err != nil {
		return nil, fmt.Errorf("set up the workstation: %w", err)
	}
	for _, name := range all {
		if err := l.installSystem(l.hosts[name]); err != nil {
			return nil, fmt.Errorf("start %s: %w", name, err)
		}
	}
	for _, name := range all {
		if err := l.hosts[name].waitForSSH(ctx); err != nil {
			return nil, err
		}
	}
	for _, name := range databases {
		if err := l.createDatabase(ctx, l.hosts[name]); err != nil {
			return nil, err
		}
	}
	if _, err := l.hosts[databases[0]].run(ctx, e.primary); err != nil {
		return nil, err
	}
	l.next = check.History{Engine: e.name, First: 1}
	clients := l.newClients()
	return l, clients.AsOwner(ctx, databases[0], clients.Install)
}

// installSystem gives a machine a new disk, and starts it.
func (l *testbed) installSystem(h *host) error {
	common, err := os.Readlink(filepath.Join(l.dir, "common"))
	if err != nil {
		return err
	}
	return errors.Join(h.createDisk(common, l.key, l.names), h.start())
}

func (l *testbed) createDatabase(ctx context.Context, h *host) error {
	// MariaDB can hang if it is stopped while it is still starting.
	_, err := h.run(ctx, "systemctl is-system-running --wait\n"+l.engine.site)
	return err
}

func (l *testbed) newClients() *workload.Loop {
	return &workload.Loop{
		Dialect: workload.For(l.engine.name), Connect: l.engine.connect, First: l.next.First,
		Interval: 5 * time.Millisecond, Timeout: 5 * time.Second, // commits may wait for a lost mirror
	}
}

// caughtUp waits until every node follows again.
func (l *testbed) caughtUp(ctx context.Context) error {
	return testenv.Poll(ctx, 3*time.Minute, func() error {
		_, err := l.runScript(ctx, "witnessctl status | grep '^3 of 3 voting nodes are up'")
		return err
	})
}

func mount(source, target, kind, options string) error {
	if err := unix.Mount(source, target, kind, 0, options); err != nil {
		return fmt.Errorf("mount %s on %s: %w", source, target, err)
	}
	return nil
}

// bindMount mounts a file or directory over another, in this mount namespace only.
func bindMount(with, over string) error {
	if err := unix.Mount(with, over, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("put %s over %s: %w", with, over, err)
	}
	return nil
}

// setUpWorkstation creates the network and the SSH configuration. It returns the public key.
func (l *testbed) setUpWorkstation(ctx context.Context, names string) (string, error) {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return "", fmt.Errorf("make mounts private: %w", err)
	}
	home := filepath.Join(l.dir, "desk")
	ssh := filepath.Join(l.dir, "ssh")
	err := errors.Join(mount("proc", "/proc", "proc", ""), os.MkdirAll(home, 0o700), os.MkdirAll(ssh, 0o700))
	if err != nil {
		return "", err
	}
	_, err = l.runScript(ctx, strings.Join([]string{
		// Without a fixed MAC address the bridge takes a port's, and unplugging that machine stalls clients for 5 s.
		"ip link add " + bridge + " address 02:00:00:00:00:01 type bridge",
		"ip link set lo up", "ip addr add " + network + "1/24 dev " + bridge,
		"ip link set " + bridge + " up", "ssh-keygen -q -t ed25519 -N '' -f " + ssh + "/key",
	}, " && "))
	if err != nil {
		return "", err
	}
	key, err := os.ReadFile(filepath.Join(ssh, "key.pub"))
	if err != nil {
		return "", err
	}
	config := "IdentityFile " + ssh + "/key\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n" +
		"ConnectTimeout 2\nServerAliveInterval 5\n"
	return string(key), errors.Join(
		os.WriteFile(filepath.Join(ssh, "machines.conf"), []byte(config), 0o600),
		os.WriteFile(filepath.Join(l.dir, "hosts"), []byte("127.0.0.1 localhost\n"+names), 0o600),
		bindMount(ssh, "/etc/ssh/ssh_config.d"), bindMount(filepath.Join(l.dir, "hosts"), "/etc/hosts"))
}

// runScript runs a script on the workstation, stopping at the first failure.
func (l *testbed) runScript(ctx context.Context, script string) (string, error) {
	return runCommand(l.shell(ctx, "-ec", script))
}

func (l *testbed) shell(ctx context.Context, args ...string) *exec.Cmd {
	home := filepath.Join(l.dir, "desk")
	cmd := exec.CommandContext(ctx, "bash", args...)
	cmd.Dir = home
	cmd.Env = append(os.Environ(), "HOME="+home, "PATH="+home+"/bin:"+os.Getenv("PATH"))
	return cmd
}

// openShell starts an interactive shell on the workstation.
func (l *testbed) openShell(ctx context.Context) error {
	cmd := l.shell(ctx)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}

// state is what the witness has recorded about the pair.
type state struct {
	Epoch, Primary, Mirror string
	Cost                   struct{ Kind, To string } // of the last change of primary
}

func (l *testbed) readState(ctx context.Context) (state, error) {
	out, err := l.runScript(ctx, "witnessctl pair list -o json")
	if err != nil {
		return state{}, err
	}
	var list struct{ Pairs []state }
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return state{}, fmt.Errorf("read %s: %w", out, err)
	}
	if len(list.Pairs) != 1 {
		return state{}, fmt.Errorf("there are %d pairs", len(list.Pairs))
	}
	return list.Pairs[0], nil
}

// readArmedState waits until the pair is armed.
func (l *testbed) readArmedState(ctx context.Context) (state, error) {
	if _, err := l.runScript(ctx, "witnessctl pair wait "+pair+" --armed --wait=3m"); err != nil {
		return state{}, err
	}
	return l.readState(ctx)
}

// run runs the rows in order. A row begins with an armed pair.
func (l *testbed) run(ctx context.Context, rows []row, slack float64) (records []report.Record) {
	for _, r := range rows {
		h, record := l.next, report.Record{Name: r.name, At: time.Now(), Figures: map[string]time.Duration{}}
		err := l.runRow(ctx, r, slack, &h, record.Figures)
		err = errors.Join(err, os.MkdirAll(journals, 0o755), h.Write(filepath.Join(journals, r.name+"-history.jsonl")))
		if ctx.Err() != nil {
			break
		} else if err != nil {
			h.Add(check.Progress, "%v", err)
		}
		record.Result, record.Took = check.Judge(&h), time.Since(record.At)
		fmt.Printf("%-21s %s\n", r.name, report.Summarize(record))
		if records = append(records, record); err != nil && r.first {
			break
		}
	}
	return records
}

// settleDelay is long enough for a lease to expire, so that all effects of a row show.
const settleDelay = 4 * time.Second

// waitSettled waits for the effects of the last event.
func (l *testbed) waitSettled(ctx context.Context) error { return clock.Sleep(ctx, settleDelay) }

// journals is the directory where the machines' journals and the rows' histories are saved.
const journals = "bin/machine"

// crashed matches a panic in a journal.
var crashed = regexp.MustCompile(`witness[\w-]*\[\d+\]: (panic|fatal error): .*`)

// saveJournals fails if one of the product's programs has crashed.
func (l *testbed) saveJournals(ctx context.Context) (all error) {
	for name, h := range l.hosts {
		output, err := h.run(ctx, "journalctl --output=short-precise --no-hostname")
		file, crash := filepath.Join(journals, name+".log"), crashed.FindString(output)
		all = errors.Join(all, err, os.MkdirAll(journals, 0o755), os.WriteFile(file, []byte(output), 0o600),
			testenv.Want(crash == "", "%s: %s", name, crash))
	}
	return all
}

// runRow runs a row while clients commit, and fills in its history and figures.
func (l *testbed) runRow(
	ctx context.Context, r row, slack float64, h *check.History, figures map[string]time.Duration,
) (err error) {
	var before, after state
	if !r.first && l.ordinary == nil {
		if before, err = l.readArmedState(ctx); err != nil {
			return err
		}
	}
	clients := l.newClients()
	l.clients = clients
	for range sessions {
		clients.Start(ctx, databases...)
	}
	// Or else the gap shows it.
	testenv.Eventually(ctx, time.Minute, func() bool { return len(clients.Ops()) > 10*sessions })
	from := time.Now()
	if err = r.do(ctx, l); err == nil {
		err = l.waitSettled(ctx)
	}
	if err == nil && !r.last {
		after, err = l.readArmedState(ctx)
	}
	gap, began := clients.LongestGap(from)
	if figures["write downtime"] = gap; gap > time.Duration(float64(r.gap)*slack) {
		h.Add(check.Timing, "write downtime of %v from %s, want at most %v", gap, began.Format("15:04:05.000"), r.gap)
	}
	for _, op := range clients.Ops() {
		if r.quiet && op.Outcome != workload.OK {
			h.Add(check.Progress, "a session was cut at %s: %s %s", op.End.Format("15:04:05.000"), op.Outcome, op.Error)
		}
	}
	if after.Cost = before.Cost; r.quiet && err == nil && !r.last && !r.first && after != before {
		h.Add(check.Progress, "the pair was %v and is %v", before, after)
	}
	return errors.Join(err, l.completeHistory(ctx, clients, after, h))
}

// completeHistory stops the clients and reads the copies. Without an armed pair, it reads the last host that committed.
func (l *testbed) completeHistory(ctx context.Context, clients *workload.Loop, s state, h *check.History) (err error) {
	hosts := []string{s.Primary, s.Mirror}
	if commits := clients.CommitsSince(time.Time{}); s.Primary == "" && len(commits) > 0 {
		hosts = []string{commits[len(commits)-1].Host}
	} else if s.Primary == "" {
		hosts = nil
	}
	h.Copies, err = clients.ReadCopies(ctx, time.Minute, hosts...)
	h.Ops = clients.Ops()
	if l.next.First += int64(len(h.Ops)); len(h.Copies) > 0 {
		l.next.Earlier = h.Copies[0].Earlier
		for id := range h.Copies[0].Effects {
			if h.Copies[0].Has(id) {
				l.next.Earlier++
			}
		}
	}
	return err
}
