package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The model checks its invariants throughout each of these scenarios.

// wantSurvivor waits until a node has the vote alone, and fails if it has ever lost quorum.
func (w *world) wantSurvivor(m *machine, limit time.Duration) {
	w.t.Helper()
	if w.await("the vote on "+m.String(), limit, m.countsAlone); m.quorumLosses > 0 {
		w.fail("%s lost quorum on the way", m)
	}
}

// wantRefused fails unless a node stays without the vote for a minute, for the given reason.
func (w *world) wantRefused(m *machine, reason pair.Reason) {
	w.t.Helper()
	if w.runUntil(time.Minute, m.countsAlone) {
		w.fail("%s got the vote", m)
	}
	if why := w.status().Nodes[m.id-1].Why; why == nil || why.Reason != reason {
		w.fail("%s has no vote because of %v, want %s", m, why, reason)
	}
}

// wantFacts checks the events since the cluster has formed.
func (w *world) wantFacts(want ...pair.FactKind) {
	w.t.Helper()
	if got := w.facts[slices.Index(w.facts, cluster.FactWhole)+1:]; !slices.Equal(got, want) {
		w.fail("events are %v, want %v", got, want)
	}
}

func TestWinnerOfSplit(t *testing.T) {
	prefer := func(a, b uint32) func(*world) {
		return func(w *world) { w.a.client.view.Preferred, w.b.client.view.Preferred = a, b }
	}
	for _, test := range []struct {
		name    string
		prepare func(*world)
		winner  pair.HostID
	}{
		{"the tie breaker selects a", prefer(1, 1), "a"},
		{"the tie breaker selects b", prefer(2, 2), "b"},
		{"the tie breakers differ", prefer(2, 1), "a"},
		{"the tie breaker names no node", prefer(7, 7), "a"},
		{"failed heuristics", func(w *world) { w.a.setHeuristics(vote.HeuristicsFail) }, "b"},
		{"passed heuristics", func(w *world) { w.b.setHeuristics(vote.HeuristicsPass) }, "b"},
		{"qdevice has stopped", func(w *world) { w.a.client.stop() }, "b"},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWhole(t, manual, 0)
			test.prepare(w)
			w.split(second, second)
			w.wantSurvivor(w.machines[w.record.Index(test.winner)], second+100*ms)
			w.checkLiveness()
			w.wantFacts(cluster.FactVoteMoved, cluster.FactWhole)
		})
	}
}

func TestLateNodeCompetesWithinItsLease(t *testing.T) {
	w := newWhole(t, manual, 0)
	w.split(3*second, 0)
	w.wantSurvivor(w.a, 3100*ms)

	w = newWhole(t, manual, 0)
	w.split(10*second, 0)
	w.wantSurvivor(w.b, 5400*ms)
}

func TestLostNodeAddsNoDelay(t *testing.T) {
	w := newWhole(t, manual, 0)
	w.a.crash()
	w.wantSurvivor(w.b, tokenDelay+100*ms)
}

func TestSurvivorOutlastsElection(t *testing.T) {
	forEachHandover(t, func(t *testing.T, handover cluster.Handover) {
		for delay := time.Duration(0); delay < 8*second; delay += 167 * ms {
			w := newWhole(t, handover, 0)
			w.a.crash()
			w.run(delay)
			w.elect(false)
			w.run(7 * second)
			w.wantSurvivor(w.b, 0)
		}
	})
}

func TestRestartedNodeDoesNotOutrankSurvivor(t *testing.T) {
	w := newWhole(t, manual, 0)
	w.linked = false
	w.a.restartCorosync()
	w.wantSurvivor(w.b, tokenDelay+100*ms)
}

func TestNodeLostDuringSplitDoesNotWin(t *testing.T) {
	for _, noticeDelay := range []time.Duration{3900 * ms, 7 * second} {
		w := newWhole(t, manual, 0)
		w.split(0, noticeDelay)
		w.run(1400 * ms)
		w.a.crash()
		w.await("the vote on b", 7*second, w.b.countsAlone)
		if noticeDelay < w.record.Timeout.Lease() {
			w.wantSurvivor(w.b, 0)
		}
	}
}

func TestManualHolderNeedsNoWitness(t *testing.T) {
	w := newSplit(t, manual, 0)
	w.loseQuorum(false)
	w.run(time.Minute)
	w.a.agent.restart()
	w.a.enterRing(vote.Ring{Node: 1, Number: w.a.ring.Number + 4}, false)
	w.run(time.Minute)
	w.regainQuorum()
	w.wantRefused(w.b, cluster.ReasonVoteHeld)
	w.wantSurvivor(w.a, 0)
	w.wantFacts(cluster.FactVoteMoved)
}

func TestHolderOutlastsRestartOfClient(t *testing.T) {
	forEachHandover(t, func(t *testing.T, handover cluster.Handover) {
		w := newSplit(t, handover, 0)
		w.a.client.kill()
		w.run(second)
		w.a.startClient()
		w.run(time.Minute)
		w.wantSurvivor(w.a, 0)
	})
}

func TestManualHandoverNeedsOperator(t *testing.T) {
	w := newSplit(t, manual, 0)
	w.a.crash()
	w.wantRefused(w.b, cluster.ReasonVoteHeld)
	w.force(w.a)
	w.await("the forced vote", 100*ms, w.b.countsAlone)
	w.a.boot()
	w.wantRefused(w.a, cluster.ReasonVoteHeld)
	w.checkLiveness()
	w.wantFacts(cluster.FactVoteMoved, cluster.FactNoVote, cluster.FactForced, cluster.FactWhole)
}

// The worst case of rule C5: the agent freezes just before its lease ends, and qdevice dies just before it would notice.
func TestAutoHandoverOutlastsFrozenAgent(t *testing.T) {
	for phase := time.Duration(0); phase < 20*second; phase += 800 * ms {
		w := newSplit(t, auto, uint64(phase))
		w.run(phase)
		w.a.cutOff()
		w.run(time.Duration(w.a.agent.voter.LeaseEnd-w.a.agent.now()) - 100*ms)
		w.a.agent.freeze()
		w.await("an unanswered echo", 3*second, func() bool { return w.a.client.conn.echoPending })
		w.run(w.a.timeout.EchoInterval() - 100*ms)
		w.a.client.kill()
		w.await("the vote on b", 7*second, w.b.countsAlone)
	}
}

func TestAutoHandoverAfterConfirmedNACK(t *testing.T) {
	w := newSplit(t, auto, 0)
	w.a.setHeuristics(vote.HeuristicsFail)
	w.await("the vote on b", 100*ms, w.b.countsAlone)
}

// The holder's report of an earlier ring reaches a new leader first.
func TestLateReportsDoNotUndoDecision(t *testing.T) {
	w := newWhole(t, manual, 0)
	late := w.status().Nodes
	w.split(0, 0)
	w.wantSurvivor(w.a, second)
	w.a.cutOff()
	w.loseQuorum(false)
	w.run(electionDelay)
	w.regainQuorum()
	for _, node := range late {
		w.leader.watch.HandleReport(w.record, node.Report)
	}
	w.decide(w.leader)
	w.wantRefused(w.b, cluster.ReasonVoteHeld)
}

// The holder rejoins and splits again. Only its report of the rejoin reaches the next leader.
func TestHolderWaitsUntilItsRingIsRecorded(t *testing.T) {
	w := newSplit(t, manual, 0)
	w.a.link.reports.delay, w.commitDelay = 3*second, longDelay
	w.rejoin()
	w.run(second)
	w.a.repair()
	w.split(0, 0)
	w.run(second)
	w.a.cutOff()
	w.loseQuorum(false)
	w.run(electionDelay)
	w.repairWitness()
	w.await("the vote on b", 10*second, w.b.countsAlone)
}

func TestNoLeaseWhileVoteMoves(t *testing.T) {
	w := newSplit(t, auto, 0)
	w.commitDelay = 3 * second
	w.a.cutOff()
	w.await("a proposal", 14*second, w.leader.watch.Pending)
	w.a.repair()
	w.run(2 * second)
	w.a.cutOff()
	w.await("the vote on b", 2*second, w.b.countsAlone)
}

func TestLateAnswerDoesNotExtendLease(t *testing.T) {
	w := newWhole(t, manual, 0)
	w.a.link.answers.delay = 3 * second
	w.run(10 * second)
	w.split(time.Minute, 0)
	w.wantSurvivor(w.b, 6*second)
}

// b released the vote in the split, and has had it since. Its report from that time arrives late.
func TestOldReleaseDoesNotCount(t *testing.T) {
	w := newSplit(t, auto, 0)
	late := w.b.heartbeats[len(w.b.heartbeats)-1]
	w.b.agent.restart()
	w.a.setHeuristics(vote.HeuristicsFail)
	w.await("the vote on b", 2*second, w.b.countsAlone)
	w.b.cutOff()
	w.run(100 * ms)
	late()
	w.a.setHeuristics(vote.HeuristicsPass)
	w.await("the vote on a", 14*second, w.a.countsAlone)
}

func TestPermanentVoteEndsWithRejoin(t *testing.T) {
	w := newSplit(t, manual, 0)
	w.a.link.answers.cut = true
	w.rejoin()
	w.run(second)
	w.a.cutOff()
	w.split(0, 0)
	w.await("the vote on b", 6*second, w.b.countsAlone)
}

func TestRestoreDoesNotGuessHolder(t *testing.T) {
	w := newSplit(t, manual, 0)
	w.a.client.stop()
	w.restore()
	w.wantRefused(w.b, cluster.ReasonUnverified)
}

func TestLostRingNumbers(t *testing.T) {
	w := newWhole(t, auto, 0)
	w.a.crash()
	w.b.reinstall()
	w.wantRefused(w.b, cluster.ReasonRingBehind)
	w.force(w.a)
	w.await("the forced vote", 100*ms, w.b.countsAlone)
}

func TestCloneOfHolder(t *testing.T) {
	forEachHandover(t, func(t *testing.T, handover cluster.Handover) {
		w := newSplit(t, handover, 0)
		w.a.clone()
		for range 20 { // some leaders get the clone's report first
			w.elect(false)
			w.run(15*second + w.drawDelay(second))
			if got := w.status().Nodes[0].Report.Incarnation; got != w.a.incarnation {
				w.fail("the leader takes incarnation %s for the holder, want %s", got, w.a.incarnation)
			}
		}
		w.wantSurvivor(w.a, 0)
	})
}

func TestRestoreKeepsPermanentVote(t *testing.T) {
	forEachHandover(t, func(t *testing.T, inBackup cluster.Handover) {
		w := newWhole(t, inBackup, 0)
		w.request(cluster.Set{Handover: new(manual)})
		w.a.crash()
		w.run(time.Minute)
		w.restore()
		w.run(time.Minute)
		w.linked = false
		w.a.boot()
		w.run(second)
		w.b.cutOff()
		w.wantRefused(w.a, cluster.ReasonVoteHeld)
		w.wantSurvivor(w.b, 0)
	})
}

func TestRestoreWithoutHolder(t *testing.T) {
	forEachHandover(t, func(t *testing.T, handover cluster.Handover) {
		w := newSplit(t, handover, 0)
		w.a.cutOff()
		w.restore()
		w.wantRefused(w.b, cluster.ReasonUnverified)
		w.wantFacts(cluster.FactVoteMoved, cluster.FactNoVote)
	})
}

func TestRestoreOfShorterTimeout(t *testing.T) {
	w := newSplit(t, auto, 0)
	w.a.setTimeout(20 * second)
	w.run(time.Minute)
	w.restore()
	w.commitDelay = 100 * ms
	w.await("a proposed holder", 6*second, func() bool { return w.leader.pending != nil && w.leader.pending.Host == "a" })
	w.a.cutOff()
	w.b.setHeuristics(vote.HeuristicsPass)
	w.await("the vote on b", 2*time.Minute, w.b.countsAlone)
}

func TestLeaseDoesNotOutlastLoweredTimeout(t *testing.T) {
	w := newWhole(t, manual, 0)
	w.b.setTimeout(20 * second)
	w.run(time.Minute)
	w.b.setTimeout(3 * second)
	w.disturbed = false // no report is late, so the restarts excuse nothing
	w.await("the lower timeout", second, func() bool { return w.record.Timeout == vote.DefaultTimeout })
	w.a.cutOff()
	w.elect(false)
	w.split(time.Minute, 0)
	w.await("the vote on b", 7*second, w.b.countsAlone)
}

func TestReleaseDoesNotMatchAfterRestore(t *testing.T) {
	w := newSplit(t, manual, 0)
	w.restore()
	w.run(2 * second)
	before := w.b.agent.voter.Release
	w.restore()
	if w.run(2 * second); w.b.agent.voter.Release == before {
		w.fail("two witnesses asked for the same release, %+v", before)
	}
}
