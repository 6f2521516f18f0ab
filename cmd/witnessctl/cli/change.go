package cli

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// printChangedPair prints the pair after a change that needs no procedure.
func (r *runner) printChangedPair(answer interface {
	proto.Message
	GetPair() *witnessv1.Pair
}) error {
	return r.printResponse(answer, func(v view.View) string {
		text := view.Line(answer.GetPair()) + "\n" + v.AbortedDrill(answer.GetPair())
		if view.Awaited(answer.GetPair()) { // the mirror is new
			text += v.Arrivals(answer.GetPair())
		}
		if c := answer.GetPair().GetScheduled(); c != nil {
			text += view.Scheduled(c) + "\n"
			if answer.GetPair().GetMode() != witnessv1.Mode_MODE_AUTOMATIC {
				text += "it skips this pair, and fails, if the pause lasts until then\n"
			}
		}
		return text
	})
}

// startedProcedure is a procedure that this command started.
type startedProcedure struct {
	id       string
	pair     *witnessv1.Pair // its state before the procedure
	kind     witnessv1.ProcedureKind
	target   string        // tells procedures of one kind and epoch apart; empty: any
	response proto.Message // nil if the response was lost and the procedure was looked up
	// repeatable is set if the pair's previous procedure can look the same as this one.
	repeatable bool
}

// startProcedure starts a procedure. The request carries the pair's id and expected epoch, so it can be resent to
// another node after a lost response: at most one attempt can succeed.
func (r *runner) startProcedure(
	ctx context.Context, b startedProcedure, reason string, start func() (id string, answer proto.Message, err error),
) (startedProcedure, error) {
	id, answer, err := start()
	if err == nil {
		b.id = id
		b.response = answer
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
		if b.repeatable && q.GetId() == b.pair.GetLast().GetProcedure().GetId() {
			continue
		}
		if q.GetKind() == b.kind && q.GetEpoch() == b.pair.GetEpoch() && q.GetBy() == r.globals.by &&
			q.GetReason() == reason && (b.target == "" || q.GetTarget() == b.target) {
			b.id = q.GetId()
			return b, nil
		}
	}
	return b, err
}

// startAtRevision is startProcedure for a procedure that keeps the epoch, so that a resent request could start it
// again. The request carries the pair's revision instead, which is read again if another change came first.
func (r *runner) startAtRevision(
	ctx context.Context, b startedProcedure, reason string, e *expectedState,
	start func(revision uint64) (string, proto.Message, error),
) (startedProcedure, error) {
	const attempts = 5
	b.repeatable = true
	for n := 1; ; n++ {
		if err := e.checkPair(b.pair); err != nil {
			return b, err
		}
		started, err := r.startProcedure(ctx, b, reason, func() (string, proto.Message, error) {
			return start(b.pair.GetRevision())
		})
		refusal, ok := errors.AsType[*client.RefusalError](err)
		if !ok || refusal.Reason != "STALE_REVISION" || refusal.OutcomeUnknown || n == attempts {
			return started, err
		}
		now, err := r.getPair(ctx, b.pair.GetId(), false)
		if err != nil {
			return b, err
		}
		b.pair = now.GetPair()
	}
}

// finishProcedure waits for a started procedure or, with noWait, prints the command that does.
func (r *runner) finishProcedure(ctx context.Context, b startedProcedure, noWait bool) error {
	what := view.Kind(b.kind) + " of " + b.pair.GetName()
	if b.kind == witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED ||
		b.kind == witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA ||
		(b.kind == witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE && b.pair.GetPolicy().GetStrict()) {
		r.warnIfDrained(b.pair, cmp.Or(b.target, b.pair.GetMirror()))
	}
	if noWait {
		return r.printResponse(cmp.Or[proto.Message](b.response, &witnessv1.SwitchoverResponse{Procedure: b.id}),
			func(view.View) string {
				return what + " is in progress: procedure " + b.id + "\nwatch it: witnessctl procedure wait " + b.id + "\n"
			})
	}
	if err := r.printInfo("%s: procedure %s\n", what, b.id); err != nil {
		return err
	}
	return r.followProcedure(ctx, b.id, what, true)
}
