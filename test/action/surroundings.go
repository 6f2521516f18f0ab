package action

import (
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// This file impairs what nodes and agents depend on. A step whose fault has no effect makes the run inconclusive.

const (
	anyMachines = "@{leader|follower|followers|nodes|nodes|primary|mirror|both|all|all}"
	// reloadTimeout is several times the interval in which programs read their certificate files.
	reloadTimeout = 15 * time.Second
	// stopTimeout is when a program that does not stop is killed, as by systemd.
	stopTimeout = 8 * time.Second
	// fatalSyncDelay is the delay from which docs/reference/sizing.md says that a node exits.
	fatalSyncDelay = time.Second
)

func hasSurroundings(c *Config) bool { return c.Surroundings }

func impairments() []Action {
	list := []Action{
		{Name: "dead-dns", Form: "%={first|first|both|failing}" + anyMachines, Weight: 1, Start: breakNameServers},
		{Name: "slow-dns", Form: "%={800ms|2s|4s}" + anyMachines, Start: slowNameServers},
		{Name: "block-log", Form: "%" + anyMachines, Weight: 2, Start: blockLogs},
		{
			Name: "slow-fsync", Weight: 2, Start: slowSyncs,
			Form: "%={{100ms|250ms|250ms}" + anyMachines + "|250ms@{nodes|all}|{600ms|1500ms}@{follower|nodes|mirror}}",
		},
		{
			Name: "wrong-clock", Weight: 2, Start: offsetClocks,
			Fits: func(c *Config) bool { return c.Surroundings && c.Clocks },
			Form: "%={{2m|2h|-2h|9h|-9h}{@{leader|follower|mirror}|" + anyMachines + "}|" +
				"{2h|-2h|-2000h|20000h}@{follower|primary|mirror}}",
		},
		{
			Name: "bad-renewal", Weight: 2, Start: renewBadly,
			Form: "%={server-only|server-only|client-only|expired|future|other-name|other-witness|other-key|other-ca|" +
				"truncated|other-roots}" + anyMachines,
		},
	}
	for i, a := range list {
		if a.Fits == nil {
			list[i].Fits = hasSurroundings
		}
		list[i].Can = func(c *Call) bool { return c.impaired == nil || !c.impaired.ended.IsZero() }
	}
	return list
}

// drawImpairment draws one impairment, and restarts before and during it: old connections hide most of these faults.
func (g *generator) drawImpairment(pool []Action) string {
	a := g.pick(pool, 1)[0]
	lab, during := "+surroundings +light {|+watchdog} ", "{|||restart-programs@{last|last|follower|mirror}}"
	switch a.Name {
	case "wrong-clock":
		lab += "+clocks "
	case "bad-renewal": // If all nodes failed to start, no witness would be left to say so.
		during = "{|restart-programs@{follower|mirror}}"
	}
	const before = "{|restart-programs@{followers|followers,mirror}} "
	plan := lab + before + strings.ReplaceAll(a.Form, "%", a.Name) + " " + during
	return strings.Join(strings.Fields(g.expand(plan+" prove-failover")), " ")
}

// impair records what the witness says while it is healthy, and then applies the fault to each machine of the target.
func (c *Call) impair(of check.Dependency, amount time.Duration, apply func(*lab.Surroundings)) {
	c.impaired, c.doubleLoss = c, &check.DoubleLoss{
		Impairment: check.Impairment{Of: of, Text: c.Text, Machines: listNames(c.Site), Amount: amount},
	}
	c.Within(c.Scale(noticeTimeout), func() bool {
		c.doubleLoss.Healthy = c.readStatement()
		return c.doubleLoss.Healthy.MayFail && c.doubleLoss.Healthy.Ready
	})
	for _, name := range listNames(c.Site) {
		apply(c.Lab.Surroundings(name))
	}
}

func (c *Call) parseAmount() time.Duration {
	amount, err := time.ParseDuration(c.Arg)
	c.Must(err)
	return amount
}

func breakNameServers(c *Call) {
	silent, failing := lab.NameServerFault{Silent: true}, lab.NameServerFault{Failing: true}
	faults, ok := map[string][2]lab.NameServerFault{
		"first": {silent}, "both": {silent, silent}, "failing": {failing, failing},
	}[c.Arg]
	c.Must(testenv.Want(ok, "step %s: the argument must be first, both or failing", c.Text))
	c.setNameServers(faults)
}

func slowNameServers(c *Call) {
	slow := lab.NameServerFault{Delay: c.parseAmount()}
	c.setNameServers([2]lab.NameServerFault{slow, slow})
}

func (c *Call) setNameServers(faults [2]lab.NameServerFault) {
	c.impair(check.NameServer, 0, func(s *lab.Surroundings) {
		c.Must(s.SetNameServers(c.Ctx, faults))
		c.Defer(func() { c.Must(s.SetNameServers(c.Ctx, [2]lab.NameServerFault{})) })
	})
}

func blockLogs(c *Call) {
	c.impair(check.Log, 0, func(s *lab.Surroundings) {
		c.Must(s.BlockLog())
		c.Defer(s.UnblockLog)
	})
}

// slowSyncs causes no write, because the witness must find a slow disk before it needs one.
func slowSyncs(c *Call) {
	delay, delayed := c.parseAmount(), int64(0)
	if delay >= fatalSyncDelay {
		c.expectDiskExits(delay)
	}
	c.Defer(func() { // It runs after the delays have ended.
		c.Logf("%d syncs were delayed", delayed)
		c.Expect(check.Inconclusive, delayed > 0, "step %s has delayed no fsync", c.Text)
	})
	c.impair(check.Disk, delay, func(s *lab.Surroundings) {
		before := s.DelayedSyncs()
		s.DelaySyncs(delay)
		c.Defer(func() { s.DelaySyncs(0); delayed += s.DelayedSyncs() - before })
	})
}

// expectDiskExits declares that the target's nodes may give up on their disks, and starts them again after the repair.
func (c *Call) expectDiskExits(delay time.Duration) {
	for _, n := range c.Nodes {
		undo := c.Lab.ExpectExit(n.ID, "the disk hangs")
		c.Defer(func() {
			c.Sleep(delay) // A sync may still be waiting.
			if undo(); n.Ended() && c.heldOff[n.ID] == 0 {
				c.Must(n.Start())
			}
		})
	}
}

func offsetClocks(c *Call) {
	offset := c.parseAmount()
	c.impair(check.Clock, offset, func(s *lab.Surroundings) {
		c.Must(s.StepClock(c.Ctx, offset))
		c.Defer(func() { c.Must(s.ResetClock()) })
	})
}

// renewBadly returns when each program has loaded or refused its new file.
func renewBadly(c *Call) {
	c.Defer(func() { // It runs last. A program that has started with the bad file may have exited, or taken its identity.
		for _, name := range c.doubleLoss.Impairment.Restarted {
			if c.heldOff[name] == 0 {
				c.restartProgram(name)
			}
		}
	})
	before := map[*lab.Surroundings]string{}
	c.impair(check.Certificate, 0, func(s *lab.Surroundings) {
		state, errState := s.DescribeCertificate(c.Ctx)
		undo, err := s.RenewBadly(c.Arg)
		if c.Must(errState, err); err == nil {
			before[s] = state
			c.Defer(func() { c.Must(undo()) })
		}
	})
	for s, old := range before {
		noticed := c.Within(c.Scale(reloadTimeout), func() bool {
			state, err := s.DescribeCertificate(c.Ctx)
			return err == nil && state != old
		})
		c.Must(testenv.Want(noticed, "step %s: a program has neither loaded nor refused its new file: %s", c.Text, old))
	}
}
