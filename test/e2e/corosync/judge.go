//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
)

// The figures.
const (
	decided     = "decided after"
	moved       = "vote moved after"
	noQuorum    = "no quorum for"
	twoHolders  = "two holders for"
	bothQuorate = "both quorate for"
	downtime    = "write downtime"
)

// handoverWait is longer than handover auto needs to move the vote of a silent holder, which is about 13 s.
const handoverWait = 20 * time.Second

// stockEchoInterval is qdevice's default. How soon qnetd notices a loss depends on the time since the last echo.
const stockEchoInterval = 8 * time.Second

func readTimeline(h *host.Host) host.Timeline {
	return host.ParseTimeline(h.Log(host.Corosync), time.Now())
}

func readState(h *host.Host) host.State { return readTimeline(h).Last().State }

// judgeLogs makes the checks that every row must pass.
func (l *clusterLab) judgeLogs(r row) {
	var held, overlaps []host.Span
	for _, h := range l.hosts {
		own := readTimeline(h).Select(host.Holds, l.At)
		overlaps = append(overlaps, host.Intersect(held, own)...)
		held = append(held, own...)
		if exits := h.Log(host.Exits); exits != "" {
			l.addFinding(check.Safety, "unexpected exit on %s: %s", h.Name, strings.TrimSpace(exits))
		}
	}
	if err := l.fleet.TakeCrashes(nil); err != nil {
		l.addFinding(check.Safety, "%v", err)
	}
	if len(overlaps) > 0 {
		l.Figures[twoHolders] = host.Sum(overlaps)
	}
	l.Findings = append(l.Findings, judgeOverlaps(r.overlap, l.mode, overlaps)...)
}

// judgeOverlaps returns the failures that follow from the periods with two holders.
func judgeOverlaps(rule overlap, m mode, overlaps []host.Span) []check.Finding {
	expected := rule == overlapWithStock && m == stock
	switch {
	case expected && len(overlaps) == 0:
		return []check.Finding{{Class: check.Progress, Text: "the judge did not find qnetd's known two holders"}}
	case expected, len(overlaps) == 0, rule == overlapWithAuto && m == auto:
		return nil
	}
	return []check.Finding{{Class: check.Safety, Text: fmt.Sprintf("two nodes held the vote for %v, from %s",
		host.Sum(overlaps), overlaps[0].From.Format(time.StampMilli))}}
}

// awaitWhole waits until both nodes are in one ring and, with a quorum device, have its answer.
func (l *clusterLab) awaitWhole() {
	isWhole := func(h *host.Host) bool {
		return host.IsJoined(readState(h)) && (!l.hasDevice() || host.LastVote(h.Log(host.Qdevice)) != "")
	}
	l.await("a whole cluster", func() bool { return isWhole(l.c1) && isWhole(l.c2) })
	if l.hasAgents() {
		l.awaitCluster("the witness to show the cluster as ready", (*witnessv1.Cluster).GetReady)
		for _, h := range l.hosts {
			// corosync may replay an ACK from this ring in the next one; see the row late-vote.
			l.await("a NACK in the ring of both", func() bool { return host.LastVote(h.Log(host.Qdevice)) != "ACK" })
		}
	}
}

// awaitHolder waits until a node has the vote alone, and returns since when.
func (l *clusterLab) awaitHolder(h *host.Host) time.Time {
	var last host.Entry
	l.await(h.Name+" to have the vote", func() bool {
		last = readTimeline(h).Last()
		return host.Holds(last.State)
	})
	return last.From
}

func (l *clusterLab) awaitAnyHolder() *host.Host {
	var i int
	l.await("a node to have the vote", func() bool {
		i = slices.IndexFunc(l.hosts, func(h *host.Host) bool { return host.Holds(readState(h)) })
		return i >= 0
	})
	return l.hosts[i]
}

func (l *clusterLab) awaitRefusal(h *host.Host) {
	l.await(h.Name+" to be alone without quorum", func() bool { return host.IsRefused(readState(h)) })
}

// expectWinner injects a fault, after which a node must get the vote without having lost quorum.
func (l *clusterLab) expectWinner(want *host.Host, fault func()) {
	began := time.Now()
	l.expectQuorum(want, func() {
		fault()
		if got := l.awaitAnyHolder(); got != want {
			l.fatalf("%s got the vote, want %s", got.Name, want.Name)
		}
		l.Figures[decided] = l.awaitHolder(want).Sub(began)
	})
}

// expectQuorum fails if a node lacks quorum at any instant of the steps.
func (l *clusterLab) expectQuorum(h *host.Host, steps func()) {
	began := time.Now()
	steps()
	if gaps := readTimeline(h).Select(host.LacksQuorum, began); len(gaps) > 0 {
		l.errorf("%s had no quorum for %v", h.Name, host.Sum(gaps))
	}
}

// measureOutage records for how long neither node has quorum during the steps.
func (l *clusterLab) measureOutage(steps func()) {
	began := time.Now()
	steps()
	l.Figures[noQuorum] = host.Sum(host.Intersect(
		readTimeline(l.c1).Select(host.LacksQuorum, began), readTimeline(l.c2).Select(host.LacksQuorum, began)))
}

// expectNoVote fails if a node that is alone gets the vote in the time that a handover would take.
func (l *clusterLab) expectNoVote(h *host.Host) {
	began := time.Now()
	l.observe(handoverWait)
	if len(readTimeline(h).Select(host.Holds, began)) > 0 {
		l.fatalf("%s got the vote", h.Name)
	}
	l.awaitRefusal(h)
}

// expectHandover injects a fault into the holder. The vote must move to the other node, unless handover is manual.
func (l *clusterLab) expectHandover(to *host.Host, fault func()) {
	began := time.Now()
	fault()
	if l.mode == manual {
		l.expectNoVote(to)
		return
	}
	l.Figures[moved] = l.awaitHolder(to).Sub(began)
	l.await("the former holder to lose the vote", func() bool { return !host.Holds(readState(l.partnerOf(to))) })
}

// expectConnection fails if corosync-qdevice loses quorum or reconnects during the steps.
func (l *clusterLab) expectConnection(h *host.Host, steps func()) {
	before := host.CountConnections(h.Log(host.Qdevice))
	l.expectQuorum(h, steps)
	if after := host.CountConnections(h.Log(host.Qdevice)); before == 0 || after != before {
		l.errorf("corosync-qdevice on %s had connected %d times before, and %d times after", h.Name, before, after)
	}
}

// timeDecision spreads the runs evenly over an echo interval, and also measures how long the loser's quorum lingers.
func (l *clusterLab) timeDecision(winner *host.Host, fault func()) {
	l.observe(stockEchoInterval * time.Duration(l.number%comparedRuns) / comparedRuns)
	began, loser := time.Now(), l.partnerOf(winner)
	l.expectWinner(winner, fault)
	if loser.IsOn() {
		l.awaitRefusal(loser)
		l.Figures[bothQuorate] = host.Sum(host.Intersect(
			readTimeline(winner).Select(host.Holds, began), readTimeline(loser).Select(host.IsQuorate, began)))
	}
}

// awaitRejoin waits until a witness node knows a leader.
func (l *clusterLab) awaitRejoin(args []string) {
	l.await(args[0]+" to rejoin", func() bool {
		status, err := l.namedNodes[args[0]].Status(l.ctx)
		return err == nil && status.GetLeader() != ""
	})
}

func (l *clusterLab) awaitNewNack(h *host.Host) {
	for _, vote := range []string{"", "NACK"} { // the old ring's NACK ends first
		l.awaitEvery(20*time.Millisecond, "the NACK", func() bool { return host.LastVote(h.Log(host.Qdevice)) == vote })
	}
}

// awaitRestoredHolder waits until a restored witness has a holder. Only handover auto may have moved the vote.
func (l *clusterLab) awaitRestoredHolder(want *host.Host) {
	l.awaitCluster("a holder in the restored witness", func(c *witnessv1.Cluster) bool {
		return c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE
	})
	if holder := l.awaitAnyHolder(); l.mode == manual && holder != want {
		l.fatalf("the restore moved the vote to %s", holder.Name)
	}
}
