package main

import (
	"errors"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/timeline"
	"github.com/witnessd/witnessd/test/fleet"
)

func listSurvivorRows() []row {
	return []row{{
		name: "witness-node-killed", modes: witnessModes, run: failEachNode((*lab).killNode),
		text: "One cluster node is left. Each witness node is killed for 10 s, the leader last. Quorum and resource stay.",
	}, {
		name: "witness-node-frozen", modes: witnessModes, run: failEachNode((*lab).freezeNode),
		text: "The same, but each is frozen.",
	}, {
		name: "witness-node-cut", modes: witnessModes, run: failEachNode((*lab).isolateNode),
		text: "The same, but each is cut off.",
	}, {
		name: "witness-lost", modes: []mode{manual},
		text: "One cluster node is left. The whole witness is down for 60 s. Quorum and resource stay.",
		run: func(l *lab) {
			l.expectSurvivor(func() {
				l.killWitness()
				l.observe(time.Minute)
				l.repairWitness()
				l.observe(leaseWait)
			})
		},
	}, {
		name: "witness-restarted", modes: allModes, run: interruptWitness((*lab).killWitness, 0),
		text: "One cluster node is left. The whole witness is killed and starts at once. `manual` keeps quorum.",
	}, {
		name: "election-slow", modes: witnessModes, run: interruptWitness((*lab).isolateMajority, 3*time.Second),
		text: "One cluster node is left. No leader can be elected for 3 s, over an echo interval. `manual` keeps quorum.",
	}, {
		name: "election-stuck", modes: witnessModes, run: interruptWitness((*lab).isolateMajority, leaseWait),
		text: "The same for 10 s, over a lease.",
	}, {
		name: "witness-then-node", modes: allModes,
		text: "The whole witness is down, which costs no quorum. Then node 1 is lost. Node 2 must wait for the witness.",
		run: func(l *lab) {
			l.expectQuorum(l.c2, func() {
				l.killWitness()
				l.observe(leaseWait)
			})
			l.powerOff(l.c1)
			l.awaitRefusal(l.c2)
			l.repairWitness()
			l.awaitHolder(l.c2)
		},
	}}
}

func (l *lab) listFollowers() []*fleet.Node {
	leader := l.findLeader()
	return slices.DeleteFunc(slices.Clone(l.nodes), func(n *fleet.Node) bool { return n == leader })
}

// isolateMajority cuts off the leader and a follower.
func (l *lab) isolateMajority() {
	for _, n := range []*fleet.Node{l.listFollowers()[0], l.findLeader()} {
		l.isolateNode(n)
	}
}

func failEachNode(fault func(*lab, *fleet.Node)) func(*lab) {
	return func(l *lab) {
		failNode := func(n *fleet.Node) {
			fault(l, n)
			l.observe(leaseWait)
			l.repairWitness()
			l.await(n.ID+" to rejoin", func() bool {
				status, err := n.Status(l.ctx)
				return err == nil && status.GetLeader() != ""
			})
			l.observe(leaseWait / 2)
		}
		l.expectSurvivor(func() {
			for _, n := range l.listFollowers() {
				failNode(n)
			}
			failNode(l.findLeader())
		})
	}
}

func interruptWitness(fault func(*lab), d time.Duration) func(*lab) {
	return func(l *lab) {
		l.leaveOneNode()
		steps := func() {
			fault(l)
			l.observe(d)
			l.repairWitness()
			l.observe(leaseWait)
			l.awaitHolder(l.c2)
		}
		if l.Mode == manual {
			l.expectQuorum(l.c2, steps)
		} else {
			l.measureOutage(steps)
		}
	}
}

func listElectionRows() []row {
	return []row{{
		name: "node-and-leader", modes: witnessModes,
		text: "Node 1 and the leader are lost together. Node 2 keeps quorum.",
		run: func(l *lab) {
			leader := l.findLeader()
			l.expectWinner(l.c2, func() {
				l.isolateNode(leader)
				l.powerOff(l.c1)
			})
		},
	}, {
		name: "leader-after-nack", modes: witnessModes, setup: setup{lines: true},
		text: "In a split over slow links, the leader is killed between the loser's NACK and the commit.",
		run: interruptDecision(func(l *lab) {
			for _, vote := range []string{"", "NACK"} { // the old ring's NACK ends first
				l.awaitEvery(20*time.Millisecond, "the NACK", func() bool {
					return timeline.LastVote(l.c2.Log(host.Qdevice)) == vote
				})
			}
		}),
	}, {
		name: "leader-after-commit", modes: witnessModes, setup: setup{lines: true},
		text: "The same between the commit and the winner's ACK.",
		run: interruptDecision(func(l *lab) {
			l.awaitCluster("the commit", func(c *witnessv1.Cluster) bool { return c.GetHolder() != "" })
		}),
	}, {
		name: "leader-thawed", modes: witnessModes, run: thawOutdatedNode((*lab).findLeader),
		text: "The leader freezes while one node is holder. It thaws when the other is, and the first reaches only it.",
	}, {
		name: "follower-thawed", modes: witnessModes,
		text: "The same with a follower.",
		run:  thawOutdatedNode(func(l *lab) *fleet.Node { return l.listFollowers()[0] }),
	}, {
		name: "no-raft-quorum", modes: witnessModes,
		text: "The cluster splits as both followers are killed. No node gets the vote until they are back.",
		run: func(l *lab) {
			for _, n := range l.listFollowers() {
				l.killNode(n)
			}
			l.splitCluster()
			l.expectNoVote(l.c1)
			l.awaitRefusal(l.c2)
			l.repairWitness()
			l.awaitAnyHolder()
		},
	}}
}

// interruptDecision kills the leader at a step of a decision. Delays on the cluster's links keep the steps apart.
func interruptDecision(awaitStep func(*lab)) func(*lab) {
	return func(l *lab) {
		setDelay := func(d time.Duration) {
			l.check(errors.Join(l.c1.SetLine(fleet.Line{Delay: d}), l.c2.SetLine(fleet.Line{Delay: d})))
		}
		leader := l.findLeader()
		l.expectWinner(l.c1, func() {
			l.splitCluster()
			setDelay(200 * time.Millisecond)
			awaitStep(l)
			l.killNode(leader)
			if timeline.Holds(readState(l.c1)) {
				l.fatalf("the lab killed the leader too late")
			}
			setDelay(0)
		})
	}
}

func thawOutdatedNode(choose func(*lab) *fleet.Node) func(*lab) {
	return func(l *lab) {
		first, second := l.awaitSplit()
		outdated := choose(l)
		l.freezeNode(outdated)
		l.repairNetwork()
		l.awaitWhole()
		for _, n := range l.nodes {
			if n != outdated {
				l.cutBetween(n.Machine(), first.Machine)
				l.cutBetween(n.Machine(), outdated.Machine())
			}
		}
		l.expectWinner(second, l.splitCluster)
		l.expectQuorum(second, func() {
			l.repairWitness()
			l.expectNoVote(first)
		})
	}
}
