package whole

import (
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// shutDown is an orderly shutdown. The agent must exit by itself within the limit, with its databases stopped.
func (p *play) shutDown(h *host, limit time.Duration) {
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

func (p *play) wantGap(limit time.Duration) {
	p.t.Helper()
	time.Sleep(5 * time.Second)
	if gap := p.sales.gap(p.from, p.now()); gap > limit {
		p.t.Errorf("without writes for %v, limit %v", gap, limit)
	}
}

func TestShutdownOfPrimary(t *testing.T) {
	test(t, func(p *play) {
		p.shutDown(p.a, 2*time.Second)
		p.wantGap(500 * time.Millisecond)
		now := p.all()["sales"]
		if now.GetPrimary() != p.b.name || now.GetCost().GetKind() != witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER {
			p.t.Errorf("primary %s after %v, want a switchover to %s", now.GetPrimary(), now.GetCost(), p.b.name)
		}
		p.a.boot()
	})
}

func TestShutdownOfMirror(t *testing.T) {
	test(t, func(p *play) {
		p.shutDown(p.b, time.Second)
		p.wantGap(200 * time.Millisecond)
		p.b.boot()
	})
}

func TestDrainedMirrorIsSwitchedOff(t *testing.T) {
	test(t, func(p *play) {
		where := []string{"host=" + p.b.name}
		id := p.order(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, Where: where})
		p.waitUntil("the drain is done", 5*time.Second, func() bool { return p.campaign(id).GetOutcome().GetDone() })
		p.b.losePower()
		p.wantGap(200 * time.Millisecond)
		p.b.boot()
		p.order(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN, Where: where})
	})
}
