//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/timeline"
	"github.com/witnessd/witnessd/test/internal/check"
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

func readTimeline(h *host.Host) timeline.Timeline {
	return timeline.Parse(h.Log(host.Corosync), time.Now())
}

func readState(h *host.Host) timeline.State { return readTimeline(h).Last().State }

// judgeLogs makes the checks that every row must pass.
func (l *lab) judgeLogs(r row) {
	var held, overlaps []timeline.Span
	for _, h := range l.hosts {
		own := readTimeline(h).Select(timeline.Holds, l.At)
		overlaps = append(overlaps, timeline.Intersect(held, own)...)
		held = append(held, own...)
		if exits := h.Log(host.Exits); exits != "" {
			l.addFinding(check.Safety, "unexpected exit on %s: %s", h.Name, strings.TrimSpace(exits))
		}
	}
	if err := l.fleet.TakeCrashes(nil); err != nil {
		l.addFinding(check.Safety, "%v", err)
	}
	if len(overlaps) > 0 {
		l.Figures[twoHolders] = timeline.Sum(overlaps)
	}
	l.Findings = append(l.Findings, judgeOverlaps(r.overlap, l.mode, overlaps)...)
}

// judgeOverlaps returns the failures that follow from the periods with two holders.
func judgeOverlaps(rule overlap, m mode, overlaps []timeline.Span) []check.Finding {
	expected := rule == overlapWithStock && m == stock
	switch {
	case expected && len(overlaps) == 0:
		return []check.Finding{{Class: check.Progress, Text: "the judge did not find qnetd's known two holders"}}
	case expected, len(overlaps) == 0, rule == overlapWithAuto && m == auto:
		return nil
	}
	return []check.Finding{{Class: check.Safety, Text: fmt.Sprintf("two nodes held the vote for %v, from %s",
		timeline.Sum(overlaps), overlaps[0].From.Format(time.StampMilli))}}
}

// awaitWhole waits until both nodes are in one ring and, with a quorum device, have its answer.
func (l *lab) awaitWhole() {
	isWhole := func(h *host.Host) bool {
		return timeline.IsJoined(readState(h)) && (!l.hasDevice() || timeline.LastVote(h.Log(host.Qdevice)) != "")
	}
	l.await("a whole cluster", func() bool { return isWhole(l.c1) && isWhole(l.c2) })
	if l.hasAgents() {
		l.awaitCluster("the witness to show the cluster as ready", (*witnessv1.Cluster).GetReady)
		for _, h := range l.hosts {
			// corosync may replay an ACK from this ring in the next one; see the row late-vote.
			l.await("a NACK in the ring of both", func() bool { return timeline.LastVote(h.Log(host.Qdevice)) != "ACK" })
		}
	}
}

// awaitHolder waits until a node has the vote alone, and returns since when.
func (l *lab) awaitHolder(h *host.Host) time.Time {
	var last timeline.Entry
	l.await(h.Name+" to have the vote", func() bool {
		last = readTimeline(h).Last()
		return timeline.Holds(last.State)
	})
	return last.From
}

func (l *lab) awaitAnyHolder() *host.Host {
	var i int
	l.await("a node to have the vote", func() bool {
		i = slices.IndexFunc(l.hosts, func(h *host.Host) bool { return timeline.Holds(readState(h)) })
		return i >= 0
	})
	return l.hosts[i]
}

func (l *lab) awaitRefusal(h *host.Host) {
	l.await(h.Name+" to be alone without quorum", func() bool { return timeline.IsRefused(readState(h)) })
}

// expectWinner injects a fault, after which a node must get the vote without having lost quorum.
func (l *lab) expectWinner(want *host.Host, fault func()) {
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
func (l *lab) expectQuorum(h *host.Host, steps func()) {
	began := time.Now()
	steps()
	if gaps := readTimeline(h).Select(timeline.LacksQuorum, began); len(gaps) > 0 {
		l.errorf("%s had no quorum for %v", h.Name, timeline.Sum(gaps))
	}
}

// measureOutage records for how long neither node has quorum during the steps.
func (l *lab) measureOutage(steps func()) {
	began := time.Now()
	steps()
	l.Figures[noQuorum] = timeline.Sum(timeline.Intersect(
		readTimeline(l.c1).Select(timeline.LacksQuorum, began), readTimeline(l.c2).Select(timeline.LacksQuorum, began)))
}

// expectNoVote fails if a node that is alone gets the vote in the time that a handover would take.
func (l *lab) expectNoVote(h *host.Host) {
	began := time.Now()
	l.observe(handoverWait)
	if len(readTimeline(h).Select(timeline.Holds, began)) > 0 {
		l.fatalf("%s got the vote", h.Name)
	}
	l.awaitRefusal(h)
}

// expectHandover injects a fault into the holder. The vote must move to the other node, unless handover is manual.
func (l *lab) expectHandover(to *host.Host, fault func()) {
	began := time.Now()
	fault()
	if l.mode == manual {
		l.expectNoVote(to)
		return
	}
	l.Figures[moved] = l.awaitHolder(to).Sub(began)
	l.await("the former holder to lose the vote", func() bool { return !timeline.Holds(readState(l.partnerOf(to))) })
}

// expectConnection fails if corosync-qdevice loses quorum or reconnects during the steps.
func (l *lab) expectConnection(h *host.Host, steps func()) {
	before := timeline.CountConnections(h.Log(host.Qdevice))
	l.expectQuorum(h, steps)
	if after := timeline.CountConnections(h.Log(host.Qdevice)); before == 0 || after != before {
		l.errorf("corosync-qdevice on %s had connected %d times before, and %d times after", h.Name, before, after)
	}
}

// timeDecision spreads the runs evenly over an echo interval, and also measures how long the loser's quorum lingers.
func (l *lab) timeDecision(winner *host.Host, fault func()) {
	l.observe(stockEchoInterval * time.Duration(l.number%comparedRuns) / comparedRuns)
	began, loser := time.Now(), l.partnerOf(winner)
	l.expectWinner(winner, fault)
	if loser.IsOn() {
		l.awaitRefusal(loser)
		l.Figures[bothQuorate] = timeline.Sum(timeline.Intersect(
			readTimeline(winner).Select(timeline.Holds, began), readTimeline(loser).Select(timeline.IsQuorate, began)))
	}
}

// awaitRejoin waits until a witness node knows a leader.
func (l *lab) awaitRejoin(args []string) {
	l.await(args[0]+" to rejoin", func() bool {
		status, err := l.namedNodes[args[0]].Status(l.ctx)
		return err == nil && status.GetLeader() != ""
	})
}

func (l *lab) awaitNewNack(h *host.Host) {
	for _, vote := range []string{"", "NACK"} { // the old ring's NACK ends first
		l.awaitEvery(20*time.Millisecond, "the NACK", func() bool { return timeline.LastVote(h.Log(host.Qdevice)) == vote })
	}
}

// awaitRestoredHolder waits until a restored witness has a holder. Only handover auto may have moved the vote.
func (l *lab) awaitRestoredHolder(want *host.Host) {
	l.awaitCluster("a holder in the restored witness", func(c *witnessv1.Cluster) bool {
		return c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE
	})
	if holder := l.awaitAnyHolder(); l.mode == manual && holder != want {
		l.fatalf("the restore moved the vote to %s", holder.Name)
	}
}
