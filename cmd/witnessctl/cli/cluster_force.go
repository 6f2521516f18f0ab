package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// voteTimeout limits the wait for a node to confirm a forced vote. That normally takes one heartbeat.
const voteTimeout = 30 * time.Second

func (r *runner) clusterForce() *cobra.Command {
	q := &witnessv1.ForceClusterRequest{}
	var noWait bool
	cmd := &cobra.Command{
		Use: "force NAME --host-off HOST", Short: "give the vote to the partner of a node that is off",
		Long: `Give the vote to a node that runs alone, although its partner had it last or the witness does not know
which node had it. Unless the storage is shared, changes that only the partner has are lost.

Confirm that the partner is powered off, at the prompt or with --host-off. A wrong confirmation causes split
brain: both nodes have quorum. There is no prompt if stdin is not a terminal.

The command returns when the node has confirmed the vote and reports quorum. On timeout it exits with 5, and
the vote stays with that node.`,
		Example: `  witnessctl cluster force files --host-off pve1 --reason "pve1 burnt down"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completeCluster,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if q.GetHostOff() == "" && !r.isInteractive() {
			return cmdline.UsageErrorf("name the node that is powered off with --host-off HOST")
		}
		c, err := r.forceVote(ctx, args[0], q)
		if err != nil {
			return err
		}
		result := "the vote is recorded for " + c.GetHolder() + "; see: witnessctl cluster show " + c.GetName()
		if !noWait {
			result = c.GetHolder() + " has confirmed the vote, and " + c.GetName() + " has quorum"
			if c, err = r.awaitVote(ctx, c); err != nil {
				return err
			}
		}
		return r.printResponse(&witnessv1.ForceClusterResponse{Cluster: c}, func(view.View) string { return result + "\n" })
	})
	cmd.Flags().StringVar(&q.HostOff, "host-off", "", "confirm that this `host` is powered off")
	cmd.Flags().Uint64Var(&q.ExpectedEpoch, "expect-epoch", 0, "refuse if the cluster's `epoch` has changed")
	cmdline.DefineWait(cmd.Flags(), &noWait, voteTimeout, "wait until the node has quorum")
	olderNoWaitFlag(cmd.Flags(), &noWait)
	reasonFlag(cmd.Flags(), &q.Reason)
	registerCompletion(cmd, "host-off", r.completeClusterNode)
	return cmd
}

// forceVote has the vote recorded. The request carries the cluster's id and the epoch from before the prompt, so it
// cannot undo a decision that was made meanwhile, even if it is resent.
func (r *runner) forceVote(
	ctx context.Context, name string, q *witnessv1.ForceClusterRequest,
) (*witnessv1.Cluster, error) {
	before, err := r.getCluster(ctx, name, false)
	if err != nil {
		return nil, err
	}
	c := view.ClusterOf(before.GetCluster(), false)
	q.Cluster, q.By, q.ExpectedEpoch = c.GetId(), r.globals.by, cmp.Or(q.GetExpectedEpoch(), c.GetEpoch())
	if off := c.FindHostOff(); q.GetHostOff() == "" {
		r.progress.printNote(c.Line())
		if off == "" {
			return nil, &client.RefusalError{Reason: reasonHostOff, Detail: "no node is waiting for a partner that is off"}
		}
		q.HostOff, err = r.promptForHost(ctx, fmt.Sprintf("Is %s powered off? If not, both nodes may have quorum.\n"+
			"Type its name to confirm, or press Enter to cancel: ", off), off)
		if err != nil {
			return nil, err
		}
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ForceCluster, q, "GRACE", "STALE_REVISION")
	if refusal, ok := errors.AsType[*client.RefusalError](err); ok && refusal.OutcomeUnknown {
		// The refusal may mean that the earlier attempt was accepted.
		now, _ := r.getCluster(ctx, c.GetId(), false)
		if holder := now.GetCluster().GetHolder(); holder != "" && holder == c.FindPartner(q.GetHostOff()).GetHost() {
			return now.GetCluster(), nil
		}
	}
	return a.GetCluster(), err
}

// awaitVote returns the cluster once a report that is newer than the forced record shows the vote and quorum.
func (r *runner) awaitVote(ctx context.Context, forced *witnessv1.Cluster) (*witnessv1.Cluster, error) {
	host := forced.GetHolder()
	defer r.progress.Start(func() string { return "waiting for " + host + " to confirm the vote" })()
	for deadline := clock.Now().Add(r.waitTimeout); ; {
		_ = clock.Sleep(ctx, confirmInterval) // the next call reports an interrupt
		a, err := r.getCluster(ctx, forced.GetId(), false)
		if err != nil {
			return nil, &watchLostError{"the handover to " + host, "witnessctl cluster show " + forced.GetName(), err}
		}
		c := view.ClusterOf(a.GetCluster(), a.GetAsOf().GetStale())
		switch n := c.FindNode(host); {
		case c.GetHolder() != host && c.GetHolder() != "":
			return nil, &notDoneError{&witnessv1.Outcome{Reason: "STALE_EPOCH",
				Detail: "the vote has moved to " + c.GetHolder()}}
		case view.CountsVote(n) && n.GetReport().GetQuorate() && n.GetReport().GetRevision() >= forced.GetRevision():
			return c.Cluster, nil
		case clock.Now().After(deadline):
			return nil, &notDoneError{&witnessv1.Outcome{Reason: "TIMED_OUT",
				Detail: "the vote is recorded for " + host + ", which has not reported quorum with it; " + c.Line()}}
		}
	}
}
