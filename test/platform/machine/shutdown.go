//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

// The promises of docs/guides/maintenance.md.
const (
	handedOver = 500 * time.Millisecond
	released   = 200 * time.Millisecond
)

// shutdownGroup names shutdownRows and "adopted" on the command line.
const shutdownGroup = "shutdown"

var shutdownRows = []row{
	{name: "primary", gap: handedOver, do: rebootPrimary},
	{name: "mirror", gap: released, quiet: true, do: rebootMirror},
	{name: "drained", gap: released, quiet: true, do: switchOffDrained},
	{name: "no-witness", gap: time.Minute, do: rebootWithoutWitness},
	{name: "both", gap: time.Minute, do: rebootBoth},
}

// rebootAdopted reboots a primary whose server is in Debian's own unit, which the shutdown must stop after the agent.
func rebootAdopted(ctx context.Context, l *testbed) error {
	primary, _, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	groups, err := primary.run(ctx, "cat /proc/$(pgrep -ox 'postgres|mariadbd')/cgroup")
	if err != nil {
		return err
	}
	if !strings.Contains(groups, l.engine.unit) {
		return fmt.Errorf("the server of %s is not in %s, but in %s", primary.name, l.engine.unit, groups)
	}
	return errors.Join(checkNoRestart(ctx, primary), rebootPrimary(ctx, l))
}

func rebootPrimary(ctx context.Context, l *testbed) error {
	primary, _, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	return l.rebootWithSwitchover(ctx, primary)
}

func (l *testbed) rebootWithSwitchover(ctx context.Context, primary *host) error {
	if err := l.rebootCleanly(ctx, primary); err != nil {
		return err
	}
	now, err := l.readState(ctx)
	return cmp.Or(err, testenv.Want(now.Cost.Kind == "PROCEDURE_KIND_SWITCHOVER" && now.Cost.To != primary.name,
		"the last change of primary is %+v, want a switchover from %s", now.Cost, primary.name))
}

func rebootMirror(ctx context.Context, l *testbed) error {
	_, mirror, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	return l.rebootCleanly(ctx, mirror)
}

// rebootBoth reboots both hosts at once.
func rebootBoth(ctx context.Context, l *testbed) error {
	failures := make([]error, len(databases))
	var all sync.WaitGroup
	for n, name := range databases {
		all.Go(func() { failures[n] = l.rebootCleanly(ctx, l.hosts[name]) })
	}
	all.Wait()
	return errors.Join(failures...)
}

// rebootWithoutWitness makes the agent wait for longer than its unit's TimeoutStopSec. The primary then serves again on
// its mirror's lease.
func rebootWithoutWitness(ctx context.Context, l *testbed) error {
	primary, _, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	onNodes := func(verb string) error {
		_, err := l.runScript(ctx, "for w in "+strings.Join(nodes, " ")+"; do ssh root@$w systemctl "+verb+" witnessd; done")
		return err
	}
	if err := onNodes("stop"); err != nil {
		return err
	}
	const serves = "systemctl status witness-agent | grep -q 'primary, accepting writes'"
	err = errors.Join(primary.reboot(ctx), primary.waitFor(ctx, serves))
	return errors.Join(err, onNodes("start"), l.caughtUp(ctx), l.checkReboot(ctx, primary))
}

// switchOffDrained cuts the power of the mirror's host as soon as it is drained.
func switchOffDrained(ctx context.Context, l *testbed) error {
	_, mirror, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	if _, err := l.runScript(ctx, "witnessctl host drain --release-commits "+mirror.name); err != nil {
		return err
	}
	if err := mirror.switchOff(ctx); err != nil {
		return err
	}
	if err := errors.Join(l.waitSettled(ctx), mirror.start(), mirror.waitForSSH(ctx)); err != nil {
		return err
	}
	_, err = l.runScript(ctx, "witnessctl host undrain "+mirror.name)
	return err
}

func (l *testbed) rebootCleanly(ctx context.Context, h *host) error {
	if err := h.reboot(ctx); err != nil {
		return err
	}
	return l.checkReboot(ctx, h)
}

// Messages that must not appear in a host's journal before and after a clean reboot.
var (
	uncleanStop = regexp.MustCompile(`.*(is killed|killing (it|the (local )?server)|did not stop in time|` +
		`\((postgres|mariadbd)\) remains running|stop-sigterm.* timed out|[Oo]rdering cycle).*`)
	rewound = regexp.MustCompile(`.*(to_discard=[1-9]|clone begins|discarding transactions|unfinished_commits_cut=true).*`)
)

// checkReboot checks that the agent has stopped the database cleanly, and that it rejoined without a rewind or clone.
func (l *testbed) checkReboot(ctx context.Context, h *host) error {
	if _, err := l.readArmedState(ctx); err != nil {
		return err
	}
	before, err := h.run(ctx, "journalctl --boot=-1 --output=cat | sed -n '/host is shutting down; handing over/,$p'")
	if err != nil {
		return err
	}
	after, err := h.run(ctx, "journalctl --boot --output=cat --unit=witness-agent")
	switch {
	case err != nil:
		return err
	case !strings.Contains(before, "databases are stopped"):
		return fmt.Errorf("the agent of %s has not finished its shutdown:\n%s", h.name, before)
	case uncleanStop.MatchString(before):
		return fmt.Errorf("%s has not stopped cleanly: %s", h.name, uncleanStop.FindString(before))
	case !strings.Contains(after, "database operation done"):
		return fmt.Errorf("the journal of %s does not show how its database came back:\n%s", h.name, after)
	case rewound.MatchString(after):
		return fmt.Errorf("%s was rewound or cloned: %s", h.name, rewound.FindString(after))
	}
	return nil
}
