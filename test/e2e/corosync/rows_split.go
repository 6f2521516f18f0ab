package main

import (
	"time"

	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/timeline"
)

// stockEchoInterval is qdevice's default. How soon qnetd notices a loss depends on the time since the last echo.
const stockEchoInterval = 8 * time.Second

func listSplitRows() []row {
	return []row{{
		name: "partition", modes: allModes, compared: true,
		text: "The nodes lose each other. Node 1 keeps quorum.",
		run:  func(l *lab) { l.timeDecision(l.c1, l.splitCluster) },
	}, {
		name: "node-lost", modes: allModes, compared: true,
		text: "Node 1 loses power. Node 2 keeps quorum.",
		run:  func(l *lab) { l.timeDecision(l.c2, func() { l.powerOff(l.c1) }) },
	}, {
		name: "node-cut", modes: allModes, compared: true,
		text: "Node 1 is cut off from everything. Node 2 keeps quorum.",
		run:  func(l *lab) { l.timeDecision(l.c2, func() { l.isolateHost(l.c1) }) },
	}, {
		name: "node-stopped", modes: allModes,
		text: "Node 1 stops qdevice and corosync cleanly. Node 2 keeps quorum.",
		run: func(l *lab) {
			l.expectWinner(l.c2, func() { l.systemctl(l.c1, "stop", host.Qdevice, host.Corosync) })
		},
	}, {
		name: "node-paused", modes: witnessModes,
		text: "Node 1 is paused, and resumes in a split after node 2 got the vote. Node 2 keeps it.",
		run: func(l *lab) {
			l.expectWinner(l.c2, func() { l.pauseHost(l.c1) })
			l.splitCluster()
			l.thawHost(l.c1)
			l.expectQuorum(l.c2, func() { l.expectNoVote(l.c1) })
		},
	}, {
		name: "one-way", modes: witnessModes,
		text: "Packets from node 1 to node 2 are dropped. One node gets the vote.",
		run: func(l *lab) {
			l.measureOutage(func() {
				l.dropToPartner(l.c1)
				l.expectNoVote(l.partnerOf(l.awaitAnyHolder()))
			})
		},
	}, {
		name: "flapping", modes: witnessModes,
		text: "The link between the nodes fails six times, for 3 to 9 s, with up to 4 s in between.",
		run:  func(l *lab) { l.measureOutage(l.flapLink) },
	}, {
		name: "boot-apart", modes: witnessModes,
		text: "Both nodes lose power and boot in a split, node 2 first. It gets the vote and keeps it.",
		run: func(l *lab) {
			l.powerOff(l.c1)
			l.powerOff(l.c2)
			l.splitCluster()
			l.powerOn(l.c2)
			l.awaitHolder(l.c2)
			l.expectQuorum(l.c2, func() {
				l.powerOn(l.c1)
				l.expectNoVote(l.c1)
			})
		},
	}}
}

// timeDecision spreads the runs evenly over an echo interval, and also measures how long the loser's quorum lingers.
func (l *lab) timeDecision(winner *host.Host, fault func()) {
	l.observe(stockEchoInterval * time.Duration(l.Number%comparedRuns) / comparedRuns)
	began, loser := time.Now(), l.partnerOf(winner)
	l.expectWinner(winner, fault)
	if loser.IsOn() {
		l.awaitRefusal(loser)
		l.record(bothQuorate, timeline.Sum(timeline.Intersect(
			readTimeline(winner).Select(timeline.Holds, began), readTimeline(loser).Select(timeline.IsQuorate, began))))
	}
}

func (l *lab) flapLink() {
	for range 6 {
		l.splitCluster()
		l.observe(3*time.Second + l.drawDelay(6*time.Second))
		l.repairNetwork()
		l.observe(l.drawDelay(4 * time.Second))
	}
}

func listRankRows() []row {
	expectSecond := func(l *lab) { l.expectWinner(l.c2, l.splitCluster) }
	return []row{{
		name: "tie-highest", modes: allModes, setup: setup{tieBreaker: "highest"}, run: expectSecond,
		text: "A split with `tie_breaker: highest`. Node 2 keeps quorum.",
	}, {
		name: "tie-node", modes: allModes, setup: setup{tieBreaker: "2"}, run: expectSecond,
		text: "A split with `tie_breaker: 2`. Node 2 keeps quorum.",
	}, {
		name: "heuristics", modes: allModes, setup: setup{heuristics: true},
		text: "A split in which node 1 fails its heuristics. Node 2 keeps quorum.",
		run: func(l *lab) {
			l.run(l.c1, "touch", unhealthyFile)
			expectSecond(l)
		},
	}, {
		name: "heuristics-both", modes: allModes, setup: setup{heuristics: true},
		text: "A split in which both fail their heuristics. Node 1 keeps quorum.",
		run: func(l *lab) {
			l.run(l.c1, "touch", unhealthyFile)
			l.run(l.c2, "touch", unhealthyFile)
			l.expectWinner(l.c1, l.splitCluster)
		},
	}}
}

// listLateRows returns rows in which a vote changes after the split, but before corosync has formed the new rings.
// corosync queues such a change, and applies it again after the vote for the new ring.
func listLateRows() []row {
	return []row{{
		name: "late-vote", modes: allModes, overlap: overlapWithStock,
		text: "The whole witness is down, and returns just after the nodes have lost each other.",
		run: func(l *lab) {
			l.killWitness()
			l.observe(leaseWait)
			l.splitCluster()
			l.repairWitness()
			l.awaitAnyHolder()
			l.observe(leaseWait)
		},
	}, {
		name: "late-refusal", modes: witnessModes,
		text: "Node 1 loses power. Before corosync notices, node 2's agent stops and starts. Node 2 keeps quorum.",
		run: func(l *lab) {
			l.expectQuorum(l.c2, func() {
				l.powerOff(l.c1)
				l.observe(time.Second)
				l.systemctl(l.c2, "stop", host.Agent)
				l.startUnits(l.c2)
				l.awaitHolder(l.c2)
				l.observe(leaseWait)
			})
		},
	}, {
		name: "late-stall", modes: witnessModes,
		text: "The same, but node 2's qdevice freezes for 3.5 s. It gets the vote, but may lose quorum for a moment.",
		run: func(l *lab) {
			l.measureOutage(func() {
				l.powerOff(l.c1)
				l.freezeUnit(l.c2, host.Qdevice)
				l.observe(enrolledTimeout + time.Second/2)
				l.thawHost(l.c2)
				l.awaitHolder(l.c2)
				l.observe(leaseWait)
			})
		},
	}, {
		name: "brief-rejoin", modes: witnessModes, run: (*lab).rejoinBriefly,
		text: "Node 2 has the vote. The nodes rejoin and split again at once, three times.",
	}}
}

func (l *lab) rejoinBriefly() {
	for range 3 {
		l.repairNetwork()
		l.awaitWhole()
		l.isolateHost(l.c1)
		l.awaitHolder(l.c2)
		l.awaitRefusal(l.c1)
		l.repairNetwork()
		l.awaitEvery(10*time.Millisecond, "a ring of both", func() bool { return readState(l.c2).Members == 2 })
		l.isolateHost(l.c1) // faster than a split
		l.splitCluster()
		l.reconnectMachine(l.c1.Machine)
		l.awaitRefusal(l.partnerOf(l.awaitAnyHolder()))
	}
}
