package rpc

import (
	"context"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const maxLabels = 16

// mayTouch reports whether the pair has all of the caller's labels. Other pairs are hidden from the caller
// entirely.
func (s *Server) mayTouch(c caller, id pair.ID) bool { return s.ledger.Carries(id, c.who.Labels) }

// visiblePairs leaves out the pairs that the caller may not see.
func (s *Server) visiblePairs(ctx context.Context, all []arbiter.Live) []arbiter.Live {
	c := callerOf(ctx)
	if len(c.who.Labels) == 0 {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(l arbiter.Live) bool { return !s.mayTouch(c, l.Record.ID) })
}

// visiblePairIDs returns the pairs whose events the caller may see. Nil means all events, including the witness's own.
func (s *Server) visiblePairIDs(ctx context.Context) map[pair.ID]bool {
	c := callerOf(ctx)
	if len(c.who.Labels) == 0 {
		return nil
	}
	visible := make(map[pair.ID]bool)
	for _, id := range s.ledger.Labelled() { // including removed pairs
		visible[id] = s.mayTouch(c, id)
	}
	return visible
}

// SetLabels replaces the labels of a pair.
func (a adminService) SetLabels(
	ctx context.Context, req *witnessv1.SetLabelsRequest,
) (*witnessv1.SetLabelsResponse, error) {
	live, err := a.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	if len(req.GetLabels()) > maxLabels {
		return nil, a.refused(badRequest("", "%d labels; the limit is %d", len(req.GetLabels()), maxLabels),
			req.GetPair())
	}
	for _, l := range req.GetLabels() {
		if err := identity.CheckLabel(l); err != nil {
			return nil, a.refused(badRequest("", "%v", err), req.GetPair())
		}
	}
	if !a.ledger.Audits() {
		return nil, a.refused(NodeBehind("not every node runs a release that supports labels",
			"upgrade all nodes; see witnessctl status"), req.GetPair())
	}
	if err := a.commitAudited(ctx, nil, ledger.EncodeSetLabels(live.Record.ID, req.GetLabels())); err != nil {
		return nil, a.failure(err, req.GetPair())
	}
	return &witnessv1.SetLabelsResponse{Pair: a.pairMessage(live, a.asOf(false))}, nil
}

// pairMessage converts the leader's view of a pair and adds its labels and drains.
func (s *Server) pairMessage(l arbiter.Live, asOf *witnessv1.AsOf) *witnessv1.Pair {
	m := fromLive(l, asOf)
	m.Labels, m.Drained = s.ledger.Labels(l.Record.ID), s.hostDrains(l.Record)
	return m
}

// stalePairMessage converts a pair from this node's ledger and adds its labels and drains.
func (s *Server) stalePairMessage(r pair.Record) *witnessv1.Pair {
	m := fromRecord(r)
	m.Labels, m.Drained = s.ledger.Labels(r.ID), s.hostDrains(r)
	return m
}
