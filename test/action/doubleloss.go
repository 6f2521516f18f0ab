package action

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	// noticeTimeout, which the slack multiplies, is how long the witness has to find an impairment.
	noticeTimeout = 15 * time.Second
	// electionTime is what the loss of the leader may add to a failover on healthy disks.
	electionTime = time.Second
	// failoverSyncs is how many syncs may follow one another in an election and a promotion, with some failed attempts.
	failoverSyncs = 80
	// maxSyncTime caps the time that they are allowed.
	maxSyncTime = 30 * time.Second
)

var mayFailText = regexp.MustCompile(`\b[1-9]\d* may fail`)

// readStatement runs the commands of an operator who wants to know whether a failover would work.
func (c *Call) readStatement() check.Statement {
	status := c.Ctl("status --timeout 5s")
	lines := unwrapLines(status + c.Ctl("pair show %s --timeout 5s", lab.PairName))
	return check.Statement{MayFail: mayFailText.MatchString(status), Ready: lab.Armed(c.Seen()), Lines: lines}
}

// unwrapLines joins the lines that witnessctl has wrapped: those that are indented further than a long one before them.
func unwrapLines(text string) (lines []string) {
	const longLine = 60
	wrappedIndent := -1
	for line := range strings.Lines(text) {
		indent, words := len(line)-len(strings.TrimLeft(line, " ")), strings.Join(strings.Fields(line), " ")
		if wrappedIndent >= 0 && indent > wrappedIndent {
			lines[len(lines)-1] += " " + words
			continue
		}
		if lines, wrappedIndent = append(lines, words), -1; len(line) > longLine {
			wrappedIndent = indent
		}
	}
	return lines
}

// restartPrograms restarts the nodes and agents of the target one by one, as an upgrade does.
func restartPrograms(c *Call) {
	for _, name := range listNames(c.Site) {
		if c.impaired != nil && c.impaired.ended.IsZero() && slices.Contains(listNames(c.impaired.Site), name) {
			impairment := &c.doubleLoss.Impairment
			if impairment.Restarted = append(impairment.Restarted, name); impairment.Of == check.Certificate {
				c.Lab.ExpectExit(name, "certificate")
			}
		}
		c.restartProgram(name)
		c.Sleep(time.Second)
	}
}

func (r *Run) restartProgram(name string) {
	if h := r.Lab.Host(name); h != nil {
		defer time.AfterFunc(stopTimeout, h.KillAgent).Stop()
		h.RestartAgent()
		return
	}
	n := r.resolve(name).Nodes[0]
	kill := time.AfterFunc(stopTimeout, n.Kill)
	n.Stop()
	kill.Stop()
	r.Must(n.Start())
}

// proveFailover loses the leader and the primary together while an impairment is present, and brings them back. It only
// observes: the checker judges.
func proveFailover(c *Call) {
	if c.impaired == nil || !c.impaired.ended.IsZero() {
		c.Must(errors.New("prove-failover needs a fault of the surroundings; wrong-clock does not work with -programs"))
		return
	}
	d := c.doubleLoss
	c.awaitStatement(d)
	c.loseLeaderAndPrimary(d)

	// A machine cannot be expected to boot with a bad certificate, or with a fault that need not be survived.
	if !d.Impairment.MustBeSurvived() || d.Impairment.Of == check.Certificate {
		c.repair(c.impaired.Text)
	}
	served := !c.findCommit(nil, d.Failover.From).IsZero()
	c.repair("power-cut")
	isRearmed := func() bool { return c.isReadyFor(time.Second) }
	if served && c.impaired.ended.IsZero() && !c.Within(c.Scale(recoveryLimit)+sumSyncDelays(d.Impairment), isRearmed) {
		d.NotRearmed = "as of " + c.latest().answered.UTC().Format(timeFormat) + ": " + formatReasons(c.Seen())
	}
	if c.Ctx.Err() == nil { // Otherwise the lab has failed, and the waits were cut short.
		c.Clients.Record(func(h *check.History) { h.DoubleLoss = d })
	}
}

// awaitStatement gives the pair time to be ready for as long as G7 requires. If the witness may excuse itself, it also
// gets time for that.
func (c *Call) awaitStatement(d *check.DoubleLoss) {
	if d.Impairment.MustBeSurvived() {
		c.Within(readyPeriod+c.Scale(noticeTimeout), func() bool { return c.isReadyFor(readyPeriod) })
		d.Impaired = c.readStatement()
		return
	}
	c.Within(c.Scale(noticeTimeout), func() bool {
		c.Sleep(2 * time.Second)
		d.Impaired = c.readStatement()
		return d.IsExcused()
	})
}

// loseLeaderAndPrimary returns when writes have resumed, or have had enough time to.
func (c *Call) loseLeaderAndPrimary(d *check.DoubleLoss) {
	p := c.Seen()
	leader := c.resolve("leader").Nodes[0]
	// A killed node would reset its connections, but a machine without power is silent.
	c.Must(leader.Machine().CutAll())
	c.Play("power-cut@" + leader.ID + "," + p.GetPrimary())
	defer func() { c.Must(leader.Machine().RestoreAll()) }()
	c.Must(testenv.Want(leader.Ended(), "%s is still running", leader.ID))

	mirror, _ := sample{Pair: p}.findHost(p.GetMirror())
	d.Failover = check.Claim{
		From: time.Now(),
		Limit: p.GetLongestLease().AsDuration() + mirror.GetReport().GetEngine().GetServeIn().AsDuration() +
			c.Scale(electionTime+promotionTime) + sumSyncDelays(d.Impairment),
	}
	timeout := max(takeoverTimeout, d.Failover.Limit+stablePeriod)
	if d.IsExcused() {
		timeout = 2 * stablePeriod // A failover would still have to lose nothing.
	}
	if c.Within(timeout, func() bool { return !c.findCommit(nil, d.Failover.From).IsZero() }) {
		c.Figures["failover"] = c.findCommit(nil, d.Failover.From).Sub(d.Failover.From)
	}
	d.Failover.Until = time.Now()
}

// sumSyncDelays returns what slow disks may add to a time limit. No other impairment may add anything.
func sumSyncDelays(i check.Impairment) time.Duration {
	if i.Of != check.Disk {
		return 0
	}
	return min(failoverSyncs*i.Amount, maxSyncTime)
}
