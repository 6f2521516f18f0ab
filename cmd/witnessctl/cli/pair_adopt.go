package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairAdopt() *cobra.Command {
	q := &witnessv1.AdoptPairRequest{}
	var e expectedState
	cmd := &cobra.Command{
		Use: "adopt NAME --host HOST", Short: "confirm after a restore that a host has lost its epoch file",
		Long: `After a restore of the witness, each pair waits until all its agents have reported their epoch files, which
record the last known primary. Use this command if a host or its file is permanently lost. You confirm that
the host accepts no writes, and will not come back as primary with its old state. Name it with --host, or type
its name at the prompt. Replicas count too, because one may have been promoted since the backup. Repeat the
command for each lost host, and again if the witness elects a leader while the pair still waits.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if q.GetHost() == "" {
			if !r.isInteractive() {
				return cmdline.UsageErrorf("name the host whose epoch file is gone: --host HOST")
			}
			host, err := r.confirmLostEpochFile(ctx, args[0])
			if err != nil {
				return err
			}
			q.Host = host
		}
		q.Pair = args[0]
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.AdoptPair, q, e.retryReasons()...)
		if err != nil {
			return err
		}
		r.progress.printNote(args[0] + " no longer waits for the epoch file of " + q.GetHost())
		return r.printChangedPair(a)
	})
	cmd.Flags().StringVar(&q.Host, "host", "", "`host` whose epoch file is permanently lost")
	cmd.Flags().Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	registerCompletion(cmd, "host", r.completeHost)
	return cmd
}

// confirmLostEpochFile finds the only host that has not reported an epoch file, and prompts for its name.
func (r *runner) confirmLostEpochFile(ctx context.Context, name string) (string, error) {
	a, err := r.getPair(ctx, name, false)
	if err != nil {
		return "", err
	}
	var missing []string
	for _, h := range view.AllHosts(a.GetPair()) {
		if !h.GetReport().GetFileKnown() {
			missing = append(missing, h.GetHost())
		}
	}
	if len(missing) != 1 {
		return "", cmdline.UsageErrorf("%d hosts of %s have reported no epoch file: choose one with --host HOST",
			len(missing), name)
	}
	return r.promptForHost(ctx,
		fmt.Sprintf("%s has reported no epoch file. If it still accepts writes, there will be two "+
			"primaries.\nType its name to confirm that it does not: ", missing[0]), missing[0])
}
