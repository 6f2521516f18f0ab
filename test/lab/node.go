package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/witnessd/witnessd/test/testenv"
)

// Node is one process of the witness.
type Node struct {
	ID      string
	API     string
	Raft    string
	HTTP    string
	dir     string
	config  string
	space   *namespace
	clock   *steppedClock // nil: the machine's
	system  *machineDisk  // nil: the fleet's
	around  *Surroundings // nil: the machine's
	process *process
	fleet   *Fleet
}

// assignAddresses picks free ports, or the standard ports in a namespace.
func (n *Node) assignAddresses() error {
	if n.fleet.network == nil {
		free, err := testenv.FreeAddresses(3)
		if err != nil {
			return err
		}
		n.Raft, n.API, n.HTTP = free[0], free[1], free[2]
		return nil
	}
	var err error
	if n.space, err = n.fleet.network.addMachine(n.ID); err != nil {
		return err
	}
	at := func(port string) string { return net.JoinHostPort(n.space.address.String(), port) }
	n.Raft, n.API, n.HTTP = at("7400"), at("7401"), at("7402")
	return nil
}

// Start starts the node's process.
func (n *Node) Start() error {
	p, err := n.fleet.startService(n.ID, n.around.surround(program{
		space: n.space, log: filepath.Join(n.dir, "log"), path: n.fleet.Program(n.ID, "witnessd"),
		args: []string{"run", "--config", n.config}, env: n.clock.env(),
	}), nil)
	if err != nil {
		return fmt.Errorf("start node %s: %w", n.ID, err)
	}
	n.process = p
	return nil
}

// Pid returns the node's process ID.
func (n *Node) Pid() int { return n.process.cmd.Process.Pid }

// Ended reports whether the node's process has exited.
func (n *Node) Ended() bool {
	select {
	case <-n.process.done:
		return true
	default:
		return false
	}
}

// Kill kills the node's process with SIGKILL.
func (n *Node) Kill() {
	n.process.kill()
}

// Stop shuts the node down cleanly.
func (n *Node) Stop() {
	n.process.signal(syscall.SIGTERM)
	n.process.wait()
}

// Freeze stops the node's process with SIGSTOP.
func (n *Node) Freeze() { n.process.signal(syscall.SIGSTOP) }

// Thaw resumes a stopped node.
func (n *Node) Thaw() { n.process.signal(syscall.SIGCONT) }

// Logs returns the end of a node's log.
func (n *Node) Logs(lines int) string { return tailFile(filepath.Join(n.dir, "log"), lines) }

// Restore replaces the data of a node that is not running with a backup. The node becomes the witness's only member.
func (n *Node) Restore(snapshot string) error {
	if err := os.RemoveAll(filepath.Join(n.dir, "data")); err != nil {
		return err
	}
	return n.space.runInside(func() error {
		return run(n.fleet.Program(n.ID, "witnessd"), "restore", "--config", n.config, "--snapshot", snapshot)
	})
}

// Lead makes the node the leader. A node that has just started must catch up first.
func (n *Node) Lead(ctx context.Context) error {
	return testenv.Poll(ctx, waitTimeout, func() error {
		if leader, err := n.fleet.Leader(ctx); err != nil || leader == n {
			return err
		}
		return errors.Join(errors.New("another node leads"), n.fleet.Command(ctx, "node", "transfer", "--to", n.ID))
	})
}
