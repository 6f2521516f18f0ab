package main

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// changed prints the pair after a change that needs no procedure.
func (r *run) changed(answer interface {
	proto.Message
	GetPair() *witnessv1.Pair
}) error {
	return r.show(answer, func(v view.View) string {
		text := view.Line(answer.GetPair()) + "\n"
		if view.Awaited(answer.GetPair()) { // the mirror is new
			text += v.Arrivals(answer.GetPair())
		}
		return text
	})
}

// begun is a procedure that this command started.
type begun struct {
	id     string
	pair   *witnessv1.Pair // its state before the procedure
	kind   witnessv1.ProcedureKind
	answer proto.Message // nil if the response was lost and the procedure was looked up
}

// begin starts a procedure. The request carries the pair's id and expected epoch, so it can be resent to another
// node after a lost response: at most one attempt can succeed.
func (r *run) begin(
	ctx context.Context, b begun, reason string, start func() (id string, answer proto.Message, err error),
) (begun, error) {
	id, answer, err := start()
	if err == nil {
		b.id, b.answer = id, answer
		return b, nil
	}
	refusal, ok := errors.AsType[*client.RefusalError](err)
	if !ok || !refusal.OutcomeUnknown {
		return b, err
	}
	// The refusal may mean that the earlier attempt was accepted.
	now, readErr := r.getPair(ctx, b.pair.GetId(), false)
	if readErr != nil {
		return b, err
	}
	for _, q := range []*witnessv1.Procedure{now.GetPair().GetProcedure(), now.GetPair().GetLast().GetProcedure()} {
		if q.GetKind() == b.kind && q.GetEpoch() == b.pair.GetEpoch() && q.GetBy() == r.globals.by &&
			q.GetReason() == reason {
			b.id = q.GetId()
			return b, nil
		}
	}
	return b, err
}

// carry waits for a started procedure or, with noWait, prints the command that does.
func (r *run) carry(ctx context.Context, b begun, noWait bool) error {
	what := view.Kind(b.kind) + " of " + b.pair.GetName()
	if noWait {
		return r.show(cmp.Or[proto.Message](b.answer, &witnessv1.SwitchoverResponse{Procedure: b.id}),
			func(view.View) string {
				return what + " is in progress: procedure " + b.id + "\nwatch it: witnessctl procedure wait " + b.id + "\n"
			})
	}
	if err := r.tell("%s: procedure %s\n", what, b.id); err != nil {
		return err
	}
	return r.wait(ctx, b.id, what, true)
}
