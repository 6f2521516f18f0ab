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
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/timeline"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/check"
)

// A script is a list of steps, each of which is an action's name and its arguments, separated by commas. A step that
// ends in a colon is a scope, and applies to the steps up to the next semicolon:
//
//	wins c2: pause c1; split, thaw c1; keeps-quorum c2: no-vote c1
//
// Hosts are c1, c2 and clone, and after await-holder also holder and loser. Witness nodes are leader, follower1 and
// follower2, as of the start or the last find-leader.
type (
	action func(l *lab, args []string)
	scope  func(l *lab, args []string, steps func())
)

var actions = map[string]action{
	// Faults and repairs.
	"power-off": onHost((*lab).powerOff), "power-on": onHost((*lab).powerOn),
	"pause": onHost((*lab).pauseHost), "thaw": onHost((*lab).thawHost), "repair-host": onHost((*lab).repairHost),
	"stop": onUnits("stop"), "start": onUnits("start"), "restart": onUnits("restart"),
	"kill": onUnits("kill", "--signal=SIGKILL"), "freeze": onUnits("kill", "--signal=SIGSTOP"),
	"split": onLab((*lab).splitCluster), "repair-network": onLab((*lab).repairNetwork),
	"cut-from-witness": onHost((*lab).cutFromWitness), "drop-answers": onHost((*lab).dropAnswers),
	"kill-node": onNode((*fleet.Node).Kill), "freeze-node": onNode((*fleet.Node).Freeze),
	"kill-witness": onLab((*lab).killWitness), "repair-witness": onLab((*lab).repairWitness),
	"clone-c1": onLab((*lab).cloneFirstHost), "send-malformed": onHost((*lab).sendMalformed),

	"isolate":         func(l *lab, a []string) { l.isolateMachine(l.findMachine(a[0])) },
	"reconnect":       func(l *lab, a []string) { l.reconnectMachine(l.findMachine(a[0])) },
	"drop-to-partner": onHost(func(l *lab, h *host.Host) { l.cutToward(h.Machine, l.partnerOf(h).Machine) }),
	"fail-heuristics": onHost(func(l *lab, h *host.Host) { l.run(h, "touch", unhealthyFile) }),
	"lose-ring-number": onHost(func(l *lab, h *host.Host) {
		l.check(os.Remove(h.Path("/var/lib/corosync/ringid_" + h.Name[1:])))
	}),
	"strand": (*lab).strandWithNode,
	"delay-links": func(l *lab, a []string) {
		line := fleet.Line{Delay: l.parseDuration(a[0])}
		l.check(errors.Join(l.c1.SetLine(line), l.c2.SetLine(line)))
	},

	// An operator's commands. Those for clusters are named after their RPCs.
	"AddClusterNode": onLab(func(l *lab) { l.ctl("cluster", "add", clusterName, "c1", "c2") }),
	"SetCluster":     func(l *lab, a []string) { l.ctl("cluster", "set", clusterName, "--handover", a[0]) },
	"ForceCluster":   onHost(func(l *lab, h *host.Host) { l.ctl("cluster", "force", clusterName, "--host-off", h.Name) }),
	"RemoveCluster":  onLab(func(l *lab) { l.ctl("cluster", "remove", clusterName) }),
	"snapshot":       onLab(func(l *lab) { l.ctl("snapshot", filepath.Join(l.fleet.Dir(), "backup")) }),
	"restore":        onLab((*lab).restoreWitness),
	"set-timeout": func(l *lab, a []string) {
		l.setup.timeout = l.parseDuration(a[1])
		l.writeCorosyncConfig(l.findHost(a[0]))
	},

	// Waits and checks.
	"await-whole": onLab((*lab).awaitWhole), "await-refusal": onHost((*lab).awaitRefusal),
	"await-rejoin": (*lab).awaitRejoin, "await-nack": onHost((*lab).awaitNewNack), "no-vote": onHost((*lab).expectNoVote),
	"await-restored-holder": onHost((*lab).awaitRestoredHolder),

	"find-leader": onLab((*lab).nameNodes),
	"await-vote":  onHost(func(l *lab, h *host.Host) { l.awaitHolder(h) }),
	"await-holder": onLab(func(l *lab) {
		l.namedHosts["holder"] = l.awaitAnyHolder()
		l.namedHosts["loser"] = l.partnerOf(l.findHost("holder"))
	}),
	"await-ring": onHost(func(l *lab, h *host.Host) {
		l.awaitEvery(10*time.Millisecond, "a ring of both", func() bool { return readState(h).Members == 2 })
	}),
	"await-commit": onLab(func(l *lab) {
		l.awaitCluster("the commit", func(c *witnessv1.Cluster) bool { return c.GetHolder() != "" })
	}),
	"await-echo": onLab(func(l *lab) {
		if l.mode == stock {
			l.observe(stockEchoInterval) // qnetd's timeout runs from the last message, which is usually an echo
		}
	}),
	"no-vote-yet": onHost(func(l *lab, h *host.Host) {
		if timeline.Holds(readState(h)) {
			l.addFinding(check.Inconclusive, "the lab was too slow: %s has the vote already", h.Name)
		}
	}),
	"wait": func(l *lab, a []string) { // for a time, or for a random time between two
		low, high := l.parseDuration(a[0]), l.parseDuration(a[len(a)-1])
		l.observe(low + time.Duration(l.random.Float64()*float64(high-low)))
	},
}

var scopes = map[string]scope{
	"wins":             forHost((*lab).expectWinner),
	"wins-in-time":     forHost((*lab).timeDecision),
	"handover-to":      forHost((*lab).expectHandover),
	"keeps-quorum":     forHost((*lab).expectQuorum),
	"keeps-connection": forHost((*lab).expectConnection),
	"c2-survives":      func(l *lab, _ []string, steps func()) { l.expectSurvivor(steps) },
	"outage":           func(l *lab, _ []string, steps func()) { l.measureOutage(steps) },
	"manual-keeps-quorum": forHost(func(l *lab, h *host.Host, steps func()) {
		if l.mode == manual {
			l.expectQuorum(h, steps)
		} else {
			l.measureOutage(steps)
		}
	}),
	"refused": func(l *lab, words []string, steps func()) {
		l.judgeCommands(func(err error) { l.expectRefusal(err, strings.Join(words, " ")) }, steps)
	},
	"may-fail": func(l *lab, _ []string, steps func()) {
		l.judgeCommands(func(err error) { l.logf("error: %v", err) }, steps)
	},
}

func onLab(do func(*lab)) action { return func(l *lab, _ []string) { do(l) } }

func onHost(do func(*lab, *host.Host)) action {
	return func(l *lab, args []string) { do(l, l.findHost(args[0])) }
}

func onNode(do func(*fleet.Node)) action {
	return func(l *lab, args []string) { do(l.namedNodes[args[0]]) }
}

// onUnits runs systemctl on a host and its units. Of those that are killed, only the agent restarts by itself.
func onUnits(verb ...string) action {
	return func(l *lab, args []string) {
		units := strings.NewReplacer("agent", host.Agent, "qdevice", host.Qdevice).Replace(strings.Join(args[1:], " "))
		l.systemctl(l.findHost(args[0]), slices.Concat(verb, strings.Fields(units))...)
	}
}

func forHost(do func(*lab, *host.Host, func())) scope {
	return func(l *lab, args []string, steps func()) { do(l, l.findHost(args[0]), steps) }
}

// play runs a script.
func (l *lab) play(script string) {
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
