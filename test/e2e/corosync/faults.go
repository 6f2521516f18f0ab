//go:build linux

package main

import (
	"encoding/binary"
	"io"
	"math"
	"path/filepath"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
	"github.com/witnessd/witnessd/test/lab"
)

// powerOn boots a cluster node and starts its units, unless it is on. Cuts stay in place.
func (l *clusterLab) powerOn(h *host.Host) {
	if h.IsOn() {
		return
	}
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
func (l *clusterLab) startUnits(h *host.Host) {
	units := []string{host.Corosync}
	if l.hasAgents() {
		units = append(units, host.Agent)
	}
	if l.hasDevice() {
		units = append(units, host.Qdevice)
	}
	l.systemctl(h, append([]string{"start"}, units...)...)
}

func (l *clusterLab) powerOff(h *host.Host) {
	l.check(h.PowerOff())
}

// pauseHost freezes the cluster software and the agent. The host's clock runs on.
func (l *clusterLab) pauseHost(h *host.Host) {
	l.systemctl(h, "kill", "--signal=SIGSTOP", host.Qdevice, host.Corosync, host.Agent)
}

func (l *clusterLab) thawHost(h *host.Host) {
	l.systemctl(h, "kill", "--signal=SIGCONT", host.Corosync, host.Qdevice, host.Agent)
}

func (l *clusterLab) cutToward(from, to lab.Machine) {
	l.cuts[[2]lab.Machine{from, to}] = true
	l.check(from.CutToward(to))
}

func (l *clusterLab) cutBetween(a, b lab.Machine) {
	l.cutToward(a, b)
	l.cutToward(b, a)
}

func (l *clusterLab) splitCluster() {
	l.cutBetween(l.c1.Machine, l.c2.Machine)
}

// listServers returns the machines of the witness, or that of qnetd.
func (l *clusterLab) listServers() (servers []lab.Machine) {
	if l.mode == stock {
		return []lab.Machine{l.qnetd.Machine}
	}
	for _, n := range l.nodes {
		servers = append(servers, n.Machine())
	}
	return servers
}

func (l *clusterLab) cutFromWitness(h *host.Host) {
	for _, server := range l.listServers() {
		l.cutBetween(h.Machine, server)
	}
}

// dropAnswers lets a host's reports through, but not the answers.
func (l *clusterLab) dropAnswers(h *host.Host) {
	for _, server := range l.listServers() {
		l.cutToward(server, h.Machine)
	}
}

func (l *clusterLab) isolateMachine(m lab.Machine) {
	l.isolated[m] = true
	l.check(m.CutAll())
}

// killWitness kills all witness nodes, or qnetd.
func (l *clusterLab) killWitness() {
	if l.mode == stock {
		l.systemctl(l.qnetd, "kill", "--signal=SIGKILL", host.Qnetd)
		return
	}
	for _, n := range l.nodes {
		n.Kill()
	}
}

// repairWitness thaws, reconnects and starts all witness nodes, and qnetd.
func (l *clusterLab) repairWitness() {
	if l.mode == stock {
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

func (l *clusterLab) reconnectMachine(m lab.Machine) {
	if l.isolated[m] {
		delete(l.isolated, m)
		l.check(m.RestoreAll())
	}
}

func (l *clusterLab) repairNetwork() {
	for cut := range l.cuts {
		l.check(cut[0].RestoreToward(cut[1]))
	}
	clear(l.cuts)
	for m := range l.isolated {
		l.reconnectMachine(m)
	}
}

func (l *clusterLab) repairHost(h *host.Host) {
	l.powerOn(h)
	l.thawHost(h)
	l.startUnits(h)
}

// strandWithNode cuts a host and a witness node off from the other witness nodes.
func (l *clusterLab) strandWithNode(args []string) {
	for _, n := range l.nodes {
		if n != l.namedNodes[args[1]] {
			l.cutBetween(n.Machine(), l.findMachine(args[0]))
			l.cutBetween(n.Machine(), l.findMachine(args[1]))
		}
	}
}

func (l *clusterLab) cloneFirstHost() {
	clone := l.addHost("clone")
	l.hosts = append(l.hosts, clone)
	for _, dir := range []string{"/etc/witnessd", "/var/lib"} {
		l.run(l.c1, "cp", "-aT", dir, clone.Path(dir))
	}
	l.writeCorosyncConfig(clone)
}

// restoreWitness makes a witness of one node from the snapshot.
func (l *clusterLab) restoreWitness() {
	l.nodes = l.nodes[:1]
	l.check(l.nodes[0].Restore(filepath.Join(l.fleet.Dir(), "backup")))
	l.repairWitness()
	l.awaitCluster("a report to the restored witness", func(c *witnessv1.Cluster) bool {
		return slices.ContainsFunc(c.GetNodes(), (*witnessv1.ClusterNode).GetReporting)
	})
}

// sendMalformed sends a host's agent a message of random type and content, whose length may be wrong. Half of the time
// a valid preinit message comes first.
func (l *clusterLab) sendMalformed(h *host.Host) {
	const preinit = "\x00\x00\x00\x00\x00\x0f" + "\x00\x00\x00\x04\x00\x00\x00\x01" + "\x00\x01\x00\x03" + clusterName
	size := l.random.Uint32N(64)
	message := []byte(pick(l.random, "", preinit))
	message = binary.BigEndian.AppendUint16(message, uint16(l.random.UintN(20)))
	message = binary.BigEndian.AppendUint32(message, pick(l.random, size, size, size+1, size/2, math.MaxUint32))
	for range size {
		message = append(message, pick(l.random, 0, byte(l.random.UintN(24))))
	}
	conn, err := h.Dial(l.ctx, "tcp", "127.0.0.1:"+agentPort)
	l.check(err)
	defer conn.Close()
	l.check(conn.SetDeadline(time.Now().Add(50 * time.Millisecond)))
	// The agent may close the connection at any point, or wait for the rest.
	_, _ = conn.Write(message)
	_, _ = io.Copy(io.Discard, conn)
}
