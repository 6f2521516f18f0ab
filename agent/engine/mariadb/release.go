//go:build linux

package mariadb

import (
	"context"
	"errors"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

func (e *Engine) newReleasePlan() *supervisor.Plan[*process.Run] {
	return supervisor.NewPlan(supervisor.Release,
		supervisor.Required("semi_sync_off",
			func(ctx context.Context, _ *process.Run) error {
				if err := sqlconn.CheckConnected(ctx, e.adminConn); err != nil {
					return err
				}
				return e.checkAllowed(ctx, trySemiSync)
			}, e.stopHolding),
		supervisor.Deferred("record_alone", func(context.Context, *process.Run) error { return e.recordAlone() }),
	)
}

// ReleaseCommits lets the primary acknowledge commits without the mirror, including those already waiting.
func (e *Engine) ReleaseCommits(ctx context.Context) error {
	return e.turn.Call(ctx, "release commits", func(ctx context.Context) error {
		r, err := e.findServer()
		if err != nil || r == nil {
			return errors.Join(err, errors.New("the server is not running"))
		}
		if err := e.releasePlan.Run(ctx, r); err != nil {
			return err
		}
		if !e.inst.ReadMeta().Alone {
			e.afterRelease.Start(ctx, e.tasks.Until(r.Gone), func(ctx context.Context) { e.releasePlan.RunDeferred(ctx, r) })
		}
		return nil
	})
}

// recordAlone makes a later rejoin keep the transactions that only this host has.
func (e *Engine) recordAlone() error {
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.Alone = true })
}

// stopHolding returns when no commit waits for the mirror any more. It commits nothing itself, so neither a backup's
// lock nor a full disk delays it.
func (e *Engine) stopHolding(ctx context.Context, _ *process.Run) error {
	e.mu.Lock()
	e.proof = proof{}
	e.mu.Unlock()
	// The record should precede the first asynchronous commit, but must not keep commits waiting.
	if err := e.recordAlone(); err != nil {
		e.log.WarnContext(ctx, "could not yet record that commits are acknowledged without the mirror",
			slog.Any("error", err))
	}
	// Nothing else releases the commits that wait already.
	if err := e.adminConn.ExecAll(ctx, "set global rpl_semi_sync_master_enabled = off"); err != nil {
		return err
	}
	for {
		if waits, err := e.hasWaitingCommit(ctx); err != nil || !waits {
			return err
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
