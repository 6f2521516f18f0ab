package campaign_test

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestDrainOfAMirrorHost: with no primary to move, a drain is done only if the host is known to be safe to lose.
func TestDrainOfAMirrorHost(t *testing.T) {
	nodes := func(addresses ...string) (list []pair.Node) {
		for i, address := range addresses {
			list = append(list, pair.Node{ID: string(rune('x' + i)), Voter: true, Up: address != "",
				Addresses: []string{address}})
		}
		return list
	}
	healthy := func(*campaign.Pair) {}
	for name, test := range map[string]struct {
		change func(*campaign.Pair)
		nodes  []pair.Node
		why    string // empty: safe
	}{
		"healthy":                    {healthy, nil, ""},
		"exposed":                    {func(p *campaign.Pair) { p.Record.Right = pair.RightSole }, nil, ""},
		"primary silent":             {func(p *campaign.Pair) { p.Watch.Seen[0].At = 1 }, nil, "p0 may not keep serving"},
		"primary never reported":     {func(p *campaign.Pair) { p.Watch.Seen[0] = pair.LastReport{} }, nil, "p0 may not"},
		"primary not serving":        {func(p *campaign.Pair) { p.Watch.Seen[0].Report.Serving = false }, nil, "p0 may not"},
		"one node on the host":       {healthy, nodes("10.0.0.2:7400", "w2:7400", "w3:7400"), ""},
		"and another one down":       {healthy, nodes("10.0.0.2:7400", "w2:7400", ""), "would lose x with"},
		"two nodes on the host":      {healthy, nodes("10.0.0.2:7400", "B:7400", "w3:7400"), "1 voting nodes left"},
		"loopback proves no machine": {healthy, nodes("127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"), ""},
		"drill": {func(p *campaign.Pair) {
			p.Record.Drill = &pair.Drill{Home: "a", Step: pair.DrillHome}
		}, nil, "p0 may not"},
		"long text": {func(p *campaign.Pair) {
			p.Watch.Seen[0].Report.Serving, p.Watch.Seen[0].Report.Complaint = false, "x"+strings.Repeat("ü", 200)
		}, nil, "p0 may not"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 1, campaign.Drain)
			f.c.Hosts, f.c.Steps = []pair.HostID{"b"}, nil
			mirror := &f.pairs[0].Record.Members[1]
			mirror.LinkAddress, mirror.ServiceAddress = "10.0.0.2:7412", "127.0.0.1:5432"
			var acts []campaign.Action
			for ; len(acts) == 0; f.now = f.now.Add(time.Second) {
				f.sendReports()
				test.change(&f.pairs[0])
				f.w, acts = campaign.Next(f.c, f.w, campaign.FleetView{Pairs: f.pairs, Nodes: test.nodes, Now: f.now})
			}
			for _, step := range acts[0].(campaign.Finish).Left {
				if !utf8.ValidString(step.Detail) {
					t.Errorf("cannot be marshaled: %q", step.Detail)
				}
			}
			o := acts[0].(campaign.Finish).Outcome
			if o.Done != (test.why == "") || !strings.Contains(o.Detail, test.why) {
				t.Errorf("ended as %+v, want %q", o, test.why)
			}
		})
	}
}

// TestProgramWaitsForASafeHost: a program may stop the mirror, so it does not start while the primary depends on it.
func TestProgramWaitsForASafeHost(t *testing.T) {
	f := newFleet(t, 1, campaign.Run)
	f.now = f.now.Add(time.Second) // the reports are from before the campaign
	sight := campaign.FleetView{Pairs: f.pairs, Now: f.now}
	var acts []campaign.Action
	if f.w, acts = campaign.Next(f.c, f.w, sight); len(acts) > 0 {
		t.Fatalf("before the primary has reported: %+v", acts)
	}
	if f.runNext(); f.c.Steps[0] != (campaign.Step{Host: "b", State: campaign.Begun}) {
		t.Errorf("after the primary has reported: %+v", f.c.Steps)
	}
}

// TestTwoDrainsKeepTheQuorum: a host that is drained already may be rebooted at the same time.
func TestTwoDrainsKeepTheQuorum(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	s := campaign.FleetView{Pairs: f.pairs, Now: f.now}
	for _, id := range []string{"b", "c", "w3"} {
		s.Nodes = append(s.Nodes, pair.Node{ID: id, Voter: true, Up: true})
	}
	if risks := campaign.Risks([]pair.HostID{"b"}, s, 0); len(risks) > 0 {
		t.Errorf("alone: %+v", risks)
	}
	s.Drained = []pair.Member{{Host: "c"}}
	if risks := campaign.Risks([]pair.HostID{"b"}, s, 0); len(risks) == 0 || risks[0].Reason != pair.ReasonWitnessLost {
		t.Errorf("beside another drain: %+v", risks)
	}
}

func TestMirrorOfADrainedPrimaryIsNotSafe(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	for host, want := range map[pair.HostID]int{"a": 1, "z": 0} {
		s := campaign.FleetView{Pairs: f.pairs, Now: f.now, Drained: []pair.Member{{Host: host}}}
		if got := campaign.Risks([]pair.HostID{"b"}, s, 0); len(got) != want {
			t.Errorf("with %s drained: got %v, want %d risks", host, got, want)
		}
		s.Drained, s.Scripted = nil, []pair.HostID{host}
		if got := campaign.Risks([]pair.HostID{"b"}, s, 0); len(got) != want {
			t.Errorf("with a script on %s: got %v, want %d risks", host, got, want)
		}
	}
}

// TestHostJoinsADrainedPlace: the drain does not list a host that has announced its place after the start.
func TestHostJoinsADrainedPlace(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	f.c.Hosts, f.c.Place, f.c.Steps = []pair.HostID{"z"}, "rack=1", nil
	f.pairs[0].Record.Members[0].Place = "rack=1"
	if _, acts := campaign.Next(f.c, f.w, campaign.FleetView{Pairs: f.pairs, Now: f.now}); len(acts) > 0 {
		t.Errorf("with a primary in the rack: %+v", acts)
	}
}
