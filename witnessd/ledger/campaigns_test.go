package ledger

import (
	"testing"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func (n *node) startCampaign(id string, c campaign.Campaign) {
	n.t.Helper()
	c.ID, c.AtOnce = id, 4
	if r := n.applyEntry(EncodeStartCampaign(c)); r.Refusal != nil {
		n.t.Fatal(r.Refusal)
	}
}

func (n *node) campaign(id string) campaign.Campaign {
	n.t.Helper()
	all := n.Campaigns()
	for _, c := range all {
		if c.ID == id {
			return c
		}
	}
	n.t.Fatalf("there is no campaign %s", id)
	return campaign.Campaign{}
}

func switchover(id, of string) pair.StartProcedure {
	return pair.StartProcedure{Procedure: pair.Procedure{
		ID: id, Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 1, Target: "beta", Campaign: of,
	}}
}

// TestAStepEndsWithItsProcedure checks that one log entry ends both.
func TestAStepEndsWithItsProcedure(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("a", "sales")
	n.createReadyPair("b", "stock")
	n.startCampaign("drain-1", campaign.Campaign{Kind: campaign.Drain, Hosts: []pair.HostID{"alpha"}})
	n.mustApply("a", switchover("p1", "drain-1"))
	n.mustApply("b", switchover("p2", "drain-1"))
	before := n.campaign("drain-1")
	n.mustApply("a", pair.Promote{To: "beta", Procedure: "p1"})
	n.mustApply("a", pair.EndProcedure{ID: "p1", Done: true})
	n.mustApply("b", pair.EndProcedure{ID: "p2", Reason: pair.ReasonTimedOut, Detail: "too slow"})
	want := []campaign.Step{
		{Pair: "a", Host: "alpha", State: campaign.Done},
		{Pair: "b", Host: "alpha", State: campaign.Failed, Reason: pair.ReasonTimedOut, Detail: "too slow"},
	}
	for i, got := range n.campaign("drain-1").Steps {
		if got != want[i] {
			t.Errorf("step is %+v, want %+v", got, want[i])
		}
	}
	if before.Steps[0].State != campaign.Begun {
		t.Error("a reader's copy was modified")
	}
	all := n.Campaigns()
	if moved := campaign.Moved(all, "alpha"); len(moved) != 1 || moved[0] != "a" {
		t.Errorf("moved away: %v", moved)
	}
}

func TestNothingBeginsInACampaignThatWasStopped(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("a", "sales")
	n.startCampaign("drain-1", campaign.Campaign{Kind: campaign.Drain, Hosts: []pair.HostID{"alpha"}})
	n.applyEntry(EncodeEndCampaign("drain-1", campaign.Outcome{Reason: pair.ReasonAborted}, nil))
	if r := n.tryApply("a", switchover("p1", "drain-1")); r.Refusal == nil || r.Refusal.Reason != campaign.ReasonEnded {
		t.Errorf("a step begins: %v", r.Refusal)
	}
	if r := n.applyEntry(EncodeEndCampaign("drain-1", campaign.Outcome{Done: true}, nil)); r.Refusal == nil {
		t.Error("it ended twice")
	}
	if r := n.applyEntry(EncodeStepCampaign("drain-2", campaign.Step{})); r.Refusal.Reason != campaign.ReasonUnknown {
		t.Errorf("an unknown campaign: %v", r.Refusal)
	}
}

// TestARestoreEndsCampaigns checks that campaigns from a backup, whose steps are outdated, do not resume.
func TestARestoreEndsCampaigns(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("a", "sales")
	n.startCampaign("drain-1", campaign.Campaign{Kind: campaign.Drain, Hosts: []pair.HostID{"alpha"}})
	n.mustApply("a", switchover("p1", "drain-1"))
	n.applyEntry(EncodeRestore(1, 0))
	c := n.campaign("drain-1")
	if c.UnderWay() || c.Steps[0].State != campaign.Failed || c.Outcome.Reason != pair.ReasonRestored {
		t.Errorf("it is %+v with outcome %+v", c, c.Outcome)
	}
	if _, drained := n.Drain("alpha"); !drained {
		t.Error("the host is not drained any more")
	}
}

// writeSchedules writes a preferred primary and a scheduled campaign.
func (n *node) writeSchedules() {
	n.applyEntry(EncodeRaise(levelMaintenance))
	n.createReadyPair("id-wages", "wages")
	policy := pair.DefaultPolicy()
	policy.Preference = pair.Preference{Host: "alpha", Window: "daily 02:00-04:00"}
	n.mustApply("id-wages", pair.SetPolicy{Policy: policy, By: "ann"})
	n.applyEntry(EncodeStartCampaign(campaign.Campaign{
		ID: "switchover-1", Kind: campaign.Switchover, Place: "wages", To: "host=beta", AtOnce: 1, By: "ann",
		Started: 1_700_005_000_000, At: 1_700_009_000_000,
		Steps: []campaign.Step{{Pair: "id-wages", Host: "alpha", State: campaign.Waiting}},
	}))
}

// TestDrainKeepsItsMode checks that only a drain stored as earlier releases did releases commits.
func TestDrainKeepsItsMode(t *testing.T) {
	for _, synchronous := range []bool{false, true} {
		n := newNode(t)
		n.startCampaign("drain-1", campaign.Campaign{Kind: campaign.Drain, KeepSynchronous: synchronous})
		n.applyEntry(EncodeEndCampaign("drain-1", campaign.Outcome{Done: true, Ended: 1}, nil))
		if c := n.campaign("drain-1"); c.ReleasesCommits(2) == synchronous || c.Program != "" {
			t.Errorf("stored with KeepSynchronous %t, read as %+v", synchronous, c)
		}
	}
}
