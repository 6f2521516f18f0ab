package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairReplaceMirror() *cobra.Command {
	q := &witnessv1.ReplaceMirrorRequest{}
	var e expectedState
	var host string
	var noWait bool
	cmd := &cobra.Command{
		Use: "replace-mirror NAME --host HOST[=INSTANCE]", Short: "replace the mirror with another host",
		Long: `Replace the mirror with another host. The pair must be paused or exposed. The new mirror is cloned from
the primary. INSTANCE defaults as in "pair create".

The old mirror leaves the pair. Its agent stops its PostgreSQL or MariaDB server, now or when its host
returns, so that no client reads stale data. Its data is kept, and it can join a pair again.

Prepare the new host first, with "witness-agent setup --mirror --partner PRIMARY".

If HOST is a replica, it changes places with the mirror, which becomes a spare. That needs no pause and no
clone. A pair that is strict or has replicas accepts only a replica: use "witnessctl replica add" first.`,
		Example: `  witnessctl pair pause sales --reason "new mirror"
  witnessctl pair replace-mirror sales --host db3
  witnessctl pair resume sales && witnessctl pair wait sales --armed`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if host == "" {
			return cmdline.UsageErrorf("name the new mirror: --host HOST[=INSTANCE]")
		}
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		q.Member, err = parseMember(host)
		if err != nil {
			return err
		}
		q.Pair = p.GetId()
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = cmp.Or(e.epoch, p.GetEpoch())
		if view.FindReplica(p, q.GetMember().GetHost()) != nil {
			return r.exchangeMirror(ctx, p, q, &e, noWait)
		}
		b, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ReplaceMirror, q, e.retryReasons()...)
		if refusal, ok := errors.AsType[*client.RefusalError](err); ok && refusal.OutcomeUnknown {
			// The refusal may mean that the earlier attempt was accepted. The record shows whether it was.
			now, readErr := r.getPair(ctx, p.GetId(), false)
			if readErr == nil && now.GetPair().GetMirror() == q.GetMember().GetHost() {
				return r.printChangedPair(now)
			}
		}
		if err != nil {
			return err
		}
		// Until the primary has reported in the new epoch, the pair would be shown as down.
		b.Pair = r.pollPair(ctx, b.GetPair(), arrivalTimeout, func(now *witnessv1.Pair) bool {
			return view.Arriving(now) || (view.Serves(p) && !view.Serves(now))
		})
		if err := r.printChangedPair(b); err != nil || sameMember(p, q.GetMember()) {
			return err
		}
		return r.printInfo("%s", formerMirrorNote(p))
	})
	cmd.Flags().StringVar(&host, "host", "", "the new mirror, as `HOST[=INSTANCE]`")
	cmdline.DefineWait(cmd.Flags(), &noWait, 0, "wait for the end of an exchange with a replica")
	olderNoWaitFlag(cmd.Flags(), &noWait)
	e.defineFlags(cmd.Flags())
	registerCompletion(cmd, "host", r.completeReplica)
	return cmd
}

// exchangeMirror makes a replica the mirror, which takes a procedure.
func (r *runner) exchangeMirror(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.ReplaceMirrorRequest, e *expectedState, noWait bool,
) error {
	b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE, target: q.GetMember().GetHost()}
	b, err := r.startProcedure(ctx, b, "", func() (string, proto.Message, error) {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ReplaceMirror, q, e.retryReasons()...)
		return a.GetProcedure(), a, err
	})
	if err != nil {
		return err
	}
	return r.finishProcedure(ctx, b, noWait)
}

// sameMember reports whether m names the pair's present mirror.
func sameMember(p *witnessv1.Pair, m *witnessv1.Member) bool {
	return slices.ContainsFunc(p.GetMembers(), func(have *witnessv1.Member) bool {
		return have.GetHost() == m.GetHost() && (m.GetInstance() == "" || have.GetInstance() == m.GetInstance())
	})
}

// formerMirrorNote describes what happens to the mirror of p, which has just left the pair. It returns "" for SQL
// Server, which keeps mirroring, and for a mirror that never reported.
func formerMirrorNote(p *witnessv1.Pair) string {
	if slices.ContainsFunc(p.GetMembers(), func(m *witnessv1.Member) bool {
		return strings.HasPrefix(m.GetEngine(), "sqlserver") || m.GetEngine() == ""
	}) {
		return ""
	}
	return "the agent of " + p.GetMirror() + " stops the former mirror once it is notified; its data is kept, and it " +
		"can join a pair again\n"
}
