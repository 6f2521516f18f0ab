package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/timeline"
)

// figure names a measurement. All are in seconds, except for rowsWritten.
type figure string

const (
	decided     figure = "decided after"
	moved       figure = "vote moved after"
	noQuorum    figure = "no quorum for"
	twoHolders  figure = "two holders for"
	bothQuorate figure = "both quorate for"
	downtime    figure = "write downtime"
	rowsWritten figure = "rows acknowledged:"
)

// handoverWait is longer than handover auto needs to move the vote of a silent holder, which is about 13 s.
const handoverWait = 20 * time.Second

// leaseWait is more than twice the lease.
const leaseWait = 10 * time.Second

func readTimeline(h *host.Host) timeline.Timeline {
	return timeline.Parse(h.Log(host.Corosync), time.Now())
}

func readState(h *host.Host) timeline.State { return readTimeline(h).Last().State }

func (l *lab) record(f figure, d time.Duration) { l.Figures[f] = d.Seconds() }

// judgeLogs makes the checks that every row must pass.
func (l *lab) judgeLogs(r row) {
	var held, overlaps []timeline.Span
	for _, h := range l.hosts {
		own := readTimeline(h).Select(timeline.Holds, l.Began)
		overlaps = append(overlaps, timeline.Intersect(held, own)...)
		held = append(held, own...)
		if exits := h.Log(host.Exits); exits != "" {
			l.errorf("unexpected exit on %s: %s", h.Name, strings.TrimSpace(exits))
		}
	}
	if strings.Contains(l.fleet.AllLogs(math.MaxInt), "\ngoroutine ") {
		l.errorf("a witness node crashed")
	}
	if len(overlaps) > 0 {
		l.record(twoHolders, timeline.Sum(overlaps))
	}
	l.Failures = append(l.Failures, judgeOverlaps(r.overlap, l.Mode, overlaps)...)
}

// judgeOverlaps returns the failures that follow from the periods with two holders.
func judgeOverlaps(rule overlap, m mode, overlaps []timeline.Span) []string {
	expected := rule == overlapWithStock && m == stock
	switch {
	case expected && len(overlaps) == 0:
		return []string{"the judge did not find the two holders that qnetd is known to have"}
	case expected, len(overlaps) == 0, rule == overlapWithAuto && m == auto:
		return nil
	}
	return []string{fmt.Sprintf("two nodes held the vote for %v, from %s", timeline.Sum(overlaps),
		overlaps[0].From.Format(time.StampMilli))}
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
		l.record(decided, l.awaitHolder(want).Sub(began))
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
	l.record(noQuorum, timeline.Sum(timeline.Intersect(
		readTimeline(l.c1).Select(timeline.LacksQuorum, began), readTimeline(l.c2).Select(timeline.LacksQuorum, began))))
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
	if l.Mode == manual {
		l.expectNoVote(to)
		return
	}
	l.record(moved, l.awaitHolder(to).Sub(began))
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
