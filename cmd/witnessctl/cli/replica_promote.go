package cli

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) explainPromotion(
	ctx context.Context, pair, target string,
) (*witnessv1.ExplainPromotionResponse, error) {
	return callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainPromotion,
		&witnessv1.ExplainPromotionRequest{Pair: pair, Target: target})
}

// dryRunPromotion prints what a forced promotion would lose, and the command that starts it.
func (r *runner) dryRunPromotion(ctx context.Context, pair, target string) error {
	a, err := r.explainPromotion(ctx, pair, target)
	if err != nil {
		return err
	}
	err = r.printResponse(a, func(v view.View) string { return v.PromotionPlan(a, target) })
	if err == nil && a.GetBlocked() != nil {
		return notReadyError{}
	}
	return err
}

// promoteReplica states the loss and requests the promotion. As in forceFailover, the user is prompted only if the
// witness demands it, and then for each unreachable host that --host-off did not name.
func (r *runner) promoteReplica(
	ctx context.Context, q *witnessv1.PromoteReplicaRequest, e *expectedState,
) (startedProcedure, error) {
	plan, err := r.explainPromotion(ctx, q.GetPair(), q.GetTarget())
	if err != nil {
		return startedProcedure{}, err
	}
	p := plan.GetPair()
	v := r.newView()
	if err := r.printInfo("%s%s", v.Promotion(plan, q.GetTarget()), v.Beforehand(p, q.GetTarget())); err != nil {
		return startedProcedure{}, err
	}
	start := func() (startedProcedure, error) {
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA, target: q.GetTarget()}
		return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
			a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.PromoteReplica, q, e.retryReasons()...)
			return a.GetProcedure(), a, err
		})
	}
	b, err := start()
	if client.ReasonOf(err) != witnessv1.Reason_REASON_HOST_OFF_NOT_CONFIRMED || !r.isInteractive() {
		return b, err
	}
	for _, host := range plan.GetUnreachable() {
		if slices.Contains(q.GetHostsOff(), host) {
			continue
		}
		if _, err := r.promptHostOff(ctx, host); err != nil {
			return b, err
		}
		q.HostsOff = append(q.HostsOff, host)
	}
	return start()
}
