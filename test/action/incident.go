package action

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	// ladderTime is longer than the agent takes to climb from a standby's first failure to a clone. Until then the
	// operator leaves a stopped standby alone, so that a remedy cannot forestall a needless clone.
	ladderTime = 25 * time.Second
	// repairTimeout, which the slack multiplies, is what the repair itself may take besides.
	repairTimeout = 25 * time.Second
	// adviceDelay is for how long a warning must last before the operator acts on it.
	adviceDelay = 3 * time.Second
	// serviceCommits is how many commits show that the workload goes on.
	serviceCommits = 20
	// worstPause is the longest write downtime that a standby may cause.
	worstPause = 12 * time.Second
)

// incident is what the lab observes from before the first damage until the end of the run.
type incident struct {
	check.Incident
	inventory, tableFiles []string
	copies                map[string][]string // by host: every CopyID that it has had
	ordered               map[string]int      // by host: the clones that the operator has asked for
	notes                 []string
}

// addColdData begins an incident: it creates data that no client touches, and records the state before the damage.
func addColdData(c *Call) {
	in := &incident{copies: map[string][]string{}, ordered: map[string]int{}}
	sql, primary, mirror := c.Config.sql(), c.resolve("primary").Hosts[0], c.resolve("mirror").Hosts[0]
	_, err := c.queryLines(primary, sql.coldData...)
	c.Must(err)
	in.inventory, err = c.queryLines(primary, sql.inventory...)
	c.Must(err)
	in.tableFiles, err = c.queryLines(primary, sql.tableFiles)
	c.Must(err)
	c.incident = in
	c.Retry("the mirror has the cold data", func() error {
		change := c.findChange(mirror)
		return testenv.Want(change == "", "%s", change)
	})
	_, err = c.queryLines(mirror, sql.flush)
	c.Must(err)
	c.Await("the workload has begun", func() bool { return len(c.ListCommits()) >= serviceCommits })
	in.Earlier = listWarnings(c.Seen())
	c.noteCopies()
}

// findChange returns how a host differs from the primary before the damage, or "".
func (r *Run) findChange(h *lab.Host) string {
	lines, err := r.queryLines(h, r.Config.sql().inventory...)
	if err != nil {
		return err.Error()
	}
	return check.Compare(r.incident.inventory, lines)
}

func (r *Run) noteCopies() {
	for _, h := range r.Lab.Pair.Hosts {
		// A clone that is being put in place has no directory for a moment.
		if id, err := h.CopyID(); err == nil && !slices.Contains(r.incident.copies[h.Name], id) {
			r.incident.copies[h.Name] = append(r.incident.copies[h.Name], id)
		}
	}
}

func listWarnings(p *witnessv1.Pair) (list []check.Warning) {
	for _, h := range p.GetHosts() {
		for _, w := range h.GetReport().GetEngine().GetWarnings() {
			list = append(list, check.Warning{
				Host: h.GetHost(), Code: w.GetCode(), Text: w.GetText(), Remedy: cmp.Or(w.GetCommand(), w.GetRemedy()),
				Notice:   w.GetSeverity() == witnessv1.Severity_SEVERITY_NOTICE,
				Critical: w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL,
			})
		}
	}
	return list
}

// proveStandby ends an incident. It starts what is stopped, and loses the primary if the pair becomes ready. It only
// observes: the checker judges.
func proveStandby(c *Call) {
	in := c.incident
	in.Damage = c.listDamage()
	c.repair("")
	in.Repair = c.awaitRepair(false)
	// A setting of the primary may itself keep the clients from writing.
	if !slices.ContainsFunc(in.Damage, func(d check.Damage) bool { return d.Target == check.Setting }) {
		pause := c.Clients.Gap(c.calls[0].began, time.Now())
		c.Expect(check.Progress, pause <= c.Scale(worstPause), "the standby has caused a write downtime of %v", pause)
	}
	if in.Repair.Ready {
		c.Play("power-cut@primary")
		c.Expect(check.Inconclusive, c.claim != nil, "the pair was no longer ready")
	}
	in.Stalled = c.awaitService()
	if in.Repair.Ready {
		c.repair("")
		in.Rejoin = new(c.awaitRepair(true))
	}

	c.checked = c.Lab.Pair.AllHosts()
	if last := cmp.Or(in.Rejoin, &in.Repair); !last.Ready && !last.Cured {
		c.checked = c.resolve("primary").Hosts // the other host is already known not to work
	}
	in.Clones, in.Changed = map[string]int{}, map[string]string{}
	for host, ids := range in.copies {
		if n := len(ids) - 1 - in.ordered[host]; n > 0 {
			in.Clones[host], in.notes = n, append(in.notes, fmt.Sprintf("automatic clones of %s: %d", host, n))
		}
	}
	for _, h := range c.checked {
		if change := c.findChange(h); change != "" {
			in.Changed[h.Name] = change
		}
	}
	if c.Ctx.Err() == nil { // Otherwise the lab has failed, and the waits were cut short.
		c.Clients.Record(func(h *check.History) { h.Incident = &in.Incident })
	}
}

// awaitService returns why the clients make no commits, or "".
func (c *Call) awaitService() string {
	began, before := time.Now(), len(c.ListCommits())
	if c.Within(c.Scale(worstPause)+readyPeriod, func() bool { return len(c.ListCommits()) >= before+serviceCommits }) {
		return ""
	}
	var failure string
	c.Clients.Record(func(h *check.History) {
		for _, op := range h.Ops {
			failure = cmp.Or(op.Error, failure)
		}
	})
	return fmt.Sprintf("%d commits in %v; a client's last error was %q; %s", len(c.ListCommits())-before,
		time.Since(began).Round(time.Second), failure, formatReasons(c.Seen()))
}

// awaitRepair waits until the pair is ready or asks for the operator, who then does what it says: once for each damage.
func (c *Call) awaitRepair(failedOver bool) check.Wait {
	period := readyPeriod
	if failedOver {
		period = time.Second // no claim is put to the test
	}
	w, advice := c.awaitAdvice(period, failedOver, "")
	for n := 0; advice != nil && n < len(c.incident.Damage); n++ {
		w.Remedy, c.changed = c.followAdvice(*advice), time.Now()
		c.incident.notes = append(c.incident.notes, fmt.Sprintf("%s: %s; remedy: %s", advice.Code, advice.Text, w.Remedy))
		var next check.Wait
		next, advice = c.awaitAdvice(time.Second, failedOver, advice.Code)
		w.Cured = next.Ready
	}
	return w
}

// awaitAdvice waits until the pair has been ready for a period, or a warning that an operator can act on has lasted. It
// ignores the code that was just followed, which stays until the agent's next attempt.
func (c *Call) awaitAdvice(period time.Duration, failedOver bool, followed string) (check.Wait, *check.Warning) {
	var w check.Wait
	var advice check.Warning
	var advised bool
	since := time.Now()
	c.Within(ladderTime+c.Scale(repairTimeout), func() bool {
		c.noteCopies()
		p, before := c.Seen(), advice.Code
		w = check.Wait{Ready: c.isReadyFor(period), Warnings: listWarnings(p), Reasons: formatReasons(p)}
		w.Warnings = slices.DeleteFunc(w.Warnings, func(one check.Warning) bool { return one.Code == followed })
		advice, advised = c.incident.FindAdvice(w.Warnings, failedOver)
		hasGivenUp := slices.ContainsFunc(w.Warnings, check.Warning.IsLastRung)
		if !advised && !hasGivenUp || advice.Code != before || lab.Armed(p) || p.GetProcedure() != nil {
			since = time.Now()
		}
		mirror, _ := sample{Pair: p}.findHost(p.GetMirror())
		isFinal := advice.IsLastRung() || advised && followed == "" && mirror.GetReport().GetEngine().GetFollowing()
		return w.Ready || isFinal && time.Since(since) > adviceDelay || time.Since(since) > ladderTime
	})
	if c.Logf("ready: %t; %s", w.Ready, w.Reasons); w.Ready || !advised {
		return w, nil
	}
	return w, &advice
}

// followAdvice runs a warning's reclone, and returns what it did. The other commands of warnings are meant for a whole
// machine, so it undoes the damage instead, or replaces the copy if only that can.
func (c *Call) followAdvice(advice check.Warning) string {
	command, host := strings.TrimPrefix(advice.Remedy, "witnessctl "), advice.Host
	if !strings.HasPrefix(command, "pair reclone ") {
		if c.undoDamage() || !c.incident.AffectsCopy() {
			return "undoing the change"
		}
		host = c.Seen().GetMirror()
		command = "pair reclone " + lab.PairName + " --host " + host
	}
	if c.Ctl("%s --wait=false", command); c.Err != nil {
		return c.Err.Error()
	}
	c.incident.ordered[host]++
	return "witnessctl " + command
}

// undoDamage reports whether there was anything left to undo.
func (c *Call) undoDamage() (undone bool) {
	for _, step := range slices.Backward(c.calls) {
		if step.cure != nil {
			c.Logf("undo %s", step.Text)
			step.cure(c)
			step.cure, undone = nil, true
		}
	}
	return undone
}

// restartServer stops a running server, which its agent then starts again.
func (c *Call) restartServer(h *lab.Host) {
	if h.IsServerRunning() {
		c.stopServer(h)
	}
}
