package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestFailbackWaitsForUndrain(t *testing.T) {
	w := newWorld()
	w.runUntil(20*time.Second, w.isSettled)
	w.fleet = &fleet{s: &schedule{env: w.env}}
	policy := w.record.Policy
	policy.Preference = pair.Preference{Host: "a", Window: "daily 00:02-01:00"}
	w.submitRequest(pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}})
	order := campaign.Order{Kind: campaign.Drain, Hosts: []pair.HostID{"a"}, AtOnce: 1, KeepSynchronous: true, Stay: true}
	w.fleet.startCampaign(order)
	if w.run(6 * time.Minute); w.record.Primary != "b" || !w.isSettled() {
		t.Fatalf("while a is drained: %s", w.summary())
	}
	order.Kind = campaign.Undrain
	w.fleet.startCampaign(order)
	w.electLeader(time.Second)
	if w.run(time.Minute); w.record.Primary != "a" || w.record.Last.Procedure.Campaign != "" || len(w.faults) > 0 {
		t.Errorf("no failback: %s, %v", w.summary(), w.faults)
	}
}
