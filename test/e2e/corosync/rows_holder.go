package main

import (
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
)

func listHolderRows() []row {
	return []row{{
		name: "holder-cut", modes: allModes, overlap: overlapWithStock, run: failHolder((*lab).isolateHost),
		text: "In a split, the holder is cut off from the witness.",
	}, {
		name: "holder-cut-restart", modes: allModes, overlap: overlapWithStock,
		text: "The same, and the whole witness restarts.",
		run: failHolder(func(l *lab, holder *host.Host) {
			l.isolateHost(holder)
			l.killWitness()
			l.repairWitness()
		}),
	}, {
		name: "holder-qdevice-killed", modes: allModes, overlap: overlapWithStock,
		text: "In a split, the holder's qdevice is killed.",
		run:  failHolder(func(l *lab, holder *host.Host) { l.killUnit(holder, host.Qdevice) }),
	}, {
		name: "holder-qdevice-stopped", modes: witnessModes,
		text: "In a split, the holder's qdevice is stopped cleanly.",
		run:  failHolder(func(l *lab, holder *host.Host) { l.systemctl(holder, "stop", host.Qdevice) }),
	}, {
		name: "holder-qdevice-thawed", modes: witnessModes, overlap: overlapWithAuto, run: thawHolder(host.Qdevice),
		text: "In a split, the holder is cut off and its qdevice is frozen, then thawed. `auto` may have two holders.",
	}, {
		name: "holder-agent-thawed", modes: witnessModes, run: thawHolder(host.Agent),
		text: "In a split, the holder is cut off and its agent is frozen, then thawed.",
	}, {
		name: "holder-one-way", modes: witnessModes, run: failHolder((*lab).dropAnswers),
		text: "In a split, packets from the witness to the holder are dropped.",
	}, {
		name: "holder-unhealthy", modes: witnessModes, setup: setup{heuristics: true},
		text: "In a split, the holder's heuristics begin to fail.",
		run:  failHolder(func(l *lab, holder *host.Host) { l.run(holder, "touch", unhealthyFile) }),
	}, {
		name: "holder-lost", modes: allModes,
		text: "The last node loses power, and the other one boots.",
		run: func(l *lab) {
			l.leaveOneNode()
			l.expectHandover(l.c1, func() {
				l.powerOff(l.c2)
				l.powerOn(l.c1)
			})
		},
	}, {
		name: "holder-reboots", modes: allModes,
		text: "The last node loses power and boots at once. It gets the vote again.",
		run: func(l *lab) {
			l.leaveOneNode()
			l.measureOutage(func() {
				l.powerOff(l.c2)
				l.powerOn(l.c2)
				l.awaitHolder(l.c2)
			})
		},
	}}
}

func failHolder(fault func(*lab, *host.Host)) func(*lab) {
	return func(l *lab) {
		holder, loser := l.awaitSplit()
		if l.Mode == stock {
			l.observe(stockEchoInterval) // qnetd's timeout runs from the last message, which is usually an echo
		}
		l.expectHandover(loser, func() { fault(l, holder) })
	}
}

// thawHolder keeps one of the holder's units frozen for as long as a handover takes.
func thawHolder(unit string) func(*lab) {
	return func(l *lab) {
		holder, loser := l.awaitSplit()
		l.expectHandover(loser, func() {
			l.freezeUnit(holder, unit)
			l.isolateHost(holder)
		})
		l.thawHost(holder)
		l.observe(leaseWait)
	}
}
