package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const failoverHelp = `Promote the mirror although the witness would not do so automatically. If both hosts are up, use
switchover instead, which loses no data.

--epoch is the epoch that pair show prints, a counter that rises with each promotion. If it has changed,
nothing is done. The witness first asks the primary to step down, over every path. If the primary does not
respond:

  - if it needs a write lease (the pair was armed), the witness waits for the lease to expire,
    and no data is lost;
  - if the pair is exposed or paused, commits may be lost (--accept-loss), and it may still
    accept writes. Confirm that it is powered off or isolated from its clients, at the prompt or with
    --host-off HOST, unless the witness has a fencing command that succeeds.

Start with --dry-run. It lists each copy and what it lacks, the least that would be lost, and the command to
run; it exits with 3 if that would be refused. Without --to, the mirror is not promoted while another reachable
copy is known to have more. With --to, the named host is promoted even then.

A replica always needs --accept-loss, and a confirmation for both the primary and the mirror if they are
unreachable. They rejoin as standbys, and the event COMMITS_SAVED then gives the exact loss.

If the primary is older than the pair, as after a point-in-time restore, --to PRIMARY with --accept-loss opens
it with the data that it has.

A wrong confirmation causes split brain: two primaries. There is no prompt if stdin is not a terminal.`

func (r *runner) pairFailover() *cobra.Command {
	q := &witnessv1.PromoteReplicaRequest{}
	var e expectedState
	var force, dry, noWait bool
	cmd := &cobra.Command{
		Use: "failover NAME --force --epoch N", Short: "force a failover, at the risk of data loss",
		Long: failoverHelp,
		Example: `  witnessctl pair failover sales --force --epoch 7 --accept-loss --host-off db1 --reason "db1 burnt down"
  witnessctl pair failover sales --dry-run
  witnessctl pair failover sales --to db3 --force --epoch 7 --accept-loss --host-off db1 --host-off db2`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		switch {
		case dry:
			return r.dryRunPromotion(ctx, args[0], q.GetTarget())
		case !force:
			return cmdline.UsageErrorf(
				"a forced failover needs --force; if both hosts are up, use: witnessctl pair switchover %s",
				args[0])
		case q.GetExpectedEpoch() == 0:
			return cmdline.UsageErrorf("a forced failover needs --epoch with the current epoch: see witnessctl pair show %s",
				args[0])
		}
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		q.Pair = p.GetId()
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		if q.GetTarget() == p.GetPrimary() && q.GetExpectedEpoch() == p.GetEpoch() {
			return r.acceptOlderPrimary(ctx, p, q, &e, noWait)
		}
		b, err := r.startFailover(ctx, p, q, &e)
		if err != nil {
			return err
		}
		return r.finishProcedure(ctx, b, noWait)
	})
	flags := cmd.Flags()
	flags.BoolVar(&force, "force", false, "confirm the forced failover (required)")
	flags.Uint64Var(&q.ExpectedEpoch, "epoch", 0, "the pair's `epoch`, from pair show (required)")
	flags.BoolVar(&q.AcceptLoss, "accept-loss", false, "accept the loss of commits that the new primary lacks")
	flags.StringArrayVar(&q.HostsOff, "host-off", nil,
		"confirm that this `host` is powered off or isolated (repeatable with --to)")
	flags.StringVar(&q.Target, "to", "", "the new primary `host` (default: the mirror)")
	flags.BoolVar(&dry, "dry-run", false, "compare the copies and show the loss, but change nothing")
	reasonFlag(flags, &q.Reason)
	waitFlag(flags, &noWait)
	flags.Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	registerCompletion(cmd, "host-off", r.completeHost)
	registerCompletion(cmd, "to", r.completeHost)
	return cmd
}

// startFailover promotes the request's target, which is the mirror unless it names another host.
func (r *runner) startFailover(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.PromoteReplicaRequest, e *expectedState,
) (startedProcedure, error) {
	if q.GetTarget() != "" && q.GetTarget() != p.GetMirror() {
		return r.promoteReplica(ctx, q, e)
	}
	toMirror := &witnessv1.ForceFailoverRequest{
		Pair: q.GetPair(), ExpectedEpoch: q.GetExpectedEpoch(), ExpectedRevision: q.GetExpectedRevision(),
		AcceptLoss: q.GetAcceptLoss(), By: q.GetBy(), Reason: q.GetReason(), Target: q.GetTarget(),
	}
	if off := q.GetHostsOff(); len(off) > 0 {
		toMirror.HostOff = off[len(off)-1] // as with any flag that takes one value
	}
	return r.forceFailover(ctx, p, toMirror, e)
}

// forceFailover requests a forced failover. The user is prompted only if the witness demands it, because only the
// witness knows whether the primary responds and whether a fencing command exists.
func (r *runner) forceFailover(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.ForceFailoverRequest, e *expectedState,
) (startedProcedure, error) {
	if q.GetAcceptLoss() {
		if err := r.printInfo("%s%s\n", r.newView().Copies(p), view.Loss(p)); err != nil {
			return startedProcedure{}, err
		}
	}
	return r.withHostOffPrompt(ctx, p.GetPrimary(), &q.HostOff, func() (startedProcedure, error) {
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED}
		return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
			a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ForceFailover, q, e.retryReasons()...)
			return a.GetProcedure(), a, err
		})
	})
}

// acceptOlderPrimary lets a primary that is older than the pair open with its data. It must not call ForceFailover: a
// node of an earlier release would ignore the target there, and promote the mirror.
func (r *runner) acceptOlderPrimary(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.PromoteReplicaRequest, e *expectedState, noWait bool,
) error {
	if err := r.printInfo("%s", r.newView().Copies(p)); err != nil {
		return err
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.PromoteReplica, q, e.retryReasons()...)
	if err != nil {
		return err
	}
	const saved = "a standby saves its later commits when it rejoins; if it has any, the event COMMITS_SAVED says where"
	if noWait {
		return r.printResponse(a, func(view.View) string {
			return "accepted: " + q.GetTarget() + " is opening with its older data\n" + saved + "\n"
		})
	}
	// The agent repeats its last error until the database has opened.
	w := &pairWaiter{run: r, serving: true, isOutdated: func(now *witnessv1.Pair) bool {
		h := findPrimary(now)
		return h.GetFresh() && h.GetReport().GetComplaint() == findPrimary(p).GetReport().GetComplaint()
	}}
	r.progress.printNote(q.GetTarget() + " is opening with its older data")
	if err := w.wait(ctx, p.GetName(), cmp.Or(r.waitTimeout, defaultWaitTimeout)); err != nil {
		return err
	}
	return r.printInfo("done: %s accepts writes\n%s\n", w.last.GetPrimary(), saved)
}

// findPrimary returns the state of the primary's host, or nil.
func findPrimary(p *witnessv1.Pair) *witnessv1.HostState {
	for _, h := range p.GetHosts() {
		if h.GetHost() == p.GetPrimary() {
			return h
		}
	}
	return nil
}
