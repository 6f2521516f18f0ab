//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// writeInterval keeps the clients from using much CPU time.
const writeInterval = 100 * time.Millisecond

// exitRefused is the exit code of witnessctl when nothing was changed.
const exitRefused = 3

// runSteps takes the pair through its life, until a step fails.
func (t *trial) runSteps(ctx context.Context) {
	type step struct {
		name string
		run  func(context.Context) error
	}
	operation := func(name string) step {
		return step{name, func(ctx context.Context) error { return t.operate(ctx, name) }}
	}
	steps := slices.Concat(
		[]step{{"setup", t.setUp}, {"adoption and clone", t.createPair}, operation("restart")},
		slices.Repeat([]step{operation("switchover")}, t.plan.switchovers),
		[]step{{"failover", t.failOver}, {"reclone", t.reclone}})
	if t.plan.upgrade {
		steps = append(steps, step{"upgrade", t.upgrade}, step{"cleanup-upgrade", t.cleanUpUpgrade})
	}
	for _, s := range append(steps, step{"removal", t.remove}) {
		if t.logf("%s", s.name); t.addFinding(check.Progress, s.name, s.run(ctx)) {
			return
		}
		for _, h := range t.hosts {
			if t.addFinding(check.Progress, "observe after "+s.name, t.checkHost(ctx, h, s.name)) {
				return
			}
		}
	}
}

func (t *trial) setUp(ctx context.Context) error {
	for _, h := range t.hosts {
		command := fmt.Sprintf("witness-agent setup --start=false --witness %s --partner %s:%s", t.Endpoints()[0],
			h.partner.Name, h.partner.port)
		if !h.first {
			command, h.idle = command+" --mirror --set-aside", h.vacate != ""
			if err := h.run(ctx, h.vacate); err != nil {
				return err
			}
		}
		t.addFinding(check.Progress, "setup --dry-run", t.checkDryRun(ctx, h, command))
		var token string
		err := testenv.Poll(ctx, t.timeout, func() (err error) { // The witness may be electing its first leader.
			token, err = t.Ctl(ctx, "token", "create", "--host", h.Name)
			return err
		})
		if err != nil {
			return fmt.Errorf("create a token: %w: %s", err, token)
		}
		if err := h.run(ctx, `grep -v ' ' <<<"$TOKEN" | `+command, "TOKEN="+token); err != nil {
			return err
		}
		h.idle, h.empty = !h.first, !h.first
	}
	return nil
}

// checkDryRun permits no difference at all.
func (t *trial) checkDryRun(ctx context.Context, h *host, command string) error {
	before, errBefore := t.observe(ctx, h)
	errRun := h.run(ctx, command+" --dry-run")
	after, errAfter := t.observe(ctx, h)
	changes := slices.DeleteFunc(compare(before, after), func(d difference) bool {
		return strings.HasSuffix(d.kind, kindLog) // the line may be on its way
	})
	return cmp.Or(errBefore, errRun, errAfter, testenv.Want(len(changes) == 0, "%s has changed: %v", h.Name, changes))
}

func (t *trial) createPair(ctx context.Context) error {
	var writers []*lab.Client
	for _, h := range t.hosts {
		if err := h.Start(); err != nil {
			return err
		}
		h.idle, h.empty = false, false
		writers = append(writers, &lab.Client{
			Place: lab.Place{On: h.Host}, To: []string{h.Database}, Name: h.Name, Plain: true, Interval: writeInterval,
		})
	}
	if err := t.operate(ctx, "create", "--host", "db1=main", "--host", "db2=main", "--primary", "db1"); err != nil {
		return err
	}
	primary, err := t.findPrimary()
	if err == nil {
		t.clients, err = t.Pair.Run(ctx, primary.Host, writers)
	}
	return err
}

// operate runs a command of `witnessctl pair` and waits until the pair is healthy. It repeats only a refusal, which a
// busy machine can cause, and not an operation that has failed.
func (t *trial) operate(ctx context.Context, verb string, args ...string) error {
	limited, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	var err error
	_ = testenv.PollEvery(limited, time.Second, t.timeout/2, func() error {
		err = t.Command(limited, append([]string{"pair", verb, lab.PairName}, args...)...)
		exit, failed := errors.AsType[*exec.ExitError](err)
		return testenv.Want(!failed || exit.ExitCode() != exitRefused, "refused")
	})
	if err != nil {
		return err
	}
	return t.awaitHealthy(ctx)
}

// awaitHealthy also waits for a new commit.
func (t *trial) awaitHealthy(ctx context.Context) error {
	if _, err := t.WaitHealthy(ctx, t.timeout); err != nil || t.clients == nil {
		return err
	}
	commits := len(t.clients.Answers())
	return testenv.Poll(ctx, t.timeout, func() error {
		return testenv.Want(len(t.clients.Answers()) > commits+2, "no commits")
	})
}

func (t *trial) findPrimary() (*host, error) {
	primary, _, err := t.Pair.Primary()
	if primary == t.hosts[0].Host {
		return t.hosts[0], nil
	}
	return t.hosts[1], err
}

// failOver isolates the primary before it cuts the power, so that its local client leaves a commit to rewind.
func (t *trial) failOver(ctx context.Context) error {
	h, err := t.findPrimary()
	if err != nil {
		return err
	}
	const identify = "stat -Lc '%i %w' $DATA"
	before, err := h.output(ctx, identify)
	if err := errors.Join(err, h.Machine().CutAll(), clock.Sleep(ctx, 4*writeInterval)); err != nil {
		return err
	}
	h.Kill()
	if _, err := t.clients.WaitCommit(ctx, h.partner.Host, time.Now()); err != nil {
		return err
	}
	if err := errors.Join(h.Start(), t.awaitHealthy(ctx)); err != nil {
		return err
	}
	after, err := h.output(ctx, identify)
	t.addFinding(check.Progress, "failover", testenv.Want(after == before, "%s was cloned instead of rewound", h.Name))
	return err
}

func (t *trial) reclone(ctx context.Context) error {
	h, err := t.findPrimary()
	if err != nil {
		return err
	}
	return t.operate(ctx, "reclone", h.partner.Name)
}

// upgrade also updates the variables whose paths have the version in them.
func (t *trial) upgrade(ctx context.Context) error {
	if err := t.operate(ctx, "upgrade", "--to", newMajor); err != nil {
		return err
	}
	for _, h := range t.hosts {
		paths, err := h.output(ctx, `echo BIN=${BIN/$MAJOR/$NEW} MAJOR=$NEW
			[ ! -d ${DATA/$MAJOR/$NEW} ] || echo DATA=${DATA/$MAJOR/$NEW}
			[ ! -d ${CONFIG/$MAJOR/$NEW} ] || echo CONFIG=${CONFIG/$MAJOR/$NEW}`, "NEW="+newMajor)
		h.env, h.upgraded = append(h.env, strings.Fields(paths)...), true
		if err != nil {
			return err
		}
	}
	return nil
}

// cleanUpUpgrade repeats the command, which is refused until the upgrade has finished.
func (t *trial) cleanUpUpgrade(ctx context.Context) error {
	const command = "witness-agent cleanup-upgrade"
	return testenv.PollEvery(ctx, time.Second, t.timeout, func() error {
		return errors.Join(t.hosts[0].run(ctx, command), t.hosts[1].run(ctx, command))
	})
}

// remove has the checker judge the run, and then follows the guide to uninstalling.
func (t *trial) remove(ctx context.Context) error {
	earlier := t.result.Findings
	t.result = t.clients.Check(ctx)
	t.result.Findings = append(earlier, t.result.Findings...)
	h, err := t.findPrimary()
	if err := errors.Join(err, t.Command(ctx, "pair", "remove", lab.PairName)); err != nil {
		return err
	}
	if err := h.partner.run(ctx, awaitExit); err != nil {
		return err
	}
	for _, one := range t.hosts {
		one.KeepDown()
		one.RestartAgent()
	}
	h.removed, h.partner.idle = true, true
	return h.run(ctx, strings.Join([]string{"witness-agent fence remove", t.plan.uninstall, t.plan.stop, h.start}, "\n"))
}
