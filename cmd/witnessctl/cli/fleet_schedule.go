package cli

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// defineAtFlag adds --at to a command that already has the flags with which it conflicts.
func (o *campaignOptions) defineAtFlag(cmd *cobra.Command, conflicts ...string) {
	cmd.Flags().Func("at", "let the witness start it at this `time`: 02:00 (local), 2027-01-09T02:00Z or +2h",
		func(text string) error {
			at, err := parseStartTime(text, clock.Now())
			o.at = timestamppb.New(at)
			o.atText = text
			return err
		})
	for _, name := range conflicts {
		cmd.MarkFlagsMutuallyExclusive("at", name)
	}
}

// scheduleCampaign records a campaign for a later start, and does not wait for it.
func (r *runner) scheduleCampaign(ctx context.Context, o *campaignOptions) error {
	if err := r.rebaseStart(ctx, o); err != nil {
		return err
	}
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

// maxClockOffset is how far this machine's clock may be from the witness's and still define "+2h" or "the next 02:00".
const maxClockOffset = time.Minute

// rebaseStart reads --at again by the leader's clock if this machine's differs from it. It keeps the local time if the
// leader gives none, or has the wrong clock itself: that leader may hand over before it could refuse the request.
func (r *runner) rebaseStart(ctx context.Context, o *campaignOptions) error {
	s, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{})
	if _, unavailable := errors.AsType[*client.UnavailableError](err); unavailable {
		return err
	}
	leaderIsRight := slices.ContainsFunc(s.GetNodes(), func(n *witnessv1.NodeStatus) bool {
		return n.GetId() == s.GetNode() && n.GetId() == s.GetLeader() && !protocol.HasWrongClock(n.GetProblems())
	})
	now := clock.Now()
	if !leaderIsRight || now.Sub(s.GetAt().AsTime()).Abs() <= maxClockOffset {
		return nil
	}
	at, err := parseStartTime(o.atText, s.GetAt().AsTime().In(now.Location()))
	if err == nil && !at.Equal(o.at.AsTime()) {
		r.progress.printNote("this machine's clock differs from the witness's, so --at counts from the witness's time")
		o.at = timestamppb.New(at)
	}
	return err
}
