package admission

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// newPair returns a healthy pair with its primary on b, its mirror on a, and a spare on c.
func newPair(t *testing.T, name string) *campaign.Pair {
	t.Helper()
	r := newRecord()
	policy := pair.DefaultPolicy()
	policy.Preference = r.Policy.Preference
	r.ID, r.Name, r.Epoch, r.Policy = pair.ID(name), name, 1, policy
	r.LongestLease = policy.Lease
	spare := pair.Replica{Member: pair.Member{Host: "c", Instance: "main"}, Spare: true}
	r, _, err := r.Apply(pair.Command{Body: pair.SetReplica{Replica: spare}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	p := &campaign.Pair{Record: r, Watch: pair.NewWatch(r, 0, 0)}
	for _, m := range r.Members {
		var acts []pair.Action
		p.Watch, acts = pair.Step(r, p.Watch, &pair.ReportReceived{Report: pair.Report{
			Host: m.Host, Member: m, Sequence: 1, Epoch: 1, Followed: 1, Revision: r.Revision, Serving: m.Host == "b",
			Promise: policy.Lease, FileKnown: true,
			Engine: pair.Engine{Following: m.Host == "a", Promotable: true, Run: "1", MaxReplicas: 8},
		}}, 0)
		if p.Watch.Pending.Active {
			t.Fatalf("the pair is not idle: %+v", acts)
		}
	}
	return p
}

// newView is within the failback window of newPair.
func newView(drained ...pair.HostID) View {
	v := View{Wall: time.Date(2027, 1, 3, 1, 0, 0, 0, time.UTC).UnixMilli(), Drilled: slices.Values([]pair.Record{})}
	return v.WithCampaigns([]campaign.Campaign{
		{ID: "x", Kind: campaign.Drain, Hosts: drained, Place: "site=north", Outcome: &campaign.Outcome{Done: true, Ended: 5}},
	})
}

func wantReason(t *testing.T, name string, got *pair.Refusal, want pair.Reason) {
	t.Helper()
	if cmp.Or(got, &pair.Refusal{}).Reason != want {
		t.Errorf("%s: got %v, want %q", name, got, want)
	}
}

func TestDrainStaysSafe(t *testing.T) {
	const refused = campaign.ReasonDrained
	policy := pair.DefaultPolicy()
	policy.Strict = true
	strict := pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}}
	for name, c := range map[string]struct {
		drained          pair.HostID
		request          pair.AdminRequest
		strict, rebooted bool
		want             pair.Reason
	}{
		"strict":                  {drained: "a", request: strict, want: refused},
		"strict after the reboot": {drained: "a", request: strict, rebooted: true},
		"strict, drained spare":   {drained: "c", request: strict},
		"already strict":          {drained: "a", request: strict, strict: true},
		"switchover to it":        {drained: "a", request: pair.SwitchoverRequest{}, rebooted: true, want: refused},
		"switchover from it":      {drained: "b", request: pair.SwitchoverRequest{}, strict: true},
		"restart":                 {drained: "a", request: pair.RestartRequest{}, want: refused},
		"restart in place":        {drained: "a", request: pair.RestartRequest{Interrupt: true}},
		"restart of the replica":  {drained: "c", request: pair.RestartRequest{Replica: "c"}},
		"exchange to it":          {drained: "c", request: pair.ExchangeRequest{Host: "c"}, want: refused},
		"exchange from it":        {drained: "a", request: pair.ExchangeRequest{Host: "c"}, strict: true},
		"drill":                   {drained: "b", request: pair.DrillRequest{}, want: refused},
		"forced failover":         {drained: "a", request: pair.ForcedFailoverRequest{}},
		"pause":                   {drained: "a", request: pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}},
	} {
		p, v := newPair(t, "sales"), newView(c.drained)
		if p.Record.Policy.Strict = c.strict; c.rebooted {
			v.Campaigns[0].Outcome.Boots, v.Boot = "boot", func(pair.HostID) uint32 { return 6 }
		}
		wantReason(t, name, Admit(v, *p, Request{Request: c.request}).Refusal(), c.want)
	}
	spec := pair.Create{Members: newRecord().Members, Primary: "a", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy()}
	wantReason(t, "new primary", AdmitCreate(newView("a"), spec), refused)
	wantReason(t, "new mirror", AdmitCreate(newView("b"), spec), "")
}

// TestAwaitedMirrorNeedsNoRepair: a new leader has no report of a healthy mirror either.
func TestAwaitedMirrorNeedsNoRepair(t *testing.T) {
	p, exchange := newPair(t, "sales"), Request{Request: pair.ExchangeRequest{Host: "c"}}
	p.Watch = pair.NewWatch(p.Record, 0, 0)
	v := newView("c")
	wantReason(t, "awaited", Admit(v, *p, exchange).Refusal(), campaign.ReasonDrained)
	v.Now = v.Now.Add(time.Minute)
	wantReason(t, "unreachable", Admit(v, *p, exchange).Refusal(), "")
	exchange.Campaign = &campaign.Campaign{Kind: campaign.SiteSwitch}
	wantReason(t, "site switch", Admit(v, *p, exchange).Refusal(), campaign.ReasonDrained)
}

func TestCampaignSteps(t *testing.T) {
	pause := func(p *campaign.Pair) { p.Record.Mode, p.PausedAt = pair.ModeManual, 5 }
	pauseAfterStep := func(p *campaign.Pair) {
		pause(p)
		p.Record.Last = &pair.Outcome{Procedure: pair.Procedure{Campaign: "x"}}
	}
	reclone := func(p *campaign.Pair) {
		p.Record.Procedure = &pair.Procedure{Kind: pair.KindReclone, Step: pair.StepClone, Target: "c"}
	}
	for name, c := range map[string]struct {
		campaign.Campaign
		change func(*campaign.Pair)
		want   pair.Reason
	}{
		"ordered in a pause":   {campaign.Campaign{Kind: campaign.Drain, Started: 6}, pause, ""},
		"paused meanwhile":     {campaign.Campaign{Kind: campaign.Restart, Started: 4}, pause, pair.ReasonNotAutomatic},
		"after a replica":      {campaign.Campaign{ID: "x", Kind: campaign.Restart}, pauseAfterStep, pair.ReasonNotAutomatic},
		"after an exchange":    {campaign.Campaign{ID: "x", Kind: campaign.Undrain}, pauseAfterStep, ""},
		"scheduled":            {campaign.Campaign{Kind: campaign.Restart, Started: 6, At: 9}, pause, pair.ReasonNotAutomatic},
		"restart in a reclone": {campaign.Campaign{Kind: campaign.Restart}, reclone, pair.ReasonProcedureUnderWay},
		"drain in a reclone":   {campaign.Campaign{Kind: campaign.Drain}, reclone, ""},
	} {
		p, v := newPair(t, "sales"), newView()
		c.change(p)
		wantReason(t, name, c.Refusal(v.ForCampaign(*p), 0), c.want)
	}
}

func TestCampaignsSpareAReclone(t *testing.T) {
	var s campaign.FleetView
	v := newView()
	v.AddPairTo(&s, *newPair(t, "cloning"))
	v.AddPairTo(&s, *newPair(t, "idle"))
	s.Pairs[0].Record.Procedure = &pair.Procedure{Kind: pair.KindReclone, Step: pair.StepClone, Target: "c"}
	drain := campaign.Campaign{ID: "x", Kind: campaign.Drain, Hosts: []pair.HostID{"b"}, AtOnce: 1}
	if _, acts := campaign.Next(drain, campaign.Watch{}, s); len(acts) != 1 || acts[0].(campaign.Submit).Pair != "idle" {
		t.Errorf("the drain begins with %v, want the idle pair", acts)
	}
	run := campaign.Campaign{ID: "x", Kind: campaign.Run, Steps: []campaign.Step{{Host: "c", State: campaign.Waiting}}}
	for want := range 2 { // during the reclone, and after it
		if _, acts := campaign.Next(run, campaign.Watch{}, s); len(acts) != want {
			t.Errorf("the script on the replica's host: got %v, want %d actions", acts, want)
		}
		s.Pairs[0].Record.Procedure = nil
	}
}

func TestAdmitNodes(t *testing.T) {
	up := func(id string) pair.Node { return pair.Node{ID: id, Voter: true, Up: true} }
	a, b, x, y, north, down := up("a"), up("b"), up("x"), up("y"), up("n"), pair.Node{ID: "z", Voter: true}
	north.Place = "site=north"
	for name, c := range map[string]struct {
		before, after []pair.Node
		want          pair.Reason
	}{
		"remove another":       {[]pair.Node{a, x, y}, []pair.Node{a, x}, campaign.ReasonDrained},
		"in the drained site":  {[]pair.Node{north, x, y}, []pair.Node{north, x}, campaign.ReasonDrained},
		"add a drained one":    {[]pair.Node{a, x, y}, []pair.Node{a, x, y, b}, campaign.ReasonDrained},
		"remove a drained one": {[]pair.Node{a, x, y}, []pair.Node{x, y}, ""},
		"remove a dead one":    {[]pair.Node{a, x, down}, []pair.Node{a, x}, ""},
	} {
		drained := newView("a", "b").DrainedMachines(c.before, func(pair.HostID) pair.Member { return pair.Member{} })
		wantReason(t, name, AdmitNodes(c.before, c.after, drained), c.want)
	}
}

func TestResumeDoesNotReviveASchedule(t *testing.T) {
	req := Request{Campaign: &campaign.Campaign{ID: "c", At: 10}}
	p := campaign.Pair{Record: pair.Record{Mode: pair.ModeAutomatic}, ResumedAt: 9}
	wantReason(t, "resumed in time", req.checkPause(&p), "")
	p.ResumedAt = 11
	wantReason(t, "resumed later", req.checkPause(&p), pair.ReasonNotAutomatic)
	p.Record.Last = &pair.Outcome{Procedure: pair.Procedure{Campaign: "c"}}
	wantReason(t, "halfway", req.checkPause(&p), "")
}
