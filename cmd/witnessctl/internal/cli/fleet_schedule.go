package cli

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/cmd/witnessctl/internal/cli/schedule"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// defineAtFlag adds --at to a command that already has the flags with which it conflicts.
func (o *campaignOptions) defineAtFlag(cmd *cobra.Command, conflicts ...string) {
	cmd.Flags().Func("at", "let the witness start it at this `time`: 02:00 (local), 2027-01-09T02:00Z or +2h",
		func(text string) error {
			at, err := schedule.Parse(text, clock.Now())
			o.at = timestamppb.New(at)
			return err
		})
	for _, name := range conflicts {
		cmd.MarkFlagsMutuallyExclusive("at", name)
	}
}

// scheduleCampaign records a campaign for a later start, and does not wait for it.
func (r *runner) scheduleCampaign(ctx context.Context, o *campaignOptions) error {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.StartCampaign, &witnessv1.StartCampaignRequest{
		Scheduled: &witnessv1.ScheduledOrder{Order: o.order, At: o.at}, By: r.globals.by, Reason: o.reason,
	})
	if err != nil {
		return err
	}
	return r.printResponse(a, func(view.View) string {
		return view.Scheduled(a.GetCampaign()) + "\nreadiness is checked then, and was not checked now\n"
	})
}
