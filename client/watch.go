package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ErrEventsMissed is yielded by [Client.WatchEvents] in place of events that the witness no longer stores.
var ErrEventsMissed = errors.New("events were missed: the witness no longer stores them")

// WatchEvents yields each event once, in order, until the loop ends. To resume after a restart, set the request's After
// to the sequence of the last event that was processed.
//
// The sequence continues after two errors, unless the loop ends: [ErrEventsMissed], and an [*UnavailableError] when no
// node has responded for [Config.Timeout]. Any other error, and the end of ctx, is yielded last.
func (c *Client) WatchEvents(
	ctx context.Context, request *witnessv1.WatchEventsRequest,
) iter.Seq2[*witnessv1.Event, error] {
	return func(yield func(*witnessv1.Event, error) bool) {
		resume := &witnessv1.WatchEventsRequest{}
		proto.Merge(resume, request)
		handle := func(m *witnessv1.WatchEventsResponse) (bool, error) {
			if m.GetMissed() && !yield(nil, ErrEventsMissed) {
				return true, nil
			}
			for _, event := range m.GetEvents() {
				if event.GetSequence() <= resume.GetAfter() {
					continue
				}
				resume.After = new(event.GetSequence())
				if !yield(event, nil) {
					return true, nil
				}
			}
			resume.After = new(max(resume.GetAfter(), m.GetThrough()))
			return false, nil
		}
		watchAndYield(ctx, c, adminStream(witnessv1.AdminServiceClient.WatchEvents, resume, handle), yield)
	}
}

// WatchPairs yields all pairs that match the request, sorted by name: first at once, then after each change and each
// refresh of what the agents report. Consecutive lists share messages, so do not modify them.
//
// When no node has responded for [Config.Timeout], it yields an [*UnavailableError]: the last list is then out of date.
// The sequence continues unless the loop ends. Any other error, and the end of ctx, is yielded last.
func (c *Client) WatchPairs(
	ctx context.Context, request *witnessv1.WatchPairsRequest,
) iter.Seq2[[]*witnessv1.Pair, error] {
	return func(yield func([]*witnessv1.Pair, error) bool) {
		pairs := map[string]*witnessv1.Pair{}
		handle := func(m *witnessv1.WatchPairsResponse) (bool, error) {
			if m.GetReset_() {
				clear(pairs)
			}
			for _, pair := range m.GetPairs() {
				pairs[pair.GetId()] = pair
			}
			for _, id := range m.GetRemoved() {
				delete(pairs, id)
			}
			if !m.GetComplete() {
				return false, nil
			}
			byName := func(a, b *witnessv1.Pair) int { return cmp.Compare(a.GetName(), b.GetName()) }
			return !yield(slices.SortedFunc(maps.Values(pairs), byName), nil), nil
		}
		watchAndYield(ctx, c, adminStream(witnessv1.AdminServiceClient.WatchPairs, request, handle), yield)
	}
}

// WaitProcedure waits until a procedure, such as a switchover, has ended. A procedure that failed is not an error:
// check the outcome's Done. After an error the procedure may still be running, and you can wait again.
func (c *Client) WaitProcedure(ctx context.Context, id string) (*witnessv1.Outcome, error) {
	var outcome *witnessv1.Outcome
	handle := func(m *witnessv1.WatchProcedureResponse) (bool, error) {
		outcome = m.GetState().GetOutcome()
		return outcome != nil, nil
	}
	request := &witnessv1.WatchProcedureRequest{Procedure: id}
	err := Watch(ctx, c, c.waitOptions(), adminStream(witnessv1.AdminServiceClient.WatchProcedure, request, handle))
	return outcome, err
}

// waitOptions allows for a healthy node that sends nothing during a long step.
func (c *Client) waitOptions() WatchOptions {
	options := c.watchOptions()
	options.UnavailableTimeout += options.IdleTimeout
	return options
}

// watchOptions leaves time for a second node before the client's timeout, in case the first is frozen.
func (c *Client) watchOptions() WatchOptions {
	const minIdleTimeout = 2 * time.Second // a healthy stream of pairs or events sends every second
	idle := min(max(c.config.Timeout/2, minIdleTimeout), DefaultIdleTimeout)
	return WatchOptions{IdleTimeout: idle, UnavailableTimeout: c.config.Timeout}
}

// watchAndYield runs a watch for an iterator, and restarts it after each outage that the caller's loop accepts.
func watchAndYield[M, V any](ctx context.Context, c *Client, stream Stream[M], yield func(V, error) bool) {
	var zero V
	for {
		err := Watch(ctx, c, c.watchOptions(), stream)
		_, unavailable := errors.AsType[*UnavailableError](err)
		last := !unavailable || ctx.Err() != nil
		if err == nil || !yield(zero, err) || last {
			return
		}
		_ = clock.Sleep(ctx, retryInterval) // the next Watch reports a canceled context
	}
}

func adminStream[Q, M any](
	method func(witnessv1.AdminServiceClient, context.Context, *Q, ...grpc.CallOption) (
		grpc.ServerStreamingClient[M], error),
	request *Q, handle func(*M) (bool, error),
) Stream[M] {
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[M], error) {
		return method(witnessv1.NewAdminServiceClient(conn), ctx, request)
	}
	return Stream[M]{Open: open, Handle: handle}
}
