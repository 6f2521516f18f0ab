package leader

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// campaignInterval is how often running campaigns are evaluated. Each step adds campaignStepDelay, so that large
// campaigns leave time for leases.
const campaignInterval, campaignStepDelay = pair.Instant(100 * time.Millisecond), pair.Instant(200 * time.Microsecond)

// campaigns is a term's in-memory state of running campaigns. Everything that the next leader needs is in the
// ledger.
type campaigns struct {
	watches map[string]campaign.Watch
	// proposed holds the campaigns with a proposal in flight, each with the host whose script it starts, if any.
	proposed  map[string]pair.HostID
	nextCheck pair.Instant // pair.Never if no campaign is running
}

// advanceCampaigns evaluates each running campaign and executes its next actions.
func (t *Term) advanceCampaigns() {
	all := t.Ledger.Campaigns()
	t.campaigns.nextCheck = pair.Never
	for _, c := range all {
		if !c.UnderWay() {
			delete(t.campaigns.watches, c.ID)
			continue
		}
		wallInDoubt := c.IsScheduled() && t.TrustsWall != nil && !t.TrustsWall()
		if wallInDoubt || c.IsEarly(t.Wall()) { // polled, because the wall clock may be set meanwhile
			t.campaigns.nextCheck = min(t.campaigns.nextCheck, t.now.Add(time.Second))
			continue
		}
		t.campaigns.nextCheck = min(t.campaigns.nextCheck,
			t.now+campaignInterval+campaignStepDelay*pair.Instant(len(c.Steps)))
		if _, pending := t.campaigns.proposed[c.ID]; pending {
			continue
		}
		if _, seen := t.campaigns.watches[c.ID]; !seen && c.Kind == campaign.Drain && t.CheckNodes != nil {
			t.work.Go(func() { _ = t.CheckNodes(t.ctx) }) // a new leader learns from this where the nodes are
		}
		watch, acts := campaign.Next(c, t.campaigns.watches[c.ID], t.observeCampaign(c))
		t.campaigns.watches[c.ID] = watch
		for _, act := range acts {
			t.runCampaignAction(c, act)
		}
	}
}

func (t *Term) runCampaignAction(c campaign.Campaign, act campaign.Action) {
	switch a := act.(type) {
	case campaign.Submit:
		if ps := t.pairs[a.Pair]; ps != nil {
			t.submitRequest(ps, pair.AdminCall{Request: a.Request})
		}
		if c.Kind == campaign.SiteFailover { // more pairs may be waiting for the next round, and their clients with them
			t.campaigns.nextCheck = min(t.campaigns.nextCheck, t.now+campaignInterval)
		}
	case campaign.Refresh:
		if ps := t.pairs[a.Pair]; ps != nil {
			t.stepPair(ps, pair.Refresh{})
			// The next check must come while the new reports are current, however many steps the campaign has.
			t.campaigns.nextCheck = min(t.campaigns.nextCheck, t.now.Add(ps.record.Policy.Lease/6))
		}
	case campaign.Move:
		t.proposeCampaignEntry(c, ledger.EncodeStepCampaign(c.ID, a.Step))
		if a.Step.Pair == "" && a.Step.State == campaign.Begun {
			t.campaigns.proposed[c.ID] = a.Step.Host
		}
	case campaign.Finish:
		a.Outcome.Ended = t.Wall()
		if c.Kind == campaign.Drain {
			a.Outcome.Boots = t.observeFleet(nil).EncodeBoots(c.Hosts...)
		}
		t.proposeCampaignEntry(c, ledger.EncodeEndCampaign(c.ID, a.Outcome, a.Left))
	default:
		panic(fmt.Sprintf("leader: unknown action %T", act))
	}
}

func (t *Term) proposeCampaignEntry(c campaign.Campaign, entry []byte) {
	t.campaigns.proposed[c.ID] = ""
	t.submitEntry(proposalOutcome{campaign: c.ID}, entry)
}

// observeCampaign collects the current state of the pairs, clusters and hosts that a campaign affects.
func (t *Term) observeCampaign(c campaign.Campaign) campaign.FleetView {
	v := t.observeFleetUnattended()
	s := campaign.FleetView{Now: v.Now, Wall: v.Wall, Programs: map[pair.HostID]campaign.Program{}}
	s.Pairs = make([]campaign.Pair, 0, len(c.Steps))
	seen := map[pair.ID]bool{}
	clusters := map[*clusterState]bool{}
	add := func(ps *pairState) {
		if ps != nil && !seen[ps.record.ID] {
			seen[ps.record.ID] = true
			v.AddPairTo(&s, ps.observe())
		}
	}
	of := func(id pair.HostID) {
		if h := t.hosts[id]; h != nil {
			clusters[h.cluster] = true
			for _, ps := range h.pairs {
				add(ps)
			}
		}
	}
	for _, step := range c.Steps {
		if step.Pair != "" {
			add(t.pairs[step.Pair])
			continue
		}
		of(step.Host)
		if h := t.hosts[step.Host]; h != nil && h.lastHeartbeat != 0 && h.isReporting(t.now) {
			s.Programs[step.Host] = h.program
		}
	}
	if c.Kind == campaign.Drain {
		for _, host := range slices.Concat(c.Hosts, t.listNewcomers(c)) {
			of(host)
		}
		if t.Nodes != nil {
			s.Nodes = t.Nodes()
		}
	}
	if !c.Kind.SelectsPairs() {
		s.Drained = v.DrainedMachines(s.Nodes, t.describeHost)
	}
	s.Clusters = t.observeClusters(v, c, clusters)
	return s
}

// listNewcomers returns the hosts in a drain's location that were not known to be there when it was planned.
func (t *Term) listNewcomers(c campaign.Campaign) (hosts []pair.HostID) {
	if c.Place == "" {
		return nil
	}
	for id := range t.hosts {
		if c.DrainsPlace(t.describeHost(id).Place) {
			if _, listed := slices.BinarySearch(c.Hosts, id); !listed {
				hosts = append(hosts, id)
			}
		}
	}
	slices.Sort(hosts)
	return hosts
}

// observeClusters returns the clusters of a campaign's hosts, and those that may be in the location that it drains,
// sorted by name.
func (t *Term) observeClusters(
	v admission.View, c campaign.Campaign, ofHosts map[*clusterState]bool,
) (all []campaign.Cluster) {
	mayBeThere := func(h ClusterHost) bool { return c.DrainsPlace(h.Place) || (!h.Reported && c.Selectors() != nil) }
	for _, cs := range t.clusters.byID {
		if ofHosts[cs] || slices.ContainsFunc(cs.hosts[:], mayBeThere) {
			all = append(all, t.snapshotCluster(cs).observe(v))
		}
	}
	slices.SortFunc(all, func(a, b campaign.Cluster) int { return cmp.Compare(a.Record.Name, b.Record.Name) })
	return all
}

// ForCampaign returns the cluster as a campaign's safety check needs it.
func (c ClusterSnapshot) ForCampaign(l *ledger.Ledger) campaign.Cluster {
	return c.observe(admission.View{Campaigns: l.Campaigns(), Drain: l.Drain})
}

func (c ClusterSnapshot) observe(v admission.View) campaign.Cluster {
	x := campaign.Cluster{Record: c.Record, Watch: c.Watch, Now: c.Now}
	for _, m := range c.Members() {
		x.Hosts = append(x.Hosts, campaign.ClusterHost{
			Member: m, Drained: v.CheckMachineNotDrained(m) != nil, NotReady: c.ExplainNotReady(m.Host),
			PlaceUnknown: c.IsPlaceUnknown(m.Host),
		})
	}
	return x
}

// mirrorDrained reports whether the pair's primary should release commits because its mirror's host is drained.
func (t *Term) mirrorDrained(ps *pairState) bool {
	c, drained := t.Ledger.Drain(ps.record.Mirror)
	return drained && c.ReleasesCommits(t.Wall())
}
