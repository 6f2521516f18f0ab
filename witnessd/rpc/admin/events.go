package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// ListEvents returns a part of the history.
func (s *Service) ListEvents(
	ctx context.Context, req *witnessv1.ListEventsRequest,
) (*witnessv1.ListEventsResponse, error) {
	if !req.GetStale() {
		if err := s.Group.Read(ctx); err != nil {
			return nil, s.ToStatus(err, "")
		}
	}
	filter, err := s.eventFilter(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	filter.Limit = min(int(req.GetLimit()), limits.MaxEvents)
	if filter.Limit == 0 {
		filter.Limit = 100
	}
	filter.After = req.GetAfter()
	filter.Newest = req.After == nil
	filter.Lasting = req.GetLasting()
	filter.Incidents = req.GetIncidents()
	m := &witnessv1.ListEventsResponse{AsOf: s.asOf(req.GetStale())}
	for _, e := range s.Ledger.Events(filter) {
		m.Events = append(m.Events, convert.FromEvent(e))
	}
	m.Oldest, m.Newest = s.eventRange()
	return m, nil
}

// eventFilter selects the events of a pair or cluster by id or name, including the last name of a removed one. Those
// that the caller may not see are reported as unknown.
func (s *Service) eventFilter(ctx context.Context, nameOrID string) (ledger.EventFilter, error) {
	visible := s.visiblePairIDs(ctx)
	if nameOrID == "" {
		return ledger.EventFilter{Among: visible}, nil
	}
	if r, ok := s.FindRecord(nameOrID); ok && (visible == nil || visible[r.ID]) {
		return ledger.EventFilter{Pair: r.ID}, nil
	}
	if r, ok := s.Ledger.FindCluster(nameOrID); ok && (visible == nil || visible[r.ID]) {
		return ledger.EventFilter{Pair: r.ID}, nil
	}
	for _, e := range slices.Backward(s.Ledger.Events(ledger.EventFilter{Among: visible})) {
		// A call that named an unknown pair leaves an event with a name but no pair id.
		if e.Fact.PairName == nameOrID && e.Fact.Pair != "" {
			return ledger.EventFilter{Pair: e.Fact.Pair}, nil
		}
	}
	return ledger.EventFilter{}, s.ToStatus(leader.ErrUnknownPair, nameOrID)
}

// eventRange returns the sequence numbers of the oldest and newest retained events.
func (s *Service) eventRange() (oldest, newest uint64) {
	for _, e := range s.Ledger.Events(ledger.EventFilter{Limit: 1}) {
		oldest = e.Sequence
	}
	for _, e := range s.Ledger.Events(ledger.EventFilter{Limit: 1, Newest: true}) {
		newest = e.Sequence
	}
	return oldest, newest
}

// WatchEvents streams events from this node's ledger. A node without a leader may be partitioned, so after a
// timeout it fails the stream instead of staying silent.
func (s *Service) WatchEvents(
	req *witnessv1.WatchEventsRequest, stream grpc.ServerStreamingServer[witnessv1.WatchEventsResponse],
) error {
	filter, err := s.eventFilter(stream.Context(), req.GetPair())
	if err != nil {
		return err
	}
	oldest, newest := s.eventRange()
	filter.After = newest
	filter.Limit = limits.MaxEvents
	missed := false
	if req.After != nil {
		filter.After = req.GetAfter()
		missed = filter.After+1 < oldest
	}
	leaderless := 0
	first := true
	return s.pollLedger(stream.Context(), func(refreshed bool) (bool, error) {
		if refreshed {
			leaderless++
			if s.Group.Leader() != "" {
				leaderless = 0
			} else if time.Duration(leaderless)*refreshInterval > 2*limits.LeaderWaitTimeout {
				return true, s.Refuse(&pair.Refusal{Reason: apierr.ReasonNoLeader,
					Detail: "node " + s.NodeID + " has no leader and may have missed events",
					Do:     "continue on another node"}, "")
			}
		}
		for {
			_, newest := s.eventRange()
			if filter.Pair == "" {
				filter.Among = s.visiblePairIDs(stream.Context()) // labels may have changed
			}
			events := s.Ledger.Events(filter)
			// Check labels after reading, so that no event is sent that happened after access was revoked.
			visible := s.visiblePairIDs(stream.Context())
			if filter.Pair != "" && visible != nil && !visible[filter.Pair] {
				return true, s.ToStatus(leader.ErrUnknownPair, req.GetPair())
			}
			m := &witnessv1.WatchEventsResponse{Missed: missed, Through: max(newest, filter.After)}
			full := len(events) == filter.Limit
			if full {
				m.Through = events[len(events)-1].Sequence
			}
			for _, e := range events {
				if visible == nil || visible[e.Fact.Pair] {
					m.Events = append(m.Events, convert.FromEvent(e))
				}
				m.Through = max(m.Through, e.Sequence)
			}
			filter.After = m.Through
			missed = false
			if len(m.GetEvents()) > 0 || refreshed || first {
				if err := sendEvents(stream, m); err != nil {
					return true, err
				}
			}
			if first = false; !full {
				return false, nil
			}
		}
	})
}

// sendEvents sends a batch in messages of bounded size, after each of which a client can resume.
func sendEvents(
	stream grpc.ServerStreamingServer[witnessv1.WatchEventsResponse], batch *witnessv1.WatchEventsResponse,
) error {
	for {
		events := batch.GetEvents()
		n := countFitting(events)
		if n == len(events) {
			return stream.Send(batch)
		}
		part := &witnessv1.WatchEventsResponse{
			Events: events[:n], Missed: batch.GetMissed(), Through: events[n-1].GetSequence(),
		}
		if err := stream.Send(part); err != nil {
			return err
		}
		batch = &witnessv1.WatchEventsResponse{Events: events[n:], Through: batch.GetThrough()}
	}
}
