package admin

import (
	"context"
	"iter"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

// ListOwnPairs returns the roles of the calling host, which has forgotten them if it was reinstalled.
func (s *Service) ListOwnPairs(
	ctx context.Context, _ *witnessv1.ListOwnPairsRequest,
) (*witnessv1.ListOwnPairsResponse, error) {
	if err := s.Group.Read(ctx); err != nil {
		return nil, s.ToStatus(err, "")
	}
	return selectOwnPairs(s.Ledger.All(), pair.HostID(backend.CallerOf(ctx).Identity.Name)), nil
}

func selectOwnPairs(all iter.Seq[pair.Record], host pair.HostID) *witnessv1.ListOwnPairsResponse {
	m := &witnessv1.ListOwnPairsResponse{}
	for r := range all {
		if member, ok := r.Host(host); ok && r.Stage == pair.StageReady {
			m.Pairs = append(m.Pairs, &witnessv1.OwnPair{
				Name: r.Name, Instance: member.Instance, Primary: string(r.Primary), Mirror: string(r.Mirror),
			})
		} else if ok && r.Stage == pair.StageRestored {
			m.RestoredPairs = append(m.RestoredPairs, r.Name)
		}
	}
	return m
}
