package admission_test

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestOnlyAnUndrainEndsADrain(t *testing.T) {
	hosts := []pair.HostID{"b"}
	for _, later := range []campaign.Campaign{
		{Kind: campaign.Drain, Hosts: hosts},
		{Kind: campaign.Run, Steps: []campaign.Step{{Host: "b", State: campaign.Begun}}},
		{Kind: campaign.Undrain, Hosts: hosts},
	} {
		v := admission.View{}.WithCampaigns([]campaign.Campaign{
			{ID: "first", Kind: campaign.Drain, Hosts: hosts, Place: "rack=1"}, later,
		})
		var want []pair.Member
		if later.Kind != campaign.Undrain {
			want = []pair.Member{{Host: "b"}, {Host: "n1"}}
		}
		got := v.DrainedMachines([]pair.Node{{ID: "n1", Place: "rack=1"}}, func(pair.HostID) (m pair.Member) { return m })
		bad := v.CheckMachineNotDrained(pair.Member{Host: "x", Place: "rack=1"})
		if !slices.Equal(got, want) || (bad == nil) != (want == nil) {
			t.Errorf("after a %v: drained are %v; another host in the rack: %v", later.Kind, got, bad)
		}
	}
}
