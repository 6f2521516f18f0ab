package cluster_test

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

var (
	depth     = flag.Int("depth", 2, "length of the fault sequences that are all tried")
	seeds     = flag.Uint64("seeds", need.Depth[uint64](40, 400), "number of random schedules in each test")
	firstSeed = flag.Uint64("seed", 0, "the first random schedule")
)

func forEachHandover(t *testing.T, test func(*testing.T, cluster.Handover)) {
	for _, handover := range []cluster.Handover{manual, auto} {
		t.Run(handover.String(), func(t *testing.T) { test(t, handover) })
	}
}

// pause lets a few messages pass, or a part of a lease, or several leases.
func (w *world) pause() {
	w.run(w.drawDelay([]time.Duration{30 * ms, second, 6 * second, 20 * second}[w.random.IntN(4)]))
}

// TestEverySequence tries every sequence of faults, with one choice of pauses each. The policy and whether the cluster
// is already split vary from one sequence to the next; the seeds 0 to 3 together cover every combination.
func TestEverySequence(t *testing.T) {
	need.Time(t)
	count := 1
	for range *depth {
		count *= len(allFaults)
	}
	for n := range count {
		start, variant := newWhole, n+n/len(allFaults)+int(*firstSeed)
		if variant/2%2 == 1 {
			start = newSplit
		}
		w := start(t, cluster.Handover(variant%2), *firstSeed+uint64(n))
		w.name = fmt.Sprint("sequence ", n)
		for range *depth {
			w.inject(allFaults[n%len(allFaults)])
			w.pause()
			n /= len(allFaults)
		}
		w.isolateHolder()
		w.checkLiveness()
	}
}

// TestEveryInterruption injects every fault between the messages of a decision: report, NACK, release, commit and ACK.
func TestEveryInterruption(t *testing.T) {
	need.Time(t)
	forEachHandover(t, func(t *testing.T, handover cluster.Handover) {
		for _, f := range allFaults {
			for delay, decided := time.Duration(0), false; !decided; delay += 3 * ms {
				w := newWhole(t, handover, *firstSeed)
				w.split(0, 0)
				decided = w.runUntil(delay, w.a.countsAlone)
				w.inject(f)
				w.run(14 * second)
				w.checkLiveness()
			}
		}
	})
}

// injectRandomly runs a schedule that draws from only a few of the faults, so that these meet often.
func (w *world) injectRandomly(faults []fault, steps int) {
	chosen := slices.Concat(ringFaults, repairs)
	for range 12 {
		chosen = append(chosen, faults[w.random.IntN(len(faults))])
	}
	for range steps {
		w.inject(chosen[w.random.IntN(len(chosen))])
		w.pause()
	}
}

func TestRandomFaults(t *testing.T) {
	mild := slices.Concat(networkFaults, machineFaults) // these keep the invariant of different rings in force
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		w := newWhole(t, cluster.Handover(seed%2), seed)
		w.injectRandomly([][]fault{allFaults, allFaults, mild}[seed%3], 30)
		w.checkLiveness()
	}
}

// TestRandomClones shows that a leased vote is on one machine at a time, even among copies of a host.
func TestRandomClones(t *testing.T) {
	faults := slices.Concat(networkFaults, machineFaults, processFaults)
	for seed := *firstSeed; seed < *firstSeed+*seeds/4; seed++ {
		w := newWhole(t, auto, seed)
		w.injectRandomly(faults, 4)
		clone := w.machines[seed%2].clone()
		w.injectRandomly(faults, 10)
		clone.cutOff()
		w.injectRandomly(faults, 4)
		w.checkLiveness()
	}
}

// TestSettledClusters examines the states in which random faults leave a cluster.
func TestSettledClusters(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		checkSettled(newWhole(t, cluster.Handover(seed%2), seed))
	}
}

// TestPredictionAfterRestore: a node that would regain quorum through an automatic handover is not called down.
func TestPredictionAfterRestore(t *testing.T) { checkSettled(newWhole(t, cluster.HandoverAuto, 19839)) }

func checkSettled(w *world) {
	w.injectRandomly(allFaults, 6)
	w.repairWitness()
	for _, m := range w.machines {
		if !m.link.reports.cut { // a link that half works never settles
			m.link = link{}
		}
	}
	w.run(w.settleDelay())
	w.checkQuiet()
	if ready := w.a.counts && w.b.counts && w.a.timeout == w.b.timeout; w.status().Ready != ready {
		w.fail("status is %+v, want ready: %t", w.status(), ready)
	}
	w.checkElectionIsFree()
	draw := func() bool { return w.random.IntN(3) == 0 }
	w.checkPrediction(pair.Lost{Hosts: map[pair.HostID]bool{"a": draw(), "b": draw()}, Leader: draw(), Witness: draw()})
}

func (w *world) checkElectionIsFree() {
	losses, holder := w.a.quorumLosses+w.b.quorumLosses, w.record.Holder
	w.elect(false)
	w.run(2 * w.record.Timeout.Lease())
	if w.a.quorumLosses+w.b.quorumLosses != losses || w.record.Holder != holder {
		w.fail("an election cost a node its quorum, or moved the vote")
	}
}

// checkPrediction causes a loss, and compares what happens with what was predicted.
func (w *world) checkPrediction(lost pair.Lost) pair.Prediction {
	p := w.leader.watch.Predict(w.record, w.instant(), lost)
	w.log("--- loss of %+v, predicted: %+v", lost, p)
	for _, m := range w.machines {
		if lost.Hosts[m.host] {
			m.crash()
		}
	}
	if lost.Witness {
		w.loseQuorum(false)
	} else if lost.Leader {
		w.elect(false)
	}
	to, limit := w.machines[max(0, w.record.Index(p.To))], w.settleDelay()
	switch p.Fate {
	case pair.FateServes:
		if w.runUntil(limit, func() bool { return !to.quorate }) {
			w.fail("%s has no quorum, against the prediction", to)
		}
	case pair.FateMoves:
		w.await("the predicted move", p.Outage+second, to.countsAlone)
	case pair.FateDown:
		if w.run(limit); w.a.quorate || w.b.quorate {
			w.fail("a node has quorum, against the prediction")
		}
	case pair.FateUnknown:
	}
	return p
}
