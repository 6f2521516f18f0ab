//go:build linux

package main

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
)

func (l *clusterLab) enrollInTurn() {
	before := l.readCorosyncConfig(l.c1)
	l.expectBothQuorate(func() {
		token := l.createToken(l.c1)
		l.check(l.runAgent(l.c1, token, "enroll", "--dry-run"))
		l.check(l.runAgent(l.c1, token, "enroll"))
		l.expectCorosyncConfig(before)
		l.play("kill c1 agent") // the request must survive that
		l.check(l.runAgent(l.c2, l.createToken(l.c2), "enroll"))
		l.expectEnrolled()
		l.expectConnection(l.c1, func() { l.check(l.runAgent(l.c1, token, "enroll")) })
		l.run(l.c1, "witness-agent", "doctor")
	})
	l.play("wins c1: " + decideSplit)
	l.expectRefusal(l.runAgent(l.c1, "", "cluster", "leave"), "the ring has 1 of 2 nodes")
	l.rejoinNodes()
	l.expectBothQuorate(func() {
		l.killWitness()
		l.run(l.c1, "witness-agent", "cluster", "leave")
		l.run(l.c2, "witness-agent", "cluster", "leave")
	})
	l.expectCorosyncConfig(before)
	l.expectQuorumStatus(`Expected votes: +2\n(.*\n)*Quorum: +1 *\nFlags: +2Node Quorate WaitForAll`)
}

func (l *clusterLab) enrollTogether() {
	before, first, second := l.readCorosyncConfig(l.c1), l.createToken(l.c1), l.createToken(l.c2)
	runOnBoth := func(args ...string) {
		done := make(chan error)
		go func() { done <- l.runAgent(l.c1, first, args...) }()
		l.check(errors.Join(l.runAgent(l.c2, second, args...), <-done))
	}
	l.expectBothQuorate(func() {
		runOnBoth("enroll", "--wide")
		l.awaitCluster("a ready cluster", (*witnessv1.Cluster).GetReady)
		l.expectEnrolled()
		runOnBoth("cluster", "leave")
		l.run(l.c2, "witness-agent", "cluster", "join")
		l.expectCorosyncConfig(before) // c1's agent reports, but has not asked to join
		l.run(l.c1, "witness-agent", "cluster", "join")
		l.expectEnrolled()
	})
}

func (l *clusterLab) enrollFromQnetd() {
	before := l.readCorosyncConfig(l.c1)
	l.expectBothQuorate(func() {
		l.check(l.runAgent(l.c1, l.createToken(l.c1), "enroll"))
		l.check(l.runAgent(l.c2, l.createToken(l.c2), "enroll"))
		l.systemctl(l.qnetd, "stop", host.Qnetd)
		l.expectEnrolled()
	})
	l.play("wins c2: " + decideSplit)
	l.rejoinNodes()
	l.systemctl(l.qnetd, "start", host.Qnetd)
	l.expectBothQuorate(func() {
		l.run(l.c1, "witness-agent", "cluster", "leave")
		if l.matchQuorumStatus(l.c1, threeVotes) {
			l.errorf("c1 has qnetd's vote while c2 has the witness's")
		}
		l.run(l.c2, "witness-agent", "cluster", "leave")
		l.play("RemoveCluster")
		l.await("qnetd's vote on c1", func() bool { return l.matchQuorumStatus(l.c1, threeVotes) })
		l.expectQuorumStatus(threeVotes)
	})
	l.expectCorosyncConfig(before)
}

func (l *clusterLab) refuseLMS() {
	before, token := l.readCorosyncConfig(l.c1), l.createToken(l.c1)
	lms := strings.Replace(before, "ffsplit", "lms", 1)
	l.writeFile(l.c1, corosyncConfig, lms)
	l.expectRefusal(l.runAgent(l.c1, token, "enroll"), "algorithm lms")
	if _, err := os.Stat(l.c1.Path(host.AgentConfig)); err == nil || l.readCorosyncConfig(l.c1) != lms {
		l.errorf("a refused enrollment has changed files")
	}
	l.writeFile(l.c1, corosyncConfig, before)
	l.check(l.runAgent(l.c1, token, "enroll"))
}

// createToken returns the last word of the output, which also has notes.
func (l *clusterLab) createToken(h *host.Host) string {
	words := strings.Fields(l.ctl("token", "create", "--host", h.Name, "--cluster", clusterName))
	return words[len(words)-1]
}

// runAgent runs a command of witness-agent. Unlike the other steps, it may be called concurrently.
func (l *clusterLab) runAgent(h *host.Host, input string, args ...string) error {
	ctx, cancel := context.WithTimeout(l.ctx, stepTimeout)
	defer cancel()
	_, err := h.Run(ctx, input, append([]string{"witness-agent"}, args...)...)
	return err
}

func (l *clusterLab) expectRefusal(err error, reason string) {
	if err == nil || !strings.Contains(err.Error(), reason) {
		l.fatalf("got %v, want a refusal with %q", err, reason)
	}
}

func (l *clusterLab) rejoinNodes() {
	l.repairNetwork()
	l.awaitWhole()
	l.awaitCluster("a ready cluster", (*witnessv1.Cluster).GetReady)
}

func (l *clusterLab) expectBothQuorate(steps func()) {
	l.expectQuorum(l.c1, func() { l.expectQuorum(l.c2, steps) })
}

const threeVotes = `Total votes: +3\nQuorum: +2 *\nFlags: +Quorate Qdevice`

// expectEnrolled fails unless corosync has a live quorum device on both nodes, which the witness then serves.
func (l *clusterLab) expectEnrolled() {
	l.expectQuorumStatus(`Quorum: +2 *\nFlags: +Quorate Qdevice(.*\n)+.* A,N?V,.*local`)
	l.awaitCluster("a ready cluster", (*witnessv1.Cluster).GetReady)
}

func (l *clusterLab) expectQuorumStatus(pattern string) {
	for _, h := range l.hosts {
		if !l.matchQuorumStatus(h, pattern) {
			l.fatalf("the status of %s does not match %q:\n%s", h.Name, pattern, l.run(h, "corosync-quorumtool", "-s"))
		}
	}
}

func (l *clusterLab) matchQuorumStatus(h *host.Host, pattern string) bool {
	return regexp.MustCompile(pattern).MatchString(l.run(h, "corosync-quorumtool", "-s"))
}

func (l *clusterLab) readCorosyncConfig(h *host.Host) string {
	raw, err := os.ReadFile(h.Path(corosyncConfig))
	l.check(err)
	return string(raw)
}

func (l *clusterLab) expectCorosyncConfig(want string) {
	for _, h := range l.hosts {
		if got := l.readCorosyncConfig(h); got != want {
			l.fatalf("corosync.conf on %s is\n%s\nwant\n%s", h.Name, got, want)
		}
	}
}
