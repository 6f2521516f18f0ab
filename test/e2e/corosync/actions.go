//go:build linux

package main

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
	"github.com/witnessd/witnessd/test/lab"
)

// A script is a list of steps, each of which is an action's name and its arguments, separated by commas. A step that
// ends in a colon is a scope, and applies to the steps up to the next semicolon:
//
//	wins c2: pause c1; split, thaw c1; keeps-quorum c2: no-vote c1
//
// Hosts are c1, c2 and clone, and after await-holder also holder and loser. Witness nodes are leader, follower1 and
// follower2, as of the start or the last find-leader.
type (
	action func(l *clusterLab, args []string)
	scope  func(l *clusterLab, args []string, steps func())
)

var actions = map[string]action{
	// Faults and repairs.
	"power-off": onHost((*clusterLab).powerOff), "power-on": onHost((*clusterLab).powerOn),
	"pause": onHost((*clusterLab).pauseHost), "thaw": onHost((*clusterLab).thawHost),
	"repair-host": onHost((*clusterLab).repairHost),
	"stop":        onUnits("stop"), "start": onUnits("start"), "restart": onUnits("restart"),
	"kill": onUnits("kill", "--signal=SIGKILL"), "freeze": onUnits("kill", "--signal=SIGSTOP"),
	"split": onLab((*clusterLab).splitCluster), "repair-network": onLab((*clusterLab).repairNetwork),
	"cut-from-witness": onHost((*clusterLab).cutFromWitness), "drop-answers": onHost((*clusterLab).dropAnswers),
	"kill-node": onNode((*lab.Node).Kill), "freeze-node": onNode((*lab.Node).Freeze),
	"kill-witness": onLab((*clusterLab).killWitness), "repair-witness": onLab((*clusterLab).repairWitness),
	"clone-c1": onLab((*clusterLab).cloneFirstHost), "send-malformed": onHost((*clusterLab).sendMalformed),

	"isolate":         func(l *clusterLab, a []string) { l.isolateMachine(l.findMachine(a[0])) },
	"reconnect":       func(l *clusterLab, a []string) { l.reconnectMachine(l.findMachine(a[0])) },
	"drop-to-partner": onHost(func(l *clusterLab, h *host.Host) { l.cutToward(h.Machine, l.partnerOf(h).Machine) }),
	"fail-heuristics": onHost(func(l *clusterLab, h *host.Host) { l.run(h, "touch", unhealthyFile) }),
	"lose-ring-number": onHost(func(l *clusterLab, h *host.Host) {
		l.check(os.Remove(h.Path("/var/lib/corosync/ringid_" + h.Name[1:])))
	}),
	"strand": (*clusterLab).strandWithNode,
	"delay-links": func(l *clusterLab, a []string) {
		line := lab.Line{Delay: l.parseDuration(a[0])}
		l.check(errors.Join(l.c1.SetLine(line), l.c2.SetLine(line)))
	},

	// An operator's commands. Those for clusters are named after their RPCs.
	"AddClusterNode": onLab(func(l *clusterLab) { l.ctl("cluster", "add", clusterName, "c1", "c2") }),
	"SetCluster":     func(l *clusterLab, a []string) { l.ctl("cluster", "set", clusterName, "--handover", a[0]) },
	"ForceCluster": onHost(func(l *clusterLab,
		h *host.Host) {
		l.ctl("cluster", "force", clusterName, "--host-off", h.Name)
	}),
	"RemoveCluster": onLab(func(l *clusterLab) { l.ctl("cluster", "remove", clusterName) }),
	"snapshot":      onLab(func(l *clusterLab) { l.ctl("snapshot", filepath.Join(l.fleet.Dir(), "backup")) }),
	"restore":       onLab((*clusterLab).restoreWitness),
	"set-timeout": func(l *clusterLab, a []string) {
		l.setup.timeout = l.parseDuration(a[1])
		l.writeCorosyncConfig(l.findHost(a[0]))
	},

	// Waits and checks.
	"await-whole": onLab((*clusterLab).awaitWhole), "await-refusal": onHost((*clusterLab).awaitRefusal),
	"await-rejoin": (*clusterLab).awaitRejoin, "await-nack": onHost((*clusterLab).awaitNewNack),
	"no-vote":               onHost((*clusterLab).expectNoVote),
	"await-restored-holder": onHost((*clusterLab).awaitRestoredHolder),

	"find-leader": onLab((*clusterLab).nameNodes),
	"await-vote":  onHost(func(l *clusterLab, h *host.Host) { l.awaitHolder(h) }),
	"await-holder": onLab(func(l *clusterLab) {
		l.namedHosts["holder"] = l.awaitAnyHolder()
		l.namedHosts["loser"] = l.partnerOf(l.findHost("holder"))
	}),
	"await-ring": onHost(func(l *clusterLab, h *host.Host) {
		l.awaitEvery(10*time.Millisecond, "a ring of both", func() bool { return readState(h).Members == 2 })
	}),
	"await-commit": onLab(func(l *clusterLab) {
		l.awaitCluster("the commit", func(c *witnessv1.Cluster) bool { return c.GetHolder() != "" })
	}),
	"await-echo": onLab(func(l *clusterLab) {
		if l.mode == stock {
			l.observe(stockEchoInterval) // qnetd's timeout runs from the last message, which is usually an echo
		}
	}),
	"no-vote-yet": onHost(func(l *clusterLab, h *host.Host) {
		if host.Holds(readState(h)) {
			l.addFinding(check.Inconclusive, "the lab was too slow: %s has the vote already", h.Name)
		}
	}),
	"wait": func(l *clusterLab, a []string) { // for a time, or for a random time between two
		low, high := l.parseDuration(a[0]), l.parseDuration(a[len(a)-1])
		l.observe(low + time.Duration(l.random.Float64()*float64(high-low)))
	},
}

var scopes = map[string]scope{
	"wins":             forHost((*clusterLab).expectWinner),
	"wins-in-time":     forHost((*clusterLab).timeDecision),
	"handover-to":      forHost((*clusterLab).expectHandover),
	"keeps-quorum":     forHost((*clusterLab).expectQuorum),
	"keeps-connection": forHost((*clusterLab).expectConnection),
	"c2-survives":      func(l *clusterLab, _ []string, steps func()) { l.expectSurvivor(steps) },
	"outage":           func(l *clusterLab, _ []string, steps func()) { l.measureOutage(steps) },
	"manual-keeps-quorum": forHost(func(l *clusterLab, h *host.Host, steps func()) {
		if l.mode == manual {
			l.expectQuorum(h, steps)
		} else {
			l.measureOutage(steps)
		}
	}),
	"refused": func(l *clusterLab, words []string, steps func()) {
		l.judgeCommands(func(err error) { l.expectRefusal(err, strings.Join(words, " ")) }, steps)
	},
	"may-fail": func(l *clusterLab, _ []string, steps func()) {
		l.judgeCommands(func(err error) { l.logf("error: %v", err) }, steps)
	},
}

func onLab(do func(*clusterLab)) action { return func(l *clusterLab, _ []string) { do(l) } }

func onHost(do func(*clusterLab, *host.Host)) action {
	return func(l *clusterLab, args []string) { do(l, l.findHost(args[0])) }
}

func onNode(do func(*lab.Node)) action {
	return func(l *clusterLab, args []string) { do(l.namedNodes[args[0]]) }
}

// onUnits runs systemctl on a host and its units. Of those that are killed, only the agent restarts by itself.
func onUnits(verb ...string) action {
	return func(l *clusterLab, args []string) {
		units := strings.NewReplacer("agent", host.Agent, "qdevice", host.Qdevice).Replace(strings.Join(args[1:], " "))
		l.systemctl(l.findHost(args[0]), slices.Concat(verb, strings.Fields(units))...)
	}
}

func forHost(do func(*clusterLab, *host.Host, func())) scope {
	return func(l *clusterLab, args []string, steps func()) { do(l, l.findHost(args[0]), steps) }
}

// play runs a script.
func (l *clusterLab) play(script string) {
	for part := range strings.SplitSeq(script, ";") {
		if head, steps, scoped := strings.Cut(part, ":"); scoped {
			words := strings.Fields(head)
			scopes[words[0]](l, words[1:], func() { l.play(steps) })
			continue
		}
		for step := range strings.SplitSeq(part, ",") {
			if words := strings.Fields(step); len(words) > 0 {
				l.logf("%v", words)
				actions[words[0]](l, words[1:])
			}
		}
	}
}

// drawScript returns the steps of a random run. Each choice begins with the steps that establish its precondition.
func drawScript(random *rand.Rand, m mode) string {
	const command = "repair-witness, find-leader; may-fail: "
	choices := []string{
		"split", "power-off HOST", "isolate HOST", "drop-to-partner HOST", "cut-from-witness HOST", "drop-answers HOST",
		"kill HOST agent", "kill HOST qdevice", "freeze HOST agent", "stop HOST agent", "restart HOST agent", "FAIL NODE",
		"repair-witness, find-leader, FAIL leader", "kill-witness, repair-witness", "repair-host HOST", "repair-network",
		"power-off HOST, wait 0s 15s, " + command + "ForceCluster HOST", command + "AddClusterNode",
		repairAll + "; refused --force: RemoveCluster",
	}
	if m == manual { // a frozen qdevice is the documented exception of handover auto
		choices = append(choices, "pause HOST", "freeze HOST qdevice")
	} else {
		choices = append(choices, command+"SetCluster manual", command+"SetCluster manual, wait 0s 8s, SetCluster auto")
	}
	fill := func(steps string) string {
		return strings.NewReplacer("HOST", pick(random, "c1", "c2"), "NODE", pick(random, "leader", "follower1", "follower2"),
			"FAIL", pick(random, "kill-node", "freeze-node", "isolate")).Replace(steps)
	}
	first := pick(random, "split", "split", "split", "power-off HOST", "isolate HOST", "drop-to-partner HOST")
	script := []string{fill(first)}
	for range 4 {
		script = append(script, fill("wait 0s 8s, power-on HOST, "+pick(random, choices...)))
	}
	return strings.Join(script, "; ") + "; wait 0s " + handoverWait.String()
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }
