package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	defaultAtOnce = 4
	maxAtOnce     = 100
	maxSteps      = 5000 // the most that fit into one log entry
)

// ExplainCampaign is a dry run: it returns a campaign's steps and marks those that could not start now.
func (a adminService) ExplainCampaign(
	ctx context.Context, req *witnessv1.ExplainCampaignRequest,
) (*witnessv1.ExplainCampaignResponse, error) {
	c, all, err := a.planCampaign(ctx, req.GetOrder())
	if err != nil {
		return nil, err
	}
	planned := c.Steps
	if c.Kind == campaign.Drain {
		sight := campaign.Sight{Nodes: a.Nodes()}
		for _, l := range all {
			sight.Pairs, sight.Now = append(sight.Pairs, campaign.Pair{Record: l.Record, Watch: l.Watch}), l.Now
			for _, member := range l.Record.Members {
				if other, drained := a.ledger.Drain(member.Host); drained && other.Kind == campaign.Drain {
					sight.Drained = append(sight.Drained, member)
				}
			}
		}
		c.Steps = append(slices.Clip(planned), c.RisksAfter(sight)...)
	}
	m := a.campaignMessage(c)
	for i, step := range planned {
		j := slices.IndexFunc(all, func(l arbiter.Live) bool { return l.Record.ID == step.Pair })
		if j < 0 {
			continue // a host
		}
		l := all[j]
		_, drained := a.ledger.Drain(l.Record.Mirror)
		among := slices.Contains(c.Hosts, l.Record.Mirror)
		drained = c.Kind == campaign.Drain && among || drained && !(c.Kind == campaign.Undrain && among)
		if bad := c.Refusal(campaign.Pair{Record: l.Record, Watch: l.Watch, Drained: drained}, l.Now); bad != nil {
			s := m.GetSteps()[i]
			s.State, s.Reason, s.Detail, s.Do =
				witnessv1.CampaignState_CAMPAIGN_STATE_LEFT, string(bad.Reason), bad.Detail, bad.Do
		}
	}
	return &witnessv1.ExplainCampaignResponse{Campaign: m}, nil
}

// StartCampaign records a new campaign, which the arbiter then runs.
func (a adminService) StartCampaign(
	ctx context.Context, req *witnessv1.StartCampaignRequest,
) (*witnessv1.StartCampaignResponse, error) {
	if err := a.checkByAndReason(req.GetBy(), req.GetReason()); err != nil {
		return nil, err
	}
	c, _, err := a.planCampaign(ctx, req.GetOrder())
	if err != nil {
		return nil, err
	}
	c.ID = c.Kind.String() + "-" + strings.ToLower(rand.Text()[:8])
	c.By, c.Reason, c.Started = req.GetBy(), req.GetReason(), a.wall()
	if err := a.commitAudited(ctx, nil, ledger.EncodeStartCampaign(c)); err != nil {
		return nil, a.failure(err, "")
	}
	return &witnessv1.StartCampaignResponse{Campaign: a.campaignMessage(c)}, nil
}

// StopCampaign ends a campaign early.
func (a adminService) StopCampaign(
	ctx context.Context, req *witnessv1.StopCampaignRequest,
) (*witnessv1.StopCampaignResponse, error) {
	if err := a.checkByAndReason(req.GetBy(), ""); err != nil {
		return nil, err
	}
	if bad := a.tooOld(a.ledger.Drills(), "campaigns"); bad != nil {
		return nil, a.refused(bad, "")
	}
	end := campaign.Outcome{Reason: pair.ReasonAborted, Detail: "stopped by " + req.GetBy(), Ended: a.wall()}
	if err := a.commitAudited(ctx, nil, ledger.EncodeEndCampaign(req.GetCampaign(), end, nil)); err != nil {
		return nil, a.failure(err, "")
	}
	c, err := a.readCampaign(ctx, req.GetCampaign())
	return &witnessv1.StopCampaignResponse{Campaign: c}, err
}

// ListCampaigns returns campaigns, drained hosts and hosts without a pair.
func (a adminService) ListCampaigns(
	ctx context.Context, req *witnessv1.ListCampaignsRequest,
) (*witnessv1.ListCampaignsResponse, error) {
	if id := req.GetCampaign(); id != "" {
		c, err := a.readCampaign(ctx, id)
		if err != nil {
			return nil, err
		}
		return &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{c}}, nil
	}
	done, err := a.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	if err := a.group.Read(ctx); err != nil {
		return nil, a.failure(err, "")
	}
	m := &witnessv1.ListCampaignsResponse{}
	all := a.ledger.Campaigns()
	for _, c := range all {
		title := c.Title() // counts the steps
		if !c.UnderWay() {
			c.Steps = nil // there may be thousands
		}
		shown := a.campaignMessage(c)
		shown.Title = title
		m.Campaigns = append(m.Campaigns, shown)
	}
	drained := campaign.Drained(all)
	for _, host := range slices.Sorted(maps.Keys(drained)) {
		m.Drained = append(m.Drained, fromDrain(host, drained[host]))
	}
	m.Free = a.unpairedHosts(ctx)
	return m, nil
}

// unpairedHosts returns the hosts that have a connected agent but no pair.
func (s *Server) unpairedHosts(ctx context.Context) []string {
	t, err := s.term()
	if err != nil {
		return nil // the new leader has no reports from them yet
	}
	present, err := t.Present(ctx)
	if err != nil {
		return nil
	}
	var free []string
	for host, paired := range present {
		if !paired {
			free = append(free, string(host))
		}
	}
	slices.Sort(free)
	return free
}

// WatchCampaign streams a campaign's progress until it has an outcome, across leader changes.
func (a adminService) WatchCampaign(
	req *witnessv1.WatchCampaignRequest, stream grpc.ServerStreamingServer[witnessv1.WatchCampaignResponse],
) error {
	return a.pollLedger(stream.Context(), func(bool) (bool, error) {
		c, err := a.readCampaign(stream.Context(), req.GetCampaign())
		if err != nil {
			return true, err
		}
		return c.GetOutcome() != nil, stream.Send(&witnessv1.WatchCampaignResponse{Campaign: c})
	})
}

func (s *Server) readCampaign(ctx context.Context, id string) (*witnessv1.Campaign, error) {
	if err := s.group.Read(ctx); err != nil {
		return nil, s.failure(err, "")
	}
	all := s.ledger.Campaigns()
	i := slices.IndexFunc(all, func(c campaign.Campaign) bool { return c.ID == id })
	if i < 0 {
		return nil, s.refused(&pair.Refusal{Reason: campaign.ReasonUnknown, Do: "see witnessctl fleet list",
			Detail: "there is no campaign " + cutTo(oneLine(id), maxWord)}, "")
	}
	return s.campaignMessage(all[i]), nil
}

// planCampaign is the campaign that an order would begin, and all pairs at that moment.
func (s *Server) planCampaign(ctx context.Context, m *witnessv1.CampaignOrder) (campaign.Campaign, []arbiter.Live, error) {
	if bad := s.tooOld(s.ledger.Drills(), "campaigns"); bad != nil {
		return campaign.Campaign{}, nil, s.refused(bad, "")
	}
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return campaign.Campaign{}, nil, err
	}
	earlier := s.ledger.Campaigns()
	known := all
	if m.GetKind() == witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN {
		known = withDrained(all, earlier)
	}
	o, bad := toOrder(m, known)
	if bad != nil {
		return campaign.Campaign{}, nil, s.refused(bad, "")
	}
	records := make([]pair.Record, len(all))
	for i, l := range all {
		records[i] = l.Record
	}
	c, bad := campaign.Plan(o, records, earlier)
	if bad == nil && len(c.Steps) > maxSteps {
		bad = badRequest("choose some of them", "%d pairs at once, at most %d are taken", len(c.Steps), maxSteps)
	}
	if bad != nil {
		return c, nil, s.refused(bad, "")
	}
	return c, all, nil
}

// withDrained adds the drained hosts that no longer belong to a pair, so that they can be undrained.
func withDrained(all []arbiter.Live, earlier []campaign.Campaign) []arbiter.Live {
	all = slices.Clip(all)
	for host := range campaign.Drained(earlier) {
		all = append(all, arbiter.Live{Record: pair.Record{Members: [2]pair.Member{{Host: host}, {Host: host}}}})
	}
	return all
}

func toOrder(m *witnessv1.CampaignOrder, all []arbiter.Live) (campaign.Order, *pair.Refusal) {
	o := campaign.Order{
		Kind: campaign.Kind(m.GetKind()), Program: m.GetProgram(), AtOnce: int(cmp.Or(m.GetAtOnce(), defaultAtOnce)),
		Place: campaign.PlaceOf(m.GetWhere()), Stay: m.GetStay(),
	}
	switch {
	case o.Kind < campaign.Drain || o.Kind > campaign.Run:
		return o, badRequest("", "the campaign kind is missing or unknown")
	case o.AtOnce > maxAtOnce:
		return o, badRequest("", "%d pairs at once, at most %d are taken", o.AtOnce, maxAtOnce)
	case o.Kind == campaign.Run && checkName("program", o.Program) != nil:
		return o, checkName("program", o.Program)
	case o.Kind == campaign.Restart:
		return resolvePairs(o, m.GetPairs(), all)
	}
	hosts, bad := chosen(m.GetWhere(), all, nil)
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		o.Hosts = append(o.Hosts, pair.HostID(strings.TrimPrefix(name, hostIs)))
	}
	return o, bad
}

// resolvePairs adds the pairs with the given names or ids to an order.
func resolvePairs(o campaign.Order, names []string, all []arbiter.Live) (campaign.Order, *pair.Refusal) {
	if len(names) == 0 {
		return o, badRequest("specify at least one pair", "no pairs were specified")
	}
	ids := make(map[string]pair.ID, 2*len(all))
	for _, l := range all {
		ids[l.Record.Name], ids[string(l.Record.ID)] = l.Record.ID, l.Record.ID
	}
	for _, name := range names {
		id, known := ids[name]
		if !known {
			return o, &pair.Refusal{Reason: pair.ReasonUnknownPair, Do: "see witnessctl pair list",
				Detail: "there is no pair " + cutTo(oneLine(name), maxWord)}
		}
		o.Pairs = append(o.Pairs, id)
	}
	return o, nil
}

func (s *Server) campaignMessage(c campaign.Campaign) *witnessv1.Campaign {
	m := &witnessv1.Campaign{
		Id: c.ID, Kind: witnessv1.CampaignKind(c.Kind), Title: c.Title(), Program: c.Program, AtOnce: uint32(c.AtOnce),
		By: c.By, Reason: c.Reason, Started: timestamp(c.Started),
	}
	for _, h := range c.Hosts {
		m.Hosts = append(m.Hosts, string(h))
	}
	for _, step := range c.Steps {
		r, _ := s.ledger.Pair(step.Pair)
		m.Steps = append(m.Steps, &witnessv1.CampaignStep{
			Pair: r.Name, Host: string(step.Host), State: witnessv1.CampaignState(step.State), Reason: string(step.Reason),
			Detail: step.Detail,
		})
	}
	if o := c.Outcome; o != nil {
		m.Outcome = &witnessv1.CampaignOutcome{Done: o.Done, Reason: string(o.Reason), Detail: o.Detail,
			Ended: timestamp(o.Ended)}
	}
	return m
}

// hostDrains returns the drains of a pair's hosts.
func (s *Server) hostDrains(r pair.Record) (drained []*witnessv1.HostDrain) {
	for _, m := range r.Members {
		if c, ok := s.ledger.Drain(m.Host); ok {
			drained = append(drained, fromDrain(m.Host, c))
		}
	}
	return drained
}

func fromDrain(host pair.HostID, c campaign.Campaign) *witnessv1.HostDrain {
	return &witnessv1.HostDrain{
		Host: string(host), Campaign: c.ID, By: c.By, Reason: c.Reason, Since: timestamp(c.Started),
		CommitsReleasedUntil: timestamp(c.CommitsReleasedUntil()),
	}
}

// explainDrain adds the effect of a drained mirror to a verdict: it blocks a switchover, but not a failover.
func (s *Server) explainDrain(r pair.Record, v pair.Verdict) pair.Verdict {
	c, drained := s.ledger.Drain(r.Mirror)
	if !drained || v.Asked != pair.AskSwitchover && v.Asked != pair.AskFailover {
		return v
	}
	p := pair.Precondition{Name: "mirror's host is not drained", Reason: campaign.ReasonDrained,
		Detail: string(r.Mirror) + " is drained (" + c.Why() + ")"}
	if v.Asked == pair.AskFailover {
		p.Name, p.Reason, p.OK = "a drained host can still take over", "", true
	}
	v.Preconditions = append(v.Preconditions, p)
	return v
}
