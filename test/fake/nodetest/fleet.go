package nodetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Fleet is the mutable set of pairs and events behind a fake witness's read methods.
type Fleet struct {
	mu      sync.Mutex
	pairs   map[string]*witnessv1.Pair // by name
	changed chan struct{}
	events  []*witnessv1.Event
}

// Keeps installs handlers for the read methods that the console uses, backed by the given pairs.
func (w *Witness) Keeps(pairs ...*witnessv1.Pair) *Fleet {
	f := &Fleet{pairs: map[string]*witnessv1.Pair{}, changed: make(chan struct{})}
	for _, p := range pairs {
		f.pairs[p.GetName()] = p
	}
	w.Do("WatchPairs", f.watchPairs)
	w.Do("ExplainPair", func(c Call, send func(proto.Message) error) error {
		p := f.Get(c.Request.(*witnessv1.ExplainPairRequest).GetPair())
		if p == nil {
			return Refusal(codes.NotFound, "UNKNOWN_PAIR", "there is no such pair", "")
		}
		return send(Explained(p))
	})
	w.Do("ListEvents", func(c Call, send func(proto.Message) error) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		a := &witnessv1.ListEventsResponse{AsOf: AsOf()}
		for _, e := range f.events {
			if q := c.Request.(*witnessv1.ListEventsRequest).GetPair(); q == "" || q == e.GetPair() || q == e.GetPairName() {
				a.Events = append(a.Events, e)
			}
		}
		return send(a)
	})
	w.Say("GetStatus", Status())
	w.Fail("GetCluster", Refusal(codes.NotFound, "UNKNOWN_CLUSTER", "there is no such cluster", ""))
	w.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{Drain(1)}})
	w.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{Campaign: Drain(0)})
	w.Do("ExplainDrill", func(c Call, send func(proto.Message) error) error {
		p := f.Get(c.Request.(*witnessv1.ExplainDrillRequest).GetPair())
		return send(&witnessv1.ExplainDrillResponse{Pair: p, Away: durationpb.New(3500 * time.Millisecond),
			Home: durationpb.New(500 * time.Millisecond), Silence: durationpb.New(11 * time.Second),
			Verdict: &witnessv1.Verdict{Asked: "DRILL", Question: "may a drill begin now?", Ok: true}})
	})
	return f
}

// Drain returns the drain of a host with three pairs, of which left have moved and the next is moving. With zero
// it is a plan.
func Drain(left int) *witnessv1.Campaign {
	c := &witnessv1.Campaign{Id: "drain-k3x", Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, Title: "drain of db7",
		Hosts: []string{"db7"}, AtOnce: 4, By: "ann", Reason: "new kernel", Started: Ago(time.Minute)}
	for i, name := range []string{"till", "stock-0030", "mail-0031"} {
		s := &witnessv1.CampaignStep{Pair: name, Host: "db7", State: witnessv1.CampaignState_CAMPAIGN_STATE_WAITING}
		switch {
		case i < left:
			s.State = witnessv1.CampaignState_CAMPAIGN_STATE_DONE
		case i == left && left > 0:
			s.State = witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN
		}
		c.Steps = append(c.Steps, s)
	}
	if left == 0 {
		c.Id = "" // a plan
	}
	return c
}

// watchPairs sends all pairs, then each change at once and everything every second, as a witness does.
func (f *Fleet) watchPairs(c Call, send func(proto.Message) error) error {
	last := map[string]*witnessv1.Pair{}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for all := true; ; {
		f.mu.Lock()
		now, changed := maps.Clone(f.pairs), f.changed
		f.mu.Unlock()
		m := &witnessv1.WatchPairsResponse{Reset_: len(last) == 0, AsOf: AsOf()}
		for _, name := range slices.Sorted(maps.Keys(now)) {
			if all || last[name] != now[name] {
				m.Pairs = append(m.Pairs, now[name])
			}
			const atOnce = 500
			if len(m.GetPairs()) == atOnce {
				if err := send(m); err != nil {
					return err
				}
				m = &witnessv1.WatchPairsResponse{AsOf: AsOf()}
			}
		}
		for name, p := range last {
			if now[name] == nil {
				m.Removed = append(m.Removed, p.GetId())
			}
		}
		m.Complete = true
		if err := send(m); err != nil {
			return err
		}
		last = now
		select {
		case <-c.Context.Done():
			return nil
		case <-changed:
			all = false
		case <-tick.C:
			all = true
		}
	}
}

// Get returns a pair by name or id; nil if there is none.
func (f *Fleet) Get(name string) *witnessv1.Pair {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.pairs {
		if p.GetName() == name || p.GetId() == name {
			return p
		}
	}
	return nil
}

// Set adds or replaces a pair, and appends events to the history.
func (f *Fleet) Set(p *witnessv1.Pair, events ...*witnessv1.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pairs[p.GetName()] = p
	f.events = append(f.events, events...)
	close(f.changed)
	f.changed = make(chan struct{})
}

// Remove deletes a pair.
func (f *Fleet) Remove(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.pairs, name)
	close(f.changed)
	f.changed = make(chan struct{})
}

// Many returns a large fleet spread over three sites. Most pairs are healthy; a few are exposed, paused, blocked
// or switching over.
func Many(count int) []*witnessv1.Pair {
	var all []*witnessv1.Pair
	for i := range count {
		change := func(*witnessv1.Pair) {}
		switch i % 500 {
		case 7:
			change = Exposed
		case 130:
			change = Paused
		case 260:
			change = Blocked("MIRROR_NOT_PROMOTABLE", "the mirror cannot be promoted: it replays from an archive")
		case 391:
			change = UnderWay(witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER, witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE)
		}
		all = append(all, Pair(fmt.Sprintf("%s-%04d", []string{"sales", "payroll", "stock", "mail"}[i%4], i), change,
			At(fmt.Sprintf("db%d", i/10*2+1), fmt.Sprintf("db%d", i/10*2+2), i%3)))
	}
	return all
}

// At moves a pair to other hosts, at two different sites.
func At(primary, mirror string, site int) func(*witnessv1.Pair) {
	return func(p *witnessv1.Pair) {
		name := func(text string) string {
			return strings.NewReplacer("db1", primary, "db2", mirror).Replace(text)
		}
		p.Primary, p.Mirror = primary, mirror
		p.Labels = []string{"team=" + strings.Split(p.GetName(), "-")[0]}
		if p.GetCost() != nil {
			p.Cost.To = name(p.GetCost().GetTo())
		}
		if p.GetProcedure() != nil {
			p.Procedure.Target = name(p.GetProcedure().GetTarget())
		}
		for i, m := range p.GetMembers() {
			m.Host, m.ServiceAddress = name(m.GetHost()), name(m.GetServiceAddress())
			m.Place = []string{"site=" + []string{"north", "south", "west"}[(site+i)%3]}
		}
		for _, h := range p.GetHosts() {
			h.Host = name(h.GetHost())
			if r := h.GetReport(); r != nil {
				r.EpochPrimary = name(r.GetEpochPrimary())
			}
			if a := h.GetAgent(); a != nil {
				a.Host, a.HttpAddress = h.GetHost(), h.GetHost()+":7413"
			}
		}
	}
}

// Explained returns a plausible ExplainPair response for a pair.
func Explained(p *witnessv1.Pair) *witnessv1.ExplainPairResponse {
	failover := &witnessv1.Verdict{
		Question: "would " + p.GetMirror() + " take over if " + p.GetPrimary() + " were lost now?",
		Ready:    p.GetFailoverReady(), Asked: "FAILOVER", Preconditions: []*witnessv1.Precondition{
			{Name: "pair is ready", Ok: true, Detail: "stage is ready"},
			{Name: "primary's lease is over", Reason: "LEASE_OUTSTANDING", PrimaryLoss: true,
				Detail: p.GetPrimary() + " may hold a lease for another 2.7s"},
		}}
	if b := p.GetFailoverBlocked(); b != nil {
		failover.Preconditions = append(failover.Preconditions, b)
	}
	free := p.GetProcedure() == nil
	switchover := &witnessv1.Verdict{Question: "could " + p.GetMirror() + " take over by a switchover now?", Ok: free,
		Asked: "SWITCHOVER", Preconditions: []*witnessv1.Precondition{
			{Name: "no other change under way", Ok: free, Reason: "PROCEDURE_UNDER_WAY", Detail: "none"},
		}}
	return &witnessv1.ExplainPairResponse{
		Pair: p, Verdicts: []*witnessv1.Verdict{failover, switchover},
		ModeChange: &witnessv1.Precondition{Ok: free, Detail: "a procedure is in progress"},
	}
}

// Status returns the status of a healthy three-node witness.
func Status() *witnessv1.GetStatusResponse {
	s := &witnessv1.GetStatusResponse{
		Node: "w1", Leader: "w1", Term: 7, CommitIndex: 4711, AppliedIndex: 4711, Pairs: 1, Ready: true,
		At: timestamppb.New(Now()),
	}
	for _, id := range []string{"w1", "w2", "w3"} {
		s.Nodes = append(s.Nodes, &witnessv1.NodeStatus{
			Id: id, RaftAddress: id + ":7400", ApiAddress: id + ":7401", Voter: true, Leader: id == "w1", Reachable: true,
			LastContact: durationpb.New(40 * time.Millisecond), Version: "1.0.0", Uptime: durationpb.New(50 * time.Hour),
			Sessions: 12, AppliedIndex: 4711, DiskFree: 40 << 30, CommitTime: durationpb.New(6200 * time.Microsecond),
			CertificateExpires: timestamppb.New(Now().Add(200 * 24 * time.Hour)),
			CertificateRenewBy: timestamppb.New(Now().Add(170 * 24 * time.Hour)),
		})
	}
	return s
}

// FailedOver returns the events of a failover to the pair's primary two minutes ago.
func FailedOver(p *witnessv1.Pair) []*witnessv1.Event {
	event := func(sequence uint64, ago time.Duration, kind, cause string) *witnessv1.Event {
		return &witnessv1.Event{
			Sequence: sequence, At: Ago(ago), Kind: kind, Pair: p.GetId(), PairName: p.GetName(), Epoch: p.GetEpoch(),
			Host: p.GetPrimary(), Procedure: p.GetCost().GetProcedure(), Cause: cause,
		}
	}
	earlier := event(100, 5*time.Minute, "ARMED", p.GetPrimary()+" is synchronized; armed")
	earlier.Procedure, earlier.Epoch = "", p.GetEpoch()-1
	return []*witnessv1.Event{
		earlier,
		event(101, 2*time.Minute, "PROMOTED", fmt.Sprintf("%s promoted: lease of %s ended 20ms ago, last heard 3.02s ago",
			p.GetPrimary(), p.GetMirror())),
		event(102, 119*time.Second, "PROCEDURE_DONE", fmt.Sprintf("failover to %s done: %s serves epoch %d; "+
			"clients were without a primary for 3.24s and lost nothing", p.GetPrimary(), p.GetPrimary(), p.GetEpoch())),
	}
}
