package admin

import (
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

// ExplainDrill is the dry run of a drill.
func (s *Service) ExplainDrill(
	ctx context.Context, req *witnessv1.ExplainDrillRequest,
) (*witnessv1.ExplainDrillResponse, error) {
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	verdict := s.drillVerdict(ctx, live)
	if bad := live.Record.CheckDrillDegree(pair.Degree(req.GetDegree())); bad != nil {
		verdict.Preconditions = append(verdict.Preconditions,
			pair.Precondition{Name: "policy allows this drill", Reason: bad.Reason, Detail: bad.Detail + "; " + bad.Do})
	}
	if bad := pair.CheckDrillRejoin(live.Record, live.Watch, pair.Degree(req.GetDegree()), live.Now); bad != nil {
		verdict.Preconditions = append(verdict.Preconditions,
			pair.Precondition{Name: "primary could rejoin", Reason: bad.Reason, Detail: bad.Detail + "; " + bad.Do})
	}
	if bad := pair.CheckLocalData(live.Record, live.Watch, live.Now); bad != nil && !req.GetAcceptDiscard() {
		verdict.Preconditions = append(verdict.Preconditions,
			pair.Precondition{Name: "nothing would be discarded", Reason: bad.Reason, Detail: bad.Detail + "; " + bad.Do})
	}
	away, home := pair.DrillEstimate(live.Record, live.Watch, pair.Degree(req.GetDegree()))
	m := &witnessv1.ExplainDrillResponse{
		Pair: s.pairMessage(live, s.asOf(false)), Verdict: convert.FromVerdict(verdict),
		Away: durationpb.New(away), Home: durationpb.New(home),
	}
	if pair.Degree(req.GetDegree()) == pair.DegreePlug {
		m.Silence = durationpb.New(live.Record.Silence())
	}
	return m, nil
}

// drillVerdict returns the preconditions of a drill, without naming pairs that the caller may not see.
func (s *Service) drillVerdict(ctx context.Context, live leader.PairSnapshot) pair.Verdict {
	v := s.observeFleet(ctx)
	v.NodeProblem = s.CheckNodes(ctx)
	own := pair.DrillVerdict(live.Record, live.Watch, live.Now)
	return previewAdmission(v, live, pair.DrillRequest{}).AddTo(own)
}

// CheckNodes returns a refusal if a node is unreachable or has a serious problem, or if this node's clock is in doubt.
// A drill needs no spare node, but losing another node during it could cost the quorum.
func (s *Service) CheckNodes(ctx context.Context) *pair.Refusal {
	var wrong []string
	for _, n := range s.confirmNodes(ctx, "") {
		switch {
		case !n.GetReachable():
			wrong = append(wrong, n.GetId()+" is unreachable")
		case n.GetCertificateTrouble() != "":
			wrong = append(wrong, n.GetId()+": "+n.GetCertificateTrouble())
		default:
			for _, p := range n.GetProblems() {
				if p.GetUnreliable() || p.GetCritical() {
					wrong = append(wrong, n.GetId()+" "+p.GetText())
				}
			}
		}
	}
	if len(wrong) == 0 {
		return s.checkClock(ctx)
	}
	return &pair.Refusal{Reason: apierr.ReasonNodeBehind, Detail: strings.Join(wrong, "; "), Do: "see witnessctl status"}
}

// StartDrill starts a drill if all preconditions hold.
func (s *Service) StartDrill(
	ctx context.Context, req *witnessv1.StartDrillRequest,
) (*witnessv1.StartDrillResponse, error) {
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	if bad := s.drillVerdict(ctx, live).Refusal(); bad != nil {
		bad.Do = "fix that first; see witnessctl pair drill " + live.Record.Name
		return nil, s.Refuse(bad, live.Record.Name)
	}
	if bad := s.checkDiscardSupport(req); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.DrillRequest{
		Degree: pair.Degree(req.GetDegree()), By: req.GetBy(), Reason: req.GetReason(),
		AcceptDiscard: req.GetAcceptDiscard(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.StartDrillResponse{Drill: m.GetDrill().GetId(), Pair: m}, nil
}

// StopDrill stops a drill early.
func (s *Service) StopDrill(
	ctx context.Context, req *witnessv1.StopDrillRequest,
) (*witnessv1.StopDrillResponse, error) {
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.StopDrillRequest{By: req.GetBy()})
	if err != nil {
		return nil, err
	}
	return &witnessv1.StopDrillResponse{Pair: m}, nil
}
