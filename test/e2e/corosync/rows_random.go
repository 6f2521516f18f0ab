package main

import (
	"time"

	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
)

const randomRow = "random"

func listRandomRows() []row {
	return []row{{
		name: randomRow, modes: witnessModes, run: (*lab).injectRandomFaults,
		text: "The nodes lose each other in a random way. Four random faults or repairs of hosts, links, agents, qdevice " +
			"and witness nodes follow, up to 8 s apart. Only `manual` has frozen qdevices and paused hosts.",
	}}
}

func pick[T any](l *lab, choices ...T) T { return choices[l.random.IntN(len(choices))] }

// injectRandomFaults draws its steps from the seed and the run's number alone, so that a run can be repeated.
func (l *lab) injectRandomFaults() {
	split := func(*host.Host) { l.splitCluster() }
	faults := []func(*host.Host){
		split, l.powerOff, l.isolateHost, l.dropToPartner, l.cutFromWitness, l.dropAnswers, l.repairHost,
		func(h *host.Host) { l.killUnit(h, host.Agent) },
		func(h *host.Host) { l.killUnit(h, host.Qdevice) },
		func(h *host.Host) { l.freezeUnit(h, host.Agent) },
		func(h *host.Host) { l.systemctl(h, pick(l, "stop", "restart"), host.Agent) },
		func(*host.Host) { pick(l, l.killNode, l.freezeNode, l.isolateNode)(pick(l, l.nodes...)) },
		func(*host.Host) {
			l.repairWitness()
			pick(l, l.killNode, l.freezeNode, l.isolateNode)(l.findLeader())
		},
		func(*host.Host) {
			l.killWitness()
			l.repairWitness()
		},
		func(*host.Host) { l.repairNetwork() },
	}
	if l.Mode == manual {
		faults = append(faults, l.pauseHost, func(h *host.Host) { l.freezeUnit(h, host.Qdevice) })
	}
	pick(l, split, split, split, l.powerOff, l.isolateHost, l.dropToPartner)(pick(l, l.hosts...))
	for range 4 {
		l.observe(l.drawDelay(8 * time.Second))
		h := pick(l, l.hosts...)
		if !h.IsOn() {
			l.powerOn(h)
		}
		pick(l, faults...)(h)
	}
	l.observe(l.drawDelay(handoverWait))
}
