package rpc

import (
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/planner"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// TestExplainCampaign: a plan names the steps that cannot begin.
func TestExplainCampaign(t *testing.T) {
	b := newBench(t)
	admin := witnessv1.NewAdminServiceClient(b.conn)
	explain := func(kind witnessv1.CampaignKind, where ...string) (*witnessv1.Campaign, pair.Reason) {
		a, err := admin.ExplainCampaign(t.Context(), &witnessv1.ExplainCampaignRequest{
			Order: &witnessv1.CampaignOrder{Kind: kind, Where: where}})
		return a.GetCampaign(), apierr.ReasonOf(err)
	}
	drain, undrain := witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN
	if _, why := explain(drain, "host=misspelt"); why != apierr.ReasonBadRequest {
		t.Errorf("a host that is not there: %q", why)
	}
	if _, why := explain(undrain, "host=a"); why != "HOST_NOT_DRAINED" {
		t.Errorf("undrain of a host that is not drained: %q", why)
	}
	c, why := explain(drain, "host=a")
	const steps = 4 // the host is in three pairs and a cluster
	if why != "" || len(c.GetSteps()) != steps || c.GetAtOnce() != planner.DefaultAtOnce {
		t.Fatalf("a plan of %v, %q", c, why)
	}
	for _, s := range c.GetSteps() {
		if s.GetState() != witnessv1.CampaignState_CAMPAIGN_STATE_LEFT || s.GetReason() == "" || s.GetDetail() == "" {
			t.Errorf("no host has reported, but the plan has %v", s)
		}
	}
}
