package whole

import (
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// normalGap is the longest gap between acknowledgements for unaffected clients: the write interval plus the round
// trip to the mirror.
const normalGap = 2 * writeInterval

// promotionDelay is the time from the end of a wait until the new primary accepts writes. It covers the leader's
// tick, the mirror's report that the partner lease has expired (an agent tick, a message and a quorum
// confirmation), the answer with the new epoch (another confirmation), and the promotion. A confirmation takes up
// to two Raft heartbeats of 50 ms.
const promotionDelay = tick + agentTick + 4*50*time.Millisecond + promoteTime + 10*hop

// TestWhatHappensWhen runs each failure scenario of a pair.
func TestWhatHappensWhen(t *testing.T) {
	t.Parallel()
	runScenarios(t, witnessRows())
	runScenarios(t, mirrorRows())
	runScenarios(t, primaryRows())
}

func witnessRows() []scenario {
	return []scenario{
		{"leader killed", "R2 R4", func(p *scenarioRun) {
			p.waitForLeader().kill()
			p.waitUntil("new leader", time.Second, func() bool { return p.currentLeader() != nil })
			p.checkInstant("new leader", p.lastTerm().at, p.from, p.from+time.Second)
			time.Sleep(20 * time.Second)
			p.checkUnaffected(normalGap)
			p.leaseKept(1500 * time.Millisecond)
			p.checkUnchanged()
		}},
		{"leader's machine vanishes", "R2 R4", func(p *scenarioRun) {
			p.waitForLeader().losePower()
			p.waitUntil("new leader", 1100*time.Millisecond, func() bool { return p.currentLeader() != nil })
			time.Sleep(20 * time.Second)
			p.checkUnaffected(normalGap)
			p.leaseKept(2500 * time.Millisecond)
			p.checkUnchanged()
		}},
		{"follower killed and restarted", "R2", func(p *scenarioRun) {
			n := p.liveFollowers()[0]
			n.kill()
			time.Sleep(10 * time.Second)
			n.start()
			time.Sleep(10 * time.Second)
			p.checkUnaffected(normalGap)
			p.leaseKept(1100 * time.Millisecond)
			p.checkUnchanged()
		}},
		{"leader stopped for upgrade", "R4", func(p *scenarioRun) {
			n := p.waitForLeader()
			n.proc.stop()
			n.waitForExit()
			n.start()
			time.Sleep(10 * time.Second)
			p.checkUnaffected(normalGap)
			p.leaseKept(1500 * time.Millisecond)
			p.checkUnchanged()
		}},
		{"whole witness lost", "R7 R11", func(p *scenarioRun) {
			for _, n := range p.nodes {
				n.losePower()
			}
			time.Sleep(time.Minute)
			p.checkUnaffected(normalGap)
			for _, n := range p.nodes {
				n.start()
			}
			time.Sleep(20 * time.Second)
			p.checkUnaffected(normalGap)
			p.checkUnchanged()
		}},
		{"quorum of the witness lost", "R2 R7 R11", func(p *scenarioRun) {
			for _, n := range p.liveFollowers() {
				n.losePower()
			}
			time.Sleep(time.Minute)
			p.checkUnaffected(normalGap)
			if last := p.a.tap.lastSent(true, false); last > p.from+time.Second {
				p.t.Errorf("a node without a quorum has granted a lease on a request of %v", last)
			}
		}},
		{"only primary and witness cut", "R5 R7", func(p *scenarioRun) {
			p.a.cutWitness()
			time.Sleep(time.Minute)
			p.checkUnaffected(normalGap)
			p.checkUnchanged()
		}},
		{"only mirror and witness cut", "R5", func(p *scenarioRun) {
			p.b.cutWitness()
			time.Sleep(time.Minute)
			p.checkUnaffected(normalGap)
			p.checkUnchanged()
			if p.armedRecord("sales") != nil {
				p.t.Error("the witness would fail over to an unreachable mirror")
			}
		}},
	}
}

func mirrorRows() []scenario {
	// Commits wait from the last health check at which the mirror kept up, within one check of its failure, until
	// Expose is committed to the Raft log.
	const least, most = mirrorTimeout - 2*checkInterval, mirrorTimeout + 2*checkInterval + 150*time.Millisecond
	return []scenario{
		{"mirror lost", "R8", func(p *scenarioRun) {
			p.b.losePower()
			time.Sleep(20 * time.Second)
			p.checkUnaffected(most)
			p.checkGap(least, most)
			p.checkRight(witnessv1.Right_RIGHT_SOLE)
			p.checkEpoch(0)
		}},
		{"only primary and mirror cut", "R5 R8", func(p *scenarioRun) {
			p.logf("cut the hosts from each other")
			p.net.CutBoth("a", "b")
			p.net.CutBoth("a-db", "b-db")
			time.Sleep(20 * time.Second)
			p.checkUnaffected(most)
			p.checkGap(least, most)
			p.checkRight(witnessv1.Right_RIGHT_SOLE)
			p.checkEpoch(0)
		}},
		{"mirror's database hangs", "R8", func(p *scenarioRun) {
			p.db(p.b).setHung(true)
			time.Sleep(12 * time.Second)
			p.checkUnaffected(most)
			p.checkGap(least, most)
			p.checkRight(witnessv1.Right_RIGHT_SOLE)
			time.Sleep(10 * time.Second) // its agent has restarted it five leases after it stopped responding
			p.checkRight(witnessv1.Right_RIGHT_LEASED)
		}},
		{"mirror lost, recorded, then witness lost", "R8", func(p *scenarioRun) {
			p.b.losePower()
			time.Sleep(5 * time.Second)
			for _, n := range p.nodes {
				n.losePower()
			}
			p.from = p.now()
			time.Sleep(time.Minute)
			p.checkUnaffected(normalGap)
		}},
		{"witness lost, then mirror lost", "R1 R7", func(p *scenarioRun) {
			for _, n := range p.nodes {
				n.losePower()
			}
			time.Sleep(10 * time.Second)
			p.from = p.now()
			p.b.losePower()
			time.Sleep(10 * time.Second)
			p.fencedAt(p.a, p.a.tap.lastSent(true, true)+leaseDuration-guard)
		}},
		{"mirror's agent restarts", "R7", func(p *scenarioRun) {
			p.b.stopAgent()
			p.b.startAgent()
			time.Sleep(20 * time.Second)
			p.checkUnaffected(normalGap)
			p.checkUnchanged()
		}},
	}
}

func primaryRows() []scenario {
	return []scenario{
		{"database of the primary dies", "R9", func(p *scenarioRun) {
			p.db(p.a).crash()
			p.untilOpen(p.b, time.Second)
			// Fencing and saving take no time here. That leaves the release message, three confirmations and the
			// promotion.
			p.checkInstant("mirror serves", p.openedAt(p.b), p.from+promoteTime,
				p.from+3*50*time.Millisecond+promoteTime+agentTick)
			time.Sleep(5 * time.Second)
			p.checkEpoch(1)
		}},
		{"primary host lost", "R1 R5", func(p *scenarioRun) {
			p.a.losePower()
			p.untilOpen(p.b, 10*time.Second)
			p.promotedAfterLeases()
			p.checkEpoch(1)
		}},
		{"primary isolated but alive", "R1 R5", func(p *scenarioRun) {
			p.a.isolate()
			p.untilOpen(p.b, 10*time.Second)
			p.fencedAt(p.a, p.a.tap.lastSent(true, true)+leaseDuration-guard)
			p.promotedAfterLeases()
			time.Sleep(10 * time.Second)
			p.a.rejoin()
			time.Sleep(10 * time.Second)
			p.checkEpoch(1)
		}},
		{"primary's database hangs", "R9", func(p *scenarioRun) {
			p.db(p.a).setHung(true)
			p.untilOpen(p.b, 15*time.Second)
			p.checkInstant("mirror serves", p.openedAt(p.b), p.from+3*leaseDuration-checkInterval,
				p.from+3*leaseDuration+checkInterval+promotionDelay)
			p.checkEpoch(1)
		}},
		{"leader and primary host lost together", "R4 R5", func(p *scenarioRun) {
			p.waitForLeader().losePower()
			p.a.losePower()
			p.untilOpen(p.b, 10*time.Second)
			grace := p.lastTerm().at + leaseDuration
			p.checkInstant("mirror serves", p.openedAt(p.b), grace, grace+promotionDelay)
		}},
		{"primary and witness lost", "R4 R5", func(p *scenarioRun) {
			for _, n := range p.nodes {
				n.losePower()
			}
			p.a.losePower()
			time.Sleep(time.Minute)
			if at := p.openedAt(p.b); at >= 0 {
				p.t.Errorf("mirror served at %v, without a witness", at)
			}
			for _, n := range p.nodes {
				n.start()
			}
			p.untilOpen(p.b, 10*time.Second)
			grace := p.lastTerm().at + leaseDuration
			p.checkInstant("mirror serves", p.openedAt(p.b), grace, grace+promotionDelay)
		}},
		{"all lost, mirror and witness meet first, armed", "R4 R5 R7", func(p *scenarioRun) {
			p.allLost()
			for _, n := range p.nodes {
				n.start()
			}
			p.b.boot()
			p.untilOpen(p.b, 15*time.Second)
			p.checkEpoch(1)
		}},
		{"all lost, mirror and witness meet first, exposed", "R5 R8", func(p *scenarioRun) {
			p.b.losePower()
			time.Sleep(5 * time.Second)
			p.allLost()
			for _, n := range p.nodes {
				n.start()
			}
			p.b.boot()
			time.Sleep(time.Minute)
			if at := p.openedAt(p.b); at >= 0 {
				p.t.Errorf("mirror served at %v, although the recorded right is sole", at)
			}
		}},
		{"agent stopped for upgrade", "R10", func(p *scenarioRun) {
			p.a.stopAgent()
			time.Sleep(time.Second)
			p.a.startAgent()
			time.Sleep(20 * time.Second)
			p.checkUnaffected(normalGap)
			p.checkUnchanged()
		}},
		{"switchover", "R9 R13", func(p *scenarioRun) {
			_, err := p.admin(p.waitForLeader().id).Switchover(p.t.Context(), &witnessv1.SwitchoverRequest{
				Pair: "sales", By: "test",
			})
			if err != nil {
				p.t.Fatal(err)
			}
			p.untilOpen(p.b, 5*time.Second)
			time.Sleep(5 * time.Second)
			p.checkGap(0, 5*50*time.Millisecond+promoteTime+agentTick)
			p.checkEpoch(1)
		}},
	}
}

// promotedAfterLeases checks that b was promoted promptly after both of a's leases expired. They count from the
// receipt of requests sent before the fault.
func (p *scenarioRun) promotedAfterLeases() {
	p.t.Helper()
	p.checkInstant("mirror serves", p.openedAt(p.b), p.a.tap.lastSent(true, true)+hop+leaseDuration+promoteTime,
		p.from+leaseDuration+promotionDelay)
}

// leaseKept checks the longest time between two requests that were granted a witness lease. With these tests'
// lease and safety margin, 2.7 s would have fenced the primary.
func (p *scenarioRun) leaseKept(most time.Duration) {
	p.t.Helper()
	tap := p.a.tap
	tap.mu.Lock()
	defer tap.mu.Unlock()
	last, longest := p.from, time.Duration(0)
	for _, g := range tap.grants {
		if !g.partner && g.sent >= p.from {
			longest, last = max(longest, g.sent-last), g.sent
		}
	}
	longest = max(longest, p.now()-last)
	p.logf("longest time between witness leases %v", longest)
	if longest > most {
		p.t.Errorf("longest time between requests that got a witness lease %v, want up to %v", longest, most)
	}
}

func (p *scenarioRun) checkRight(want witnessv1.Right) {
	p.t.Helper()
	if got := p.localRecord(p.waitForLeader(), "sales").GetRight(); got != want {
		p.t.Errorf("right %v, want %v", got, want)
	}
}

// allLost stops every machine.
func (p *scenarioRun) allLost() {
	for _, n := range p.nodes {
		n.losePower()
	}
	for _, h := range p.hosts {
		if h.stop != nil {
			h.losePower()
		}
	}
	time.Sleep(10 * time.Second)
	p.from = p.now()
}
