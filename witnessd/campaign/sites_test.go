package campaign_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const roundInterval = 100 * time.Millisecond

// sites runs a campaign against the real decisions of package pair, with hosts that obey within one round. Hosts a, b
// and c are in the north, s and t in the south.
type sites struct {
	t     *testing.T
	pairs []campaign.Pair
	c     campaign.Campaign
	all   []campaign.Campaign // the earlier ones
	w     campaign.Watch
	term  pair.Term
	now   pair.Instant
	down  string // the hosts that do not report
	// edit changes each report before it is sent.
	edit    func(*pair.Report)
	started []string // the procedures and scripts
	ran     map[pair.HostID]campaign.Program
}

// newSites creates a pair for each layout, which lists the primary, the mirror and the spares.
func newSites(t *testing.T, layouts ...string) *sites {
	f := &sites{t: t, now: pair.Instant(time.Hour), ran: map[pair.HostID]campaign.Program{}}
	f.edit = func(*pair.Report) {}
	for i, layout := range layouts {
		var hosts []pair.Replica
		for _, h := range layout {
			m := pair.Member{Host: pair.HostID(h), Place: "site=north", ServiceAddress: string(h) + ":5432"}
			if h >= 's' {
				m.Place = "site=south"
			}
			hosts = append(hosts, pair.Replica{Member: m, Spare: true})
		}
		name, policy := fmt.Sprintf("p%d", i), pair.DefaultPolicy()
		f.pairs = append(f.pairs, campaign.Pair{Admit: admitUnlessDrained, Record: pair.Record{
			ID: pair.ID(name), Name: name, Stage: pair.StageReady, Revision: 5, Epoch: 1, Right: pair.RightLeased,
			Primary: hosts[0].Host, Mirror: hosts[1].Host, Members: [2]pair.Member{hosts[0].Member, hosts[1].Member},
			Mode: pair.ModeAutomatic, Policy: policy, LongestLease: policy.Lease, Replicas: pair.NewReplicas(hosts[2:]),
		}})
	}
	f.changeLeader()
	f.runRound()
	return f
}

func (f *sites) changeLeader() {
	f.term, f.w = f.term+1, campaign.Watch{}
	for i := range f.pairs {
		f.pairs[i].Watch = pair.NewWatch(f.pairs[i].Record, f.term, f.now)
	}
}

func (f *sites) isUp(h pair.HostID) bool { return !strings.Contains(f.down, string(h)) }

func (f *sites) buildReport(r pair.Record, h pair.HostID) pair.Report {
	var step pair.ProcedureStep
	if r.Procedure != nil {
		step = r.Procedure.Step
	}
	linked := f.isUp(r.PeerOf(h))
	rep := pair.Report{
		Host: h, Sequence: uint64(f.now), TermHeard: f.term, Epoch: r.Epoch, Revision: r.Revision, Followed: r.Epoch,
		RequestRevision: r.Revision, HearsPartner: linked, PrimaryPosition: 1000, Serving: h == r.Primary,
		Sole: r.Right == pair.RightSole, Lag: protocol.ReplicaLag{Replayed: time.Second},
		Engine: pair.Engine{Following: linked && h != r.Primary, Promotable: true, Position: 1000, Run: fmt.Sprint(f.now)},
	}
	_, rep.Drained = campaign.Drained(append(f.all, f.c))[h]
	switch expose := step == pair.StepExpose || !linked; {
	case h == r.Mirror && linked && step != pair.StepRelease:
		rep.Promise = r.Policy.Lease
	case h != r.Primary:
	case step == pair.StepRelease:
		rep.Serving, rep.Released, rep.ReleasedEverything = false, r.Epoch, linked
	case expose && !rep.Sole:
		rep.Request = protocol.RequestExpose
	case !expose && rep.Sole && r.Mode == pair.ModeAutomatic:
		rep.Request = protocol.RequestArm
	}
	return rep
}

// stepPair handles an event, and commits what the pair proposes.
func (f *sites) stepPair(p *campaign.Pair, ev pair.Event) {
	var acts []pair.Action
	p.Watch, acts = pair.Step(p.Record, p.Watch, ev, f.now)
	for _, act := range acts {
		if a, ok := act.(pair.Propose); ok {
			f.applyCommand(p, a.Command.Body)
		}
	}
}

func (f *sites) applyCommand(p *campaign.Pair, body pair.Body) {
	before := p.Record
	command := pair.Command{Pair: before.ID, Revision: before.Revision, Term: f.term, Body: body}
	after, _, err := before.Apply(command, f.term)
	if err != nil {
		f.t.Fatalf("%T: %v", body, err)
	}
	if start, ok := body.(pair.StartProcedure); ok {
		verb := map[pair.ProcedureKind]string{pair.KindExchange: "exchange", pair.KindSwitchover: "switchover",
			pair.KindRestart: "restart", pair.KindForcedReplica: "promote"}[start.Procedure.Kind]
		f.started = append(f.started, verb+" "+string(start.Procedure.Target))
	}
	if p.Record = after; f.c.ID != "" {
		f.c = f.c.Follow(before, after)
	}
	f.stepPair(p, pair.Applied{Before: before, Body: body})
}

func (f *sites) buildView() campaign.FleetView {
	return campaign.FleetView{Pairs: f.pairs, Programs: f.ran, Now: f.now}
}

func (f *sites) runRound() {
	f.now = f.now.Add(roundInterval)
	byID := map[pair.ID]*campaign.Pair{}
	for i := range f.pairs {
		p := &f.pairs[i]
		r := p.Record
		for _, m := range r.Hosts() {
			if rep := f.buildReport(r, m.Host); f.isUp(m.Host) {
				f.edit(&rep)
				f.stepPair(p, pair.Confirmed{Host: m.Host, AskLease: rep.Serving, Receipt: f.now})
				f.stepPair(p, &pair.ReportReceived{Report: rep, Receipt: f.now})
			}
		}
		f.stepPair(p, pair.Tick{})
		_, p.Drained = campaign.Drained(append(f.all, f.c))[p.Record.Mirror]
		byID[r.ID] = p
	}
	if f.c.ID == "" || !f.c.UnderWay() {
		return
	}
	var acts []campaign.Action
	f.w, acts = campaign.Next(f.c, f.w, f.buildView())
	for _, act := range acts {
		switch a := act.(type) {
		case campaign.Submit:
			f.stepPair(byID[a.Pair], pair.AdminCall{Request: a.Request})
		case campaign.Move:
			if f.c = f.c.Move(a.Step); a.Step.State == campaign.Begun {
				f.started = append(f.started, "run "+string(a.Step.Host))
				f.ran[a.Step.Host] = campaign.Program{Campaign: f.c.ID, Ended: true, OK: true}
			}
		case campaign.Finish:
			f.c = f.c.End(a.Outcome, a.Left)
		}
	}
}

func (f *sites) runUntil(reached func() bool) {
	f.t.Helper()
	for deadline := f.now.Add(10 * time.Minute); !reached(); f.runRound() {
		if f.now > deadline {
			f.t.Fatalf("stuck after %q: %+v, %+v", f.started, f.c.Steps, f.c.Outcome)
		}
	}
}

func (f *sites) runFor(d time.Duration) {
	end := f.now.Add(d)
	f.runUntil(func() bool { return f.now >= end })
}

// loseHosts takes hosts down, and waits until their reports have expired.
func (f *sites) loseHosts(hosts string) {
	f.down = hosts
	f.runFor(5 * time.Second)
}

// startCampaign starts a campaign on hosts, one pair at a time. Sites are left for the south.
func (f *sites) startCampaign(kind campaign.Kind, hosts string) {
	f.t.Helper()
	o := campaign.Order{KeepSynchronous: true, Kind: kind, AtOnce: 1, To: "site=south", SiteOff: "site=north"}
	for _, h := range hosts {
		o.Hosts = append(o.Hosts, pair.HostID(h))
	}
	var records []pair.Record
	for _, p := range f.pairs {
		if records = append(records, p.Record); hosts == "" {
			o.Pairs = append(o.Pairs, p.Record.ID)
		}
	}
	f.all = append(f.all, f.c)
	c, bad := campaign.Plan(o, records, f.all)
	if kind.MovesSite() {
		c, bad = campaign.PlanSite(o, f.buildView())
	}
	if bad != nil {
		f.t.Fatal(bad)
	}
	c.ID = fmt.Sprint(kind, len(f.all))
	f.c, f.w = c, campaign.Watch{}
}

// wantOutcome runs the campaign to its end, and returns how long that took. An empty reason means success.
func (f *sites) wantOutcome(reason pair.Reason, words ...string) time.Duration {
	f.t.Helper()
	start := f.now
	f.runUntil(func() bool { return !f.c.UnderWay() })
	if o := f.c.Outcome; o.Reason != reason || o.Done != (reason == "") {
		f.t.Fatalf("it ended with %+v after %q; want %q", o, f.started, reason)
	}
	f.wantWords(f.c.Outcome.Detail, words...)
	return f.now.Sub(start)
}

func (f *sites) wantWords(text string, words ...string) {
	f.t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			f.t.Errorf("%q lacks %q", text, word)
		}
	}
}

func (f *sites) wantStarted(want string) {
	f.t.Helper()
	if got := strings.Join(f.started, ", "); got != want {
		f.t.Errorf("started %q, want %q", got, want)
	}
}

// wantRoles checks the primary and the mirror of each pair.
func (f *sites) wantRoles(want ...pair.HostID) {
	f.t.Helper()
	for i, p := range f.pairs {
		if got := p.Record.Primary + p.Record.Mirror; got != want[i] {
			f.t.Errorf("%s has roles %s, want %s", p.Record.Name, got, want[i])
		}
	}
}
