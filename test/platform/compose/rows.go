//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/testenv"
)

// row is a fault and its repair.
type row struct {
	name     string
	run      func(context.Context) error
	maxPause time.Duration // of writes; 0: any
}

const (
	// faultDuration outlasts a lease, so that a primary is replaced.
	faultDuration = 5 * time.Second
	// handoverPause is the limit of a switchover. A failover after a lease takes longer.
	handoverPause = 1500 * time.Millisecond
)

func (l *lab) listRows() []row {
	rows := []row{
		{"switchover", func(ctx context.Context) error {
			_, err := l.ctl(ctx, "pair", "switchover", pairName)
			return err
		}, handoverPause},
		{"kill agent", func(ctx context.Context) error { return l.signalAgent(ctx, "KILL") }, handoverPause},
		{"freeze agent", l.freezeAgent, 0},
		{"SIGHUP", func(ctx context.Context) error {
			return errors.Join(podman(ctx, "kill", "--signal=HUP", l.container(l.primary)), clock.Sleep(ctx, faultDuration))
		}, handoverPause},
		{"fence trusts no stranger", l.checkFence, 0},
	}
	for _, fault := range []string{"stop", "kill", "restart", "recreate", "pause", "disconnect"} {
		for _, target := range []string{"primary", "mirror", "w1", "w2", "w3", proxy, "console"} {
			r := row{name: fault + " " + target}
			r.run = func(ctx context.Context) error { return l.applyFault(ctx, fault, l.findService(target)) }
			if target == "primary" && slices.Contains([]string{"stop", "restart", "recreate"}, fault) {
				r.maxPause = handoverPause
			}
			rows = append(rows, r)
		}
	}
	// db1 may initialize a database, so it loses its volume in both roles.
	for _, target := range []string{"primary", "primary", "db1", "db2", "w1", "w2", "w3", "admin"} {
		rows = append(rows, row{name: "delete volume of " + target, run: func(ctx context.Context) error {
			return l.deleteVolume(ctx, l.findService(target))
		}})
	}
	return append(rows, row{name: "down and up", run: func(ctx context.Context) error {
		return errors.Join(l.compose(ctx, "down"), l.compose(ctx, "up", "--detach"))
	}})
}

func (l *lab) findService(target string) string {
	return cmp.Or(map[string]string{"primary": l.primary, "mirror": otherHost(l.primary)}[target], target)
}

func (l *lab) applyFault(ctx context.Context, fault, service string) error {
	name := l.container(service)
	var begin, end [][]string
	switch fault {
	case "restart":
		return l.compose(ctx, "restart", "--no-deps", "--timeout=100", service)
	case "recreate":
		return l.compose(ctx, "up", "--detach", "--no-deps", "--force-recreate", service)
	case "stop":
		begin, end = [][]string{{"stop", "--time=100", name}}, [][]string{{"start", name}}
	case "kill":
		begin, end = [][]string{{"kill", name}}, [][]string{{"start", name}}
	case "pause":
		begin, end = [][]string{{"pause", name}}, [][]string{{"unpause", name}}
	case "disconnect":
		aliases := map[string]string{"default": service}
		if otherHost(service) != "" {
			aliases["replication"] = service + "-replication"
		}
		for network, alias := range aliases {
			begin = append(begin, []string{"network", "disconnect", l.resource(network), name})
			end = append(end, []string{"network", "connect", "--alias", alias, l.resource(network), name})
		}
	}
	var err error
	for _, args := range begin {
		err = errors.Join(err, podman(ctx, args...))
	}
	if err == nil && service == l.primary {
		err = l.awaitCommit(ctx, otherHost(service))
	} else if err == nil {
		err = errors.Join(clock.Sleep(ctx, faultDuration), l.awaitCommit(ctx, l.primary))
	}
	for _, args := range end {
		err = errors.Join(err, podman(ctx, args...))
	}
	return err
}

// deleteVolume kills the containers that use a volume, as a lost disk would.
func (l *lab) deleteVolume(ctx context.Context, name string) error {
	users := []string{"rm", "--force", "--time=0", l.container("provision")}
	if name == "admin" {
		users = append(users, l.container("console"), l.container("pair"))
	} else {
		users = append(users, l.container(name))
	}
	if err := errors.Join(podman(ctx, users...), podman(ctx, "volume", "rm", l.resource(name))); err != nil {
		return err
	}
	return l.compose(ctx, "up", "--detach", "--no-recreate")
}

// listProcesses prints the ID, state and command line of a container's processes.
const listProcesses = `for p in /proc/[0-9]*; do
	read -r id _ state _ <$p/stat && echo $id $state $(tr '\0' ' ' <$p/cmdline)
done 2>/dev/null; true`

var agentProcess = regexp.MustCompile(`(?m)^(\d+) \S+ \S*witness-agent run `)

// signalAgent waits until the primary's agent has been replaced, and no orphan is left unreaped.
func (l *lab) signalAgent(ctx context.Context, signal string) error {
	var former string
	return testenv.Poll(ctx, armTimeout, func() error {
		list, err := l.execIn(ctx, l.primary, "bash", "-c", listProcesses)
		agent := agentProcess.FindStringSubmatch(list)
		if err != nil || agent == nil {
			return errors.Join(err, errors.New("no agent runs"))
		}
		if former == "" {
			former = agent[1]
			_, err = l.execIn(ctx, l.primary, "bash", "-c", "kill -"+signal+" "+former)
		}
		return cmp.Or(err, testenv.Want(agent[1] != former && !strings.Contains(list, " Z"), "processes:\n%s", list))
	})
}

func (l *lab) freezeAgent(ctx context.Context) error { return l.signalAgent(ctx, "STOP") }

var ruleAddress = regexp.MustCompile(`ip [sd]addr (\S+) accept`)

// checkFence requires that each address that a fence exempts is on the network that only the hosts can join.
func (l *lab) checkFence(ctx context.Context) error {
	text, err := execute(ctx, "podman", "network", "inspect", "--format", "{{(index .Subnets 0).Subnet}}",
		l.resource("replication"))
	private, invalid := netip.ParsePrefix(text)
	if err := errors.Join(err, invalid); err != nil {
		return err
	}
	for _, host := range []string{"db1", "db2"} {
		pid, errPID := execute(ctx, "podman", "inspect", "--format", "{{.State.Pid}}", l.container(host))
		rules, err := execute(ctx, "nsenter", "--net", "--target", pid, "nft", "list", "ruleset")
		exempt := ruleAddress.FindAllStringSubmatch(rules, -1)
		if err := errors.Join(errPID, err, testenv.Want(len(exempt) > 0, "no partner in the rules:\n%s", rules)); err != nil {
			return err
		}
		for _, match := range exempt {
			if address, _ := netip.ParseAddr(match[1]); !private.Contains(address) {
				return fmt.Errorf("the fence of %s exempts %s, which is outside %v", host, match[1], private)
			}
		}
	}
	return nil
}
