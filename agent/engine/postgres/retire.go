//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

var _ engine.Retirer = (*Engine)(nil)

// Retire stops a former mirror or replica. The restart gate stays, so its next start is a standby again.
func (e *Engine) Retire(ctx context.Context, peer engine.Peer) (stopped bool, err error) {
	err = e.runExclusive(ctx, "stop the former mirror", func(ctx context.Context) error {
		r, err := e.currentRun()
		if err != nil {
			return err
		}
		// Check the files, because a standby may refuse the login. A promotion removes standby.signal.
		if r != nil && e.inst.HasGate() && filesys.Exists(e.inst.Path(pgconf.StandbySignal)) {
			if c, err := e.inst.ReadControl(ctx, e.cfg.DataDir); err != nil || c.State == "in production" {
				return err
			}
			if err := e.stopServer(ctx, r); err != nil {
				return err
			}
			stopped = true
		}
		if err := errors.Join(e.replicas.Stop(ctx), e.dropKeepSlot(ctx)); err != nil {
			return err
		}
		if peer.Address == "" {
			return nil
		}
		if err := e.dropSlotAt(ctx, peer); err != nil {
			e.log.InfoContext(ctx, "could not check the former primary for this mirror's slot", slog.Any("error", err))
		}
		return nil
	})
	return stopped, err
}

// dropSlotTimeout bounds the request to a former primary, which may be down.
const dropSlotTimeout = 5 * time.Second

// dropSlotAt drops this mirror's slot at its former primary. A mirror that was off during the change may have created
// it again before the witness answered, and an unused slot keeps WAL until the disk is full.
func (e *Engine) dropSlotAt(ctx context.Context, peer engine.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, dropSlotTimeout)
	defer cancel()
	conn, err := e.inst.DialPartner(ctx, peer.Address, e.cfg.Database, true)
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	slot := pgconf.ReceiverName(peer.Pair, peer.Mirror)
	// The query comes first so that the primary logs no error in the usual case.
	if row, err := sqlconn.Command(ctx, conn, "READ_REPLICATION_SLOT "+slot, 2); err != nil || row[0] == nil {
		return err
	}
	if _, err := sqlconn.Command(ctx, conn, "DROP_REPLICATION_SLOT "+slot+" WAIT", 0); !sqlconn.HasCode(err,
		sqlconn.CodeUndefined) {
		return err
	}
	return nil
}

// FreeFormerMirror turns a stopped instance that has left its pair into an ordinary database. The caller has checked
// that it belongs to no pair.
func FreeFormerMirror(ctx context.Context, cfg Config, report func(string)) error {
	e, err := New(cfg, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		return err
	}
	defer e.Close()
	if r, err := e.currentRun(); err != nil {
		return err
	} else if r != nil {
		return fmt.Errorf("the server of %s is running; stop it and repeat this command", e.cfg.DataDir)
	}
	if data, why := e.inst.Data(); data != engine.DataPresent {
		return fmt.Errorf("%s holds no complete database: %s", e.cfg.DataDir, why)
	}
	if err := filesys.Remove(e.inst.Path(pgconf.AgentDir + "/" + pgconf.CopyNotice)); err != nil {
		return err
	}
	if err := e.dropKeepSlot(ctx); err != nil {
		return err
	}
	if err := FreeCopy(e.cfg.DataDir, e.cfg.ConfigFile, report); err != nil {
		return err
	}
	e.inst.StartAtBoot(ctx)
	return nil
}
