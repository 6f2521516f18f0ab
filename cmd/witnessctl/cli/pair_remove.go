package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairRemove() *cobra.Command {
	q := &witnessv1.RemovePairRequest{}
	var e expectedState
	var noWait bool
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "remove a pair; its primary keeps running",
		Long: `Remove a pair. Its primary keeps running as a standalone database. The mirror's agent stops its
PostgreSQL or MariaDB server, now or when its host returns, so that no client reads stale data. No data is
deleted. The pair's id is never reused. A SQL Server availability group needs another cluster manager
afterwards: nothing promotes it after a restart, and only a running agent renews its write lease beyond 7
days. Replicas are stopped like the mirror.

The command returns when the primary's agent has stopped managing its instance. If that agent is unreachable,
confirm that its host is off, at the prompt or with --host-off.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q.ExpectedRevision = uint64(e.revision)
		b, err := r.removePair(ctx, args[0], q, &e)
		if err != nil {
			return err
		}
		if b.id == "" {
			return r.printResponse(b.response, func(view.View) string { return b.pair.GetName() + " is removed\n" })
		}
		if err := r.finishProcedure(ctx, b, noWait); err != nil || noWait {
			return err
		}
		note := formerMirrorNote(b.pair) + formerReplicasNote(b.pair)
		if note == "" {
			return nil
		}
		if q.GetHostOff() != "" {
			return r.printInfo("%sto use it as a standalone database, see witness-agent free --help on that host\n", note)
		}
		return r.printInfo("the database on %s keeps running standalone\n%s", b.pair.GetPrimary(), note)
	})
	cmd.Flags().StringVar(&q.HostOff, "host-off", "", "confirm that this `host`, the primary, is off")
	reasonFlag(cmd.Flags(), &q.Reason)
	waitFlag(cmd.Flags(), &noWait)
	e.defineFlags(cmd.Flags())
	registerCompletion(cmd, "host-off", r.completeHost)
	return cmd
}

func (r *runner) removePair(
	ctx context.Context, name string, q *witnessv1.RemovePairRequest, e *expectedState,
) (startedProcedure, error) {
	a, err := r.getPair(ctx, name, false)
	if err != nil {
		return startedProcedure{}, err
	}
	p := a.GetPair()
	q.Pair = p.GetId()
	q.By = r.globals.by
	q.ExpectedEpoch = cmp.Or(e.epoch, p.GetEpoch())
	return r.withHostOffPrompt(ctx, p.GetPrimary(), &q.HostOff, func() (startedProcedure, error) {
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE}
		return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
			a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.RemovePair, q, e.retryReasons()...)
			return a.GetProcedure(), a, err
		})
	})
}

// formerReplicasNote continues formerMirrorNote for a removed pair's replicas.
func formerReplicasNote(p *witnessv1.Pair) string {
	var hosts []string
	for _, c := range p.GetReplicas() {
		hosts = append(hosts, view.ReplicaHost(c))
	}
	if len(hosts) == 0 {
		return ""
	}
	return "each replica is stopped too, and keeps its data: " + strings.Join(hosts, ", ") + "\n"
}
