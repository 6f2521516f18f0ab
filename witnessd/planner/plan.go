// Package planner turns an operator's request into a campaign. It resolves names and selectors against the leader's
// view of the pairs and does the dry run. Package campaign decides the steps, and the leader runs them.
package planner

import (
	"cmp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

const (
	// DefaultAtOnce is how many pairs a campaign changes concurrently unless the request sets a number.
	DefaultAtOnce = 4
	maxAtOnce     = 100
	maxSteps      = 5000 // the most that fit into one log entry
)

// Request describes a campaign as an operator orders it.
type Request struct {
	Kind     campaign.Kind
	Where    []string  // host selectors, as for SelectMachines
	Pairs    []string  // names or ids, for a restart or instead of Where for a site switch or failover
	Selector *Selector // for a restart, instead of Pairs
	Program  string
	AtOnce   int // 0 means DefaultAtOnce
	Stay     bool
	To       string // selects the targets of a site switch or failover
	SiteOff  string // the lost site of a site failover, with or without "site="
	// ReleaseCommits makes replication to the mirrors on a drain's hosts asynchronous.
	ReleaseCommits bool
}

// Plan returns the campaign that a request would start, given the leader's view of all pairs.
func Plan(l *ledger.Ledger, req Request, all []leader.PairSnapshot) (campaign.Campaign, *pair.Refusal) {
	earlier := l.Campaigns()
	known := all
	if req.Kind == campaign.Undrain {
		known = withDrained(all, earlier)
	}
	order, bad := resolveOrder(req, known)
	if bad != nil {
		return campaign.Campaign{}, bad
	}
	c, bad := planOrder(order, all, earlier)
	if bad != nil {
		return c, bad
	}
	if _, steps := ledger.EncodePlan(c); steps > maxSteps {
		bad = apierr.BadRequest("select fewer pairs", "the campaign has %d steps; the limit is %d", steps, maxSteps)
	}
	return c, bad
}

func planOrder(
	order campaign.Order, all []leader.PairSnapshot, earlier []campaign.Campaign,
) (campaign.Campaign, *pair.Refusal) {
	if order.Kind.MovesSite() {
		return campaign.PlanSite(order, observePairs(all))
	}
	records := make([]pair.Record, len(all))
	for i, live := range all {
		records[i] = live.Record
	}
	return campaign.Plan(order, records, earlier)
}

// DryRun returns the planned campaign, with the risks of a drain appended as steps. blocked holds, by index, why steps
// could not start now.
func DryRun(
	v admission.View, c campaign.Campaign, all []leader.PairSnapshot, clusters []campaign.Cluster, nodes []pair.Node,
) (_ campaign.Campaign, blocked map[int]*pair.Refusal) {
	planned := c.Steps
	c.Steps = slices.Clone(planned)
	v = v.WithCampaigns(append(slices.Clip(v.Campaigns), c))
	s := observePairs(all)
	v.Now = s.Now
	if c.Kind == campaign.Drain {
		s.Nodes, s.Clusters, s.Drained = nodes, clusters, DrainedMachines(v, all, nodes)
		c.Steps = append(c.Steps, c.RisksAfter(s)...)
	}
	blocked = map[int]*pair.Refusal{}
	index := make(map[pair.ID]int, len(all))
	for j := range all {
		index[all[j].Record.ID] = j
	}
	for i, step := range planned {
		j, isPair := index[step.Pair]
		if !isPair {
			continue // the step is about a host
		}
		shown, bad := c.Preview(v.ForCampaign(s.Pairs[j]), step, s.Now)
		c.Steps[i] = shown
		if bad != nil {
			blocked[i] = bad
		}
	}
	return c, blocked
}

func observePairs(all []leader.PairSnapshot) campaign.FleetView {
	s := campaign.FleetView{Pairs: make([]campaign.Pair, 0, len(all))}
	for _, live := range all {
		s.Pairs = append(s.Pairs, campaign.Pair{Record: live.Record, Watch: live.Watch})
		s.Now = live.Now
	}
	return s
}

// DrainedMachines is [fleet.View.DrainedMachines] with the addresses that the pairs have recorded.
func DrainedMachines(v admission.View, all []leader.PairSnapshot, nodes []pair.Node) []pair.Member {
	members := map[pair.HostID]pair.Member{}
	for i := range all {
		for _, m := range all[i].Record.Hosts() {
			if members[m.Host].LinkAddress == "" {
				members[m.Host] = m
			}
		}
	}
	return v.DrainedMachines(nodes, func(host pair.HostID) pair.Member { return members[host] })
}

// withDrained adds the drained hosts that no longer belong to a pair, so that they can be undrained.
func withDrained(all []leader.PairSnapshot, earlier []campaign.Campaign) []leader.PairSnapshot {
	all = slices.Clip(all)
	for host := range campaign.Drained(earlier) {
		all = append(all, leader.PairSnapshot{Record: pair.Record{Members: [2]pair.Member{{Host: host}, {Host: host}}}})
	}
	return all
}

// resolveOrder validates a request and resolves its selectors and pair names.
func resolveOrder(req Request, all []leader.PairSnapshot) (campaign.Order, *pair.Refusal) {
	o := campaign.Order{
		Kind: req.Kind, Program: req.Program, AtOnce: cmp.Or(req.AtOnce, DefaultAtOnce),
		Place: campaign.PlaceOf(req.Where), Stay: req.Stay, KeepSynchronous: !req.ReleaseCommits,
	}
	switch {
	case o.Kind < campaign.Drain || o.Kind > campaign.Switchover:
		return o, apierr.BadRequest("", "the campaign kind is missing or unknown")
	case o.AtOnce > maxAtOnce:
		return o, apierr.BadRequest("", "%d pairs at once; the limit is %d", o.AtOnce, maxAtOnce)
	case o.Kind == campaign.Run && limits.CheckName("program", o.Program) != nil:
		return o, limits.CheckName("program", o.Program)
	case req.Selector != nil && (o.Kind != campaign.Restart || len(req.Pairs) > 0):
		return o, apierr.BadRequest("", "only a restart that names no pairs can have a selector")
	case req.Selector != nil:
		ids, bad := req.Selector.selectPairs(all)
		o.Pairs = ids
		return o, bad
	case o.Kind.MovesSite():
		return resolveSites(o, req, all)
	case o.Kind == campaign.Switchover && len(req.Pairs) > 1:
		return o, apierr.BadRequest("start one for each pair", "a switchover takes one pair")
	case o.Kind == campaign.Restart, o.Kind == campaign.Switchover:
		o.To = req.To
		return resolvePairs(o, req.Pairs, all)
	}
	hosts, bad := selectHosts(req.Where, all)
	o.Hosts = hosts
	if o.Kind == campaign.Drain && slices.ContainsFunc(req.Where, isPlace) {
		o.Place = strings.Join(slices.Compact(slices.Sorted(slices.Values(req.Where))), ",")
	}
	return o, bad
}

// resolvePairs adds the pairs with the given names or ids to an order.
func resolvePairs(o campaign.Order, names []string, all []leader.PairSnapshot) (campaign.Order, *pair.Refusal) {
	if len(names) == 0 {
		return o, apierr.BadRequest("specify at least one pair", "no pairs were specified")
	}
	ids := make(map[string]pair.ID, 2*len(all))
	for _, l := range all {
		ids[l.Record.Name], ids[string(l.Record.ID)] = l.Record.ID, l.Record.ID
	}
	for _, name := range names {
		id, known := ids[name]
		if !known {
			return o, &pair.Refusal{Reason: pair.ReasonUnknownPair, Do: "see witnessctl pair list",
				Detail: "there is no pair " + limits.Truncate(limits.OneLine(name), limits.IDBytes)}
		}
		o.Pairs = append(o.Pairs, id)
	}
	return o, nil
}
