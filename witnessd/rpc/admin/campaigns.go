package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/planner"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// ExplainCampaign is a dry run: it returns a campaign's steps and marks those that could not start now.
func (s *Service) ExplainCampaign(
	ctx context.Context, req *witnessv1.ExplainCampaignRequest,
) (*witnessv1.ExplainCampaignResponse, error) {
	c, all, err := s.planCampaign(ctx, req.GetOrder())
	if err != nil {
		return nil, err
	}
	clusters, err := s.readAnyClusters(ctx)
	if err != nil {
		return nil, err
	}
	var observed []campaign.Cluster
	for _, x := range clusters {
		observed = append(observed, x.ForCampaign(s.Ledger))
	}
	c, blocked := planner.DryRun(s.observeFleet(ctx), c, all, observed, s.Nodes())
	m := s.campaignMessage(c)
	for i, bad := range blocked {
		step := m.GetSteps()[i]
		step.State = witnessv1.CampaignState_CAMPAIGN_STATE_LEFT
		step.Reason = string(bad.Reason)
		step.Detail = bad.Detail
		step.Do = bad.Do
	}
	return &witnessv1.ExplainCampaignResponse{Campaign: m}, nil
}

// StartCampaign records a new campaign, which the leader then runs.
func (s *Service) StartCampaign(
	ctx context.Context, req *witnessv1.StartCampaignRequest,
) (*witnessv1.StartCampaignResponse, error) {
	if err := s.checkByAndReason(req.GetBy(), req.GetReason()); err != nil {
		return nil, err
	}
	if bad := s.checkSiteFailover(ctx, req.GetOrder()); bad != nil {
		return nil, s.Refuse(bad, "")
	}
	later := req.GetScheduled()
	c, _, err := s.planCampaign(ctx, cmp.Or(later.GetOrder(), req.GetOrder()))
	if err != nil {
		return nil, err
	}
	if later != nil {
		c.At = later.GetAt().AsTime().UnixMilli()
		if bad := cmp.Or(s.checkClock(ctx), c.CheckSchedule(s.Wall())); bad != nil {
			return nil, s.Refuse(bad, "")
		}
	}
	c.ID = strings.ReplaceAll(c.Kind.String(), " ", "-") + "-" + strings.ToLower(rand.Text()[:8])
	c.By, c.Reason, c.Started = req.GetBy(), req.GetReason(), s.Wall()
	entry, _ := ledger.EncodePlan(c)
	if err := s.audit.Commit(ctx, nil, entry); err != nil {
		return nil, s.ToStatus(err, "")
	}
	return &witnessv1.StartCampaignResponse{Campaign: s.campaignMessage(c)}, nil
}

// checkSiteFailover requires the role and the confirmations of a forced failover from an order that can lose commits.
func (s *Service) checkSiteFailover(ctx context.Context, m *witnessv1.CampaignOrder) *pair.Refusal {
	switch caller := backend.CallerOf(ctx); {
	case m.GetKind() != witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_FAILOVER:
	case s.Identity != nil && !caller.Identity.Role.Includes(identity.Admin):
		return s.Deny(ctx, caller, witnessv1.AdminService_StartCampaign_FullMethodName,
			caller.Identity.String()+" needs role "+string(identity.Admin)+" for a site failover")
	case !m.GetAcceptLoss():
		return &pair.Refusal{Reason: pair.ReasonLossNotAccepted, Detail: "replicas may lack acknowledged commits",
			Do: "add --accept-loss if you accept that; --dry-run estimates the loss"}
	case m.GetSiteOff() == "":
		return &pair.Refusal{Reason: pair.ReasonHostOffUnconfirmed, Detail: "the site may still be serving clients",
			Do: "make sure that its hosts are off or isolated from their clients, then add --site-off SITE"}
	}
	return nil
}

// StopCampaign ends a campaign early.
func (s *Service) StopCampaign(
	ctx context.Context, req *witnessv1.StopCampaignRequest,
) (*witnessv1.StopCampaignResponse, error) {
	if err := s.checkByAndReason(req.GetBy(), ""); err != nil {
		return nil, err
	}
	if s.accessOf(ctx) != nil {
		if _, err := s.readCampaign(ctx, req.GetCampaign()); err != nil {
			return nil, err
		}
	}
	end := campaign.Outcome{Reason: pair.ReasonAborted, Detail: "stopped by " + req.GetBy(), Ended: s.Wall()}
	if err := s.audit.Commit(ctx, nil, ledger.EncodeEndCampaign(req.GetCampaign(), end, nil)); err != nil {
		return nil, s.ToStatus(err, "")
	}
	c, err := s.readCampaign(ctx, req.GetCampaign())
	return &witnessv1.StopCampaignResponse{Campaign: c}, err
}

// ListCampaigns returns campaigns, drained hosts and hosts without a pair.
func (s *Service) ListCampaigns(
	ctx context.Context, req *witnessv1.ListCampaignsRequest,
) (*witnessv1.ListCampaignsResponse, error) {
	if id := req.GetCampaign(); id != "" {
		c, err := s.readCampaign(ctx, id)
		if err != nil {
			return nil, err
		}
		return &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{c}}, nil
	}
	done, err := s.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	if err := s.Group.Read(ctx); err != nil {
		return nil, s.ToStatus(err, "")
	}
	m := &witnessv1.ListCampaignsResponse{}
	all := s.Ledger.Campaigns()
	access := s.accessOf(ctx)
	for _, c := range all {
		switch {
		case !access.CoversCampaign(c):
		case c.UnderWay():
			m.Campaigns = append(m.Campaigns, s.campaignMessage(c))
		default:
			m.Campaigns = append(m.Campaigns, campaignSummary(c))
		}
	}
	if access != nil {
		return m, nil // the caller's pairs name the drains of their own hosts
	}
	drained := campaign.Drained(all)
	for _, host := range slices.Sorted(maps.Keys(drained)) {
		m.Drained = append(m.Drained, convert.FromDrain(host, drained[host]))
	}
	m.Free = s.unpairedHosts(ctx)
	return m, nil
}

// unpairedHosts returns the hosts that have a connected agent but no pair or cluster.
func (s *Service) unpairedHosts(ctx context.Context) []string {
	t, err := s.CurrentTerm()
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
func (s *Service) WatchCampaign(
	req *witnessv1.WatchCampaignRequest, stream grpc.ServerStreamingServer[witnessv1.WatchCampaignResponse],
) error {
	return s.pollLedger(stream.Context(), func(bool) (bool, error) {
		c, err := s.readCampaign(stream.Context(), req.GetCampaign())
		if err != nil {
			return true, err
		}
		return c.GetOutcome() != nil, stream.Send(&witnessv1.WatchCampaignResponse{Campaign: c})
	})
}

func (s *Service) readCampaign(ctx context.Context, id string) (*witnessv1.Campaign, error) {
	if err := s.Group.Read(ctx); err != nil {
		return nil, s.ToStatus(err, "")
	}
	all := s.Ledger.Campaigns()
	i := slices.IndexFunc(all, func(c campaign.Campaign) bool { return c.ID == id })
	if i < 0 || !s.accessOf(ctx).CoversCampaign(all[i]) {
		return nil, s.Refuse(&pair.Refusal{Reason: campaign.ReasonUnknown, Do: "see witnessctl fleet list",
			Detail: "there is no campaign " + limits.Truncate(limits.OneLine(id), limits.IDBytes)}, "")
	}
	m := s.campaignMessage(all[i])
	s.explainWaits(ctx, all[i], m)
	return m, nil
}

// maxExplainedSteps limits the pairs that explainWaits reads, because each read asks their hosts for reports.
const maxExplainedSteps = 5

// explainWaits adds to m why the first waiting steps cannot start, if the campaign has no step in progress.
func (s *Service) explainWaits(ctx context.Context, c campaign.Campaign, m *witnessv1.Campaign) {
	isRunning := func(step campaign.Step) bool { return step.State == campaign.Begun }
	if !c.UnderWay() || c.IsScheduled() || slices.ContainsFunc(c.Steps, isRunning) {
		return
	}
	var waiting []int
	for i, step := range c.Steps {
		if step.State == campaign.Waiting && step.Pair != "" && len(waiting) < maxExplainedSteps {
			waiting = append(waiting, i)
		}
	}
	// A read can wait for an unreachable host, and a watcher gives up on a stream that stays idle.
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	var reads sync.WaitGroup
	for _, i := range waiting {
		reads.Go(func() {
			live, err := s.readPair(ctx, string(c.Steps[i].Pair))
			if err != nil {
				return // the progress is still worth sending
			}
			v := s.observeFleet(ctx)
			v.Now = live.Now
			p := v.ForCampaign(campaign.Pair{Record: live.Record, Watch: live.Watch})
			if bad := c.ExplainWait(p, c.Steps[i], live.Now); bad != nil {
				step := m.GetSteps()[i]
				step.Reason = string(bad.Reason)
				step.Detail = bad.Detail
				step.Do = bad.Do
			}
		})
	}
	reads.Wait()
}

// planCampaign returns the campaign that an order would start, and the pairs that it was planned on.
func (s *Service) planCampaign(
	ctx context.Context, m *witnessv1.CampaignOrder,
) (campaign.Campaign, []leader.PairSnapshot, error) {
	kind := campaign.Kind(m.GetKind())
	access := s.accessOf(ctx)
	if !access.CoversKind(kind) {
		return campaign.Campaign{}, nil, s.denyAccess(ctx, "whole hosts")
	}
	if bad := s.checkDiscardSupport(m); bad != nil {
		return campaign.Campaign{}, nil, s.Refuse(bad, "")
	}
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return campaign.Campaign{}, nil, err
	}
	req := planner.Request{
		Kind: kind, Where: m.GetWhere(), Pairs: m.GetPairs(), Program: m.GetProgram(),
		AtOnce: int(m.GetAtOnce()), Stay: m.GetStay(), To: m.GetTo(), SiteOff: m.GetSiteOff(),
		ReleaseCommits: m.GetReleaseCommits(),
	}
	if sel := m.GetSelector(); sel != nil {
		req.Selector = &planner.Selector{Patterns: sel.GetPatterns(), RestartPending: sel.GetRestartPending()}
	}
	c, bad := planner.Plan(s.Ledger, req, s.visiblePairs(ctx, all)) // a refusal must not name other teams' hosts
	if bad != nil {
		return c, nil, s.Refuse(bad, "")
	}
	c.AcceptDiscard = m.GetAcceptDiscard()
	if access != nil && kind.MovesSite() { // success must mean that the selected hosts are empty
		if whole, bad := planner.Plan(s.Ledger, req, all); bad != nil || !access.CoversCampaign(whole) {
			return c, nil, s.denyAccess(ctx, "whole hosts unless it selects pairs with --pair")
		}
	}
	if kind == campaign.Drain {
		s.confirmNodes(ctx, "") // the safety check needs their places and problems
	}
	return c, all, nil
}

func (s *Service) campaignMessage(c campaign.Campaign) *witnessv1.Campaign {
	m := campaignSummary(c)
	for _, step := range c.Steps {
		m.Steps = append(m.Steps, s.stepMessage(c, step))
	}
	return m
}

// campaignSummary converts all but the steps, of which there may be thousands.
func campaignSummary(c campaign.Campaign) *witnessv1.Campaign {
	m := &witnessv1.Campaign{
		Id: c.ID, Kind: witnessv1.CampaignKind(c.Kind), Title: c.Title(), Program: c.Program, AtOnce: uint32(c.AtOnce),
		By: c.By, Reason: c.Reason, Started: convert.Timestamp(c.Started), At: convert.Timestamp(c.At),
	}
	for _, h := range c.Hosts {
		m.Hosts = append(m.Hosts, string(h))
	}
	if o := c.Outcome; o != nil {
		m.Outcome = &witnessv1.CampaignOutcome{Done: o.Done, Reason: string(o.Reason), Detail: o.Detail,
			Ended: convert.Timestamp(o.Ended)}
	}
	return m
}

func (s *Service) stepMessage(c campaign.Campaign, step campaign.Step) *witnessv1.CampaignStep {
	r, _ := s.Ledger.Pair(step.Pair)
	m := &witnessv1.CampaignStep{
		Pair: r.Name, Host: string(step.Host), State: witnessv1.CampaignState(step.State), Reason: string(step.Reason),
		Detail: step.Detail, Do: c.Remedy(step, r),
	}
	if step.Replica {
		m.Replica = new(true)
	}
	if t := step.Impact; t != nil {
		primary, _ := r.Member(r.Primary)
		m.Loss = &witnessv1.CampaignLoss{Time: durationpb.New(t.Loss), Log: t.Log, Engine: primary.Engine}
	}
	return m
}

// findScheduled returns the campaign that is scheduled for a pair, or nil. It omits the steps, which may name pairs
// that the caller cannot see.
func (s *Service) findScheduled(id pair.ID) *witnessv1.Campaign {
	for _, c := range s.Ledger.Campaigns() {
		if c.IsScheduled() && slices.ContainsFunc(c.Steps, func(step campaign.Step) bool { return step.Pair == id }) {
			return campaignSummary(c)
		}
	}
	return nil
}

// hostDrains returns the drains of a pair's hosts.
func (s *Service) hostDrains(r pair.Record) (drained []*witnessv1.HostDrain) {
	for _, m := range r.Hosts() {
		if c, ok := s.Ledger.Drain(m.Host); ok {
			drained = append(drained, convert.FromDrain(m.Host, c))
		}
	}
	return drained
}
