package cli

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairReclone() *cobra.Command {
	q := &witnessv1.RecloneRequest{}
	var e expectedState
	var noWait bool
	cmd := &cobra.Command{
		Use: "reclone [NAME] --host HOST", Short: "replace the data of a mirror or replica with a new clone",
		Long: `Clone a PostgreSQL or MariaDB standby again, for example after its disk was damaged. The host uses its
configured clone method, and saves the old data. NAME may be omitted if the host is in only one pair.

The primary keeps accepting writes. Before a mirror is touched, the pair is exposed, so there is no automatic
failover until the clone has caught up. The command waits until the pair is armed again.

The clone goes on if this command is interrupted. To abort it, run witnessctl pair cancel.`,
		Example: `  witnessctl pair reclone sales --host db2 --reason "checksum errors"`,
		Args: func(cmd *cobra.Command, args []string) error {
			if q.GetHost() != "" {
				return optionalArg(cmd, args)
			}
			if len(args) == 1 { // the older form, [NAME] HOST
				return nil
			}
			return exactArgs("NAME", "--host HOST")(cmd, args)
		},
		ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if q.GetHost() != "" {
			args = append(args, q.GetHost())
		} else if cmd.Flags().Changed("host") { // NAME would be taken for the host
			return cmdline.UsageErrorf("--host needs a host")
		}
		p, err := r.findPairOfHost(ctx, args)
		if err != nil {
			return err
		}
		q.Pair = p.GetId()
		q.Host = args[len(args)-1]
		q.By = r.globals.by
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, target: q.GetHost()}
		b, err = r.startAtRevision(ctx, b, q.GetReason(), &e, func(revision uint64) (string, proto.Message, error) {
			q.ExpectedRevision = revision
			a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Reclone, q)
			return a.GetProcedure(), a, err
		})
		if err != nil {
			return err
		}
		return r.finishProcedure(ctx, b, noWait)
	})
	cmd.Flags().StringVar(&q.Host, "host", "", "the `host` whose data is replaced")
	registerCompletion(cmd, "host", r.completeHost)
	reasonFlag(cmd.Flags(), &q.Reason)
	waitFlag(cmd.Flags(), &noWait)
	e.defineFlags(cmd.Flags())
	return cmd
}

// findPairOfHost returns the pair for the arguments [NAME] HOST.
func (r *runner) findPairOfHost(ctx context.Context, args []string) (*witnessv1.Pair, error) {
	if len(args) == 2 {
		a, err := r.getPair(ctx, args[0], false)
		return a.GetPair(), err
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
	if err != nil {
		return nil, err
	}
	host := args[0]
	var found []*witnessv1.Pair
	for _, p := range a.GetPairs() {
		if p.GetPrimary() == host || p.GetMirror() == host || view.FindReplica(p, host) != nil {
			found = append(found, p)
		}
	}
	if len(found) == 0 {
		return nil, cmdline.UsageErrorf("no pair has a host named %q: give both NAME and --host HOST", host)
	}
	if len(found) > 1 {
		return nil, cmdline.UsageErrorf("%d pairs have a host named %q: give both NAME and --host HOST", len(found), host)
	}
	return found[0], nil
}
