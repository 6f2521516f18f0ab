package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairExplain() *cobra.Command {
	var code, verbose bool
	cmd := &cobra.Command{
		Use: "explain NAME", Short: "explain whether a pair would fail over",
		Long: `Show what clients of an unhealthy pair see, why, and what to do next. Then list each decision that the
witness could make now, with the checks that block it. Warnings that are not critical, including configuration
drift between the hosts, come last. Replicas, spares and site failover do not affect --exit-code; a strict
pair whose commits wait counts as accepting no writes.

  FAIL   not met: this blocks the decision
  wait   with --verbose: not met while the primary is healthy; it will be when the primary is lost
  pass   with --verbose, if the answer is yes: met (JSON output has every check)`,
		Example: `  witnessctl pair explain sales --exit-code >/dev/null || echo "sales would not fail over"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainPair, &witnessv1.ExplainPairRequest{Pair: args[0]})
		if err != nil {
			return r.diagnoseUnavailablePair(ctx, args[0], err)
		}
		err = r.printResponse(a, func(v view.View) string {
			v.Verbose = verbose
			if view.QuorumAtRisk(a.GetPair()) { // after an error, the diagnosis points to witnessctl status instead
				v.WitnessStatus, _ = callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{})
			}
			return v.Explain(a) + v.Warnings(a.GetPair())
		})
		if err != nil {
			return err
		}
		if code && (!isReady(a) || view.Critical(a.GetPair()) != "") {
			return notReadyError{}
		}
		return nil
	})
	cmd.Flags().BoolVar(&code, "exit-code", false,
		"exit with 3 if it would not fail over, the primary accepts no writes, or a warning is critical")
	cmd.Flags().BoolVar(&verbose, "verbose", false, "also show the checks that pass or only delay a failover")
	return cmd
}

// isReady reports whether the first verdict, which for a running pair is automatic failover, is positive. A pair
// that would fail over but accepts no writes, or that pair list marks as a problem, is not ready.
func isReady(a *witnessv1.ExplainPairResponse) bool {
	p := a.GetPair()
	if p.GetStage() == witnessv1.Stage_STAGE_READY && (!view.Protected(p) || view.StateOf(p).Level <= view.Problem) {
		return false
	}
	return len(a.GetVerdicts()) > 0 && a.GetVerdicts()[0].GetReady()
}
