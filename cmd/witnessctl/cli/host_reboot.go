package cli

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// A prediction is briefly unknown while any change to its pair is being committed, even an event, so it is
// retried.
const (
	predictionRetries       = 10
	predictionRetryInterval = 200 * time.Millisecond
)

// checkReboot prints whether the hosts of a finished drain can be rebooted now, and fails if not. It requests a
// fresh prediction, because the drain may have finished long ago. ended is the result of watching the drain.
func (r *runner) checkReboot(ctx context.Context, c *witnessv1.Campaign, where []string, ended error) error {
	pairs, lost, err := r.predictLoss(ctx, where)
	var clusters []view.Cluster
	if err == nil && len(lost.GetClusters()) > 0 {
		clusters, err = r.listClusters(ctx, false)
	}
	if err != nil {
		r.progress.printNote("cannot read the current state of the hosts: do not reboot them yet")
		return cmp.Or(ended, err)
	}
	clusterRisks, reminder := view.ClusterRebootRisks(clusters, lost)
	risks := append(view.RebootRisks(c.GetHosts(), pairs, lost), clusterRisks...)
	if len(risks) == 0 && !c.GetOutcome().GetDone() {
		risks = []string{"the drain is not done; run it again"}
	}
	if err := r.printInfo("%s", r.newView().Reboot(c.GetHosts(), pairs, risks)); err != nil {
		return err
	}
	if reminder != "" {
		r.progress.printNote(reminder)
	}
	if ended != nil || len(risks) == 0 {
		return ended
	}
	outcome := &witnessv1.Outcome{Reason: "NOT_SAFE", Detail: risks[0]}
	if slices.ContainsFunc(pairs, func(p *witnessv1.Pair) bool { return slices.Contains(c.GetHosts(), p.GetPrimary()) }) {
		outcome = &witnessv1.Outcome{Reason: "PRIMARY_CAME_BACK", Detail: "a primary has moved back to the host"}
	}
	return &notDoneError{outcome}
}

// predictLoss returns all pairs, and the predictions for losing the selected hosts now.
func (r *runner) predictLoss(
	ctx context.Context, where []string,
) ([]*witnessv1.Pair, *witnessv1.ListPredictionsResponse, error) {
	pairs, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
	if err != nil {
		return nil, nil, err
	}
	changing := func(p *witnessv1.Prediction) bool {
		return p.GetReason() == "PROCEDURE_UNDER_WAY" || p.GetReason() == "CHANGE_UNDECIDED"
	}
	for try := 0; ; try++ {
		lost, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPredictions,
			&witnessv1.ListPredictionsRequest{Lost: where})
		all := slices.Concat(lost.GetPairs(), lost.GetClusters())
		if err != nil || try == predictionRetries || !slices.ContainsFunc(all, changing) {
			return pairs.GetPairs(), lost, err
		}
		if clock.Sleep(ctx, predictionRetryInterval) != nil {
			return nil, nil, ctx.Err()
		}
	}
}
