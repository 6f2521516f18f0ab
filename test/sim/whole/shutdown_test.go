package whole

import (
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// shutDown is an orderly shutdown. The agent must exit by itself within the limit, with its databases stopped.
func (p *scenarioRun) shutDown(h *host, limit time.Duration) {
	p.t.Helper()
	h.agent.ShutDown()
	p.waitUntil("the agent has exited", limit, func() bool { return len(h.ended) > 0 })
	p.mu.Lock()
	running := p.db(h).running
	p.mu.Unlock()
	if h.losePower(); running || h.err != nil {
		p.t.Errorf("the database is running: %t; the agent's error: %v", running, h.err)
	}
}

func (p *scenarioRun) wantGap(limit time.Duration) {
	p.t.Helper()
	time.Sleep(5 * time.Second)
	if gap := p.sales.longestGap(p.from, p.now()); gap > limit {
		p.t.Errorf("without writes for %v, limit %v", gap, limit)
	}
}

func TestShutdownOfPrimary(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.shutDown(p.a, 2*time.Second)
		p.wantGap(500 * time.Millisecond)
		now := p.listPairs()["sales"]
		if now.GetPrimary() != p.b.name || now.GetCost().GetKind() != witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER {
			p.t.Errorf("primary %s after %v, want a switchover to %s", now.GetPrimary(), now.GetCost(), p.b.name)
		}
		p.a.boot()
	})
}

func TestShutdownOfMirror(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.shutDown(p.b, time.Second)
		p.wantGap(200 * time.Millisecond)
		p.b.boot()
	})
}

func TestDrainedMirrorIsSwitchedOff(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		where := []string{"host=" + p.b.name}
		id := p.startCampaign(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, Where: where,
			ReleaseCommits: true})
		p.waitUntil("the drain is done", 5*time.Second, func() bool { return p.getCampaign(id).GetOutcome().GetDone() })
		p.b.losePower()
		p.wantGap(200 * time.Millisecond)
		p.b.boot()
		p.startCampaign(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN, Where: where})
	})
}

func TestDrainedPairArmsAgain(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		id := p.startCampaign(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN,
			Where: []string{"host=" + p.a.name}})
		p.waitUntil("the drain is done", 20*time.Second, func() bool { return p.getCampaign(id).GetOutcome().GetDone() })
		p.a.losePower()
		time.Sleep(10 * time.Second)
		p.a.boot()
		p.waitUntil("the pair is armed while the host is drained", 30*time.Second, func() bool {
			for _, got := range p.listPairs() {
				if got.GetFailoverReady() && len(got.GetDrained()) == 1 {
					return true
				}
			}
			return false
		})
	})
}
