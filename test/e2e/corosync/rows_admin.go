package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
)

func listAdminRows() []row {
	return []row{{
		name: "force", modes: []mode{manual}, run: (*lab).forceAfterLoss,
		text: "Forcing is refused until the holder is off. It boots in a split and gets no vote.",
	}, {
		name: "ring-lost", modes: witnessModes,
		text: "The last node boots without corosync's ring number. It gets no vote until that is forced.",
		run: func(l *lab) {
			l.leaveOneNode()
			l.powerOff(l.c2)
			l.check(os.Remove(l.c2.Path("/var/lib/corosync/ringid_2")))
			l.powerOn(l.c2)
			l.expectNoVote(l.c2)
			l.ctl(forceArgs(l.c1)...)
			l.awaitHolder(l.c2)
		},
	}, {
		name: "clone", modes: witnessModes, run: (*lab).cloneHolder,
		text: "A copy of the last node boots, with its certificate and node id. The original keeps the vote.",
	}, {
		name: "timeout-raised", modes: witnessModes, run: changeTimeout(5 * time.Second),
		text: "In a split, the holder restarts with a timeout of 5 s instead of 3 s. Then its agent freezes.",
	}, {
		name: "timeout-lowered", modes: witnessModes, setup: setup{timeout: 5 * time.Second},
		text: "The same from 5 s to 3 s.", run: changeTimeout(enrolledTimeout),
	}, {
		name: "restore", modes: witnessModes, run: (*lab).restoreOutdatedBackup,
		text: "A backup that names the wrong holder is restored while the true one is cut off. The wrong one gets no vote.",
	}}
}

func forceArgs(off *host.Host) []string {
	return []string{"cluster", "force", clusterName, "--host-off", off.Name}
}

func (l *lab) forceAfterLoss() {
	holder, loser := l.awaitSplit()
	out, err := l.fleet.Ctl(l.ctx, forceArgs(holder)...)
	if err == nil || !strings.Contains(out, "still running") {
		l.fatalf("forcing the vote away from a running node was not refused: %s", out)
	}
	l.powerOff(holder)
	l.expectNoVote(loser)
	l.ctl(forceArgs(holder)...)
	l.awaitHolder(loser)
	l.expectQuorum(loser, func() {
		l.powerOn(holder)
		l.expectNoVote(holder)
	})
}

func (l *lab) cloneHolder() {
	l.powerOff(l.c2)
	l.awaitHolder(l.c1)
	clone := l.addHost("clone")
	l.hosts = append(l.hosts, clone)
	for _, dir := range []string{"/etc/witnessd", "/var/lib"} {
		l.run(l.c1, "cp", "-aT", dir, clone.Path(dir))
	}
	l.writeCorosyncConfig(clone)
	l.expectQuorum(l.c1, func() {
		l.powerOn(clone)
		l.expectNoVote(clone)
		l.powerOff(clone)
	})
}

func changeTimeout(timeout time.Duration) func(*lab) {
	return func(l *lab) {
		holder, loser := l.awaitSplit()
		l.systemctl(loser, "stop", host.Qdevice) // or handover auto would move the vote during the restart
		l.systemctl(holder, "stop", host.Qdevice, host.Corosync)
		l.setup.timeout = timeout
		l.writeCorosyncConfig(holder)
		l.startUnits(holder)
		l.awaitHolder(holder)
		l.startUnits(loser)
		l.expectHandover(loser, func() { l.freezeUnit(holder, host.Agent) })
	}
}

func (l *lab) restoreOutdatedBackup() {
	first, second := l.awaitSplit()
	backup := filepath.Join(l.fleet.Dir(), "backup")
	l.ctl("snapshot", backup)
	l.repairNetwork()
	l.awaitWhole()
	l.isolateHost(first)
	l.awaitHolder(second)

	l.killWitness()
	l.splitCluster()
	l.isolateHost(second)
	l.reconnectMachine(first.Machine)
	l.nodes = l.nodes[:1]
	l.check(l.nodes[0].Restore(backup))
	l.repairWitness()
	l.awaitCluster("a report to the restored witness", func(c *witnessv1.Cluster) bool {
		return slices.ContainsFunc(c.GetNodes(), (*witnessv1.ClusterNode).GetReporting)
	})
	l.expectNoVote(first)

	l.reconnectMachine(second.Machine)
	l.awaitCluster("a holder in the restored witness", func(c *witnessv1.Cluster) bool {
		return c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE
	})
	if holder := l.awaitAnyHolder(); l.Mode == manual && holder != second {
		l.fatalf("the restore moved the vote to %s", holder.Name)
	}
}
