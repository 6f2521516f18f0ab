// Package cluster switches a corosync node to the witness as its quorum device, and back.
//
// Every switch happens while both nodes are in one ring, where they are quorate without any device. The node whose
// command runs first cannot finish before the other's has run, so it leaves a request in the state directory and its
// agent finishes the job. Every step can be repeated, so the same request also covers an interrupted command.
//
// A command that fails restores what it has found, unless the nodes would then follow different quorum rules.
package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Files in the state directory.
const (
	joinFile   = corosync.JoinFile
	leaveFile  = agentfile.ClusterLeave    // an unfinished leave
	formerFile = agentfile.ClusterFormer   // corosync.conf before the join; it exists until the node has left
	undoFile   = agentfile.ClusterJoinUndo // an undoRecord; valid only beside joinFile
	lockFile   = agentfile.ClusterLock
)

const (
	agentUnit   = "witness-agent"
	qdeviceUnit = "corosync-qdevice"
)

const (
	stepTimeout  = 45 * time.Second // for one command, or one wait for an effect
	pollInterval = 200 * time.Millisecond
)

// node is the cluster node on this host.
type node struct {
	config config.Config // with a cluster section
	printf func(format string, args ...any)
	// switched is set while a join that this process has carried out waits only for the votes.
	switched bool
	// found is the node as it was before the running command. The agent uses undoFile instead.
	found *snapshot

	// Tests replace the rest.
	etc        string
	run        func(ctx context.Context, command ...string) (string, error)
	findBinary func(name string) (string, error)
	askAgent   func(context.Context) (agentStatus, error)
}

func newNode(c config.Config, report func(line string)) *node {
	return &node{
		config: c, printf: func(format string, args ...any) { report(fmt.Sprintf(format, args...)) },
		etc: "/etc", run: runCommand, findBinary: findBinary,
		askAgent: func(ctx context.Context) (agentStatus, error) { return fetchAgentStatus(ctx, c.HTTP.Listen) },
	}
}

// findBinary also searches /usr/sbin, which is not in the PATH after a plain su.
func findBinary(name string) (string, error) {
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed", name)
}

// runCommand returns a command's output, also if the command fails.
func runCommand(ctx context.Context, command ...string) (string, error) {
	path, err := findBinary(command[0])
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, command[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, engine.OneLine(string(out)))
	}
	return string(out), err
}

// controlUnit applies each verb of systemctl to a unit.
func (n *node) controlUnit(ctx context.Context, unit string, verbs ...string) error {
	for _, verb := range verbs {
		if _, err := n.run(ctx, "systemctl", verb, unit); err != nil {
			return err
		}
	}
	return nil
}

// startQdevice starts or restarts corosync-qdevice, and enables it if corosync is enabled. Its unit requires corosync,
// so it would otherwise bring up a cluster node that the administrator wants to stay down after fencing.
func (n *node) startQdevice(ctx context.Context, verb string) error {
	verbs := []string{"enable", verb}
	boot := "enabled at boot"
	if n.isCorosyncDisabled(ctx) {
		verbs = verbs[1:]
		boot = "not enabled at boot because corosync is not; always start the two together"
	}
	if err := n.controlUnit(ctx, qdeviceUnit, verbs...); err != nil {
		return err
	}
	n.printf("corosync-qdevice: started, and %s", boot)
	return nil
}

func (n *node) isCorosyncDisabled(ctx context.Context) bool {
	return n.queryUnit(ctx, "corosync", "is-enabled") == "disabled"
}

// queryUnit returns the answer to is-active or is-enabled. Notices may precede it, as for a unit with an init script.
func (n *node) queryUnit(ctx context.Context, unit, verb string) string {
	out, _ := n.run(ctx, "systemctl", verb, unit) // also fails for a negative answer
	out = strings.TrimSpace(out)
	return out[strings.LastIndexByte(out, '\n')+1:]
}

func (n *node) readQuorum(ctx context.Context) (corosync.Status, error) {
	out, failure := n.run(ctx, "corosync-quorumtool", "-s") // also fails on a node that merely lacks quorum
	status, err := corosync.ParseStatus(out)
	if err != nil && failure != nil {
		return status, fmt.Errorf("corosync does not answer (%w); start it, and run this command as root", failure)
	}
	return status, err
}

// listenAddress returns where the agent serves corosync-qdevice. The configuration has validated it.
func (n *node) listenAddress() netip.AddrPort {
	return netip.MustParseAddrPort(n.config.Cluster.Listen)
}

func (n *node) statePath(name string) string { return filepath.Join(n.config.StateDir, name) }

func (n *node) saveState(name, content string) error {
	return filesys.Replace(n.statePath(name), []byte(content), true)
}

func (n *node) removeState(names ...string) error {
	for _, name := range names {
		if err := filesys.Remove(n.statePath(name)); err != nil {
			return err
		}
	}
	return filesys.SyncDir(n.config.StateDir)
}

func (n *node) hasState(name string) bool { return filesys.MayExist(n.statePath(name)) }

// lock excludes other commands, and the agent's own attempts, until the file is closed.
func (n *node) lock(ctx context.Context) (held *os.File, err error) {
	if err := filesys.MkdirAll(n.config.StateDir); err != nil {
		return nil, err
	}
	err = waitUntil(ctx, 2*stepTimeout, func() (err error) {
		held, err = filesys.Lock(n.statePath(lockFile))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot lock %s: wait for the other join or leave on this node", n.statePath(lockFile))
	}
	return held, nil
}

// waitUntil polls check until it succeeds. After the timeout it returns the last error.
func waitUntil(ctx context.Context, timeout time.Duration, check func() error) error {
	for start := clock.Now(); ; {
		if err := check(); err == nil || clock.Since(start) >= timeout {
			return err
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
