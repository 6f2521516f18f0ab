package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

const (
	// pollInterval is how often a watch checks the ledger for changes.
	pollInterval = 100 * time.Millisecond
	// refreshInterval is how often a watch resends the hosts' state.
	refreshInterval = time.Second
)

// pollLedger calls poll immediately, soon after each ledger change, and at least every refreshInterval. It returns when
// the client disconnects, poll finishes or fails, or this node stops.
func (s *Service) pollLedger(ctx context.Context, poll func(refreshed bool) (finished bool, err error)) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	var index uint64
	for rounds := 0; ; rounds++ {
		refreshed := rounds%int(refreshInterval/pollInterval) == 0
		if now := s.Ledger.AppliedIndex(); refreshed || now != index {
			index = now
			if finished, err := poll(refreshed); finished || err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.Stopping:
			return s.StoppingError()
		case <-ticker.C:
		}
	}
}

// WatchPairs sends all pairs, then changes soon and everything every second. With a longer report interval, a watch of
// all pairs sends everything once in an interval, and changes four times. It ends with the term;
// the node that the client called then goes on with the next leader's.
func (s *Service) WatchPairs(
	req *witnessv1.WatchPairsRequest, stream grpc.ServerStreamingServer[witnessv1.WatchPairsResponse],
) error {
	ctx := stream.Context()
	reset := true
	shown := make(map[pair.ID]protocol.Revision)
	name := req.GetPair()
	var nextChanges, nextFull time.Duration // by the node's uptime
	return s.pollLedger(ctx, func(refreshed bool) (bool, error) {
		if name == "" {
			now := s.Uptime()
			interval := s.agents.ReportInterval()
			if now < nextChanges {
				return false, s.sendKeepalive(stream, refreshed)
			}
			nextChanges = now + interval/4
			if refreshed = now >= nextFull; refreshed {
				nextFull = now + max(refreshInterval, interval) - pollInterval/2
			}
		}
		all, err := s.readPairs(ctx, name)
		if apierr.ReasonOf(err) == apierr.ReasonBusy && !reset {
			return false, nil
		}
		if err != nil {
			return true, err
		}
		if all = s.visiblePairs(ctx, all); name != "" && len(all) == 0 {
			return true, s.ToStatus(leader.ErrUnknownPair, name)
		}
		if name != "" {
			name = string(all[0].Record.ID) // follow this pair even if its name is reused
		}
		done, err := s.acquireListSlot(ctx, name)
		if apierr.ReasonOf(err) == apierr.ReasonBusy && !reset {
			return false, nil // skip this update: a reconnect would cost more
		}
		if err != nil {
			return true, err
		}
		view := &witnessv1.WatchPairsResponse{Reset_: reset, AsOf: s.asOf(false)}
		reset = false
		for _, l := range all {
			r := l.Record
			before, known := shown[r.ID]
			switch {
			case r.Stage == pair.StageRemoved:
				if known {
					view.Removed = append(view.Removed, string(r.ID))
				}
				continue
			case refreshed || !known || before != r.Revision:
				view.Pairs = append(view.Pairs, s.pairMessage(l, nil))
			}
		}
		view.Removed = append(view.Removed, removedPairs(shown, all)...)
		clear(shown)
		for _, l := range all {
			if l.Record.Stage != pair.StageRemoved {
				shown[l.Record.ID] = l.Record.Revision
			}
		}
		done()
		return false, sendView(stream, view)
	})
}

// sendKeepalive sends an empty update, if one is due, to show that this node still leads.
func (s *Service) sendKeepalive(stream grpc.ServerStreamingServer[witnessv1.WatchPairsResponse], due bool) error {
	if !due {
		return nil
	}
	if err := s.Group.Read(stream.Context()); err != nil {
		return s.ToStatus(err, "")
	}
	return sendView(stream, &witnessv1.WatchPairsResponse{AsOf: s.asOf(false)})
}

// removedPairs returns the previously sent pairs that are missing from all.
func removedPairs(shown map[pair.ID]protocol.Revision, all []leader.PairSnapshot) []string {
	there := make(map[pair.ID]bool, len(all))
	for _, l := range all {
		there[l.Record.ID] = true
	}
	var gone []string
	for id := range shown {
		if !there[id] {
			gone = append(gone, string(id))
		}
	}
	return gone
}

// sendView sends a view in messages of bounded size.
func sendView(
	stream grpc.ServerStreamingServer[witnessv1.WatchPairsResponse], view *witnessv1.WatchPairsResponse,
) error {
	for rest := view.Pairs; ; {
		n := countFitting(rest[:min(len(rest), limits.PairsPerMessage)])
		view.Pairs = rest[:n]
		rest = rest[n:]
		view.Complete = len(rest) == 0
		if err := stream.Send(view); err != nil || view.Complete {
			return err
		}
		view = &witnessv1.WatchPairsResponse{AsOf: view.AsOf}
	}
}
