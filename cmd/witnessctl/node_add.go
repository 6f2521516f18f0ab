package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) nodeAdd() *cobra.Command {
	q := &witnessv1.AddNodeRequest{}
	var moved bool
	cmd := &cobra.Command{
		Use: "add ID --raft HOST:PORT --api HOST:PORT", Short: "add a running, empty node to the witness",
		Long: `Add a node to the witness. It must be running with an empty data directory, and gets its vote when it
has caught up. Agents learn about it by themselves; add its endpoint to the configurations of witnessctl and of
new hosts.

With --moved, change the addresses of a node that is already part of the witness. Without it such a name is
refused, because the other nodes would lose that node. The change is refused if the voting nodes that answer would
be no majority afterwards.

` + replaceNodeHelp,
		Args: names("ID"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		q.Id = args[0]
		if q.GetRaftAddress() == "" || q.GetApiAddress() == "" {
			return usagef("say where the node listens: --raft host:port and --api host:port")
		}
		r.patient()
		if !moved {
			if err := r.isNew(ctx, q); err != nil {
				return err
			}
		}
		a, err := nodeCall(ctx, r, witnessv1.WitnessServiceClient.AddNode, q)
		if err != nil {
			return err
		}
		return r.show(a, func(view.View) string {
			if moved {
				return fmt.Sprintf("%s has its new addresses; check with witnessctl status that it answers there\n", q.GetId())
			}
			return fmt.Sprintf("%s has a vote\n", q.GetId())
		})
	})
	cmd.Flags().StringVar(&q.RaftAddress, "raft", "", "`host:port` at which the other nodes reach it")
	cmd.Flags().StringVar(&q.ApiAddress, "api", "", "`host:port` of its API")
	cmd.Flags().BoolVar(&moved, "moved", false, "this node is already part of the witness and has new addresses")
	return cmd
}

// isNew refuses to give another address to a node by mistake. To repeat what was asked for is none.
func (r *run) isNew(ctx context.Context, q *witnessv1.AddNodeRequest) error {
	a, err := nodeCall(ctx, r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{Local: true})
	if err != nil {
		return err
	}
	for _, n := range a.GetNodes() {
		if n.GetId() == q.GetId() && n.GetVoter() &&
			(n.GetRaftAddress() != q.GetRaftAddress() || n.GetApiAddress() != q.GetApiAddress()) {
			return &usageError{text: fmt.Sprintf("%s is a node of the witness already, with --raft %s --api %s", n.GetId(),
				n.GetRaftAddress(), n.GetApiAddress()), do: "give a new node a name of its own; if this one has moved, add --moved"}
		}
	}
	return nil
}
