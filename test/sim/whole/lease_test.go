package whole

import (
	"testing"
	"time"
)

// TestLeaseCountsFromSending is rule R1 for both leases: a delayed answer grants only the remainder of a lease.
func TestLeaseCountsFromSending(t *testing.T) {
	t.Parallel()
	t.Run("witness", func(t *testing.T) {
		testScenario(t, func(p *scenarioRun) {
			p.onlyWitness()
			p.slowAnswers("n1", "n2", "n3")
			p.fencedAt(p.a, p.a.tap.lastSent(true, false)+leaseDuration-guard)
		})
	})
	t.Run("partner", func(t *testing.T) {
		testScenario(t, func(p *scenarioRun) {
			p.onlyPartner()
			p.slowAnswers("b")
			p.fencedAt(p.a, p.a.tap.lastSent(false, true)+leaseDuration-guard)
		})
	})
}

// slowAnswers delays some machines' answers to a by 1.2 s; the last request that gets through is at least half a
// second old when its answer arrives. Then a receives nothing more.
func (p *scenarioRun) slowAnswers(from ...string) {
	p.t.Helper()
	for _, name := range from {
		p.net.Cut(name, "a")
	}
	time.Sleep(700 * time.Millisecond)
	for _, name := range from {
		p.net.Cut("a", name)
	}
	time.Sleep(500 * time.Millisecond)
	arrival := p.now()
	for _, name := range from {
		p.net.Heal(name, "a")
	}
	time.Sleep(time.Millisecond)
	for _, name := range from {
		p.net.Cut(name, "a")
	}
	last := p.a.tap.lastSent(true, true)
	if last < p.from || last > arrival-500*time.Millisecond {
		p.t.Fatalf("the answer to the request of %v has not arrived at %v", last, arrival)
	}
	time.Sleep(leaseDuration)
}

// TestPromiseOutlivesTheAgent is rule R7: a restarted agent must assume that it has just granted a partner lease.
// The primary depends on that lease alone.
func TestPromiseOutlivesTheAgent(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.onlyPartner()
		p.logf("cut the agents from each other")
		p.net.CutBoth("a", "b")
		p.b.stopAgent()
		p.b.startAgent()
		started := p.now()
		p.untilOpen(p.b, 10*time.Second)
		p.fencedAt(p.a, p.a.tap.lastSent(false, true)+leaseDuration-guard)
		p.checkInstant("mirror serves", p.openedAt(p.b), started+leaseDuration, started+leaseDuration+promotionDelay)
	})
}

// TestPromiseIsKept is rules R5 and R7: the witness lease has long expired, and only the last partner lease
// delays the promotion. It counts in full from the receipt of the request.
func TestPromiseIsKept(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.onlyPartner()
		p.a.isolate()
		last := p.a.tap.lastSent(false, true)
		p.untilOpen(p.b, 10*time.Second)
		p.fencedAt(p.a, last+leaseDuration-guard)
		p.checkInstant("mirror serves", p.openedAt(p.b), last+hop+leaseDuration, p.from+leaseDuration+promotionDelay)
	})
}
