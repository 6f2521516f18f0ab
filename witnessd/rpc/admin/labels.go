package admin

import (
	"context"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

const maxLabels = 16

// visiblePairs leaves out the pairs that the caller may not see.
func (s *Service) visiblePairs(ctx context.Context, all []leader.PairSnapshot) []leader.PairSnapshot {
	c := backend.CallerOf(ctx)
	if len(c.Identity.Labels) == 0 {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(l leader.PairSnapshot) bool { return !s.CanAccess(c, l.Record.ID) })
}

// visiblePairIDs returns the pairs and clusters whose events the caller may see. Nil means all events, including the
// witness's own.
func (s *Service) visiblePairIDs(ctx context.Context) map[pair.ID]bool {
	c := backend.CallerOf(ctx)
	if len(c.Identity.Labels) == 0 {
		return nil
	}
	visible := make(map[pair.ID]bool)
	for _, id := range s.Ledger.Labelled() { // including removed pairs
		visible[id] = s.CanAccess(c, id)
	}
	return visible
}

// SetLabels replaces the labels of a pair.
func (s *Service) SetLabels(
	ctx context.Context, req *witnessv1.SetLabelsRequest,
) (*witnessv1.SetLabelsResponse, error) {
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	if bad := checkLabels(req.GetLabels()); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	if err := s.audit.Commit(ctx, nil, ledger.EncodeSetLabels(live.Record.ID, req.GetLabels())); err != nil {
		return nil, s.ToStatus(err, req.GetPair())
	}
	return &witnessv1.SetLabelsResponse{Pair: s.pairMessage(live, s.asOf(false))}, nil
}

func checkLabels(labels []string) *pair.Refusal {
	if len(labels) > maxLabels {
		return apierr.BadRequest("", "%d labels; the limit is %d", len(labels), maxLabels)
	}
	for _, l := range labels {
		if err := protocol.CheckLabel(l); err != nil {
			return apierr.BadRequest("", "%v", err)
		}
	}
	return nil
}

// sortLabels returns labels as they are stored: sorted, and without duplicates.
func sortLabels(labels []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(labels)))
}
