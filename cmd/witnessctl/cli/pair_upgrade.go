package cli

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const upgradeHelp = `Upgrade an armed PostgreSQL pair to another major version, which must be installed on
every host.

Every host checks the upgrade while the pair keeps running. Then the primary stops, converts its data with
pg_upgrade --link, and starts again; that is the write downtime. The mirror and the replicas are cloned from it.
There is no failover until the mirror has caught up. The command waits until the pair is armed again, and the
upgrade goes on if the command is interrupted.

A failure before the new version is opened rolls the upgrade back, and so does --rollback. With --hold, the
primary stays stopped after the conversion until you pass --continue or --rollback.

The new version reuses file names in the WAL archive: first point a plain archive_command at a new directory.
See docs/guides/postgresql-upgrade.md.`

// archiveNote is unconditional, because no check can tell what a shell command does to an existing file.
const archiveNote = `not checked: the new version reuses WAL file names, so an archive_command such as cp can
overwrite files that old backups need; point it at a new directory before the upgrade
`

func (r *runner) pairUpgrade() *cobra.Command {
	q := &witnessv1.UpgradeRequest{}
	var e expectedState
	var resume, rollback, noWait bool
	cmd := &cobra.Command{
		Use: "upgrade NAME", Short: "upgrade a pair to another major version of PostgreSQL", Long: upgradeHelp,
		Example: `  witnessctl pair upgrade sales --to 17 --dry-run
  witnessctl pair upgrade sales --to 17`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if q.GetVersion() == 0 && !resume && !rollback {
			return cmdline.UsageErrorf("name the new major version with --to")
		}
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		b := startedProcedure{pair: a.GetPair(), kind: witnessv1.ProcedureKind_PROCEDURE_KIND_UPGRADE}
		if resume || rollback {
			b, err = r.decideUpgrade(ctx, b, &witnessv1.DecideUpgradeRequest{Rollback: rollback, Reason: q.GetReason()}, &e)
		} else {
			b, err = r.startAtRevision(ctx, b, q.GetReason(), &e, func(revision uint64) (string, proto.Message, error) {
				q.Pair = b.pair.GetId()
				q.By = r.globals.by
				q.ExpectedRevision = revision
				a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Upgrade, q)
				return a.GetProcedure(), a, err
			})
		}
		if err == nil && q.GetCheckOnly() {
			err = r.printInfo(archiveNote)
		}
		switch {
		case err != nil:
			return err
		case noWait || (!q.GetHold() && !rollback):
			return r.finishProcedure(ctx, b, noWait)
		}
		return r.limitWait(ctx, "the upgrade", "witnessctl procedure wait "+b.id,
			func(ctx context.Context) error { return r.awaitHoldOrRollback(ctx, b, rollback) })
	})
	flags := cmd.Flags()
	flags.Func("to", "the new major `version`", setMajorVersion(&q.Version))
	flags.BoolVar(&q.CheckOnly, "dry-run", false, "only run the checks, without downtime")
	cmdline.DefineAlias(flags, "check", "dry-run")
	flags.BoolVar(&q.Hold, "hold", false, "keep the primary stopped after the conversion")
	flags.BoolVar(&resume, "continue", false, "open the new version after --hold")
	flags.BoolVar(&rollback, "rollback", false, "return to the old version, unless the new one was opened")
	cmd.MarkFlagsMutuallyExclusive("to", "continue", "rollback")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "hold", "continue", "rollback")
	flags.BoolVar(&q.AcceptDiscard, "accept-discard", false, "go ahead even if unlogged rows would be lost")
	reasonFlag(flags, &q.Reason)
	waitFlag(flags, &noWait)
	e.defineFlags(flags)
	return cmd
}

// setMajorVersion returns a flag's setter.
func setMajorVersion(version *uint32) func(string) error {
	return func(text string) error {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return errors.New("use a major version such as 17; a minor upgrade needs only new packages and pair restart")
		}
		*version = uint32(n)
		return nil
	}
}

// decideUpgrade continues or rolls back the pair's running upgrade.
func (r *runner) decideUpgrade(
	ctx context.Context, b startedProcedure, q *witnessv1.DecideUpgradeRequest, e *expectedState,
) (startedProcedure, error) {
	if err := e.checkPair(b.pair); err != nil {
		return b, err
	}
	if b.pair.GetProcedure().GetKind() != b.kind {
		return b, &client.RefusalError{Reason: "NO_SUCH_PROCEDURE",
			Detail: "no upgrade of pair " + b.pair.GetName() + " is in progress"}
	}
	b.id = b.pair.GetProcedure().GetId()
	q.Pair = b.pair.GetId()
	q.Procedure = b.id
	q.By = r.globals.by
	q.ExpectedRevision = uint64(e.revision)
	_, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.DecideUpgrade, q, e.retryReasons()...)
	return b, err
}

// awaitHoldOrRollback follows an upgrade that is not meant to finish.
func (r *runner) awaitHoldOrRollback(ctx context.Context, b startedProcedure, rollback bool) error {
	what := "upgrade of " + b.pair.GetName()
	if err := r.printInfo("%s: procedure %s\n", what, b.id); err != nil {
		return err
	}
	switch w, err := r.watchUntilStep(ctx, b.id, what, true, witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM); {
	case err != nil:
		return err
	case w.outcome == nil:
		return r.printResponse(w.last, func(view.View) string { return "on hold: clients cannot write\n" })
	case rollback && w.outcome.GetDone():
		return &client.RefusalError{Reason: "PROCEDURE_UNDER_WAY", Detail: "too late to roll back: the pair was upgraded"}
	case rollback && w.outcome.GetReason() == "ABORTED":
		return w.printResult(ctx)
	default:
		return w.reportOutcome(ctx)
	}
}
