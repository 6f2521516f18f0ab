//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// attempt is the state shared by the steps of one promotion, release, handover or dry run.
type attempt struct {
	run *postmaster.Run

	// Used only in a real attempt.
	peer       engine.Peer
	receiver   string
	wasStandby bool
	isLocked   bool // a catalog lock has kept a step of the promotion waiting
	lettingGo  bool // the release is LetGo's, which removes the restart gate next
	unverified bool // the server refuses the login that would verify the release
	handover   handover
	// stopTerminating stops terminating sessions that block replay.
	stopTerminating func()

	// Used only in a dry run.
	ask   sqlconn.QueryFunc
	files checks.ConfigRows
}

type plan = supervisor.Plan[*attempt]

// readinessWarnings returns the result of the latest dry run of the paths that this role may need, and the deferred
// steps that are failing. It never waits.
func (e *Engine) readinessWarnings(ctx context.Context, r *postmaster.Run, state *engine.State) []engine.Warning {
	role := state.Role
	subject := fmt.Sprint(r.ID, role, state.Data) // A clone becomes complete within one run.
	found := e.monitor.Warnings(ctx, subject, e.checkStarter(r.Gone), func(ctx context.Context) []engine.Warning {
		found := e.dryRun(ctx, r, role)
		if r.Asked.Load() {
			return []engine.Warning{warning.ServerStopping.With("the agent is stopping the server", "")}
		}
		return found
	})
	return slices.Concat(found, e.promotePlan.DeferredWarnings(), e.releasePlan.DeferredWarnings())
}

func (e *Engine) dryRun(ctx context.Context, r *postmaster.Run, role engine.Role) []engine.Warning {
	a := &attempt{run: r, ask: e.checkConn.Bind(r)}
	var err error
	var durability []engine.Warning
	a.files, err = checks.ReadConfigRows(ctx, a.ask)
	if err == nil {
		durability, err = checks.ServerDurabilityWarnings(ctx, a.ask, a.files, role == engine.RolePrimary)
	}
	if err != nil {
		return []engine.Warning{warning.DryRunFailed.If(role == engine.RoleMirror).With(
			"the readiness checks cannot query the server: "+err.Error(), "see the server log")}
	}
	e.noteConfigRows(ctx, r, a.files)
	found := slices.Concat(durability, checks.ReadOnlyWarnings(a.files), checks.LoginDelayWarnings(a.files))
	if role == engine.RoleMirror {
		failed := e.promotePlan.Check(ctx, a)
		if len(failed) == 0 {
			failed = e.releasePlan.Check(ctx, a) // After a failover, no commit returns until commits are released.
		}
		return append(found, failed...)
	}
	if !r.Governed() {
		return append(found, warning.ServerNotManaged.With(
			"the agent has not yet adopted or restarted this primary", ""))
	}
	if err := e.checkStorage(ctx, a); err != nil {
		// It must not block a switchover, which may be the way off this disk.
		found = append(found, warning.PrimaryStorage.With(
			"the primary may be unable to store new data: "+err.Error(), storageRemedy))
	}
	return slices.Concat(found, e.releasePlan.Check(ctx, a), e.handoverPlan.Check(ctx, a))
}

// checkFunctions fails unless the agent's role may call all of the given functions.
func (e *Engine) checkFunctions(signatures string) supervisor.Func[*attempt] {
	return func(ctx context.Context, a *attempt) error {
		rows, err := a.ask(ctx, `select f from unnest(string_to_array($1, ' ')) f
			where not has_function_privilege(f, 'execute')`, signatures)
		if err != nil || len(rows) == 0 {
			return err
		}
		return supervisor.WithRemedy(errors.New("the agent may not call "+rows[0].Text(0)),
			"make the role "+e.cfg.Superuser+" a superuser")
	}
}

// startDeferred runs the plan's deferred steps in the background until they have succeeded or the server ends. They
// replace those of the plan's previous run.
func (e *Engine) startDeferred(ctx context.Context, job *background.Job, p *plan, a *attempt) {
	job.Start(ctx, e.tasks.Until(a.run.Gone), func(ctx context.Context) {
		_ = clock.Sleep(ctx, e.checkPause.Left()) // RunDeferred notices a cancellation.
		p.RunDeferred(ctx, a)
	})
}

func (e *Engine) cancelDeferred() {
	e.afterPromote.Cancel()
	e.afterRelease.Cancel()
}

// stopDeferred stops the deferred steps, so that they cannot recreate what the caller removes.
func (e *Engine) stopDeferred(ctx context.Context) error {
	e.cancelDeferred()
	if !e.afterPromote.Stop(ctx) || !e.afterRelease.Stop(ctx) {
		return fmt.Errorf("wait for background work to end: %w", context.Cause(ctx))
	}
	return nil
}
