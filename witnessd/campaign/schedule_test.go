package campaign_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const minuteMillis, startMillis = 60_000, 1_800_000_000_000

func TestScheduledSwitchover(t *testing.T) {
	for name, c := range map[string]struct {
		late            int64
		primary, mirror pair.HostID
		want            string
	}{
		"early":               {-1, "a", "b", "waits"},
		"on time":             {0, "a", "b", "starts"},
		"after an election":   {minuteMillis, "a", "b", "starts"},
		"after an outage":     {11 * minuteMillis, "a", "b", "ends SCHEDULE_MISSED"},
		"after a failover":    {0, "b", "a", "ends "},
		"with another mirror": {0, "a", "c", "waits"},
	} {
		f := newFleet(t, 1, campaign.Switchover)
		f.c.At = startMillis
		r := &f.pairs[0].Record
		r.Primary, r.Mirror, r.Members = c.primary, c.mirror, [2]pair.Member{{Host: c.primary}, {Host: c.mirror}}
		f.sendReports()
		_, acts := campaign.Next(f.c, f.w, campaign.FleetView{Pairs: f.pairs, Now: f.now, Wall: startMillis + c.late})
		got := "waits"
		for _, act := range acts {
			got = "starts"
			if end, ok := act.(campaign.Finish); ok {
				got = "ends " + string(end.Outcome.Reason)
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestTargetIsPrimaryButUnreachable(t *testing.T) {
	f := newFleet(t, 1, campaign.Switchover)
	r := &f.pairs[0].Record
	r.Primary, r.Mirror, r.Right = "b", "a", pair.RightSole
	f.sendReports()
	w, acts := campaign.Next(f.c, f.w, campaign.FleetView{Pairs: f.pairs, Now: f.now.Add(time.Minute)})
	if len(acts) != 0 {
		t.Fatalf("got %+v, want it to wait for a report", acts)
	}
	_, acts = campaign.Next(f.c, w, campaign.FleetView{Pairs: f.pairs, Now: f.now.Add(2 * time.Minute)})
	if len(acts) != 1 {
		t.Fatalf("got %+v, want it to end", acts)
	}
	if end, _ := acts[0].(campaign.Finish); end.Outcome.Reason != campaign.ReasonNotReady {
		t.Errorf("got %+v, want %s", acts, campaign.ReasonNotReady)
	}
}

func TestScheduleLimits(t *testing.T) {
	c := campaign.Campaign{Kind: campaign.Restart, At: startMillis}
	if c.CheckSchedule(startMillis-1) != nil || c.CheckSchedule(startMillis) == nil || c.CheckSchedule(0) == nil {
		t.Error("only the near future must be accepted")
	}
	for _, kind := range []campaign.Kind{campaign.Drain, campaign.Undrain, campaign.Run, campaign.SiteFailover} {
		if (campaign.Campaign{Kind: kind, At: startMillis}).CheckSchedule(startMillis-1) == nil {
			t.Errorf("a %v was scheduled", kind)
		}
	}
	all := slices.Repeat([]campaign.Campaign{c}, 50)
	if c.CheckScheduleLimit(all[1:]) != nil || c.CheckScheduleLimit(all) == nil ||
		(campaign.Campaign{Kind: campaign.Drain}).CheckScheduleLimit(all) != nil {
		t.Error("the limit must refuse the 51st scheduled campaign, and nothing else")
	}
}
