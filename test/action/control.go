package action

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	// readyPeriod is for how long a pair must have been ready for G7 to apply, and promotionTime what G7 allows.
	readyPeriod, promotionTime = 5 * time.Second, 4 * time.Second
	// takeoverTimeout tells a late takeover from none.
	takeoverTimeout = 45 * time.Second
	// stablePeriod is longer than a lease and a mirror timeout, so that an undetected fault does not pass for health.
	stablePeriod = 4 * time.Second
	// recoveryLimit is how soon after the repair all hosts must be healthy.
	recoveryLimit = 30 * time.Second
	// spaceRetryInterval is how long MariaDB sleeps before it retries a write to a full disk.
	spaceRetryInterval = time.Minute
	// Recovery is the name of that figure.
	Recovery = "recovery"
)

func controls() []Action {
	return []Action{
		{Name: "sleep", Start: func(c *Call) { c.Sleep(c.Lasts) }},
		{Name: "at", Start: awaitMoment, Can: func(c *Call) bool { return len(c.calls) > 0 }},
		{Name: "wait", Start: func(c *Call) { _ = c.awaitCommands() }}, // A command may be refused.
		{Name: "done", Start: func(c *Call) { // The last command must succeed.
			err := c.awaitCommands()
			c.Expect(check.Progress, err == nil, "%v", err)
		}},
		{Name: "rearmed", Start: func(c *Call) { // It is ready, but not yet for long enough to be put to the test.
			c.Await("the pair is ready again", func() bool { return c.isReadyFor(time.Second) })
		}},
		{Name: "ready", Start: func(c *Call) {
			c.Within(max(c.Lasts, 2*readyPeriod), func() bool { return c.isReadyFor(readyPeriod) })
		}},
		{Name: "served", Start: func(c *Call) { // It puts a claim to the test, if there is one.
			c.Within(takeoverTimeout, func() bool { return c.claim == nil || !c.findCommit(nil, c.claim.From).IsZero() })
		}},
		{Name: "repair", Start: repairNamed},
		{Name: "settle", Start: settle},
		{Name: "cold-data", Start: addColdData},
		{Name: "prove-standby", Start: proveStandby, Can: func(c *Call) bool { return c.incident != nil }},
		{Name: "prove-failover", Start: proveFailover, Fits: hasSurroundings},
		{Name: "prove-no-alarm", Start: proveNoAlarm, Can: func(c *Call) bool { return c.hasLoadTables }},
		{Name: "prove-sick", Start: proveSick, Can: followsSickness},
		{Name: "lose-if-ready", Start: loseIfReady, Can: func(c *Call) bool { return len(c.calls) > 0 }},
	}
}

// repairNamed repairs everything, or the steps that begin with the rest of its text, as in repair=power-cut@nodes.
func repairNamed(c *Call) {
	_, prefix, _ := strings.Cut(c.Text, "=")
	found := slices.ContainsFunc(c.calls, func(other *Call) bool { return strings.HasPrefix(other.Text, prefix) })
	c.Must(testenv.Want(found || prefix == "", "step %s: no such step has run", c.Text))
	c.repair(prefix)
}

// awaitCommands waits until all commands have returned, and returns the error of the last.
func (r *Run) awaitCommands() (err error) {
	for _, c := range r.calls {
		if c.Kind == Command {
			r.yieldUntil(func() bool { return !c.returned.IsZero() })
			err = c.Err
		}
	}
	return err
}

// awaitMoment waits for what the previous action leads to: a step of a procedure, any procedure, a new epoch, the new
// primary's first commit, or a change of the right. A short step can be missed, and the next action then comes later.
func awaitMoment(c *Call) {
	cause := c.calls[len(c.calls)-1]
	step, isStep := witnessv1.ProcedureStep_value["PROCEDURE_STEP_"+strings.ToUpper(c.Arg)]
	for time.Since(c.began) < max(c.Lasts, 5*time.Second) && !cause.wasRefused() && c.Sleep(3*time.Millisecond) {
		p := c.Seen()
		moved, changed := p.GetEpoch() > cause.Prior.GetEpoch(), p.GetRevision() != cause.Prior.GetRevision()
		reached, known := map[string]bool{
			"procedure": p.GetProcedure() != nil,
			"epoch":     moved,
			"commit":    moved && !c.findCommit(c.Lab.Host(p.GetPrimary()), c.began).IsZero(),
			"exposed":   changed && p.GetRight() == witnessv1.Right_RIGHT_SOLE,
			"armed":     changed && p.GetRight() == witnessv1.Right_RIGHT_LEASED && p.GetProcedure() == nil,
		}[c.Arg]
		c.Must(testenv.Want(known || isStep, "step %s: unknown moment", c.Text))
		if reached || isStep && p.GetProcedure().GetStep() == witnessv1.ProcedureStep(step) {
			return
		}
		if isStep && p.GetLast().GetProcedure().GetId() != cause.Prior.GetLast().GetProcedure().GetId() {
			break
		}
		select {
		case c.hurry <- struct{}{}:
		default:
		}
	}
	c.recordOmission("missed", c.Step)
}

func (r *Run) isReadyFor(d time.Duration) bool {
	return time.Since(r.changed) >= d && r.heldFor(time.Now(), lab.Armed) >= d
}

func (r *Run) isCalm() bool {
	return r.isReadyFor(time.Second) && !slices.ContainsFunc(r.listActive(), func(c *Call) bool { return c.Kind != State })
}

// findClaim returns the "ready" or "safe" that the loss of the call's target puts to the test, or nil. Neither
// promises anything about a second failure.
func (c *Call) findClaim() *check.Claim {
	earlier := c.calls[:len(c.calls)-1]
	if len(c.Hosts) != 1 || len(c.Nodes) > 0 || slices.ContainsFunc(earlier, func(other *Call) bool {
		harmless := other.Kind == State || other.Kind == Load || other.Uses == partReplay ||
			other.Kind == Command && other.undo == nil
		return other.ended.IsZero() && (!harmless || other.returned.IsZero())
	}) {
		return nil
	}
	mirror, _ := sample{Pair: c.Prior}.findHost(c.Prior.GetMirror())
	limit := c.Prior.GetLongestLease().AsDuration() + mirror.GetReport().GetEngine().GetServeIn().AsDuration() +
		c.Scale(promotionTime)
	if n := len(earlier); n > 0 {
		if d := earlier[n-1]; d.Name == "drain" && d.Host == c.Host && d.Err == nil && d.wasCalm && d.ended.IsZero() {
			return &check.Claim{Text: "the drain of " + c.Host.Name + " reported safe", Limit: limit}
		}
	}
	if !c.isReadyFor(readyPeriod) || c.Prior.GetPolicy().GetStrict() || c.Prior.GetDrill() != nil {
		return nil
	}
	return &check.Claim{Text: "the pair was ready before " + c.Host.Name + " was lost", Limit: limit}
}

func (r *Run) endClaim() {
	if claim := r.claim; claim != nil {
		claim.Until, r.claim = time.Now(), nil
		r.Clients.Record(func(h *check.History) { h.Claims = append(h.Claims, *claim) })
	}
}

// settle repairs everything, and waits until all hosts have been healthy for the step's duration.
func settle(c *Call) {
	if c.checked != nil {
		return
	}
	c.repair("")
	if c.Lasts == 0 {
		c.Lasts = stablePeriod
	}
	operated, limit := time.Now(), c.Scale(recoveryLimit)
	if !isPostgres(&c.Config) && c.hasRun("fill-disk") {
		limit += spaceRetryInterval
	}
	c.Retry("the pair is healthy and accepts writes", func() error {
		now, revision := time.Now(), c.Seen().GetRevision()
		stable := min(now.Sub(c.Repaired), c.heldFor(now, func(p *witnessv1.Pair) bool {
			return p.GetRevision() == revision && c.checkRecovered(p) == nil
		}))
		if stable >= c.Lasts && !c.findCommit(nil, now.Add(-time.Second)).IsZero() {
			took := now.Sub(c.Repaired) - stable
			c.Figures[Recovery] = max(c.Figures[Recovery], took)
			c.Expect(check.Timing, took <= limit, "the recovery took %v", took.Round(time.Second))
			return nil
		}
		if stable == 0 && now.Sub(operated) > 2*time.Second {
			operate(c)
			operated = time.Now()
		}
		return errors.Join(c.checkRecovered(c.Seen()), fmt.Errorf("stable for %v; %s", stable, formatReasons(c.Seen())))
	})
	for _, one := range c.calls {
		if one.settled.IsZero() {
			one.settled = time.Now()
		}
	}
}

func (r *Run) checkRecovered(p *witnessv1.Pair) error {
	left := r.listLeftovers(p)
	return errors.Join(lab.CheckHealth(p), testenv.Want(p.GetDrill() == nil, "a drill is running"),
		testenv.Want(len(left) == 0, "it still needs %q", left))
}

// listLeftovers returns the commands that undo what an operator has done. A repair may have been refused, and a
// restored witness may have forgotten it.
func (r *Run) listLeftovers(p *witnessv1.Pair) (commands []string) {
	if p.GetPause() != nil {
		commands = append(commands, "pair resume sales")
	}
	if p.GetProcedure().GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM {
		commands = append(commands, "pair upgrade sales --continue --wait=false")
	}
	for _, d := range p.GetDrained() {
		commands = append(commands, "host undrain --stay "+d.GetHost())
	}
	for _, h := range r.Config.Hosts {
		replica := FindReplica(p, h.Name)
		if h.Name != p.GetPrimary() && h.Name != p.GetMirror() &&
			(replica == nil || replica.GetReplica().GetDelay().AsDuration() > 0) {
			commands = append(commands, "replica add sales --spare --delay 0 --host "+h.Name+"=db")
		}
	}
	return commands
}

// operatorDelay lets every host report its data before the operator compares the copies.
const operatorDelay = 8 * time.Second

// operate does what docs/operations.md asks of an operator. It accepts a loss only after a revert or a failed promotion
// (see mayRefuseToOpen), because the pair must recover from every other fault by itself.
func operate(c *Call) {
	p := c.Seen()
	if c.removed.Load() {
		createPair(c)
		return
	}
	for _, command := range c.listLeftovers(p) {
		c.Ctl("%s", command)
	}
	c.upgradeStuckPrograms(p)
	if c.awaitsStoppedPrimary(p) {
		c.wipe(c.Lab.Host(p.GetMirror()))
		return
	}
	if c.hasRun("fill-disk") && c.replaceSuspectCopies(p) {
		return
	}
	if view.IsCloneBlocked(p) {
		defer c.suspendSetting("strict", "false", "true")()
		c.AwaitPair("the mirror is cloned", lab.Armed)
		return
	}
	mayRefuse := c.mayRefuseToOpen(p.GetPrimary())
	if !c.hasRun("revert") && !mayRefuse || time.Since(c.Repaired) < operatorDelay || p.GetProcedure() != nil ||
		len(p.GetCopies()) == 0 {
		return
	}
	best, text := p.GetCopies()[0], c.Ctl("pair show sales")
	var advised string // the way past a primary that refuses to start
	for _, step := range view.Diagnose(p, nil).Steps {
		command := strings.TrimSuffix(strings.TrimPrefix(step.Command, "witnessctl "), " --dry-run")
		switch {
		case len(view.Options(p)) > 0 || p.GetStage() != witnessv1.Stage_STAGE_READY:
		case step.Loses:
			advised = command
		}
	}
	asksForDecision := strings.Contains(text, "--accept-loss")
	switch {
	case advised != "" && mayRefuse:
		c.Ctl("%s", advised)
		c.Repaired = time.Now() // This is the last repair, and it may have waited for the promotion's timeout.
	case !c.hasRun("revert"): // nothing else is documented for a failed promotion
	case strings.Contains(text, "pair reclone") && best.GetHost() == p.GetPrimary() && best.GetDiverged() != "":
		c.Ctl("pair reclone sales %s --wait=false", best.GetDiverged())
	case asksForDecision:
		if !c.deleteMetadata(best.GetHost(), text) {
			c.Ctl("pair failover sales --to %s --force --epoch %d --accept-loss", best.GetHost(), p.GetEpoch())
		}
	default:
		for _, host := range []string{p.GetPrimary(), p.GetMirror()} {
			c.deleteMetadata(host, view.FailoverRemedy(p))
		}
	}
}

// suspendSetting changes a flag of pair set that prevents a clone, as the advice says. The result sets it back.
func (c *Call) suspendSetting(flag, off, on string) (restore func()) {
	c.Ctl("pair set sales --%s=%s", flag, off)
	return func() {
		c.Retry("--"+flag+" is set again", func() error { c.Ctl("pair set sales --%s=%s", flag, on); return c.Err })
	}
}

// replaceSuspectCopies follows the remedy of binlog_suspect, and reports whether a host has that warning.
func (c *Call) replaceSuspectCopies(p *witnessv1.Pair) bool {
	found := slices.DeleteFunc(listWarnings(p), func(w check.Warning) bool { return w.Code != "binlog_suspect" })
	if len(found) == 0 {
		return false
	}
	c.Clients.Record(func(h *check.History) { h.BinlogSuspect = true })
	record := filepath.Join(c.Lab.Host(found[0].Host).Path(lab.StateDir), "db"+agentfile.BinlogSuspect)
	if _, err := os.Stat(record); err != nil || c.Lab.Host(p.GetPrimary()).RotateLog(c.Ctx, false) != nil {
		return true
	}
	if p.GetPolicy().GetStrict() {
		defer c.suspendSetting("strict", "false", "true")()
	}
	if limit := p.GetPolicy().GetSiteFailover().AsDuration(); limit > 0 {
		defer c.suspendSetting("site-failover", "off", limit.String())()
	}
	for _, h := range c.Config.Hosts {
		if h.Name == p.GetPrimary() {
			continue
		}
		c.setbacks = append(c.setbacks, setback{host: h.Name, at: time.Now()})
		if c.Ctl("pair reclone sales --host %s", h.Name); c.Err != nil {
			return true
		}
	}
	c.Clients.Record(func(h *check.History) { h.Reclones = append(h.Reclones, time.Now()) })
	c.Logf("$ rm %s", record)
	c.Must(os.Remove(record))
	return true
}

// awaitsStoppedPrimary reports whether a new pair cannot begin because a fault has stopped its MariaDB primary, which
// then has no exact position. Nothing restarts it, so the operator follows the advice for the case that this lasts, and
// moves the mirror's data away.
func (r *Run) awaitsStoppedPrimary(p *witnessv1.Pair) bool {
	primary := r.Lab.Host(p.GetPrimary())
	var removed time.Time
	for _, c := range r.calls {
		if c.Name == "recreate" {
			removed = c.began
		}
	}
	wasHit := slices.ContainsFunc(r.calls, func(c *Call) bool {
		return c.Kind == Fault && slices.Contains(c.Hosts, primary) && (c.ended.IsZero() || c.ended.After(removed))
	})
	return r.Config.Engine == "mariadb" && p.GetStage() == witnessv1.Stage_STAGE_FORMING && wasHit &&
		time.Since(r.Repaired) > operatorDelay && !primary.IsServerRunning() &&
		strings.Contains(p.GetFailoverBlocked().GetDetail(), "so start it first") // the reason is just "forming"
}

// mayRefuseToOpen reports whether a host has a documented reason to stay closed as the primary: it was reverted, or it
// lost power while it did not sync, before its first commit, after a promotion that the witness cannot take back.
// That is a forced one, or a switchover of an exposed pair.
func (r *Run) mayRefuseToOpen(host string) bool {
	lostPowerUnopened := func(promoted time.Time) bool {
		return r.findCommit(r.Lab.Host(host), promoted).IsZero() && slices.ContainsFunc(r.setbacks, func(s setback) bool {
			return s.power && s.host == host && s.at.After(promoted)
		})
	}
	before := r.lastSampleWithOtherPrimary(host)
	if r.Config.Engine == "mariadb" && before.GetRight() == witnessv1.Right_RIGHT_SOLE && lostPowerUnopened(before.asked) {
		return true
	}
	return slices.ContainsFunc(r.calls, func(c *Call) bool {
		if c.Host == nil || c.Host.Name != host {
			return false
		}
		isForced := (c.Name == "force" || c.Name == "promote") && permitForced(c) != nil
		return c.reverted != nil || isForced && lostPowerUnopened(c.began)
	})
}

// upgradeStuckPrograms replaces an earlier release that is stuck on one of its known bugs. Its witness orders the
// random timelines of a re-created MariaDB pair. Its agents fail on a master.info that a power loss has torn, and wait
// for minutes for the table of an aborted drill.
func (c *Call) upgradeStuckPrograms(p *witnessv1.Pair) {
	isEarlier := func(machine string) bool { return c.Lab.Program(machine, "") == c.Config.Release }
	if c.Config.Engine == "mariadb" && (isEarlier(c.Lab.Nodes[0].ID) || isEarlier(p.GetPrimary())) &&
		strings.Contains(p.GetFailoverBlocked().GetDetail(), "nothing was touched") { // the reason is just "forming"
		c.Logf("upgrade all nodes and agents")
		upgradeInTurn(c)
	}
	drillStuck := p.GetDrill().GetTrouble() != "" && time.Since(c.Repaired) > operatorDelay
	for _, h := range c.Lab.Pair.AllHosts() {
		state, _ := sample{Pair: p}.findHost(h.Name)
		torn := strings.Contains(state.GetReport().GetComplaint(), "Error 1201")
		if isEarlier(h.Name) && (drillStuck || torn) {
			c.Logf("upgrade the agent on %s", h.Name)
			c.Lab.SetPrograms(h.Name, "")
			if h.RestartAgent(); torn { // the file is repaired before a start
				c.stopServer(h)
			}
		}
	}
}

// deleteMetadata accepts what a MariaDB host may have lost, if the advice names its file. It reports whether it did.
func (c *Call) deleteMetadata(host, advice string) bool {
	path := filepath.Join(dataDirOf(c.Lab.Host(host)), "witness-agent.json")
	if !strings.Contains(advice, path) {
		return false
	}
	c.Logf("$ rm -f %s", path)
	c.Must(os.RemoveAll(path))
	c.accepted = append(c.accepted, c.permitRollback(host, c.ListCommits())...)
	return true
}

func (r *Run) hasRun(names ...string) bool {
	return slices.ContainsFunc(r.calls, func(c *Call) bool { return slices.Contains(names, c.Name) })
}
