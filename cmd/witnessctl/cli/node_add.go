package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) nodeAdd() *cobra.Command {
	q := &witnessv1.AddNodeRequest{}
	var moved bool
	cmd := &cobra.Command{
		Use: "add ID --raft HOST:PORT --api HOST:PORT", Short: "add a running, empty node to the witness",
		Long: `Add a node to the witness. It must be running with an empty data directory, and becomes a voter once it
has caught up. Agents discover it automatically. Add its endpoint to the configuration of witnessctl and of
new hosts.

With --moved, change the addresses of an existing member. Without that flag an existing ID is refused,
because the other nodes would lose contact with that member. A change that would leave no majority of
reachable voters is refused.

` + replaceNodeHelp,
		Args: exactArgs("ID"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q.Id = args[0]
		if q.GetRaftAddress() == "" || q.GetApiAddress() == "" {
			return cmdline.UsageErrorf("the node's addresses are required: --raft host:port and --api host:port")
		}
		r.extendTimeout()
		if !moved {
			if err := r.checkNodeIsNew(ctx, q); err != nil {
				return err
			}
		}
		a, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.AddNode, q)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(view.View) string {
			if moved {
				return fmt.Sprintf("%s has its new addresses; check with witnessctl status that it is reachable\n", q.GetId())
			}
			return fmt.Sprintf("%s is now a voter\n", q.GetId())
		})
	})
	cmd.Flags().StringVar(&q.RaftAddress, "raft", "", "the node's Raft address, as `host:port`")
	cmd.Flags().StringVar(&q.ApiAddress, "api", "", "the node's API address, as `host:port`")
	cmd.Flags().BoolVar(&moved, "moved", false, "change the addresses of an existing member")
	return cmd
}

// checkNodeIsNew prevents changing a member's addresses by mistake. Repeating the same request is allowed.
func (r *runner) checkNodeIsNew(ctx context.Context, q *witnessv1.AddNodeRequest) error {
	a, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{Local: true})
	if err != nil {
		return err
	}
	for _, n := range a.GetNodes() {
		if n.GetId() == q.GetId() && n.GetVoter() &&
			(n.GetRaftAddress() != q.GetRaftAddress() || n.GetApiAddress() != q.GetApiAddress()) {
			return &cmdline.UsageError{Text: fmt.Sprintf("%s is already a member of the witness, with --raft %s --api %s",
				n.GetId(),
				n.GetRaftAddress(), n.GetApiAddress()), Remedy: "give a new node a unique ID; if this one has moved, add --moved"}
		}
	}
	return nil
}
