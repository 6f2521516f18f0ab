//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A standby replays its primary's exclusive locks, such as those of VACUUM FULL. If the primary is lost while it holds
// one on a catalog, the standby admits no session until it is promoted. The steps in this file therefore need none.

// checkpointerReloadDelay is how long the checkpointer gets to load a setting where no session can see it do so.
const checkpointerReloadDelay = time.Second

// unlessLocked returns a step that runs usual, and runs alternative from the first lock wait of an attempt on.
func unlessLocked(usual, alternative supervisor.Func[*attempt]) supervisor.Func[*attempt] {
	return func(ctx context.Context, a *attempt) error {
		if !a.isLocked {
			err := usual(ctx, a)
			a.isLocked = errors.Is(err, sqlconn.ErrLocked)
			if !a.isLocked {
				return err
			}
		}
		return alternative(ctx, a)
	}
}

// readRoleFromFiles accepts only a standby. A primary's lock belongs to a live session, and will end.
func (e *Engine) readRoleFromFiles(ctx context.Context, a *attempt) error {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	a.wasStandby = !c.LastPrimary()
	if !a.wasStandby {
		return sqlconn.ErrLocked
	}
	return nil
}

// reloadFirstHold stands in for verifyFirstHold. The run file of a standby that the agent has started holds all
// commits, and startForPromotion has checked that nothing overrides it.
func (e *Engine) reloadFirstHold(ctx context.Context, a *attempt) error {
	if !a.run.Managed {
		return sqlconn.ErrLocked
	}
	e.log.WarnContext(ctx, "the primary has left a lock on a catalog; promoting without a session")
	if _, err := postmaster.SampleCheckpointer(e.cfg.DataDir); err != nil {
		return err
	}
	if err := a.run.Send(unix.SIGHUP); err != nil {
		return fmt.Errorf("reload the server: %w", err)
	}
	return clock.Sleep(ctx, checkpointerReloadDelay)
}

// checkMarksInFiles stands in for checkMarks. Its refusal is not final, because the server has not confirmed it.
func (e *Engine) checkMarksInFiles(ctx context.Context, a *attempt) error {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	history, err := e.walDir(c.SegmentSize).FindRecoveryEnd(ctx, c)
	if err == nil {
		err = e.compareMarks(a.peer, pgwal.End{SystemID: c.SystemID, History: history})
	}
	if err != nil {
		return fmt.Errorf("%w, and its WAL does not prove it complete: %s", sqlconn.ErrLocked, err.Error())
	}
	return nil
}

// signalPromotion stands in for endRecovery, and promotes as pg_ctl does. It cannot make logical consumers wait.
func (e *Engine) signalPromotion(ctx context.Context, a *attempt) error {
	err := e.reserveTimeline(ctx, a, func() (uint64, error) {
		c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
		return uint64(c.Checkpoint.Timeline), err
	})
	if err != nil {
		return err
	}
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return fmt.Errorf("end recovery: %w", err)
	}
	defer files.Close()
	if err = files.Write("promote", nil, 0o600, false); err == nil {
		err = a.run.Send(unix.SIGUSR1)
	}
	if err != nil {
		return fmt.Errorf("end recovery: %w", err)
	}
	for {
		recovering, err := e.actionConn.InRecovery(ctx, a.run)
		if errors.Is(err, sqlconn.ErrLocked) || (err == nil && recovering) {
			err = postmaster.Pause(ctx)
		} else if err == nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("wait for the end of recovery: %w", err)
		}
	}
}
