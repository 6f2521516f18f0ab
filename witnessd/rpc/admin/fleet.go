package admin

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/planner"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

func (s *Service) accessOf(ctx context.Context) admission.Access {
	return admission.NewAccess(backend.CallerOf(ctx).Identity.Labels, s.Ledger.HasLabels)
}

// denyAccess refuses a request that touches more than the caller's pairs.
func (s *Service) denyAccess(ctx context.Context, touched string) error {
	c := backend.CallerOf(ctx)
	method, _ := grpc.Method(ctx)
	return s.Refuse(s.Deny(ctx, c, method,
		"the request affects "+touched+", but "+c.Identity.String()+" is limited to pairs by label"), "")
}

// observeFleet returns the state beyond single pairs as far as it is committed, for a dry run.
func (s *Service) observeFleet(ctx context.Context) admission.View {
	return admission.View{
		Wall: s.Wall(), Campaigns: s.Ledger.Campaigns(), Drain: s.Ledger.Drain, Access: s.accessOf(ctx),
		Drilled: func(yield func(pair.Record) bool) {
			for r := range s.Ledger.All() {
				if r.Drill != nil && !yield(r) {
					return
				}
			}
		},
	}
}

// previewAdmission is the dry run of an operator's request.
func previewAdmission(v admission.View, live leader.PairSnapshot, request pair.AdminRequest) admission.Decision {
	v.Now = live.Now
	v.RunsScript = func(host pair.HostID) bool { return slices.Contains(live.Scripted, host) }
	return admission.Admit(v, campaign.Pair{Record: live.Record, Watch: live.Watch}, admission.Request{Request: request})
}

// explainAdmission adds the rules beyond the pair to one of its verdicts.
func (s *Service) explainAdmission(ctx context.Context, live leader.PairSnapshot, v pair.Verdict) pair.Verdict {
	view := s.observeFleet(ctx)
	if v.Asked == pair.QuestionSwitchover {
		return previewAdmission(view, live, pair.SwitchoverRequest{}).AddTo(v)
	}
	if drained := view.CheckNotDrained(live.Record.Mirror); drained != nil && v.Asked == pair.QuestionFailover {
		return admission.Decision{{Name: "a drained host can still take over", Passed: drained.Detail}}.AddTo(v)
	}
	return v
}

// admitNodes checks the removal of a node, or its addition or move if there are addresses. The caller makes the change
// and then calls done. While machines are drained, changes take turns: two that are harmless alone can together make
// the quorum depend on a drained machine.
func (s *Service) admitNodes(ctx context.Context, id string, addresses ...string) (done func(), err error) {
	if len(campaign.Drained(s.Ledger.Campaigns())) == 0 {
		return func() {}, nil
	}
	select {
	case s.nodeChange <- struct{}{}:
	case <-ctx.Done():
		return nil, s.groupFailure(ctx.Err())
	}
	done = func() { <-s.nodeChange }
	if err := s.checkNodeChange(ctx, id, addresses); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

func (s *Service) checkNodeChange(ctx context.Context, id string, addresses []string) error {
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return err
	}
	before := s.toNodes(s.queryNodes(ctx))
	after := slices.DeleteFunc(slices.Clone(before), func(n pair.Node) bool { return n.ID == id })
	if addresses != nil {
		after = append(after, pair.Node{ID: id, Addresses: addresses, Voter: true, Up: true})
	}
	if bad := admission.AdmitNodes(before, after, planner.DrainedMachines(s.observeFleet(ctx), all, before)); bad != nil {
		return s.Refuse(bad, "")
	}
	return nil
}

// listCancelCommands returns the commands that cancel the work which has yet to start for a pair.
func (s *Service) listCancelCommands(r pair.Record) (list []string) {
	open := func(step campaign.Step) bool { return step.Pair == r.ID && step.State <= campaign.Begun }
	for _, c := range s.Ledger.Campaigns() {
		if c.UnderWay() && slices.ContainsFunc(c.Steps, open) {
			list = append(list, "to cancel the pending "+c.Title()+": witnessctl fleet stop "+c.ID)
		}
	}
	if r.Policy.Preference.Window != "" {
		list = append(list, "to cancel failbacks: witnessctl pair set "+r.Name+" --failback off")
	}
	if r.Policy.Drills != (pair.Window{}) {
		list = append(list, "to cancel weekly drills: witnessctl pair set "+r.Name+" --drill-window off")
	}
	return list
}
