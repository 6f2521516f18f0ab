//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// readOnlyTimeout bounds setting read_only, which waits for commits in progress.
	readOnlyTimeout = 2 * time.Second
	// confirmTimeout bounds the wait for the mirror to receive the last transaction, while writes are blocked.
	confirmTimeout = 3 * time.Second
	// Write downtime includes the time to apply the mirror's backlog. The backlog fluctuates under load, so a
	// handover waits for a low point. The accepted size grows from minBacklog to maxBacklog transactions over
	// backlogTimeout.
	minBacklog     = 20
	maxBacklog     = 500
	backlogTimeout = 10 * time.Second
	// recentCommitAge is the age above which an applied transaction no longer shows that the mirror keeps up.
	recentCommitAge = time.Second
)

// handover is the state shared by the steps of one handover.
type handover struct {
	run    *process.Run
	peer   engine.Peer
	mirror *sqlconn.Session
	began  time.Time // when clients were first refused; zero before that
	last   binlog.Position
}

func (e *Engine) newHandoverPlan() *supervisor.Plan[*handover] {
	// A primary that could not come back as the mirror is not stopped.
	startable := func(ctx context.Context, _ *handover) error {
		return supervisor.WithRemedy(e.inst.CheckStartable(ctx, e.checkConn), instance.FixOptions)
	}
	return supervisor.NewPlan(supervisor.HandOver,
		supervisor.Required("startable", startable, func(ctx context.Context, h *handover) error {
			return errors.Join(startable(ctx, h), e.checkLoginForSwitchover(ctx, h.peer))
		}),
		supervisor.Required("restart_gate", func(ctx context.Context, _ *handover) error { return e.inst.CheckGate(ctx) },
			func(ctx context.Context, _ *handover) error { return e.inst.CloseGate(ctx) }),
		supervisor.Required("mirror", func(context.Context, *handover) error { return e.mirror.checkFollows() },
			func(ctx context.Context, h *handover) (err error) {
				h.mirror, err = e.inst.ConnectPartner(ctx, h.peer)
				if err != nil {
					return err
				}
				began := clock.Now()
				if err = e.awaitBacklog(ctx, h.mirror); err == nil && h.peer.Switchover && clock.Since(began) > recentCommitAge {
					err = e.awaitBacklog(ctx, h.mirror) // Another long transaction may have arrived meanwhile.
				}
				return err
			}),
		supervisor.Required("drain", func(ctx context.Context, _ *handover) error {
			return errors.Join(e.checkAllowed(ctx, tryReadOnly, tryKill), sqlconn.CheckConnected(ctx, e.killConn))
		}, e.drain),
		supervisor.Required("stop", func(ctx context.Context, h *handover) error {
			return errors.Join(e.checkAllowed(ctx, tryInnoDB), unix.Kill(h.run.PID, 0))
		}, func(ctx context.Context, h *handover) error { return e.stopDrained(ctx, h.run) }),
		// Everything is on disk, so nothing needs a rollback. Without the record, it rejoins like a crashed primary.
		supervisor.Deferred("record_role", func(context.Context, *handover) error {
			return e.inst.UpdateMeta(func(n *instance.Meta) {
				n.Role = instance.HandedOver
				n.Boot = ""
			})
		}),
	)
}

// recordTimeout bounds a handover's deferred steps, which must finish before the instance rejoins as a mirror.
const recordTimeout = 100 * time.Millisecond

// HandOver drains and stops a primary so that its mirror has every commit. If it fails before the shutdown begins, the
// primary accepts writes again.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	e.setPeer(peer)
	var result engine.Handover
	err := e.turn.Call(ctx, "hand over to "+peer.Host, func(ctx context.Context) error {
		r, err := e.findServer()
		if err != nil || r == nil {
			return errors.Join(err, errors.New("the server is not running"))
		}
		h := &handover{run: r, peer: peer}
		err = e.handoverPlan.Run(ctx, h)
		if h.mirror != nil {
			h.mirror.Close()
		}
		if err != nil {
			if !h.began.IsZero() && !r.Asked.Load() {
				err = errors.Join(err, e.undoDrain(ctx, r))
			}
			return err
		}
		result = engine.Handover{Final: h.last.ToEngine(), MirrorHasEverything: true}
		e.log.InfoContext(ctx, "handed over", slog.String("last", h.last.String()),
			slog.Duration("took", clock.Since(h.began)))
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		e.handoverPlan.RunDeferred(ctx, h)
		return nil
	})
	return result, err
}

// enoughApplied reports whether a backlog of left transactions is acceptable after waiting for the given time.
func enoughApplied(left int64, waited time.Duration) bool {
	return left <= minBacklog+int64(float64(maxBacklog-minBacklog)*waited.Seconds()/backlogTimeout.Seconds())
}

// awaitBacklog waits until the mirror has little left to apply, while clients are served.
func (e *Engine) awaitBacklog(ctx context.Context, mirror *sqlconn.Session) error {
	began := clock.Now()
	var first binlog.Position // A count misses one long transaction, so everything received by now must be applied.
	for {
		at, applied, err := queryBacklog(ctx, mirror)
		if err != nil {
			return fmt.Errorf("query the mirror: %w", err)
		}
		if first == nil {
			first = at.Received
		}
		if !at.Receiving || !at.Applying {
			return fmt.Errorf("the mirror is not replicating: %s", at.LastError)
		}
		left := at.Received.AheadOf(applied)
		if applied.Covers(first) && enoughApplied(left, clock.Since(began)) {
			return nil
		}
		if clock.Since(began) >= backlogTimeout {
			return fmt.Errorf("the mirror has not applied a recent commit within %v, and has %d transactions left: it "+
				"applies a long transaction, waits for a lock or is too slow; see SHOW PROCESSLIST there", backlogTimeout, left)
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("the mirror has %d transactions to apply, and clients would wait for that: %w", left, err)
		}
	}
}

// queryBacklog returns the mirror's replication status and applied position. The timeout is short because commits wait
// for a lost mirror until the handover fails.
func queryBacklog(ctx context.Context, mirror *sqlconn.Session) (sqlconn.ReplicaStatus, binlog.Position, error) {
	ctx, cancel := context.WithTimeout(ctx, instance.PartnerTimeout)
	defer cancel()
	at, err := mirror.ReplicaStatus(ctx)
	if err != nil {
		return at, nil, err
	}
	applied, err := mirror.AppliedPosition(ctx)
	return at, applied, err
}

// drain blocks new writes, terminates client sessions, and waits until the mirror has received everything.
func (e *Engine) drain(ctx context.Context, h *handover) error {
	if h.peer.BeforeStop != nil {
		if err := h.peer.BeforeStop(ctx); err != nil {
			return err
		}
	}
	// closeClients would fail too, but only after it has blocked writes.
	if err := e.checkKillable(ctx); err != nil {
		return err
	}
	h.began = clock.Now()
	e.stopDeferred(ctx)
	if err := e.closeClients(ctx, h.run); err != nil {
		return err
	}
	if err := e.recordEventsForHandover(ctx, h.peer); err != nil {
		return err
	}
	found, err := e.adminConn.QueryRow(ctx, "select @@global.gtid_binlog_pos as position")
	if err != nil {
		return err
	}
	h.last, err = binlog.ParsePosition(found["position"])
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, confirmTimeout, errors.New("timed out"))
	defer cancel()
	for {
		at, err := h.mirror.ReplicaStatus(ctx)
		if err != nil {
			return fmt.Errorf("query the mirror: %w", err)
		}
		if at.Received.Covers(h.last) {
			return nil
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait until the mirror has everything up to %v; it has %v: %w", h.last, at.Received, err)
		}
	}
}

// terminateInterval is how often client sessions are terminated until read_only takes effect.
const terminateInterval = 10 * time.Millisecond

// closeClients sets read_only and terminates client sessions concurrently. Setting read_only waits for running
// statements, and one of those may wait for a row lock whose holder is blocked by the pending read_only. Sessions that
// can bypass read_only must be terminated too.
func (e *Engine) closeClients(ctx context.Context, r *process.Run) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readOnlyTimeout, errors.New("timed out waiting for running statements"))
	defer cancel()
	// The agent's own sessions that commit are terminated too.
	terminate := func() error {
		if err := e.checkKillable(ctx); err != nil {
			return err
		}
		return e.terminateClients(ctx, func(found sqlconn.Row) bool {
			return !found.IsOneOf(r, e.adminConn, e.killConn, e.pollConn, e.checkConn)
		})
	}
	if err := e.adminConn.ExecAll(ctx, "set global event_scheduler = off"); err != nil {
		return err
	}
	refused := make(chan error, 1)
	go func() { refused <- e.adminConn.ExecAll(ctx, "set global read_only = on") }()
	ticker := time.NewTicker(terminateInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-refused:
			if err != nil {
				return err
			}
			return terminate()
		case <-ticker.C:
		}
		if err := terminate(); err != nil {
			return errors.Join(err, <-refused)
		}
	}
}

// undoDrain enables writes again after a failed handover.
func (e *Engine) undoDrain(ctx context.Context, r *process.Run) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readOnlyTimeout)
	defer cancel()
	if e.turn.Fencing() {
		return nil
	}
	if err := e.adminConn.ExecAll(ctx, "set global read_only = off"); err != nil {
		return fmt.Errorf("let clients write again: %w", err)
	}
	defer e.finishPromotion(ctx, &promotion{run: r, serving: true})
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.Events = cmp.Or(n.Events, eventsScheduler) })
}

// stopDrained stops a drained server without flushing dirty pages. Their changes are in the redo log, so the next start
// recovers them, and flushing now would add to the write downtime.
func (e *Engine) stopDrained(ctx context.Context, r *process.Run) error {
	if err := e.adminConn.ExecAll(ctx, "set global innodb_fast_shutdown = 2"); err != nil {
		return err
	}
	e.disconnectReplicas(ctx) // As in shutDown.
	r.Asked.Store(true)
	if err := r.Send(unix.SIGTERM); err != nil {
		return err
	}
	timer := time.NewTimer(drainedStopTimeout)
	defer timer.Stop()
	select {
	case <-r.Gone:
		return nil
	case <-timer.C:
	case <-ctx.Done():
	}
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return engine.ErrFenced
	}
	e.log.WarnContext(ctx, "the drained server did not exit; killing it", slog.String("run", r.ID))
	if err := r.Send(unix.SIGKILL); err != nil {
		return err
	}
	return e.awaitReaped(context.WithoutCancel(ctx))
}

// drainedStopTimeout bounds the shutdown of a drained server.
const drainedStopTimeout = time.Second
