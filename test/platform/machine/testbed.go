package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/clock"
)

// A testbed is the machines and the administrator's workstation, which is this process's mount namespace.
type testbed struct {
	dir      string
	packages string // the release that is installed
	engine   engine
	hosts    map[string]*host
	clients  *clients
	ordinary *host // whose database is in no pair any more
	spare    *host // its former mirror
}

var (
	nodes     = []string{"witness1", "witness2", "witness3"}
	databases = []string{"db1", "db2"}
)

const (
	bridge  = "br0"
	network = "10.78.0."
	pair    = "payroll"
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
	key, err := l.setUpWorkstation(ctx, names.String())
	if err != nil {
		return nil, fmt.Errorf("set up the workstation: %w", err)
	}
	common, err := os.Readlink(filepath.Join(dir, "common"))
	if err != nil {
		return nil, err
	}
	for _, name := range all {
		if err := errors.Join(l.hosts[name].createDisk(common, key, names.String()), l.hosts[name].start()); err != nil {
			return nil, fmt.Errorf("start %s: %w", name, err)
		}
	}
	for _, name := range all {
		if err := l.hosts[name].waitForSSH(ctx); err != nil {
			return nil, err
		}
	}
	for _, name := range databases {
		if _, err := l.hosts[name].run(ctx, e.site); err != nil {
			return nil, err
		}
	}
	for n, script := range []string{e.primary, e.mirror} {
		if _, err := l.hosts[databases[n]].run(ctx, "set -e\n"+script); err != nil {
			return nil, err
		}
	}
	l.clients = startClients(ctx, e)
	return l, nil
}

// caughtUp waits until every node follows again.
func (l *testbed) caughtUp(ctx context.Context) error {
	_, err := l.runScript(ctx, "until witnessctl status | grep -q '^3 of 3 voting nodes are up'; do sleep 0.1; done")
	return err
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
		"ip link set lo up", "ip link add " + bridge + " type bridge", "ip addr add " + network + "1/24 dev " + bridge,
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
type state struct{ Epoch, Primary, Mirror string }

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

func (l *testbed) waitArmed(ctx context.Context) error {
	_, err := l.runScript(ctx, "witnessctl pair wait "+pair+" --armed --for 3m")
	return err
}

// run runs the rows in order and returns the names of those that failed. A row begins with an armed pair.
func (l *testbed) run(ctx context.Context, rows []row, slack float64) []string {
	var failed []string
	for _, r := range rows {
		began := time.Now()
		saw, err := l.runRow(ctx, r, slack)
		word := "ok"
		if err != nil {
			word = "FAILED"
			failed = append(failed, r.name)
		}
		fmt.Printf("%-10s %-6s %5.1f s  %s\n", r.name, word, time.Since(began).Seconds(), saw)
		if err != nil {
			fmt.Println("    " + strings.ReplaceAll(err.Error(), "\n", "\n    "))
		}
		if ctx.Err() != nil || err != nil && r.first {
			break
		}
	}
	l.keepJournals(ctx)
	return failed
}

// settleDelay is long enough for a lease to expire, so that all effects of a row show.
const settleDelay = 4 * time.Second

// waitSettled waits for the effects of the last event.
func (l *testbed) waitSettled(ctx context.Context) error { return clock.Sleep(ctx, settleDelay) }

// journals is the directory where the machines' journals are saved.
const journals = "bin/machine"

func (l *testbed) keepJournals(ctx context.Context) {
	for name, h := range l.hosts {
		output, err := h.run(ctx, "journalctl --output=short-precise --no-hostname")
		file := filepath.Join(journals, name+".log")
		if err = errors.Join(err, os.MkdirAll(journals, 0o755), os.WriteFile(file, []byte(output), 0o600)); err != nil {
			fmt.Println("cannot save the journal:", err)
		}
	}
}

// runRow runs a row and describes what clients observed.
func (l *testbed) runRow(ctx context.Context, r row, slack float64) (string, error) {
	var before state
	if !r.first && l.ordinary == nil {
		if err := l.waitArmed(ctx); err != nil {
			return "", err
		}
		var err error
		if before, err = l.readState(ctx); err != nil {
			return "", err
		}
	}
	from := time.Now()
	err := r.do(ctx, l)
	if err == nil {
		err = l.waitSettled(ctx)
	}
	if err == nil && !r.last {
		err = l.waitArmed(ctx)
	}
	gap, began, cut := l.clients.downtimeSince(from)
	saw := fmt.Sprintf("longest gap %4d ms, sessions cut: %d", gap.Milliseconds(), len(cut))
	if err != nil {
		return saw, err
	}
	if gap > time.Duration(float64(r.gap)*slack) {
		err = fmt.Errorf("write downtime of %v from %s, want at most %v", gap, began.Format("15:04:05.000"), r.gap)
	}
	if r.quiet {
		if len(cut) > 0 {
			err = errors.Join(err, fmt.Errorf("sessions were cut: %v", cut))
		}
		if after, asked := l.readState(ctx); !r.last && !r.first && (asked != nil || after != before) {
			err = errors.Join(err, asked, fmt.Errorf("the pair was %v and is %v", before, after))
		}
	}
	return saw, errors.Join(err, l.clients.checkRows(ctx))
}
