package main

import (
	"time"

	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/fleet"
)

// powerOn boots a cluster node and starts its units. Cuts stay in place.
func (l *lab) powerOn(h *host.Host) {
	l.logf("power on %s", h.Name)
	l.check(h.PowerOn())
	for cut := range l.cuts {
		l.check(cut[0].CutToward(cut[1]))
	}
	if l.isolated[h.Machine] {
		l.check(h.CutAll())
	}
	l.startUnits(h)
}

// startUnits starts the units that the lab has configured, except for Pacemaker.
func (l *lab) startUnits(h *host.Host) {
	units := []string{host.Corosync}
	if l.hasAgents() {
		units = append(units, host.Agent)
	}
	if l.hasDevice() {
		units = append(units, host.Qdevice)
	}
	l.systemctl(h, append([]string{"start"}, units...)...)
}

func (l *lab) powerOff(h *host.Host) {
	l.logf("power off %s", h.Name)
	l.check(h.PowerOff())
}

// killUnit kills a unit. Only the agent restarts by itself.
func (l *lab) killUnit(h *host.Host, unit string) { l.systemctl(h, "kill", "--signal=SIGKILL", unit) }

func (l *lab) freezeUnit(h *host.Host, unit string) { l.systemctl(h, "kill", "--signal=SIGSTOP", unit) }

// pauseHost freezes the cluster software and the agent. The host's clock runs on.
func (l *lab) pauseHost(h *host.Host) {
	l.systemctl(h, "kill", "--signal=SIGSTOP", host.Qdevice, host.Corosync, host.Agent)
}

func (l *lab) thawHost(h *host.Host) {
	l.systemctl(h, "kill", "--signal=SIGCONT", host.Corosync, host.Qdevice, host.Agent)
}

func (l *lab) cutToward(from, to fleet.Machine) {
	l.cuts[[2]fleet.Machine{from, to}] = true
	l.check(from.CutToward(to))
}

func (l *lab) cutBetween(a, b fleet.Machine) {
	l.cutToward(a, b)
	l.cutToward(b, a)
}

func (l *lab) splitCluster() {
	l.logf("split the cluster")
	l.cutBetween(l.c1.Machine, l.c2.Machine)
}

// listServers returns the machines of the witness, or that of qnetd.
func (l *lab) listServers() (servers []fleet.Machine) {
	if l.Mode == stock {
		return []fleet.Machine{l.qnetd.Machine}
	}
	for _, n := range l.nodes {
		servers = append(servers, n.Machine())
	}
	return servers
}

func (l *lab) cutFromWitness(h *host.Host) {
	l.logf("cut %s from the witness", h.Name)
	for _, server := range l.listServers() {
		l.cutBetween(h.Machine, server)
	}
}

// dropAnswers lets a host's reports through, but not the answers.
func (l *lab) dropAnswers(h *host.Host) {
	l.logf("drop the witness's packets to %s", h.Name)
	for _, server := range l.listServers() {
		l.cutToward(server, h.Machine)
	}
}

func (l *lab) dropToPartner(h *host.Host) {
	l.logf("drop the packets of %s to its partner", h.Name)
	l.cutToward(h.Machine, l.partnerOf(h).Machine)
}

func (l *lab) isolateMachine(name string, m fleet.Machine) {
	l.logf("isolate %s", name)
	l.isolated[m] = true
	l.check(m.CutAll())
}

func (l *lab) isolateHost(h *host.Host) { l.isolateMachine(h.Name, h.Machine) }

func (l *lab) isolateNode(n *fleet.Node) { l.isolateMachine(n.ID, n.Machine()) }

func (l *lab) killNode(n *fleet.Node) {
	l.logf("kill %s", n.ID)
	n.Kill()
}

func (l *lab) freezeNode(n *fleet.Node) {
	l.logf("freeze %s", n.ID)
	n.Freeze()
}

// killWitness kills all witness nodes, or qnetd.
func (l *lab) killWitness() {
	if l.Mode == stock {
		l.killUnit(l.qnetd, host.Qnetd)
		return
	}
	for _, n := range l.nodes {
		l.killNode(n)
	}
}

// repairWitness thaws, reconnects and starts all witness nodes, and qnetd.
func (l *lab) repairWitness() {
	l.logf("repair the witness")
	if l.Mode == stock {
		l.systemctl(l.qnetd, "start", host.Qnetd)
	}
	for _, n := range l.nodes {
		l.reconnectMachine(n.Machine())
		n.Thaw()
		if n.Ended() {
			l.check(n.Start())
		}
	}
}

func (l *lab) reconnectMachine(m fleet.Machine) {
	if l.isolated[m] {
		delete(l.isolated, m)
		l.check(m.RestoreAll())
	}
}

func (l *lab) repairNetwork() {
	l.logf("repair the network")
	for cut := range l.cuts {
		l.check(cut[0].RestoreToward(cut[1]))
	}
	clear(l.cuts)
	for m := range l.isolated {
		l.reconnectMachine(m)
	}
}

func (l *lab) repairHost(h *host.Host) {
	if !h.IsOn() {
		l.powerOn(h)
		return
	}
	l.thawHost(h)
	l.startUnits(h)
}

func (l *lab) repairAll() {
	l.repairNetwork()
	l.repairWitness()
	l.repairHost(l.c1)
	l.repairHost(l.c2)
}

// awaitSplit splits the cluster, and waits for the decision.
func (l *lab) awaitSplit() (holder, loser *host.Host) {
	l.splitCluster()
	holder = l.awaitAnyHolder()
	l.awaitRefusal(l.partnerOf(holder))
	return holder, l.partnerOf(holder)
}

// leaveOneNode powers c1 off, and waits until c2, which the tie breaker does not favor, has the vote.
func (l *lab) leaveOneNode() {
	l.powerOff(l.c1)
	l.awaitHolder(l.c2)
}

// drawDelay returns a random duration below limit.
func (l *lab) drawDelay(limit time.Duration) time.Duration {
	return time.Duration(l.random.Int64N(int64(limit)))
}
