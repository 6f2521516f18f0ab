package campaign_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fleet is a leader's view of armed, reporting pairs with primaries on a and mirrors on b.
type fleet struct {
	t     *testing.T
	pairs []campaign.Pair
	c     campaign.Campaign
	w     campaign.Watch
	ran   map[pair.HostID]campaign.Program
	now   pair.Instant
}

func newFleet(t *testing.T, pairs int, kind campaign.Kind) *fleet {
	f := &fleet{t: t, now: pair.Instant(time.Hour), ran: map[pair.HostID]campaign.Program{}}
	for i := range pairs {
		r := pair.Record{
			ID: pair.ID(fmt.Sprintf("id-%d", i)), Name: fmt.Sprintf("p%d", i), Stage: pair.StageReady, Revision: 5, Epoch: 1,
			Primary: "a", Mirror: "b", Members: [2]pair.Member{{Host: "a"}, {Host: "b"}}, Right: pair.RightLeased,
			Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(),
		}
		f.pairs = append(f.pairs, campaign.Pair{Record: r, Admit: admitUnlessDrained})
	}
	f.sendReports()
	o := campaign.Order{Kind: kind, Hosts: []pair.HostID{"a"}, Program: "upgrade", AtOnce: 2}
	o.KeepSynchronous = true // these primaries release no commits
	if kind == campaign.Run {
		o.Hosts = append(o.Hosts, "b")
	}
	for _, p := range f.pairs {
		o.Pairs = append(o.Pairs, p.Record.ID)
	}
	c, bad := campaign.Plan(o, f.records(), nil)
	if bad != nil {
		t.Fatal(bad)
	}
	c.ID, c.By = "x", "ann"
	f.c = c
	return f
}

func (f *fleet) records() (all []pair.Record) {
	for _, p := range f.pairs {
		all = append(all, p.Record)
	}
	return all
}

// sendReports delivers a report from each host.
func (f *fleet) sendReports() {
	for i := range f.pairs {
		p := &f.pairs[i]
		for j, m := range p.Record.Members {
			p.Watch.Seen[j] = pair.LastReport{Heard: true, At: f.now, Report: pair.Report{
				Host: m.Host, Epoch: p.Record.Epoch, Serving: m.Host == p.Record.Primary,
				Engine: pair.Engine{Following: m.Host != p.Record.Primary, Promotable: true, Run: "1"},
			}}
		}
	}
}

// runNext computes the next actions and executes them: the selected pairs start their procedures.
func (f *fleet) runNext() (asked []pair.ID, done *campaign.Finish) {
	f.t.Helper()
	f.sendReports()
	var acts []campaign.Action
	f.w, acts = campaign.Next(f.c, f.w, campaign.FleetView{Pairs: f.pairs, Programs: f.ran, Now: f.now})
	for _, act := range acts {
		switch a := act.(type) {
		case campaign.Submit:
			asked = append(asked, a.Pair)
			f.changeRecord(a.Pair, func(r *pair.Record) {
				r.Procedure = &pair.Procedure{ID: "of " + r.Name, Campaign: f.c.ID, Epoch: r.Epoch}
			})
		case campaign.Move:
			f.c = f.c.Move(a.Step)
		case campaign.Finish:
			f.c = f.c.End(a.Outcome, a.Left)
			done = &a
		}
	}
	return asked, done
}

func (f *fleet) changeRecord(id pair.ID, change func(*pair.Record)) {
	f.t.Helper()
	i := slices.IndexFunc(f.pairs, func(p campaign.Pair) bool { return p.Record.ID == id })
	before := f.pairs[i].Record
	change(&f.pairs[i].Record)
	f.c = f.c.Follow(before, f.pairs[i].Record)
}

// finishMove ends the procedure of a pair: the mirror serves, alone until it is armed.
func (f *fleet) finishMove(id pair.ID) {
	f.t.Helper()
	f.changeRecord(id, func(r *pair.Record) {
		r.Last = &pair.Outcome{Procedure: *r.Procedure, Done: true}
		r.Primary, r.Mirror, r.Procedure, r.Right = r.Mirror, r.Primary, nil, pair.RightSole
		r.Epoch++
	})
}

func (f *fleet) armPair(id pair.ID) {
	f.t.Helper()
	f.changeRecord(id, func(r *pair.Record) { r.Right = pair.RightLeased })
}

func (f *fleet) wantRequests(want ...pair.ID) {
	f.t.Helper()
	got, done := f.runNext()
	if !slices.Equal(got, want) || done != nil {
		f.t.Fatalf("asked %v, and ended %+v; want %v", got, done, want)
	}
}

func (f *fleet) wantEnd(done bool, reason pair.Reason, words ...string) *campaign.Finish {
	f.t.Helper()
	asked, end := f.runNext()
	if end == nil || len(asked) > 0 || end.Outcome.Done != done || end.Outcome.Reason != reason {
		f.t.Fatalf("asked %v, and ended %+v; want done %v, %q", asked, end, done, reason)
	}
	for _, word := range words {
		if !strings.Contains(end.Outcome.Detail, word) {
			f.t.Errorf("ended with %q, without %q", end.Outcome.Detail, word)
		}
	}
	return end
}

// TestAFewAtATime checks that a moved pair counts against the limit until it can fail over again.
func TestAFewAtATime(t *testing.T) {
	f := newFleet(t, 3, campaign.Drain)
	f.wantRequests("id-0", "id-1")
	f.wantRequests()
	f.finishMove("id-0")
	f.wantRequests()
	f.armPair("id-0")
	f.wantRequests("id-2")
	f.finishMove("id-1")
	f.finishMove("id-2")
	f.armPair("id-1")
	f.wantRequests()
	f.armPair("id-2")
	f.wantEnd(true, "", "3 pairs")
}

// TestFirstFailureStops: steps in progress finish, and no new step starts.
func TestFirstFailureStops(t *testing.T) {
	f := newFleet(t, 4, campaign.Drain)
	f.wantRequests("id-0", "id-1")
	f.changeRecord("id-0", func(r *pair.Record) {
		r.Last = &pair.Outcome{Procedure: *r.Procedure, Reason: pair.ReasonTimedOut, Detail: "b did not serve"}
		r.Procedure = nil
	})
	f.wantRequests()
	f.finishMove("id-1")
	f.wantEnd(false, campaign.ReasonStepFailed, "p0: b did not serve")
	if s := f.c.Steps[3]; s.State != campaign.Left {
		t.Errorf("a pair that was never asked is %v", s.State)
	}
}

// TestNewLeaderGoesOn: a new leader resumes from the recorded state alone.
func TestNewLeaderGoesOn(t *testing.T) {
	f := newFleet(t, 3, campaign.Restart)
	f.wantRequests("id-0", "id-1")
	f.w = campaign.Watch{}
	f.wantRequests()
	f.finishMove("id-0")
	f.w = campaign.Watch{}
	f.armPair("id-0")
	f.wantRequests("id-2")
}

// TestPairsThatAreNotReady: such pairs are retried for a while, and then reported with the reason.
func TestPairsThatAreNotReady(t *testing.T) {
	f := newFleet(t, 3, campaign.Drain)
	f.pairs[0].Record.Stage = pair.StageForming
	f.pairs[1].Drained = true
	f.wantRequests("id-2")
	f.finishMove("id-2")
	f.armPair("id-2")
	f.wantRequests()
	f.now = f.now.Add(59 * time.Second)
	f.wantRequests()
	f.now = f.now.Add(2 * time.Second)
	end := f.wantEnd(false, campaign.ReasonNotReady, "p0, p1 cannot be moved now")
	if len(end.Left) != 2 || end.Left[0].Reason != pair.ReasonForming || end.Left[1].Reason != campaign.ReasonDrained {
		t.Errorf("skipped: %+v", end.Left)
	}
}

// TestAPairThatComesBackIsLeft: moving it again could go on forever.
func TestAPairThatComesBackIsLeft(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	f.wantRequests("id-0")
	f.finishMove("id-0")
	f.changeRecord("id-0", func(r *pair.Record) { r.Primary, r.Mirror = "a", "b" })
	f.wantRequests()
	f.now = f.now.Add(6 * time.Minute)
	end := f.wantEnd(false, campaign.ReasonNotReady)
	if end.Left[0].Reason != campaign.ReasonCameBack {
		t.Errorf("skipped: %+v", end.Left[0])
	}
}

// TestRunOnHosts: the host with the mirrors goes first. The other follows once its primaries have moved and all
// pairs are armed.
func TestRunOnHosts(t *testing.T) {
	f := newFleet(t, 2, campaign.Run)
	f.wantRequests()
	if s := f.c.Steps[0]; s.Host != "b" || s.State != campaign.Begun {
		t.Fatalf("first is %+v", s)
	}
	f.wantRequests()
	f.ran["b"] = campaign.Program{Campaign: "an earlier one", Ended: true, OK: true}
	f.wantRequests()
	f.ran["b"] = campaign.Program{Campaign: "x", Ended: true, OK: true}
	f.wantRequests()
	f.changeRecord("id-0", func(r *pair.Record) { r.Right = pair.RightSole }) // its mirror has just been upgraded
	f.wantRequests("id-1")
	f.finishMove("id-1")
	f.armPair("id-0")
	f.wantRequests("id-0")
	f.finishMove("id-0")
	f.armPair("id-0")
	f.armPair("id-1")
	f.wantRequests()
	f.ran["a"] = campaign.Program{Campaign: "x", Ended: true, Detail: "exit status 3"}
	f.wantRequests()
	f.wantEnd(false, campaign.ReasonStepFailed, "a: exit status 3")
}

func TestUndrain(t *testing.T) {
	f := newFleet(t, 2, campaign.Drain)
	f.wantRequests("id-0", "id-1")
	for _, id := range []pair.ID{"id-0", "id-1"} {
		f.finishMove(id)
		f.armPair(id)
	}
	f.wantEnd(true, "")
	f.changeRecord("id-1", func(r *pair.Record) { r.Primary, r.Mirror = "a", "b" }) // already moved
	o := campaign.Order{Kind: campaign.Undrain, Hosts: []pair.HostID{"a"}, AtOnce: 2}
	c, bad := campaign.Plan(o, f.records(), []campaign.Campaign{f.c})
	if bad != nil || len(c.Steps) != 2 {
		t.Fatalf("%+v, %v", c, bad)
	}
	if _, bad = campaign.Plan(o, f.records(), nil); bad == nil || bad.Reason != campaign.ReasonNotDrained {
		t.Errorf("a host that was never drained: %v", bad)
	}
	drain := f.c
	c.ID, f.c, f.w = "y", c, campaign.Watch{}
	f.wantRequests("id-0")
	f.finishMove("id-0")
	f.armPair("id-0")
	f.wantEnd(true, "", "back: 1 pair")
	if drained := campaign.Drained([]campaign.Campaign{drain, f.c}); len(drained) > 0 {
		t.Errorf("drained: %v", drained)
	}
	if moved := campaign.Moved([]campaign.Campaign{drain, f.c}, "a"); len(moved) > 0 {
		t.Errorf("not moved back: %v", moved)
	}
}

// TestExposedPairIsLeft checks that a drain does not make clients wait for a lagging mirror.
func TestExposedPairIsLeft(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	f.changeRecord("id-0", func(r *pair.Record) { r.Right = pair.RightSole })
	f.wantRequests()
	f.now = f.now.Add(30 * time.Second)
	f.wantRequests()
	f.now = f.now.Add(40 * time.Second)
	if end := f.wantEnd(false, campaign.ReasonNotReady); end.Left[0].Reason != pair.ReasonExposed {
		t.Errorf("skipped: %+v", end.Left[0])
	}
}

func TestRefusalNamesAKnownLoss(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	p := f.pairs[0]
	p.Record.Right = pair.RightSole
	p.Watch.Seen[0].Report.Engine.Durability.LostAsPrimary = "a binlog filter"
	if bad := f.c.Refusal(p, f.now); bad == nil || !strings.Contains(bad.Detail, "a: a binlog filter") {
		t.Errorf("refusal %+v", bad)
	}
}

// TestPrimaryOnItsWay checks that a host is not empty while another procedure moves a primary to it.
func TestPrimaryOnItsWay(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	f.changeRecord("id-0", func(r *pair.Record) {
		r.Primary, r.Mirror, r.Procedure = "b", "a", &pair.Procedure{ID: "by hand", Target: "a"}
	})
	f.wantRequests()
	f.now = f.now.Add(time.Hour)
	f.wantRequests()
	f.changeRecord("id-0", func(r *pair.Record) { r.Procedure, r.Drill = nil, &pair.Drill{Home: "a"} })
	f.wantRequests()
}

func TestRecloneIsNoArrivingPrimary(t *testing.T) {
	f := newFleet(t, 1, campaign.Drain)
	f.changeRecord("id-0", func(r *pair.Record) {
		r.Primary, r.Mirror, r.Procedure = "b", "a", &pair.Procedure{Kind: pair.KindReclone, Target: "a"}
	})
	for range 5 {
		if _, done := f.runNext(); done != nil {
			return
		}
		f.now = f.now.Add(time.Minute)
	}
	t.Error("the drain waits for the reclone")
}

// TestKeep checks that campaigns are retained while they affect a host.
func TestKeep(t *testing.T) {
	step := func(id pair.ID, host pair.HostID) []campaign.Step {
		return []campaign.Step{{Pair: id, Host: host, State: campaign.Done}}
	}
	ended := &campaign.Outcome{Done: true}
	all := []campaign.Campaign{
		{ID: "of a pair that was removed", Kind: campaign.Drain, Hosts: []pair.HostID{"a"}, Steps: step("gone", "a")},
		{ID: "undrained", Kind: campaign.Undrain, Hosts: []pair.HostID{"a"}},
		{ID: "drained", Kind: campaign.Drain, Hosts: []pair.HostID{"b", "c"}},
		{ID: "half undrained", Kind: campaign.Undrain, Hosts: []pair.HostID{"c"}},
	}
	for range 20 {
		all = append(all, campaign.Campaign{ID: "newer", Kind: campaign.Restart})
	}
	for i := range all {
		all[i].Outcome = ended
	}
	kept := campaign.Prune(all, func(id pair.ID) bool { return id != "gone" })
	if len(kept) != 22 || kept[0].ID != "drained" || kept[1].ID != "half undrained" {
		t.Errorf("kept %d, first %s and %s", len(kept), kept[0].ID, kept[1].ID)
	}
	if drained := campaign.Drained(kept); len(drained) != 1 || drained["b"].ID != "drained" {
		t.Errorf("drained afterwards: %v", drained)
	}
}

// admitUnlessDrained stands in for package admission.
func admitUnlessDrained(_ campaign.Campaign, p campaign.Pair, request pair.AdminRequest) *pair.Refusal {
	if _, isExchange := request.(pair.ExchangeRequest); isExchange || !p.Drained {
		return nil
	}
	return &pair.Refusal{Reason: campaign.ReasonDrained, Detail: string(p.Record.Mirror) + " is drained"}
}
