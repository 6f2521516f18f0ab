//go:build linux

package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

// mode is who decides: the witness with one of its handover policies, or corosync-qnetd.
type mode = string

const (
	manual mode = "manual"
	auto   mode = "auto"
	stock  mode = "qnetd"
)

var (
	witnessModes = []mode{manual, auto}
	allModes     = []mode{manual, auto, stock}
)

// overlap is a row's rule for two nodes that hold the vote at once.
type overlap int

const (
	overlapNever     overlap = iota
	overlapWithStock         // qnetd must have two holders, which proves that the judge finds them
	overlapWithAuto          // the documented exception of handover auto
)

// row is one scenario. It begins with a whole cluster, which must be whole again once all faults are repaired.
type row struct {
	section    string // begins a table of the page
	name, text string
	modes      []mode
	setup      setup
	overlap    overlap
	// compared rows run comparedRuns times, and the witness may take at most comparedMargin longer than qnetd.
	compared bool
	steps    string            // a script; see actions.go
	run      func(*clusterLab) // for a row whose steps pass data to each other
}

// selectRows returns the rows that match a comma-separated list of names, in which * is a wildcard.
func selectRows(patterns string) ([]row, error) {
	wanted := map[string]bool{}
	for pattern := range strings.SplitSeq(patterns, ",") {
		found := false
		for _, r := range rows {
			if matches, _ := path.Match(pattern, r.name); matches { // a malformed pattern matches nothing
				found, wanted[r.name] = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("no row matches %q; see docs/reference/all-results.md#clusters", pattern)
		}
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !wanted[r.name] }), nil
}

const (
	randomRow = "random"

	repairAll    = "repair-network, repair-witness, repair-host c1, repair-host c2, await-whole"
	decideSplit  = "split, await-holder, await-refusal loser; "
	failHolder   = decideSplit + "await-echo; handover-to loser: "
	leaveOneNode = "power-off c1, await-vote c2; " // the tie breaker does not favor c2
)

func failEachNode(fault string) string {
	fail := func(node string) string {
		return fmt.Sprintf("%s %s, wait 10s, repair-witness, await-rejoin %[2]s, wait 5s, ", fault, node)
	}
	return "c2-survives: find-leader, " + fail("follower1") + fail("follower2") + "find-leader, " + fail("leader")
}

func interruptWitness(fault string) string {
	return leaveOneNode + "manual-keeps-quorum c2: " + fault + ", repair-witness, wait 10s, await-vote c2"
}

func thawOutdatedNode(node string) string {
	return decideSplit + "find-leader, freeze-node " + node + ", repair-network, await-whole, strand holder " + node +
		"; wins loser: split; keeps-quorum loser: repair-witness, no-vote holder"
}

func repeatOnSurvivor(fault string) string {
	return "c2-survives: " + strings.Repeat(fault+", wait 2s 4s, ", 5) + "wait 10s"
}

// changeTimeout stops the loser's qdevice first, or handover auto would move the vote during the restart.
// In the end both nodes get the timeout, because only then is the cluster ready.
func changeTimeout(timeout string) string {
	return decideSplit + "stop loser qdevice, stop holder qdevice corosync, set-timeout holder " + timeout +
		", start holder corosync qdevice, await-vote holder, start loser qdevice; handover-to loser: freeze holder agent; " +
		"set-timeout c1 " + timeout + ", set-timeout c2 " + timeout + ", power-off c1, power-off c2"
}

// rows is the matrix. A wait of 10 s is more than twice the lease.
var rows = []row{{
	section: "A whole cluster splits", name: "partition", modes: allModes, compared: true,
	text:  "The nodes lose each other. Node 1 keeps quorum.",
	steps: "wins-in-time c1: split",
}, {
	name: "node-lost", modes: allModes, compared: true, steps: "wins-in-time c2: power-off c1",
	text: "Node 1 loses power. Node 2 keeps quorum.",
}, {
	name: "node-cut", modes: allModes, compared: true, steps: "wins-in-time c2: isolate c1",
	text: "Node 1 is cut off from everything. Node 2 keeps quorum.",
}, {
	name: "node-stopped", modes: allModes, steps: "wins c2: stop c1 qdevice corosync",
	text: "Node 1 stops qdevice and corosync cleanly. Node 2 keeps quorum.",
}, {
	name: "node-paused", modes: witnessModes,
	text:  "Node 1 is paused, and resumes in a split after node 2 got the vote. Node 2 keeps it.",
	steps: "wins c2: pause c1; split, thaw c1; keeps-quorum c2: no-vote c1",
}, {
	name: "one-way", modes: witnessModes, steps: "outage: drop-to-partner c1, await-holder, no-vote loser",
	text: "Packets from node 1 to node 2 are dropped. One node gets the vote.",
}, {
	name: "flapping", modes: witnessModes,
	text:  "The link between the nodes fails six times, for 3 to 9 s, with up to 4 s in between.",
	steps: "outage: " + strings.Repeat("split, wait 3s 9s, repair-network, wait 0s 4s, ", 6),
}, {
	name: "boot-apart", modes: witnessModes,
	text:  "Both nodes lose power and boot in a split, node 2 first. It gets the vote and keeps it.",
	steps: "power-off c1, power-off c2, split, power-on c2, await-vote c2; keeps-quorum c2: power-on c1, no-vote c1",
}, {
	// In the late rows, a vote changes after the split, but before corosync has formed the new rings. corosync queues
	// such a change, and applies it again after the vote for the new ring.
	name: "late-vote", modes: allModes, overlap: overlapWithStock,
	text:  "The whole witness is down, and returns just after the nodes have lost each other.",
	steps: "kill-witness, wait 10s, split, repair-witness, await-holder, wait 10s",
}, {
	name: "late-refusal", modes: witnessModes,
	text:  "Node 1 loses power. Before corosync notices, node 2's agent stops and starts. Node 2 keeps quorum.",
	steps: "keeps-quorum c2: power-off c1, wait 1s, stop c2 agent, start c2 agent, await-vote c2, wait 10s",
}, {
	name: "late-stall", modes: witnessModes,
	text:  "The same, but node 2's qdevice freezes for 3.5 s. It gets the vote, but may lose quorum for a moment.",
	steps: "outage: power-off c1, freeze c2 qdevice, wait 3.5s, thaw c2, await-vote c2, wait 10s",
}, {
	name: "brief-rejoin", modes: witnessModes,
	text: "Node 2 has the vote. The nodes rejoin and split again at once, three times.",
	steps: strings.Repeat(`repair-network, await-whole, isolate c1, await-vote c2, await-refusal c1, repair-network,
		await-ring c2, isolate c1, split, reconnect c1, await-holder, await-refusal loser;`, 3), // isolate is faster
}, {
	name: "tie-highest", modes: allModes, setup: setup{tieBreaker: "highest"}, steps: "wins c2: split",
	text: "A split with `tie_breaker: highest`. Node 2 keeps quorum.",
}, {
	name: "tie-node", modes: allModes, setup: setup{tieBreaker: "2"}, steps: "wins c2: split",
	text: "A split with `tie_breaker: 2`. Node 2 keeps quorum.",
}, {
	name: "heuristics", modes: allModes, setup: setup{heuristics: true},
	text:  "A split in which node 1 fails its heuristics. Node 2 keeps quorum.",
	steps: "fail-heuristics c1; wins c2: split",
}, {
	name: "heuristics-both", modes: allModes, setup: setup{heuristics: true},
	text:  "A split in which both fail their heuristics. Node 1 keeps quorum.",
	steps: "fail-heuristics c1, fail-heuristics c2; wins c1: split",
}, {
	section: "The holder fails", name: "holder-cut", modes: allModes, overlap: overlapWithStock,
	text:  "In a split, the holder is cut off from the witness.",
	steps: failHolder + "isolate holder",
}, {
	name: "holder-cut-restart", modes: allModes, overlap: overlapWithStock,
	text:  "The same, and the whole witness restarts.",
	steps: failHolder + "isolate holder, kill-witness, repair-witness",
}, {
	name: "holder-qdevice-killed", modes: allModes, overlap: overlapWithStock,
	text:  "In a split, the holder's qdevice is killed.",
	steps: failHolder + "kill holder qdevice",
}, {
	name: "holder-qdevice-stopped", modes: witnessModes, steps: failHolder + "stop holder qdevice",
	text: "In a split, the holder's qdevice is stopped cleanly.",
}, {
	name: "holder-qdevice-thawed", modes: witnessModes, overlap: overlapWithAuto,
	text:  "In a split, the holder is cut off and its qdevice is frozen, then thawed. `auto` may have two holders.",
	steps: failHolder + "freeze holder qdevice, isolate holder; thaw holder, wait 10s",
}, {
	name: "holder-agent-thawed", modes: witnessModes,
	text:  "In a split, the holder is cut off and its agent is frozen, then thawed.",
	steps: failHolder + "freeze holder agent, isolate holder; thaw holder, wait 10s",
}, {
	name: "holder-one-way", modes: witnessModes, steps: failHolder + "drop-answers holder",
	text: "In a split, packets from the witness to the holder are dropped.",
}, {
	name: "holder-unhealthy", modes: witnessModes, setup: setup{heuristics: true},
	text:  "In a split, the holder's heuristics begin to fail.",
	steps: failHolder + "fail-heuristics holder",
}, {
	name: "holder-lost", modes: allModes, steps: leaveOneNode + "handover-to c1: power-off c2, power-on c1",
	text: "The last node loses power, and the other one boots.",
}, {
	name: "holder-reboots", modes: allModes,
	text:  "The last node loses power and boots at once. It gets the vote again.",
	steps: leaveOneNode + "outage: power-off c2, power-on c2, await-vote c2",
}, {
	section: "The witness fails", name: "witness-node-killed", modes: witnessModes,
	text:  "One cluster node is left. Each witness node is killed for 10 s, the leader last. Quorum and resource stay.",
	steps: failEachNode("kill-node"),
}, {
	name: "witness-node-frozen", modes: witnessModes, steps: failEachNode("freeze-node"),
	text: "The same, but each is frozen.",
}, {
	name: "witness-node-cut", modes: witnessModes, steps: failEachNode("isolate"),
	text: "The same, but each is cut off.",
}, {
	name: "witness-lost", modes: []mode{manual},
	text:  "One cluster node is left. The whole witness is down for 60 s. Quorum and resource stay.",
	steps: "c2-survives: kill-witness, wait 60s, repair-witness, wait 10s",
}, {
	name: "witness-restarted", modes: allModes, steps: interruptWitness("kill-witness"),
	text: "One cluster node is left. The whole witness is killed and starts at once. `manual` keeps quorum.",
}, {
	name: "election-slow", modes: witnessModes,
	text:  "One cluster node is left. No leader can be elected for 3 s, over an echo interval. `manual` keeps quorum.",
	steps: interruptWitness("find-leader, isolate follower1, isolate leader, wait 3s"),
}, {
	name: "election-stuck", modes: witnessModes,
	text:  "The same for 10 s, over a lease.",
	steps: interruptWitness("find-leader, isolate follower1, isolate leader, wait 10s"),
}, {
	name: "witness-then-node", modes: allModes,
	text:  "The whole witness is down, which costs no quorum. Then node 1 is lost. Node 2 must wait for the witness.",
	steps: "keeps-quorum c2: kill-witness, wait 10s; power-off c1, await-refusal c2, repair-witness, await-vote c2",
}, {
	name: "node-and-leader", modes: witnessModes, steps: "wins c2: isolate leader, power-off c1",
	text: "Node 1 and the leader are lost together. Node 2 keeps quorum.",
}, {
	name: "leader-after-nack", modes: witnessModes, setup: setup{lines: true},
	text:  "In a split over slow links, the leader is killed between the loser's NACK and the commit.",
	steps: "wins c1: split, delay-links 200ms, await-nack c2, kill-node leader, no-vote-yet c1, delay-links 0s",
}, {
	name: "leader-after-commit", modes: witnessModes, setup: setup{lines: true},
	text:  "The same between the commit and the winner's ACK.",
	steps: "wins c1: split, delay-links 200ms, await-commit, kill-node leader, no-vote-yet c1, delay-links 0s",
}, {
	name: "leader-thawed", modes: witnessModes, steps: thawOutdatedNode("leader"),
	text: "The leader freezes while one node is holder. It thaws when the other is, and the first reaches only it.",
}, {
	name: "follower-thawed", modes: witnessModes, steps: thawOutdatedNode("follower1"),
	text: "The same with a follower.",
}, {
	name: "no-raft-quorum", modes: witnessModes,
	text:  "The cluster splits as both followers are killed. No node gets the vote until they are back.",
	steps: "kill-node follower1, kill-node follower2, split, no-vote c1, await-refusal c2, repair-witness, await-holder",
}, {
	section: "The agent fails", name: "agent-restarted", modes: witnessModes,
	text:  "The last node's agent is restarted five times. The connection, quorum and the resource stay.",
	steps: repeatOnSurvivor("restart c2 agent"),
}, {
	name: "agent-killed", modes: witnessModes, steps: repeatOnSurvivor("kill c2 agent"),
	text: "The same, but it is killed.",
}, {
	name: "agent-without-witness", modes: []mode{manual}, steps: repeatOnSurvivor("kill-witness, kill c2 agent"),
	text: "The same while the whole witness is down.",
}, {
	name: "agent-stopped", modes: witnessModes,
	text:  "The last node's agent is stopped and then started, which closes the connection. Quorum returns.",
	steps: leaveOneNode + "outage: stop c2 agent, start c2 agent, wait 10s, await-vote c2",
}, {
	name: "qdevice-restarted", modes: witnessModes,
	text:  "The last node's qdevice is restarted. Quorum returns.",
	steps: leaveOneNode + "outage: stop c2 qdevice, start c2 qdevice, wait 10s, await-vote c2",
}, {
	name: "malformed", modes: witnessModes,
	text:  "The last node's agent gets 300 connections with malformed messages. qdevice's connection and quorum stay.",
	steps: leaveOneNode + "keeps-connection c2: " + strings.Repeat("send-malformed c2, ", 300) + "wait 10s",
}, {
	section: "Administration", name: "force", modes: []mode{manual},
	text: "Forcing is refused until the holder is off. It boots in a split and gets no vote.",
	steps: decideSplit + `refused still running: ForceCluster holder; power-off holder, no-vote loser,
		ForceCluster holder, await-vote loser; keeps-quorum loser: power-on holder, no-vote holder`,
}, {
	name: "ring-lost", modes: witnessModes,
	text:  "The last node boots without corosync's ring number. It gets no vote until that is forced.",
	steps: leaveOneNode + "power-off c2, lose-ring-number c2, power-on c2, no-vote c2, ForceCluster c1, await-vote c2",
}, {
	name: "clone", modes: witnessModes,
	text:  "A copy of the last node boots, with its certificate and node id. The original keeps the vote.",
	steps: "power-off c2, await-vote c1, clone-c1; keeps-quorum c1: power-on clone, no-vote clone, power-off clone",
}, {
	name: "timeout-raised", modes: witnessModes, steps: changeTimeout("5s"),
	text: "In a split, the holder restarts with a timeout of 5 s instead of 3 s. Then its agent freezes.",
}, {
	name: "timeout-lowered", modes: witnessModes, setup: setup{timeout: 5 * time.Second},
	text:  "The same from 5 s to 3 s.",
	steps: changeTimeout("3s"),
}, {
	name: "restore", modes: witnessModes,
	text: "A backup that names the wrong holder is restored while the true one is cut off. The wrong one gets no vote.",
	steps: decideSplit + `snapshot, repair-network, await-whole, isolate holder, await-vote loser, kill-witness, split,
		isolate loser, reconnect holder, restore, no-vote holder, reconnect loser, await-restored-holder loser`,
}, {
	section: "Enrollment", name: "enroll", modes: []mode{manual}, setup: setup{unenrolled: true},
	text: "A `two_node` cluster enrolls one node after the other, and later leaves while the witness is down. " +
		"Neither costs quorum. In between, a split is decided, and the lone holder may not leave.",
	run: (*clusterLab).enrollInTurn,
}, {
	name: "enroll-together", modes: []mode{manual}, setup: setup{unenrolled: true}, run: (*clusterLab).enrollTogether,
	text: "Both nodes enroll at once, leave at once, and join again. Neither loses quorum.",
}, {
	name: "enroll-qnetd", modes: []mode{stock}, setup: setup{unenrolled: true, heuristics: true, tieBreaker: "highest"},
	text: "A cluster moves from qnetd to the witness and back, without a loss of quorum. Its tie breaker still decides.",
	run:  (*clusterLab).enrollFromQnetd,
}, {
	name: "enroll-lms", modes: []mode{stock}, setup: setup{unenrolled: true}, run: (*clusterLab).refuseLMS,
	text: "Enrollment refuses the algorithm `lms`, changes nothing, and leaves the token valid.",
}, {
	section: "PostgreSQL under Pacemaker", name: "postgres", modes: witnessModes, run: (*clusterLab).failOverPostgres,
	text: "A group of Filesystem, pgsql and IPaddr2 runs on a shared directory, under a writer. Its node loses power " +
		"as the leader is killed. No acknowledged row is lost. The directory keeps its page cache.",
}, {
	section: "Random faults", name: randomRow, modes: witnessModes,
	text: "The nodes lose each other in a random way. Four random faults, repairs or cluster commands follow, up " +
		"to 8 s apart. Only `manual` has frozen qdevices and paused hosts, and only `auto` changes its policy.",
	run: func(l *clusterLab) { l.play(drawScript(l.random, l.mode)) },
}, {
	// A slow machine cannot fail the short rows. They wait for no device timeout, so it can be long.
	section: "The short run of CI", name: "short", modes: witnessModes, setup: setup{timeout: time.Minute},
	text: "With a timeout of 60 s: a split, then the leader and the holder's agent are killed. The holder keeps quorum.",
	steps: decideSplit + `keeps-connection holder: find-leader, kill-node leader, kill holder agent, repair-network,
		await-whole`,
}, {
	name: "short-judge", modes: []mode{stock}, setup: setup{timeout: time.Minute}, overlap: overlapWithStock,
	text:  "With that timeout: a split, then the holder's qdevice is killed and restarted. The judge finds two holders.",
	steps: decideSplit + "kill holder qdevice, await-vote loser, wait 1s, start holder qdevice",
}}
