package whole

import (
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// scenarioRun is the state of one running scenario. It starts with an armed pair on a and b, with a as primary.
type scenarioRun struct {
	*world
	t      *testing.T
	a, b   *host
	sales  *commitChecker
	before *witnessv1.Pair
	from   time.Duration // when the fault began
}

// scenario is one failure of a pair. Afterwards all faults are cleared, and the pair must be armed again.
type scenario struct {
	name  string
	rules string
	play  func(p *scenarioRun)
}

func runScenarios(t *testing.T, all []scenario) {
	t.Helper()
	for _, s := range all {
		t.Run(s.name+"/"+s.rules, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { runScenario(t, s.play) })
		})
	}
}

// runScenario runs one scenario, which starts and ends with an armed pair.
func runScenario(t *testing.T, scene func(p *scenarioRun)) {
	t.Helper()
	w, a, b := onePair(t)
	p := &scenarioRun{world: w, t: t, a: a, b: b, sales: w.pairs[0]}
	time.Sleep(5 * time.Second)
	p.before = w.untilArmed("sales", time.Second)
	p.from = w.now()
	scene(p)
	p.logf("repaired")
	p.clearFaults()
	w.untilArmed("sales", 30*time.Second)
	p.checkRecovered()
}

// testScenario runs a scenario as its own test.
func testScenario(t *testing.T, scene func(p *scenarioRun)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { runScenario(t, scene) })
}

// onlyWitness leaves only the witness lease to hold the mirror back: the agents are partitioned, and the partner
// lease has expired. Replication has its own network, so the primary still needs a lease.
func (p *scenarioRun) onlyWitness() {
	p.logf("cut the agents from each other")
	p.net.CutBoth("a", "b")
	time.Sleep(leaseDuration + heartbeat)
	p.t.Helper()
	if p.before = p.armedRecord("sales"); p.before == nil {
		p.t.Fatal("the pair is not armed any more")
	}
	p.from = p.now()
}

// onlyPartner leaves only the partner lease: the primary is cut off from the witness, whose lease has expired.
func (p *scenarioRun) onlyPartner() {
	p.a.cutWitness()
	time.Sleep(leaseDuration + heartbeat)
	p.from = p.now()
}

// clearFaults ends every fault.
func (p *scenarioRun) clearFaults() {
	p.net.HealAll()
	for _, n := range p.nodes {
		if !n.isAlive() {
			n.start()
		}
	}
	for _, h := range p.hosts {
		for _, d := range h.dbs {
			d.setHung(false)
		}
		if h.stop == nil {
			h.boot()
		}
	}
}

// checkRecovered checks that the recorded primary, and no other host, accepts writes again.
func (p *scenarioRun) checkRecovered() {
	p.t.Helper()
	time.Sleep(time.Second)
	if gap := p.sales.longestGap(p.now()-500*time.Millisecond, p.now()); gap > 2*writeInterval {
		p.t.Errorf("at the end clients wait %v", gap)
	}
}

func (p *scenarioRun) db(h *host) *database { return h.dbs["sales"] }

// checkInstant checks the time of an event, within a justified tolerance.
func (p *scenarioRun) checkInstant(what string, got, earliest, latest time.Duration) {
	p.t.Helper()
	p.logf("%s at %v, want %v to %v", what, got, earliest, latest)
	if got < earliest || got > latest {
		p.t.Errorf("%s at %v, want between %v and %v (the fault began at %v)", what, got, earliest, latest, p.from)
	}
}

// openedAt returns when a host started accepting writes after the fault began.
func (p *scenarioRun) openedAt(h *host) time.Duration {
	for _, t := range p.db(h).changesSince(p.from) {
		if t.open {
			return t.at
		}
	}
	return -1
}

// closedAt returns when and why a host first stopped accepting writes after the fault began.
func (p *scenarioRun) closedAt(h *host) (at time.Duration, why string) {
	for _, t := range p.db(h).changesSince(p.from) {
		if !t.open {
			return t.at, t.why
		}
	}
	return -1, "never"
}

// fencedAt checks that the host fenced itself at exactly that instant.
func (p *scenarioRun) fencedAt(h *host, want time.Duration) {
	p.t.Helper()
	if at, why := p.closedAt(h); at != want || why != "fenced" {
		p.t.Errorf("%s: clients shut out at %v (%s), want fenced at %v", h.name, at, why, want)
	}
}

// checkUnaffected checks that no host started or stopped accepting writes since the fault began, and that the
// longest write gap is within a bound.
func (p *scenarioRun) checkUnaffected(gap time.Duration) {
	p.t.Helper()
	for _, d := range p.sales.copies {
		if turns := d.changesSince(p.from); len(turns) > 0 {
			p.t.Errorf("%s: %v", d.name, turns)
		}
	}
	p.checkGap(0, gap)
}

// checkGap checks the longest time without an acknowledgement since the fault began.
func (p *scenarioRun) checkGap(least, most time.Duration) {
	p.t.Helper()
	got := p.sales.longestGap(p.from, p.now())
	p.logf("longest gap %v", got)
	if got < least || got > most {
		p.t.Errorf("longest gap without an acknowledgement %v, want %v to %v", got, least, most)
	}
}

// checkUnchanged checks that the record has not changed since the fault began.
func (p *scenarioRun) checkUnchanged() {
	p.t.Helper()
	now := p.localRecord(p.waitForLeader(), "sales")
	if now.GetRevision() != p.before.GetRevision() || now.GetEpoch() != p.before.GetEpoch() {
		p.t.Errorf("the record has changed: epoch %d to %d, revision %d to %d", p.before.GetEpoch(), now.GetEpoch(),
			p.before.GetRevision(), now.GetRevision())
	}
}

// checkEpoch checks how many epochs have begun since the fault.
func (p *scenarioRun) checkEpoch(moves uint64) {
	p.t.Helper()
	if now := p.localRecord(p.waitForLeader(), "sales"); now.GetEpoch() != p.before.GetEpoch()+moves {
		p.t.Errorf("epoch %d, want %d more than %d", now.GetEpoch(), moves, p.before.GetEpoch())
	}
}

// untilOpen waits until a host serves.
func (p *scenarioRun) untilOpen(h *host, limit time.Duration) {
	p.t.Helper()
	p.waitUntil(h.name+" serves", limit, func() bool { return p.db(h).isServing() })
}
