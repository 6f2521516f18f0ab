//go:build linux

package host

import (
	"errors"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The units of a host.
const (
	Agent     = "witness-agent"
	Corosync  = "corosync"
	Qdevice   = "corosync-qdevice"
	Qnetd     = "corosync-qnetd"
	Pacemaker = "pacemaker"
)

// Exits is the log that lists each unit that ended without having been stopped or killed, or failed while stopping.
const Exits = "exits"

// AgentConfig is the agent's configuration file.
const AgentConfig = "/etc/witnessd/witness-agent.yaml"

const (
	controlSocket = "/run/lab/control"
	runMethod     = "manager.Run"
)

// Request is a command for a host's service manager to run.
type Request struct {
	Args  []string
	Input string
}

// Reply is the outcome of a [Request].
type Reply struct {
	Output string
	Status int
}

// RunRole does not return if this process is a host's service manager or its systemctl. Call it first in main.
func RunRole() {
	var reply Reply
	var err error
	switch {
	case filepath.Base(os.Args[0]) == "systemctl":
		var client *rpc.Client
		if client, err = rpc.Dial("unix", controlSocket); err == nil {
			err = client.Call(runMethod, Request{Args: append([]string{"systemctl"}, os.Args[1:]...)}, &reply)
		}
	case slices.Equal(os.Args[1:], []string{"manage-units"}):
		err = manageUnits()
	default:
		return
	}
	if err != nil {
		reply = Reply{err.Error() + "\n", 1}
	}
	fmt.Print(reply.Output)
	os.Exit(reply.Status)
}

// manager holds a host's units by name.
type manager map[string]*unit

// manageUnits serves systemctl and the lab, until the lab closes the socket that is standard input.
func manageUnits() error {
	m := manager{
		Agent:     {command: "witness-agent run --config " + AgentConfig, notifies: true, restarts: true},
		Corosync:  {command: "corosync -f", notifies: true},
		Qdevice:   {command: "corosync-qdevice -f -d", notifies: true},
		Qnetd:     {command: "corosync-qnetd -f -d -4 -s off", notifies: true},
		Pacemaker: {command: "env PCMK_logfacility=none PCMK_logfile=/var/log/pacemaker/detail.log pacemakerd"},
	}
	for name, u := range m {
		u.name = name
	}
	server := rpc.NewServer()
	listener, err := net.Listen("unix", controlSocket)
	if err = errors.Join(err, server.RegisterName("manager", m)); err != nil {
		return err
	}
	go server.Accept(listener)
	go server.ServeConn(os.Stdin)
	// ServeConn would wait for a command that hangs.
	for {
		if _, err := unix.Poll([]unix.PollFd{{Fd: 0, Events: unix.POLLRDHUP}}, -1); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// Run runs a command.
func (m manager) Run(q Request, reply *Reply) error {
	if q.Args[0] == "systemctl" {
		return m.runSystemctl(q.Args[1:], reply)
	}
	cmd := exec.Command(q.Args[0], q.Args[1:]...)
	cmd.Stdin = strings.NewReader(q.Input)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		return err
	}
	*reply = Reply{string(out), cmd.ProcessState.ExitCode()}
	return nil
}

func (m manager) runSystemctl(args []string, reply *Reply) error {
	words := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if len(words) == 0 {
		return errors.New("the lab's systemctl needs a verb")
	}
	for _, name := range words[1:] {
		u := m[strings.TrimSuffix(name, ".service")]
		if u == nil {
			*reply = Reply{"Unit " + name + " not found.\n", 4}
			return nil
		}
		if err := u.runVerb(words[0], args, reply); err != nil {
			return err
		}
	}
	return nil
}

func (u *unit) runVerb(verb string, args []string, reply *Reply) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := slices.Contains(args, "--now")
	if verb == "enable" || verb == "disable" {
		u.enabled = verb == "enable"
	}
	switch {
	case verb == "start", verb == "enable" && now:
		return u.startLocked()
	case verb == "stop", verb == "disable" && now:
		u.stopLocked()
		u.store.clear()
	case verb == "restart", verb == "try-restart" && u.process.isRunning():
		u.stopLocked()
		return u.startLocked()
	case verb == "kill":
		for _, arg := range args {
			if name, ok := strings.CutPrefix(arg, "--signal="); ok {
				u.process.sendSignal(unix.SignalNum(name))
			}
		}
	case verb == "is-active" && u.process.isRunning():
		reply.Output += "active\n"
	case verb == "is-active":
		*reply = Reply{reply.Output + "inactive\n", 3}
	case verb == "is-enabled" && u.enabled:
		reply.Output += "enabled\n"
	case verb == "is-enabled":
		*reply = Reply{reply.Output + "disabled\n", 1}
	case !slices.Contains([]string{"enable", "disable", "try-restart", "reset-failed"}, verb):
		return fmt.Errorf("the lab's systemctl has no verb %q", verb)
	}
	return nil
}
