package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// pollInterval is how often a watch checks the ledger for changes.
	pollInterval = 100 * time.Millisecond
	// refreshInterval is how often a watch resends the hosts' state.
	refreshInterval = time.Second
)

// pollLedger calls poll immediately, soon after each ledger change, and at least every refreshInterval. It returns when
// the client disconnects, poll finishes or fails, or this node stops.
func (s *Server) pollLedger(ctx context.Context, poll func(refreshed bool) (finished bool, err error)) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	var index uint64
	for rounds := 0; ; rounds++ {
		refreshed := rounds%int(refreshInterval/pollInterval) == 0
		if now := s.ledger.AppliedIndex(); refreshed || now != index {
			index = now
			if finished, err := poll(refreshed); finished || err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.stopping:
			return s.stopped()
		case <-ticker.C:
		}
	}
}

// WatchPairs sends all pairs, then changes soon and everything every second. With a longer report interval, a watch of
// all pairs sends everything once in an interval, and changes four times. It ends with the term;
// the node that the client called then goes on with the next leader's.
func (a adminService) WatchPairs(
	req *witnessv1.WatchPairsRequest, stream grpc.ServerStreamingServer[witnessv1.WatchPairsResponse],
) error {
	ctx := stream.Context()
	reset := true
	shown := make(map[pair.ID]pair.Revision)
	name := req.GetPair()
	var nextChanges, nextFull time.Duration // by the node's uptime
	return a.pollLedger(ctx, func(refreshed bool) (bool, error) {
		if name == "" {
			now, interval := a.uptime(), a.ReportInterval()
			if now < nextChanges {
				return false, a.sendKeepalive(stream, refreshed)
			}
			nextChanges = now + interval/4
			if refreshed = now >= nextFull; refreshed {
				nextFull = now + max(refreshInterval, interval) - pollInterval/2
			}
		}
		all, err := a.readPairs(ctx, name)
		if reasonOf(err) == reasonBusy && !reset {
			return false, nil
		}
		if err != nil {
			return true, err
		}
		if all = a.visiblePairs(ctx, all); name != "" && len(all) == 0 {
			return true, a.failure(arbiter.ErrUnknownPair, name)
		}
		if name != "" {
			name = string(all[0].Record.ID) // follow this pair even if its name is reused
		}
		done, err := a.acquireListSlot(ctx, name)
		if reasonOf(err) == reasonBusy && !reset {
			return false, nil // skip this update: a reconnect would cost more
		}
		if err != nil {
			return true, err
		}
		view := &witnessv1.WatchPairsResponse{Reset_: reset, AsOf: a.asOf(false)}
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
				view.Pairs = append(view.Pairs, a.pairMessage(l, nil))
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
func (a adminService) sendKeepalive(stream grpc.ServerStreamingServer[witnessv1.WatchPairsResponse], due bool) error {
	if !due {
		return nil
	}
	if err := a.group.Read(stream.Context()); err != nil {
		return a.failure(err, "")
	}
	return sendView(stream, &witnessv1.WatchPairsResponse{AsOf: a.asOf(false)})
}

// removedPairs returns the previously sent pairs that are missing from all.
func removedPairs(shown map[pair.ID]pair.Revision, all []arbiter.Live) []string {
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
		n := min(len(rest), pairsAtOnce)
		view.Pairs, rest = rest[:n], rest[n:]
		view.Complete = len(rest) == 0
		if err := stream.Send(view); err != nil || view.Complete {
			return err
		}
		view = &witnessv1.WatchPairsResponse{AsOf: view.AsOf}
	}
}

// WatchEvents streams events from this node's ledger. A node without a leader may be partitioned, so after a
// timeout it fails the stream instead of staying silent.
func (a adminService) WatchEvents(
	req *witnessv1.WatchEventsRequest, stream grpc.ServerStreamingServer[witnessv1.WatchEventsResponse],
) error {
	filter, err := a.eventFilter(stream.Context(), req.GetPair())
	if err != nil {
		return err
	}
	oldest, newest := a.eventRange()
	filter.After, filter.Limit = newest, maxEvents
	missed := false
	if req.After != nil {
		filter.After = req.GetAfter()
		missed = filter.After+1 < oldest
	}
	leaderless := 0
	first := true
	return a.pollLedger(stream.Context(), func(refreshed bool) (bool, error) {
		if refreshed {
			if leaderless++; a.group.Leader() != "" {
				leaderless = 0
			} else if time.Duration(leaderless)*refreshInterval > 2*patience {
				return true, a.refused(&pair.Refusal{Reason: reasonNoLeader,
					Detail: "node " + a.node + " has no leader and may have missed events",
					Do:     "continue on another node"}, "")
			}
		}
		for {
			_, newest := a.eventRange()
			if filter.Pair == "" {
				filter.Among = a.visiblePairIDs(stream.Context()) // labels may have changed
			}
			events := a.ledger.Events(filter)
			// Check labels after reading, so that no event is sent that happened after access was revoked.
			visible := a.visiblePairIDs(stream.Context())
			if filter.Pair != "" && visible != nil && !visible[filter.Pair] {
				return true, a.failure(arbiter.ErrUnknownPair, req.GetPair())
			}
			m := &witnessv1.WatchEventsResponse{Missed: missed, Through: max(newest, filter.After)}
			full := len(events) == filter.Limit
			if full {
				m.Through = events[len(events)-1].Sequence
			}
			for _, e := range events {
				if visible == nil || visible[e.Fact.Pair] {
					m.Events = append(m.Events, fromEvent(e))
				}
				m.Through = max(m.Through, e.Sequence)
			}
			filter.After, missed = m.Through, false
			if len(m.GetEvents()) > 0 || refreshed || first {
				if err := stream.Send(m); err != nil {
					return true, err
				}
			}
			if first = false; !full {
				return false, nil
			}
		}
	})
}

// GetProcedure returns a running or finished procedure.
func (a adminService) GetProcedure(
	ctx context.Context, req *witnessv1.GetProcedureRequest,
) (*witnessv1.GetProcedureResponse, error) {
	state, err := a.readProcedure(ctx, req.GetProcedure())
	if err != nil {
		return nil, err
	}
	return &witnessv1.GetProcedureResponse{State: state}, nil
}

// WatchProcedure streams a procedure's progress until it has an outcome, across leader changes (rule R13).
func (a adminService) WatchProcedure(
	req *witnessv1.WatchProcedureRequest, stream grpc.ServerStreamingServer[witnessv1.WatchProcedureResponse],
) error {
	step, waits := witnessv1.ProcedureStep(-1), ""
	return a.pollLedger(stream.Context(), func(bool) (bool, error) {
		state, err := a.readProcedure(stream.Context(), req.GetProcedure())
		if err != nil {
			return true, err
		}
		finished := state.GetOutcome() != nil
		if !finished && state.GetProcedure().GetStep() == step && state.GetWaitsFor() == waits {
			return false, nil
		}
		step, waits = state.GetProcedure().GetStep(), state.GetWaitsFor()
		return finished, stream.Send(&witnessv1.WatchProcedureResponse{State: state})
	})
}

// readProcedure finds a procedure in its pair's record or, if others have followed it, in the history.
func (s *Server) readProcedure(ctx context.Context, id string) (*witnessv1.ProcedureState, error) {
	unknown := s.refused(&pair.Refusal{Reason: pair.ReasonNoProcedure,
		Detail: "procedure " + id + " is not known", Do: "see the pair's events"}, "")
	if id == "" {
		return nil, unknown
	}
	if err := s.group.Read(ctx); err != nil {
		return nil, s.failure(err, "")
	}
	record, ended := s.procedureOf(id)
	if record.ID == "" || !s.mayTouch(callerOf(ctx), record.ID) {
		return nil, unknown
	}
	m := &witnessv1.ProcedureState{Pair: string(record.ID), PairName: record.Name, AsOf: s.asOf(false)}
	switch {
	case record.Procedure != nil && record.Procedure.ID == id:
		m.Procedure = fromProcedure(record.Procedure)
		live, err := s.readPair(ctx, string(record.ID))
		if err != nil {
			return nil, err
		}
		if p := live.Record.Procedure; p != nil && p.ID == id {
			m.Procedure = fromProcedure(p) // consistent with WaitsFor
		}
		m.WaitsFor = waitsFor(live, id)
	case record.Last != nil && record.Last.Procedure.ID == id:
		m.Outcome = fromOutcome(record.Last)
		m.Procedure = m.Outcome.GetProcedure()
	case ended.Fact.Kind != "":
		m.Procedure = &witnessv1.Procedure{Id: id, Target: string(ended.Fact.Host), By: ended.Fact.By}
		m.Outcome = &witnessv1.Outcome{Procedure: m.Procedure, Detail: ended.Fact.Cause, Ended: timestamp(ended.At),
			Done: ended.Fact.Kind != pair.FactProcedureFailed}
	default:
		return nil, unknown
	}
	return m, nil
}

// procedureOf finds the pair of a procedure, and the event of its end if there is one.
func (s *Server) procedureOf(id string) (record pair.Record, ended ledger.Event) {
	for r := range s.ledger.All() {
		if r.Procedure != nil && r.Procedure.ID == id || r.Last != nil && r.Last.Procedure.ID == id {
			return r, ended
		}
	}
	for _, e := range s.ledger.Events(ledger.EventFilter{}) {
		if e.Fact.Procedure != id {
			continue
		}
		record, _ = s.ledger.Pair(e.Fact.Pair)
		switch e.Fact.Kind {
		case pair.FactProcedureDone, pair.FactProcedureFailed, pair.FactRemoved:
			ended = e
		default:
		}
	}
	return record, ended
}

// waitsFor describes what a procedure is waiting for.
func waitsFor(l arbiter.Live, id string) string {
	r := l.Record
	p := r.Procedure
	if p == nil || p.ID != id {
		return ""
	}
	switch p.Step {
	case pair.StepRelease:
		return string(r.Primary) + " stops and steps down"
	case pair.StepWithhold:
		return "the leases of " + string(r.Primary) + " expire"
	case pair.StepFence:
		return "the fencing command cuts " + string(r.Primary) + " off"
	case pair.StepPromote:
		return string(r.Primary) + " starts accepting writes"
	case pair.StepUnmanage:
		return "the agent of " + string(r.Primary) + " stops managing its instance"
	case pair.StepRestart:
		return "the database of " + string(p.Target) + " restarts"
	default:
		return p.Step.String()
	}
}
