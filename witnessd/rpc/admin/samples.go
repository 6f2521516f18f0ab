package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/console/samples"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

// ListSamples returns this node's samples of one pair, or of all that the caller may see.
func (s *Service) ListSamples(
	ctx context.Context, req *witnessv1.ListSamplesRequest,
) (*witnessv1.ListSamplesResponse, error) {
	done, err := s.acquireListSlot(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	defer done()
	caller := backend.CallerOf(ctx)
	var ids []string
	switch r, found := s.FindRecord(req.GetPair()); {
	case req.GetPair() == "":
		ids = slices.DeleteFunc(s.samples.Pairs(), func(id string) bool { return !s.CanAccess(caller, pair.ID(id)) })
	case found && s.CanAccess(caller, r.ID):
		ids = []string{string(r.ID)}
	default:
		return nil, s.ToStatus(leader.ErrUnknownPair, req.GetPair())
	}
	rounds := s.samples.List(samples.BucketAt(req.GetAfter().AsTime()), ids)
	return &witnessv1.ListSamplesResponse{AsOf: s.asOf(true), Rounds: rounds}, nil
}

// TakeSamples samples all pairs, if a round is due. It fails if this node is not the leader.
func (s *Service) TakeSamples(ctx context.Context) error {
	now := samples.BucketAt(time.UnixMilli(s.Wall()))
	s.samples.DropAfter(now)
	if !s.samples.IsDue(now) {
		return nil
	}
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return err
	}
	done, err := s.acquireListSlot(ctx, "")
	if err != nil {
		return err
	}
	defer done()
	round := &witnessv1.SampleRound{At: timestamppb.New(now.Start())}
	asOf := s.asOf(false)
	for i := range all {
		round.Pairs = append(round.Pairs, samples.Measure(s.pairState(all[i], asOf)))
	}
	s.samples.Add(round)
	return nil
}

// CopySamples fetches the next rounds from the leader, if a round is due.
func (s *Service) CopySamples(ctx context.Context) error {
	newest := s.samples.Newest()
	leader := s.Group.Leader()
	if leader == "" || leader == s.NodeID || !s.samples.IsDue(samples.BucketAt(time.UnixMilli(s.Wall()))) {
		return nil
	}
	conn, err := s.Peers.WaitReady(ctx, leader)
	if err != nil {
		return err
	}
	m, err := witnessv1.NewAdminServiceClient(conn).ListSamples(ctx,
		&witnessv1.ListSamplesRequest{After: timestamppb.New(newest.Start())})
	if err != nil {
		return err
	}
	for _, round := range m.GetRounds() {
		s.samples.Add(round)
	}
	s.samples.DropAfter(samples.BucketAt(m.GetAsOf().GetAt().AsTime()))
	return nil
}
