package ledger

import (
	"bytes"
	"fmt"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func siteFailover(ids ...pair.ID) campaign.Campaign {
	c := campaign.Campaign{Kind: campaign.SiteFailover, To: "site=south", SiteOff: "site=north"}
	for _, id := range ids {
		c.Steps = append(c.Steps, campaign.Step{Pair: id, State: campaign.Waiting, Epoch: 1})
	}
	return c
}

func (n *node) promoteInCampaign(id pair.ID, of string) {
	n.t.Helper()
	n.mustApply(id, pair.StartProcedure{Procedure: pair.Procedure{
		ID: "p1", Kind: pair.KindForcedReplica, Step: pair.StepRelease, Epoch: 1, Target: "gamma", Campaign: of,
	}})
	n.mustApply(id, pair.PromoteReplica{To: "gamma", Mirror: "alpha", Impact: &pair.Impact{Loss: time.Second, Log: 7}})
	n.mustApply(id, pair.EndProcedure{ID: "p1", Done: true})
}

func (n *node) createReplicatedPairs(count int) (ids []pair.ID) {
	n.t.Helper()
	for i := range count {
		name := fmt.Sprintf("p%035d", i) // as long as a real id
		n.createReadyPair(pair.ID(name), name)
		n.mustApply(pair.ID(name), pair.SetReplica{Replica: pair.Replica{Member: pair.Member{Host: "gamma", Instance: name}}})
		ids = append(ids, pair.ID(name))
	}
	return ids
}

func TestReadersAndSnapshotsSeePendingSteps(t *testing.T) {
	n := newNode(t)
	ids := n.createReplicatedPairs(2)
	n.startCampaign("x", siteFailover(ids...))
	before := n.campaign("x")
	n.promoteInCampaign(ids[0], "x")
	if step := n.campaign("x").Steps[0]; step.State != campaign.Done || step.Host != "gamma" || step.Impact.Log != 7 {
		t.Errorf("the step is %+v", step)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(n.snapshotBytes())); err != nil {
		t.Fatal(err)
	}
	if got := restored.Campaigns(); !reflect.DeepEqual(got, n.Campaigns()) {
		t.Errorf("the snapshot has %+v", got)
	}
	n.applyEntry(EncodeStepCampaign("x", campaign.Step{Pair: ids[1], State: campaign.Failed}))
	n.applyEntry(EncodeEndCampaign("x", campaign.Outcome{Reason: campaign.ReasonStepFailed}, nil))
	if steps := n.campaign("x").Steps; len(steps) != 2 || steps[1].State != campaign.Failed {
		t.Errorf("it ends with %+v", steps)
	}
	if before.Steps[0].State != campaign.Waiting {
		t.Error("a reader's copy was modified")
	}
}

// TestLargestSiteFailover checks that the plan fits into a log entry, and that a step does not copy all the others.
func TestLargestSiteFailover(t *testing.T) {
	const pairs, maxEntryBytes, maxBytesPerPair = 5000, 512 << 10, 100 << 10
	n := newNode(t)
	ids := n.createReplicatedPairs(pairs)
	if size := len(EncodeStartCampaign(siteFailover(ids...))); size > maxEntryBytes {
		t.Errorf("the plan has %d bytes", size)
	}
	n.startCampaign("x", siteFailover(ids...))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, id := range ids {
		n.promoteInCampaign(id, "x")
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / pairs; each > maxBytesPerPair {
		t.Errorf("each pair allocates %d bytes", each)
	}
	for _, step := range n.campaign("x").Steps {
		if step.State != campaign.Done {
			t.Fatalf("a step is %+v", step)
		}
	}
}

func TestRestartEntryOmitsReplicas(t *testing.T) {
	n := newNode(t)
	order := campaign.Order{Kind: campaign.Restart, Pairs: n.createReplicatedPairs(2), AtOnce: 1}
	plan, _ := campaign.Plan(order, n.Pairs(), nil)
	plan.ID = "x"
	entry, steps := EncodePlan(plan)
	n.applyEntry(entry)
	if got := n.campaign("x"); steps != 2 || !reflect.DeepEqual(got, plan) {
		t.Errorf("%d steps became %+v, want 2 and %+v", steps, got, plan)
	}
}

// writeRestartAndBoots appends the campaign entries of levelMarks.
func (n *node) writeRestartAndBoots() {
	order := campaign.Order{Kind: campaign.Restart, Pairs: n.createReplicatedPairs(1), AtOnce: 1}
	plan, _ := campaign.Plan(order, n.Pairs(), nil)
	plan.ID = "restart-9"
	entry, _ := EncodePlan(plan)
	if r := n.applyEntry(entry); r.Refusal != nil {
		n.t.Fatal(r.Refusal)
	}
	n.startCampaign("drain-9", campaign.Campaign{Kind: campaign.Drain, Hosts: []pair.HostID{"gamma"}})
	n.applyEntry(EncodeEndCampaign("drain-9", campaign.Outcome{Done: true, Boots: "\xff\x00\x01\x02"}, nil))
}
