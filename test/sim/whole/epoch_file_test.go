package whole

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent"
)

// TestEpochIsOnDiskFirst is rule R7: a mirror that cannot persist the new epoch neither acts on it nor reports
// it, because it would forget the epoch in a restart.
func TestEpochIsOnDiskFirst(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		epoch := p.before.GetEpoch()
		p.b.blockWrites()
		p.a.losePower()
		p.expectUnsafeExit(p.b)
		time.Sleep(5 * time.Second)
		if n := p.db(p.b).promotes; n > 0 {
			p.t.Errorf("%s was promoted %d times for an epoch that it could not persist", p.b.name, n)
		}
		for _, r := range p.b.tap.reportsSince(p.from) {
			if r.GetEpoch() > epoch {
				p.t.Errorf("%s reports epoch %d at %v, which it could not persist", p.b.name, r.GetEpoch(), r.at)
			}
		}
		p.b.unblockWrites()
		p.b.startAgent()
		p.untilOpen(p.b, 10*time.Second)
	})
}

// TestReleaseIsOnDiskBeforeItIsTold is rule R9: a release that could not be saved is not reported, because the
// host would forget it in a restart.
func TestReleaseIsOnDiskBeforeItIsTold(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.a.blockWrites()
		p.db(p.a).crash()
		p.expectUnsafeExit(p.a)
		p.untilOpen(p.b, 10*time.Second)
		for _, r := range p.a.tap.reportsSince(p.from) {
			if r.GetReleased() > 0 {
				p.t.Errorf("%s reports at %v that it released epoch %d, but could not save that", p.a.name, r.at,
					r.GetReleased())
			}
		}
		p.promotedAfterLeases()
		p.a.unblockWrites()
		p.a.startAgent()
	})
}

// TestReleasedStaysReleased is rule R9: a restarted agent never serves an epoch that it has released, even if it
// knows no newer one.
func TestReleasedStaysReleased(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		// The mirror cannot take over: only its database is reachable.
		p.b.cutWitness()
		p.net.CutBoth("a", "b")
		p.db(p.a).crash()
		p.waitUntil("the release is written", time.Second, func() bool {
			raw, err := os.ReadFile(filepath.Join(p.a.state, "sales.epoch"))
			return err == nil && !strings.Contains(string(raw), `"released":0`)
		})
		p.a.isolate()
		p.a.stopAgent()
		p.a.startAgent()
		time.Sleep(time.Second)
		p.net.Rejoin("a-db")
		time.Sleep(leaseDuration)
		if at := p.openedAt(p.a); at >= 0 {
			p.t.Errorf("%s opened at %v in an epoch that it had released", p.a.name, at)
		}
	})
}

// expectUnsafeExit waits until the agent has exited with ErrUnsafe.
func (p *scenarioRun) expectUnsafeExit(h *host) {
	p.t.Helper()
	select {
	case h.err = <-h.ended:
	case <-time.After(10 * time.Second):
		p.t.Fatalf("agent of %s keeps running although it cannot write its epoch file", h.name)
	}
	h.stop = nil
	if !errors.Is(h.err, agent.ErrUnsafe) {
		p.t.Errorf("agent of %s exited with %v, want %v", h.name, h.err, agent.ErrUnsafe)
	}
}

// TestRestartGate is rule R10: after a start of the agent or of the database nothing is opened before the witness,
// or while leased the mirror, has answered a request of this start.
func TestRestartGate(t *testing.T) {
	t.Parallel()
	for name, scene := range gateScenes() {
		t.Run(name, func(t *testing.T) { testScenario(t, scene) })
	}
}

func gateScenes() map[string]func(p *scenarioRun) {
	shut := func(p *scenarioRun) {
		p.t.Helper()
		time.Sleep(time.Minute)
		if at := p.openedAt(p.a); at >= 0 {
			p.t.Errorf("%s opened at %v while isolated", p.a.name, at)
		}
	}
	closedUntilAnswered := func(p *scenarioRun) {
		p.t.Helper()
		shut(p)
		for _, n := range p.nodes {
			n.start()
		}
		p.untilOpen(p.a, 10*time.Second)
	}
	return map[string]func(p *scenarioRun){
		"leased host boots while cut off": func(p *scenarioRun) {
			p.b.cutWitness() // prevents a failover
			p.a.losePower()
			p.a.boot()
			p.a.isolate()
			shut(p)
		},
		"sole host boots while the witness is lost": func(p *scenarioRun) {
			p.exposeAndLoseWitness()
			p.a.losePower()
			p.a.boot()
			closedUntilAnswered(p)
		},
		"database of a sole primary dies while the witness is lost": func(p *scenarioRun) {
			p.exposeAndLoseWitness()
			p.db(p.a).crash()
			closedUntilAnswered(p)
		},
		"answers to requests from before the database died": func(p *scenarioRun) {
			p.b.losePower()
			time.Sleep(5 * time.Second)
			p.from = p.now()
			for _, n := range p.nodes {
				p.net.Cut(n.id, "a")
			}
			time.Sleep(heartbeat + agentTick)
			for _, n := range p.nodes {
				p.net.Cut("a", n.id)
			}
			p.db(p.a).crash()
			time.Sleep(10 * time.Millisecond)
			for _, n := range p.nodes {
				p.net.Heal(n.id, "a")
			}
			time.Sleep(leaseDuration)
			if at := p.openedAt(p.a); at >= 0 {
				p.t.Errorf("%s opened at %v on an answer to a request of %v", p.a.name, at, p.a.tap.lastSent(true, false))
			}
			p.a.healWitness()
			p.untilOpen(p.a, 10*time.Second)
		},
		"agent starts after its mark has run out": func(p *scenarioRun) {
			p.b.cutWitness()
			p.a.stopAgent()
			p.a.isolate()
			time.Sleep(leaseDuration)
			started := p.now()
			p.a.startAgent()
			time.Sleep(time.Second)
			at, why := p.closedAt(p.a)
			p.checkInstant("database shut ("+why+")", at, started, started+checkInterval)
			shut(p)
		},
		"agent starts before its mark has run out": func(p *scenarioRun) {
			p.b.cutWitness()
			p.a.isolate()
			last := p.a.tap.lastSent(true, true)
			p.a.stopAgent()
			time.Sleep(time.Second)
			p.a.startAgent()
			time.Sleep(leaseDuration)
			p.fencedAt(p.a, last+leaseDuration-guard)
			shut(p)
		},
	}
}

// exposeAndLoseWitness stops the mirror and, once that is recorded, the whole witness.
func (p *scenarioRun) exposeAndLoseWitness() {
	p.b.losePower()
	time.Sleep(5 * time.Second)
	for _, n := range p.nodes {
		n.losePower()
	}
	time.Sleep(leaseDuration)
	p.checkUnaffected(mirrorTimeout + 2*checkInterval + 150*time.Millisecond)
	p.from = p.now()
}
