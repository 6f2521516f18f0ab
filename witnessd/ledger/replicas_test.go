package ledger

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// writeReplicas writes the entries of format level 6: a pair moves from the north to the south and back.
func (n *node) writeReplicas() {
	const id = "id-orders"
	n.applyEntry(EncodeRaise(levelReplicas))
	n.createReadyPair(id, "orders")
	for _, host := range []pair.HostID{"gamma", "south1", "south2", "gone"} {
		n.mustApply(id, pair.SetReplica{Replica: pair.Replica{Member: member(host), Spare: true}, By: "ann"})
	}
	n.mustApply(id, pair.RemoveReplica{Host: "gone", By: "ann"})
	r := n.mustApply(id, pair.SetReplica{Replica: pair.Replica{Member: member("late"), Delay: time.Hour}, By: "ann"})
	for _, m := range r.Hosts() {
		if m.Place = "site=north"; strings.HasPrefix(string(m.Host), "south") {
			m.Place = "site=south"
		}
		n.mustApply(id, pair.Announce{Member: m})
	}
	r.Policy.Protection = pair.Protection{Strict: true, SpareAfter: pair.SpareOff, SiteLimit: 30 * time.Second}
	n.mustApply(id, pair.SetPolicy{Policy: r.Policy, By: "ann"})
	for _, body := range []pair.Body{
		pair.StartProcedure{Procedure: pair.Procedure{
			ID: "p7", Kind: pair.KindExchange, Step: pair.StepExpose, Epoch: 1, Target: "gamma", By: "ann",
		}},
		pair.ExchangeMirror{Host: "gamma", Cause: "requested by an operator"},
		pair.ArmSite{Standby: "south2"}, pair.DisarmSite{Cause: "it has fallen behind"}, pair.ArmSite{Standby: "south1"},
		pair.StartProcedure{Procedure: pair.Procedure{
			ID: "p8", Kind: pair.KindSiteFailover, Step: pair.StepWithhold, Epoch: 2, Target: "south1", AcceptLoss: true,
		}},
		pair.PromoteReplica{To: "south1", Mirror: "south2", Cause: "the north is lost", Impact: &pair.Impact{Loss: 30 * time.Second}},
		pair.EndProcedure{ID: "p8", Done: true},
		pair.Note{Kind: pair.FactCommitsSaved, Host: "alpha", Cause: "alpha has rejoined"},
	} {
		n.mustApply(id, body)
	}
	n.applyEntry(EncodeStartCampaign(campaign.Campaign{
		ID: "failover-1", Kind: campaign.SiteFailover, To: "site=north", SiteOff: "site=south", AtOnce: 4, By: "bob",
		Steps: []campaign.Step{{Pair: id, Host: "alpha", State: campaign.Waiting, Epoch: 3}},
	}))
	for _, body := range []pair.Body{
		pair.StartProcedure{Procedure: pair.Procedure{
			ID: "p9", Kind: pair.KindForcedReplica, Step: pair.StepFence, Epoch: 3, Target: "alpha", AcceptLoss: true,
			Off: []pair.HostID{"south1", "south2"}, Fence: []pair.HostID{"south2"}, Campaign: "failover-1", By: "bob",
		}},
		pair.PromoteReplica{To: "alpha", Mirror: "beta", Cause: "the south is off", Impact: &pair.Impact{Log: 4711, LossMore: true}},
		pair.EndProcedure{ID: "p9", Done: true},
		pair.ArmSite{Standby: "south1"},
	} {
		n.mustApply(id, body)
	}
	n.applyEntry(EncodeEndCampaign("failover-1", campaign.Outcome{Done: true}, nil))

	n.mustApply("id-adopted", create("adopted"))
	n.mustApply("id-adopted", pair.SetReplica{Replica: pair.Replica{Member: member("gamma")}})
	n.mustApply("id-adopted", pair.Adopt{Epoch: 7, Primary: "gamma", Mirror: "beta", Cause: "all agents reported",
		Replicas: &pair.Replicas{{Member: member("alpha"), Spare: true}}})
}

// TestReplicaHistory: promotions of replicas are incidents with their figures, and routine site arming is not kept.
func TestReplicaHistory(t *testing.T) {
	n := newNode(t)
	n.writeReplicas()
	l := restoreFrom(t, n.snapshotBytes())
	incidents := l.Events(EventFilter{Incidents: true})
	if len(incidents) != 2 || !strings.HasPrefix(incidents[0].Asked.Request, `{"kind":"site failover",`) ||
		!strings.Contains(incidents[0].Asked.Request, `"loss_ms":30000,`) ||
		!strings.HasPrefix(incidents[1].Asked.Request, `{"kind":"forced promotion",`) {
		t.Errorf("incidents: %+v", incidents)
	}
	kept := map[pair.FactKind]bool{}
	for _, e := range l.Events(EventFilter{Lasting: true}) {
		kept[e.Fact.Kind] = true
	}
	if !kept[pair.FactReplicaSet] || !kept[pair.FactReplicaRemoved] || !kept[pair.FactCommitsSaved] ||
		kept[pair.FactSiteArmed] || kept[pair.FactSiteDisarmed] {
		t.Errorf("long-term events: %v", kept)
	}
}
