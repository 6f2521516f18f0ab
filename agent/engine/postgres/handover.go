//go:build linux

package postgres

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// HandOver stops a primary cleanly. A fast shutdown terminates the sessions, writes a shutdown checkpoint and streams
// it to the mirror. The engine then asks the mirror's server whether it has all WAL. It waits for no other receiver
// (shutdown.go).
//
// The archiver may still be running when HandOver returns, but the server accepts no connections and writes nothing.
// The turn is held until the server exits, so the next operation on the data waits.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	type outcome struct {
		engine.Handover
		err error
	}
	e.setReceiver(peer)
	outcomes := make(chan outcome, 2) // Only the first result counts.
	work, end := context.WithCancelCause(context.WithoutCancel(ctx))
	follow := context.AfterFunc(ctx, func() { end(context.Cause(ctx)) })
	begun := e.tasks.Go(ctx, nil, func(context.Context) {
		defer end(nil)
		var result engine.Handover
		err := e.runExclusive(work, "hand over", func(ctx context.Context) error {
			r, err := e.handOver(ctx, peer, &result)
			if err != nil || r == nil || !result.MirrorHasEverything {
				return err
			}
			follow()
			r.HandedOver.Store(true)
			outcomes <- outcome{result, nil}
			return e.awaitArchiver(ctx, r)
		})
		outcomes <- outcome{result, err}
	})
	if !begun {
		end(nil)
		return engine.Handover{}, errors.New("hand over: the engine is closed")
	}
	first := <-outcomes
	return first.Handover, first.err
}

// finishHandOver resumes an earlier agent's handover, which may still wait for clients or for the archiver.
func (e *Engine) finishHandOver(ctx context.Context, r *postmaster.Run) {
	file, err := postmaster.ReadPidFile(e.cfg.DataDir)
	if r == nil || err != nil || file.State != "stopping" {
		return
	}
	if !pgwal.DataClosed(e.cfg.DataDir) {
		// The smart shutdown of FinishTransactions would refuse connections for as long as one client stays.
		if err := r.Send(unix.SIGINT); err != nil {
			e.log.WarnContext(ctx, "could not request a fast shutdown of a stopping server", slog.Any("error", err))
		}
		return
	}
	r.Asked.Store(true)
	r.HandedOver.Store(true)
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		err := e.runExclusive(ctx, "stop the previous server", func(ctx context.Context) error {
			return e.awaitArchiver(ctx, r)
		})
		if err != nil {
			e.log.WarnContext(ctx, "a server that handed over before this agent started has not exited", slog.Any("error", err))
		}
	})
}

// handover is the part of an attempt that only a handover needs.
type handover struct {
	engine.Handover
	mirror  *pgconn.PgConn // to the mirror's server; may be nil
	stopped bool
}

// newHandoverPlan lists the steps of HandOver. It has no deferred steps, because no server is left to run them on.
func (e *Engine) newHandoverPlan() *plan {
	return supervisor.NewPlan(supervisor.HandOver,
		supervisor.Required("standby_signal", e.checkStandbySignal, e.ensureStandbySignal),
		// A server that is stopped on purpose must be able to come back, as a mirror or because the switchover failed.
		supervisor.Required("stop_server", e.checkRestart, e.stopForHandover),
		supervisor.Required("confirm_wal", e.checkFinalEnd, e.confirmFinalEnd),
	)
}

// handOver returns the server if it has written its shutdown checkpoint but not yet exited.
func (e *Engine) handOver(ctx context.Context, peer engine.Peer, result *engine.Handover) (*postmaster.Run, error) {
	r, err := e.currentRun()
	if err != nil {
		return nil, err
	}
	a := &attempt{run: r, peer: peer}
	err = e.handoverPlan.Run(ctx, a)
	if a.handover.mirror != nil {
		defer sqlconn.CloseConn(ctx, a.handover.mirror)
	}
	*result = a.handover.Handover
	switch {
	case r == nil || !a.handover.stopped:
		return nil, err
	case !result.MirrorHasEverything:
		// This host may have to become the primary again.
		return nil, errors.Join(err, e.awaitExit(ctx, r, handoverExitTimeout))
	case !r.Alive():
		return nil, e.reapOrphans(ctx)
	}
	return r, nil
}

func (e *Engine) stopForHandover(ctx context.Context, a *attempt) (err error) {
	if err := e.ensureGate(); err != nil {
		e.log.WarnContext(ctx, "the restart gate is incomplete; the server will still start as a standby",
			slog.Any("error", err))
	}
	if a.run != nil {
		a.handover.mirror, err = e.checkpointAndStop(ctx, a.run, a.peer)
	}
	a.handover.stopped = err == nil
	return err
}

func (e *Engine) confirmFinalEnd(ctx context.Context, a *attempt) error {
	end, err := e.finalEnd(ctx)
	if err == nil {
		a.handover.Final = end.Position()
		a.handover.MirrorHasEverything = e.mirrorConfirmed(ctx, a.peer, end, a.handover.mirror)
	}
	return err
}

// checkFinalEnd is the dry run of finalEnd, using the latest checkpoint instead of the shutdown checkpoint.
// ProbePartner checks the connection to the mirror.
func (e *Engine) checkFinalEnd(ctx context.Context, _ *attempt) error {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	// A checkpoint may have removed the segment since. That cannot happen after a shutdown.
	if _, err := e.checkpointEnd(c); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// mirrorConfirmed reports whether the mirror has flushed all WAL up to end. conn is a connection to the mirror, or nil.
func (e *Engine) mirrorConfirmed(ctx context.Context, peer engine.Peer, end pgwal.Point, conn *pgconn.PgConn) bool {
	ctx, cancel := context.WithTimeoutCause(ctx, confirmTimeout, errors.New("it has not received all WAL"))
	defer cancel()
	var err error
	if conn != nil {
		err = e.awaitFlush(ctx, conn, end)
	}
	if conn == nil || (conn.IsClosed() && ctx.Err() == nil) {
		err = e.redialAndAwaitFlush(ctx, peer, end)
	}
	if err != nil {
		e.log.WarnContext(ctx, "mirror did not confirm the end of the WAL", slog.String("final", end.String()),
			slog.Any("error", err))
	}
	return err == nil
}

// checkpointAndStop stops the server, and checkpoints first to minimize write downtime. It returns a connection to the
// mirror, or nil.
func (e *Engine) checkpointAndStop(
	ctx context.Context, r *postmaster.Run, peer engine.Peer,
) (mirror *pgconn.PgConn, err error) {
	recovering, err := e.actionConn.InRecovery(ctx, r)
	if err != nil {
		return nil, err
	}
	if recovering {
		return nil, errors.New("the server is a standby; only a primary hands over")
	}
	if err := e.checkLoginsForSwitchover(ctx, r, peer); err != nil {
		return nil, err
	}
	sampled := clock.Now()
	if err := e.awaitMirrorReplay(ctx, r, peer); err != nil {
		return nil, err
	}
	if err := e.shortenShutdown(ctx, r, peer); err != nil {
		return nil, err
	}
	if clock.Since(sampled) > recentCommitAge {
		if err := e.awaitMirrorReplay(ctx, r, peer); err != nil {
			return nil, err
		}
	}
	// Connect before the downtime starts. A failed connection is retried when it is needed.
	early, cancel := context.WithTimeout(ctx, earlyDialTimeout)
	mirror, _ = e.inst.DialPartner(early, peer.Address, e.cfg.Database, true)
	cancel()
	if peer.BeforeStop != nil {
		if err := peer.BeforeStop(ctx); err != nil {
			return mirror, err
		}
	}
	if err := e.shutDown(ctx, r, true); err != nil {
		return mirror, e.killSlow(ctx, r, err)
	}
	return mirror, nil
}

// earlyDialTimeout bounds the dial before the shutdown: if the mirror is gone, commits wait all that time.
const earlyDialTimeout = 2 * time.Second

// finalEnd returns the end of a cleanly stopped primary's WAL, which is the end of its shutdown checkpoint.
func (e *Engine) finalEnd(ctx context.Context) (pgwal.Point, error) {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return pgwal.Point{}, err
	}
	if c.State != "shut down" {
		return pgwal.Point{}, fmt.Errorf("the server did not stop cleanly (it is %q), so it may have more WAL than the "+
			"mirror; fail over instead, or start it again", c.State)
	}
	return e.checkpointEnd(c)
}

// checkpointEnd returns the end LSN of the latest checkpoint record.
func (e *Engine) checkpointEnd(c pgwal.Control) (pgwal.Point, error) {
	at := c.Checkpoint.At
	f, err := os.Open(e.inst.Path("pg_wal/" + pgwal.SegmentName(c.Checkpoint.Timeline, at, c.SegmentSize)))
	if err != nil {
		return pgwal.Point{}, fmt.Errorf("find the end of the WAL: %w", err)
	}
	defer f.Close()
	length := make([]byte, 4) // xl_tot_len is in native byte order, and never spans pages.
	if _, err := io.ReadFull(io.NewSectionReader(f, int64(uint64(at)%c.SegmentSize), 4), length); err != nil {
		return pgwal.Point{}, fmt.Errorf("find the end of the WAL: %w", err)
	}
	const align = 8 // MAXALIGN: a standby with all WAL reports the aligned LSN.
	end := pgwal.RecordEnd(at, binary.NativeEndian.Uint32(length), c.SegmentSize)
	return pgwal.Point{Timeline: c.Checkpoint.Timeline, At: (end + align - 1) / align * align}, nil
}

// confirmTimeout bounds the wait for the mirror's confirmation. The WAL sender has already waited for it during the
// shutdown.
const confirmTimeout = 3 * time.Second

// redialAndAwaitFlush is awaitFlush on a new connection.
func (e *Engine) redialAndAwaitFlush(ctx context.Context, peer engine.Peer, end pgwal.Point) error {
	conn, err := e.inst.DialPartner(ctx, peer.Address, e.cfg.Database, true)
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	return e.awaitFlush(ctx, conn, end)
}

// awaitFlush polls the mirror until it has flushed all WAL up to end.
func (e *Engine) awaitFlush(ctx context.Context, conn *pgconn.PgConn, end pgwal.Point) error {
	own, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	for {
		if done, err := hasEverything(ctx, conn, own.SystemID, end); err != nil || done {
			return err
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("wait for the mirror: %w", err)
		}
	}
}

// hasEverything checks the mirror's flush LSN once.
func hasEverything(
	ctx context.Context, conn *pgconn.PgConn, systemID string, end pgwal.Point,
) (bool, error) {
	id, err := sqlconn.Identify(ctx, conn)
	switch {
	case err != nil:
		return false, err
	case id.SystemID != systemID:
		return false, fmt.Errorf("%w: the partner serves database system %s, this host %s",
			engine.ErrForeign, id.SystemID, systemID)
	case !id.Copy:
		return false, errors.New("the partner's server is a primary")
	case id.End.Timeline != end.Timeline:
		return false, fmt.Errorf("the mirror is on timeline %d, this host on %d", id.End.Timeline, end.Timeline)
	}
	return id.End.At >= end.At, nil
}
