package campaign_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestRestartBeginsWithReplicasAndOnlyWarns(t *testing.T) {
	f := newSites(t, "abcst")
	f.loseHosts("s")
	f.edit = func(rep *pair.Report) {
		if rep.Host == "c" {
			rep.Engine.Run = "hung"
		}
	}
	f.startCampaign(campaign.Restart, "")
	f.wantWords(f.c.Title(), "restart of 1 pair")
	if shown, bad := f.c.Preview(f.pairs[0], f.c.Steps[1], f.now); bad != nil || shown.Reason != pair.ReasonHostSilent {
		t.Errorf("the dry run shows %+v, %v", shown, bad)
	}
	f.wantOutcome("", "restarted: 1 pair; warning: 2 replicas did not restart")
	f.wantStarted("restart c, restart t, restart b")
}

func TestRestartOfAStrictPair(t *testing.T) {
	f := newSites(t, "ab")
	f.pairs[0].Record.Policy.Strict = true
	f.startCampaign(campaign.Restart, "")
	f.wantOutcome("", "restarted: 1 pair")
}

func TestDrainOfAReplica(t *testing.T) {
	f := newSites(t, "abc")
	for _, kind := range []campaign.Kind{campaign.Drain, campaign.Undrain} {
		f.startCampaign(kind, "c")
		f.wantOutcome("", "0 pairs")
	}
	f.loseHosts("ab")
	f.startCampaign(campaign.Drain, "c")
	f.wantOutcome(campaign.ReasonNotSafe, "p0")
	f.wantStarted("")
}

// TestDrainOfAStrictPair follows the remedy, and then fails back to a host that has become a replica.
func TestDrainOfAStrictPair(t *testing.T) {
	f := newSites(t, "abc")
	p := &f.pairs[0]
	p.Record.Policy.Strict = true
	f.startCampaign(campaign.Drain, "a")
	if risks := f.c.RisksAfter(f.buildView()); len(risks) != 1 || risks[0].Reason != pair.ReasonStrict {
		t.Errorf("the dry run shows %+v", risks)
	}
	f.wantOutcome(campaign.ReasonNotSafe)
	f.wantWords(f.c.Steps[1].Detail, "strict")
	if do := f.c.Remedy(f.c.Steps[1], p.Record); !strings.HasPrefix(do, "run witnessctl pair replace-mirror p0 --host c") {
		t.Errorf("the remedy for a drained mirror is %q", do)
	}
	f.stepPair(p, pair.AdminCall{Request: pair.ExchangeRequest{Host: "c"}})
	f.startCampaign(campaign.Drain, "a")
	f.wantOutcome("")
	f.startCampaign(campaign.Undrain, "a")
	f.wantOutcome("", "back: 1 pair")
	f.wantStarted("switchover b, exchange c, exchange a, switchover a")
	f.wantRoles("ab")
}

func TestUndrainDoesNotReverseASiteSwitch(t *testing.T) {
	f := newSites(t, "abst")
	f.startCampaign(campaign.Drain, "a")
	f.wantOutcome("")
	f.startCampaign(campaign.SiteSwitch, "ab")
	f.wantOutcome("")
	f.startCampaign(campaign.Undrain, "a")
	f.wantOutcome("", "back: 0 pairs")
	f.wantRoles("st")
}

func TestRunBeginsWithReplicas(t *testing.T) {
	f := newSites(t, "abc")
	f.startCampaign(campaign.Run, "abc")
	f.wantOutcome("", "3 hosts")
	f.wantStarted("run c, run b, switchover b, run a")
}

func TestRunStopsWhenItBreaksAReplica(t *testing.T) {
	f := newSites(t, "abc")
	f.edit = func(rep *pair.Report) {
		rep.Engine.Following = rep.Engine.Following && !f.ran[rep.Host].Ended
	}
	f.startCampaign(campaign.Run, "abc")
	f.wantOutcome(campaign.ReasonNotReady, "a replica on c does not replicate")
	f.wantStarted("run c")
}
