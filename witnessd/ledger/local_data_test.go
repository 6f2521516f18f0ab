package ledger

import (
	"testing"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// writeDiscard sets disposable tables, and starts each kind of operation that can accept the loss of local data.
func (n *node) writeDiscard() {
	n.applyEntry(EncodeRaise(levelDiscard))
	n.createReadyPair("id-carts", "carts")
	policy := pair.DefaultPolicy()
	policy.DisposableTables = "shop.public.cart_*"
	n.mustApply("id-carts", pair.SetPolicy{Policy: policy, By: "ann"})
	n.mustApply("id-carts", pair.StartDrill{Drill: pair.Drill{
		ID: "drill-1", Degree: pair.DegreeSwitchover, Step: pair.DrillWriter, Epoch: 1, Home: "alpha", Writer: "beta",
		AcceptDiscard: true,
	}})
	start := switchover("drill-1-1", "")
	start.Procedure.AcceptDiscard = true
	n.mustApply("id-carts", start)
	n.createReadyPair("id-feeds", "feeds")
	n.startCampaign("restart-feeds", campaign.Campaign{
		Kind: campaign.Restart, AcceptDiscard: true, Steps: []campaign.Step{{Pair: "id-feeds", State: campaign.Waiting}},
	})
}

func TestAcceptedDiscardIsStored(t *testing.T) {
	n := newNode(t)
	n.writeDiscard()
	restored := restoreFrom(t, n.snapshotBytes())
	r, _ := restored.Pair("id-carts")
	if r.Policy.DisposableTables != "shop.public.cart_*" || !r.Procedure.AcceptDiscard || !r.Drill.AcceptDiscard {
		t.Errorf("policy %+v, procedure %+v, drill %+v", r.Policy, r.Procedure, r.Drill)
	}
	if c := restored.Campaigns()[0]; !c.AcceptDiscard {
		t.Errorf("campaign %+v", c)
	}
}

func TestDiscardedDataIsStored(t *testing.T) {
	n := newNode(t)
	n.applyEntry(EncodeRaise(levelDiscard))
	n.createReadyPair("id-carts", "carts")
	want := pair.Impact{LossMore: true, OnlyUnlogged: true, Discarded: "any unlogged tables were emptied"}
	n.mustApply("id-carts", pair.Promote{To: "beta", Procedure: "f1", Impact: &want})
	if r, _ := restoreFrom(t, n.snapshotBytes()).Pair("id-carts"); r.Cost.Impact != want {
		t.Errorf("cost %+v", r.Cost)
	}
}
