//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	// threeGroup names threeMachineRows on the command line.
	threeGroup = "three"
	// powerLost covers the timeouts of clients whose server vanishes without a TCP reset.
	powerLost = 10 * time.Second
	// importDelay is added to a row's limit during an import, which commits and checkpoints queue behind.
	importDelay = 10 * time.Second
)

// A fault happens to one machine, and ends with that machine running.
type fault func(*testbed, context.Context, *host) error

// threeMachineRows returns the rows for the layout of the quick start, with nodes on db1, db2 and witness1.
func threeMachineRows() []row {
	all := []row{
		{name: "reboot-primary", gap: crash, do: onLeader("primary", (*testbed).rebootWithSwitchover)},
		{name: "reboot-mirror", gap: crash, quiet: true, do: onLeader("mirror", (*testbed).rebootCleanly)},
		{name: "reboot-third", gap: unnoticed, quiet: true, do: onLeader("third", (*testbed).rebootNode)},
		{name: "lose-primary", gap: powerLost, do: onLeader("primary", (*testbed).cyclePower)},
		{name: "lose-mirror", gap: powerLost, do: onLeader("mirror", (*testbed).cyclePower)},
		{name: "lose-third", gap: unnoticed, quiet: true, do: onLeader("third", (*testbed).cyclePower)},
	}
	for _, r := range all {
		all = append(all, row{name: r.name + "-import", gap: r.gap + importDelay, do: duringImport(r.do)})
	}
	return append(all, row{name: "reinstall", gap: powerLost, once: true, do: reinstallHost})
}

// onLeader applies a fault to the machine with the given role, in the worst case: its node is the Raft leader.
func onLeader(role string, apply fault) func(context.Context, *testbed) error {
	return func(ctx context.Context, l *testbed) error {
		primary, mirror, err := l.currentHosts(ctx)
		if err != nil {
			return err
		}
		h := map[string]*host{"primary": primary, "mirror": mirror, "third": l.hosts[nodes[0]]}[role]
		if err := testenv.Poll(ctx, time.Minute, func() error {
			_, err := l.runScript(ctx, fmt.Sprintf(
				`witnessctl status | grep -E '^\W*%s +leader' || witnessctl node transfer --to %[1]s`, h.name))
			return err
		}); err != nil {
			return err
		}
		if _, err := l.readArmedState(ctx); err != nil {
			return err
		}
		return apply(l, ctx, h)
	}
}

// cutPower switches a machine off. Without it, clients must commit, and the pair must not count as ready.
func (l *testbed) cutPower(ctx context.Context, h *host) error {
	if err := errors.Join(h.switchOff(ctx), l.waitSettled(ctx)); err != nil {
		return err
	}
	from := time.Now()
	if !testenv.Eventually(ctx, time.Minute, func() bool { return len(l.clients.CommitsSince(from)) > 0 }) {
		return fmt.Errorf("no client commits while %s is off", h.name)
	}
	_, err := l.runScript(ctx, "witnessctl pair wait "+pair+" --serving; ! witnessctl pair explain --exit-code "+pair)
	return err
}

func (l *testbed) cyclePower(ctx context.Context, h *host) error {
	return errors.Join(l.cutPower(ctx, h), h.start(), h.waitForSSH(ctx), l.caughtUp(ctx))
}

// duringImport runs a row while bulk loads keep busy the disk that databases and nodes share.
func duringImport(do func(context.Context, *testbed) error) func(context.Context, *testbed) error {
	return func(ctx context.Context, l *testbed) error {
		var loader sync.WaitGroup
		defer loader.Wait()
		loading, stop := context.WithCancel(ctx)
		defer stop()
		var batches atomic.Int64
		loader.Go(func() {
			for batches.Load() < maxBatches && clock.Sleep(loading, 10*time.Millisecond) == nil {
				if l.importBatch(loading) == nil {
					batches.Add(1)
				}
			}
		})
		if !testenv.Eventually(ctx, time.Minute, func() bool { return batches.Load() > 0 }) {
			return errors.Join(errors.New("the import has not begun"), l.importBatch(ctx))
		}
		return do(ctx, l)
	}
}

// maxBatches limits an import to 2 GB, so that a returning mirror can catch up.
const maxBatches = 100

// importBatch loads 20 MB on the host that has last committed.
func (l *testbed) importBatch(ctx context.Context) error {
	commits := l.clients.CommitsSince(time.Time{})
	if len(commits) == 0 {
		return errors.New("no host has committed")
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	session, err := l.engine.connect(ctx, commits[len(commits)-1].Host, true)
	if err != nil {
		return err
	}
	defer session.Close()
	for _, statement := range []string{
		"create table if not exists imported (filler text)", "truncate table imported",
		"insert into imported select repeat('x', 1000) from " + l.engine.batch,
	} {
		if _, err := session.Query(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// reinstallHost gives db1 a new disk, and follows the manual. Unlike in the quick start, the agent precedes the node.
func reinstallHost(ctx context.Context, l *testbed) error {
	h := l.hosts[databases[0]]
	if err := l.cutPower(ctx, h); err != nil {
		return err
	}
	if err := unix.Unmount(h.disk(""), unix.MNT_DETACH); err != nil {
		return fmt.Errorf("remove the disk of %s: %w", h.name, err)
	}
	if err := errors.Join(os.RemoveAll(h.dir), l.installSystem(h)); err != nil {
		return err
	}
	if err := errors.Join(h.waitForSSH(ctx), l.createDatabase(ctx, h), l.createAccount(ctx, h.name)); err != nil {
		return err
	}
	if err := l.followManual(ctx, "docs/guides/replace-host.md", "db2", "Reinstall a host", "With a node"); err != nil {
		return err
	}
	return errors.Join(l.caughtUp(ctx), h.checkOwners(ctx, "node-tls", "tls"))
}

// checkOwners checks that the node's user owns the node's key, and nothing of the agent.
func (h *host) checkOwners(ctx context.Context, nodeDir, agentDir string) error {
	return h.expectOutput(ctx, fmt.Sprintf("cd /etc/witnessd; stat -c %%U %s/tls.key %s/tls.key witness-agent.yaml .",
		nodeDir, agentDir), "witnessd\nroot\nroot\nroot")
}

// moveNodes follows the manual from three machines to five. The restarts show that the remaining files suffice.
func moveNodes(ctx context.Context, l *testbed) error {
	if err := l.followManual(ctx, "docs/guides/three-machines.md", "",
		"1. Add the new nodes", "2. Update the addresses", "3. Remove the old nodes"); err != nil {
		return err
	}
	for _, name := range databases {
		if err := l.hosts[name].expectOutput(ctx, "find /etc/witnessd -name '*.key' -printf %u", "root"); err != nil {
			return err
		}
	}
	_, err := l.hosts[nodes[0]].run(ctx, "systemctl restart witnessd")
	return errors.Join(err, l.caughtUp(ctx), restartAgents(ctx, l))
}
