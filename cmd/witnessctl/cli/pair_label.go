package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairLabel() *cobra.Command {
	q := &witnessv1.SetLabelsRequest{}
	cmd := &cobra.Command{
		Use: "label NAME [KEY=VALUE...]", Short: "set the labels that control access to a pair",
		Long: `Replace all labels of a pair; name none to remove them. A user whose certificate has labels can see and change
only pairs that have all of them. Only an admin whose own certificate has no labels can set labels.`,
		Example: `  witnessctl pair label sales team=payroll env=prod`,
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q.Pair = args[0]
		q.Labels = args[1:]
		q.By = r.globals.by
		if err := checkLabels(q.GetLabels()); err != nil {
			return err
		}
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.SetLabels, q)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(view.View) string {
			labels := "none"
			if all := a.GetPair().GetLabels(); len(all) > 0 {
				labels = strings.Join(all, ", ")
			}
			return fmt.Sprintf("%s has labels: %s\n", a.GetPair().GetName(), labels)
		})
	})
	return cmd
}

func checkLabels(labels []string) error {
	for _, l := range labels {
		if err := protocol.CheckLabel(l); err != nil {
			return cmdline.UsageErrorf("%v", err)
		}
	}
	return nil
}
