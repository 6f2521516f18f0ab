package whole

import (
	"context"
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestLateAnswersConfirmNothing is rule R2: a suspended leader resumes after another may have been elected, and
// receives its followers' delayed responses. They answer messages sent before the agent's request, so they must
// not confirm its leadership.
func TestLateAnswersConfirmNothing(t *testing.T) {
	t.Parallel()
	// Raft's timers are random, and one run in five has no late answer at the moment that matters.
	for range 8 {
		t.Run("", lateAnswersConfirmNothing)
	}
}

func lateAnswersConfirmNothing(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		old, followers := p.waitForLeader(), p.liveFollowers()
		// A hung disk freezes the node's view of its leadership, like SIGSTOP, once a proposal writes to it.
		old.disk.Hang()
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Second)
		defer cancel()
		p.clients.Go(func() {
			_, _ = p.admin(old.id).CreatePair(ctx, &witnessv1.CreatePairRequest{
				Name: "spare", Primary: "x", Members: []*witnessv1.Member{{Host: "x", Instance: "y"}, {Host: "y", Instance: "y"}},
			})
		})
		time.Sleep(60 * time.Millisecond)
		for _, n := range followers {
			p.net.Cut(n.id, old.id)
		}
		time.Sleep(60 * time.Millisecond) // at least one Raft heartbeat is accepted, and its response is delayed
		for _, n := range followers {
			p.net.Cut(old.id, n.id)
		}
		cut := p.now()
		time.Sleep(p.from + 950*time.Millisecond - p.now()) // Raft waits for an answer for 1 s
		p.logf("the answers arrive")
		for _, n := range followers {
			p.net.Heal(n.id, old.id)
		}
		time.Sleep(300 * time.Millisecond)
		for _, h := range []*host{p.a, p.b} {
			for _, answer := range h.tap.answersFrom(old.id, cut) {
				if answer.sent > cut {
					p.t.Errorf("%s was answered by the deposed %s at %v, on a request of %v, with %d leases", h.name, old.id,
						answer.arrived, answer.sent, answer.leases)
				}
			}
		}
		old.disk.Resume()
		time.Sleep(5 * time.Second)
		p.checkUnaffected(normalGap)
	})
}

// TestNoGrantBeforeTheBarrier is rule R2: the new leader's log holds the change of epoch that its predecessor
// committed, but its state does not yet. Until it has applied a barrier of its own term, the former primary, which
// comes back at that moment, must not get a lease for the former epoch from it.
func TestNoGrantBeforeTheBarrier(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		first, followers := p.waitForLeader(), p.liveFollowers()
		late, slow := followers[0], followers[1]
		// The leader and one follower store the change, and that follower then receives nothing more. The other
		// follower confirms the leader but lacks the change, because its disk hangs. So neither knows that it is
		// committed.
		p.watchLog(func(on, line string) {
			if on == first.id && strings.Contains(line, "kind=FAILED_OVER") {
				p.net.Cut(first.id, late.id)
			}
		})
		// A request in flight would be answered, and extend a lease that a never receives.
		p.waitUntil("no message from a is in flight", time.Second, func() bool {
			since := p.now() - p.a.tap.lastSent(true, true)
			return since > 60*time.Millisecond && since < 200*time.Millisecond
		})
		p.a.isolate()
		last := p.a.tap.lastSent(true, true)
		time.Sleep(last + leaseDuration - 20*time.Millisecond - p.now())
		slow.disk.Hang()
		// The new primary reports no further changes.
		p.db(p.b).onOpen = func() {
			p.db(p.b).onOpen = nil
			for _, n := range p.nodes {
				p.net.CutBoth("b", n.id)
			}
		}
		p.untilOpen(p.b, 500*time.Millisecond)
		// The next leader's voter writes only its vote for a while, and answers heartbeats.
		for _, n := range followers {
			n.voted = func(candidate string) {
				if strings.HasPrefix(candidate, n.id+":") {
					return
				}
				time.AfterFunc(hop+hop/2, func() { // after the vote, and before the winner's first entry
					p.logf("%s has voted for %s; its disk hangs", n.id, candidate)
					n.disk.Hang()
					time.AfterFunc(1200*time.Millisecond, n.disk.Resume)
				})
			}
		}
		first.kill()
		slow.disk.Resume()
		p.net.Heal(first.id, late.id)
		p.net.CutBoth("a", "b")
		p.net.Rejoin("a")
		back := p.now()
		time.Sleep(3 * time.Second)
		if at := p.openedAt(p.a); at >= 0 {
			p.t.Errorf("%s opened at %v, after %s had become primary", p.a.name, at, p.b.name)
		}
		if p.lastTerm().at < back+time.Second {
			p.t.Errorf("a term was begun at %v, before the barrier could be applied", p.lastTerm().at)
		}
		for _, n := range followers {
			n.voted = nil
		}
	})
}

// TestGraceAfterElection is rule R4: a new leader knows of no lease and assumes that its predecessor granted one
// a moment ago.
func TestGraceAfterElection(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.onlyWitness()
		p.a.cutWitness()
		p.waitForLeader().kill()
		p.untilOpen(p.b, 10*time.Second)
		p.fencedAt(p.a, p.a.tap.lastSent(true, false)+leaseDuration-guard)
		grace := p.lastTerm().at + leaseDuration
		p.checkInstant("mirror serves", p.openedAt(p.b), grace, grace+promotionDelay)
	})
}

// TestWatchEndsWithItsTerm is rule R4: a leader that is elected again knows nothing of what its successor has
// granted meanwhile.
func TestWatchEndsWithItsTerm(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		first := p.waitForLeader()
		second := p.liveFollowers()[0]
		p.onlyWitness()
		p.transferLeadership(second)
		time.Sleep(10 * time.Second)
		p.from = p.now()
		p.a.cutWitness()
		p.transferLeadership(first)
		p.untilOpen(p.b, 10*time.Second)
		p.fencedAt(p.a, p.a.tap.lastSent(true, false)+leaseDuration-guard)
		grace := p.lastTerm().at + leaseDuration
		p.checkInstant("mirror serves", p.openedAt(p.b), grace, grace+promotionDelay)
	})
}

func (p *scenarioRun) transferLeadership(to *node) {
	p.t.Helper()
	_, err := witnessv1.NewWitnessServiceClient(p.conn(to.id)).TransferLeadership(p.t.Context(),
		&witnessv1.TransferLeadershipRequest{To: to.id})
	if err != nil {
		p.t.Fatal(err)
	}
	p.waitUntil(to.id+" leads", time.Second, func() bool { return p.currentLeader() == to })
}

// TestReceiptIsTheLeaders is rule R1: a heartbeat that a follower takes a second to relay counts as received when
// it reaches the leader. Its lease delays the mirror's promotion accordingly.
func TestReceiptIsTheLeaders(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		leader, relay := p.waitForLeader(), p.liveFollowers()[0]
		for _, n := range p.nodes {
			if n != relay {
				p.net.CutBoth("a", n.id)
			}
		}
		p.onlyWitness()
		p.net.Cut(relay.id, leader.id)
		time.Sleep(heartbeat + agentTick + 2*hop) // at least one heartbeat is in flight
		p.net.CutBoth("a", relay.id)
		last := p.a.tap.lastSent(true, false)
		time.Sleep(p.from + time.Second - p.now())
		receipt := p.now()
		p.logf("the relayed heartbeats arrive")
		p.net.Heal(relay.id, leader.id)
		p.untilOpen(p.b, 10*time.Second)
		p.fencedAt(p.a, last+leaseDuration-guard)
		p.checkInstant("mirror serves", p.openedAt(p.b), receipt+leaseDuration, receipt+leaseDuration+promotionDelay)
	})
}
