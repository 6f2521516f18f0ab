package cli

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) replicaCommand() *cobra.Command {
	return groupCommand("replica", "add, list and remove a pair's replicas",
		"A replica is an asynchronous standby that replicates from whichever host is primary. No commit waits for "+
			"it.\nA spare is a replica that the witness may use by itself, to replace a lost mirror or a lost site.",
		r.replicaAdd(), r.replicaList(), r.replicaRemove())
}

func (r *runner) replicaList() *cobra.Command {
	var stale bool
	cmd := &cobra.Command{
		Use: "list [PAIR]", Aliases: []string{"ls"}, Short: "list replicas and their lag",
		Long: `List the replicas of one pair or of all pairs. With -o json the output is that of "pair list", for the
named pair or the pairs that have replicas.

BEHIND is how much a replica has yet to apply: bytes of WAL, or MariaDB transactions. Its readers see every
commit that is older than LAG. A "?" means that the value is unknown.`,
		Args: optionalArg, ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := r.listReplicas(ctx, args, stale)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.ReplicaList(a.GetPairs(), a.GetAsOf()) })
	})
	staleFlag(cmd.Flags(), &stale)
	return cmd
}

// listReplicas returns the pair that args names, or else all pairs with replicas.
func (r *runner) listReplicas(ctx context.Context, args []string, stale bool) (*witnessv1.ListPairsResponse, error) {
	if len(args) > 0 {
		a, err := r.getPair(ctx, args[0], stale)
		return &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{a.GetPair()}, AsOf: a.GetPair().GetAsOf()}, err
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{Stale: stale})
	if err != nil {
		return nil, err
	}
	a.Pairs = slices.DeleteFunc(a.GetPairs(), func(p *witnessv1.Pair) bool { return len(p.GetReplicas()) == 0 })
	return a, nil
}

func (r *runner) replicaRemove() *cobra.Command {
	q := &witnessv1.RemoveReplicaRequest{}
	var e expectedState
	cmd := &cobra.Command{
		Use: "remove PAIR --host HOST", Short: "remove a replica; its data is kept",
		Long: `Remove a replica. Its agent stops the database, now or when its host returns, so that no client reads
stale data. The data is kept, and the host can be added again.`,
		Example: `  witnessctl replica remove sales --host rep1`,
		Args:    exactArgs("PAIR"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if q.GetHost() == "" {
			return cmdline.UsageErrorf("name the replica: --host HOST")
		}
		q.Pair = args[0]
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.RemoveReplica, q, e.retryReasons()...)
		if refusal, ok := errors.AsType[*client.RefusalError](err); ok && refusal.OutcomeUnknown {
			// The refusal may mean that the earlier attempt was accepted. The record shows whether it was.
			if now, readErr := r.getPair(ctx, args[0], false); readErr == nil && !hasHost(now.GetPair(), q.GetHost()) {
				a = &witnessv1.RemoveReplicaResponse{Pair: now.GetPair()}
				err = nil
			}
		}
		if err != nil {
			return err
		}
		return r.printResponse(a, func(view.View) string {
			return "replica " + q.GetHost() + " is removed; its agent stops the database once it is notified, and keeps " +
				"the data\nnow " + view.Line(a.GetPair()) + "\n"
		})
	})
	cmd.Flags().StringVar(&q.Host, "host", "", "the replica's `host`")
	cmd.Flags().Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	registerCompletion(cmd, "host", r.completeReplica)
	return cmd
}

// hasHost reports whether a host has any role in a pair.
func hasHost(p *witnessv1.Pair, host string) bool {
	return slices.ContainsFunc(view.AllMembers(p), func(m *witnessv1.Member) bool { return m.GetHost() == host })
}
