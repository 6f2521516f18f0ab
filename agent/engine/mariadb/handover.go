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
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/internal/emergency"
)

const (
	// closePause bounds setting read_only, which waits for commits in progress.
	closePause = 2 * time.Second
	// confirmPatience bounds the wait for the mirror to receive the last transaction, while writes are blocked.
	confirmPatience = 3 * time.Second
	// Write downtime includes the time to apply the mirror's backlog. The backlog fluctuates under load, so a
	// handover waits for a low point. The accepted size grows from leastBacklog to mostBacklog transactions over
	// backlogPatience.
	leastBacklog    = 20
	mostBacklog     = 500
	backlogPatience = 10 * time.Second
)

// handover is the state shared by the steps of one handover.
type handover struct {
	run    *process.Run
	peer   engine.Peer
	mirror *session
	began  time.Time // when clients were first refused; zero before that
	last   position
}

func (e *Engine) newHandoverPlan() *emergency.Plan[*handover] {
	// A primary that could not come back as the mirror is not stopped.
	startable := func(ctx context.Context, _ *handover) error {
		return emergency.WithRemedy(e.checkStartable(ctx), fixOptions)
	}
	return emergency.NewPlan(emergency.HandOver,
		emergency.Required("startable", startable, startable),
		emergency.Required("restart_gate", func(ctx context.Context, _ *handover) error { return e.checkGate(ctx) },
			func(ctx context.Context, _ *handover) error { return e.closeGate(ctx) }),
		emergency.Required("mirror", func(context.Context, *handover) error { return e.mirror.checkFollows() },
			func(ctx context.Context, h *handover) (err error) {
				if h.mirror, err = e.meet(ctx, h.peer); err != nil {
					return err
				}
				return e.awaitBacklog(ctx, h.mirror)
			}),
		emergency.Required("drain", func(ctx context.Context, _ *handover) error {
			return errors.Join(e.checkAllowed(ctx, tryReadOnly, tryKill), checkConnected(ctx, e.killing))
		}, e.drain),
		emergency.Required("stop", func(ctx context.Context, h *handover) error {
			return errors.Join(e.checkAllowed(ctx, tryInnoDB), unix.Kill(h.run.PID, 0))
		}, func(ctx context.Context, h *handover) error { return e.end(ctx, h.run) }),
		// Everything is on disk, so nothing has to be undone. Without the record, the rejoin is that of a crashed primary.
		emergency.Deferred("record_role", func(context.Context, *handover) error {
			return e.writeNote(func(n *note) { n.Role, n.Boot = handedOver, "" })
		}),
	)
}

// recordTimeout bounds the deferred steps of a handover, which must not outlast it: the instance follows next.
const recordTimeout = 100 * time.Millisecond

// HandOver drains and stops a primary so that its mirror has every commit. If it fails before the shutdown begins, the
// primary accepts writes again.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	e.named(peer)
	var result engine.Handover
	err := e.turn.Call(ctx, "hand over to "+peer.Host, func(ctx context.Context) error {
		r, err := e.server()
		if err != nil || r == nil {
			return errors.Join(err, errors.New("the server is not running"))
		}
		h := &handover{run: r, peer: peer}
		err = e.handoverPlan.Run(ctx, h)
		if h.mirror != nil {
			h.mirror.close()
		}
		if err != nil {
			if !h.began.IsZero() && !r.Asked.Load() {
				err = errors.Join(err, e.reopen(ctx, r))
			}
			return err
		}
		result = engine.Handover{Final: h.last.shown(), MirrorHasEverything: true}
		e.log.InfoContext(ctx, "handed over", slog.String("last", h.last.String()), slog.Duration("took", since(h.began)))
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		e.handoverPlan.RunDeferred(ctx, h)
		return nil
	})
	return result, err
}

// enoughApplied reports whether a backlog of left transactions is acceptable after waiting for the given time.
func enoughApplied(left int64, waited time.Duration) bool {
	return left <= leastBacklog+int64(float64(mostBacklog-leastBacklog)*waited.Seconds()/backlogPatience.Seconds())
}

// awaitBacklog waits until the mirror has little left to apply, while clients are served.
func (e *Engine) awaitBacklog(ctx context.Context, mirror *session) error {
	began := now()
	ctx, cancel := context.WithTimeoutCause(ctx, backlogPatience, errors.New("timed out waiting for it to catch up"))
	defer cancel()
	var first position // A count misses one long transaction, so everything received by now must be applied.
	for {
		at, err := mirror.replica(ctx)
		if err != nil {
			return fmt.Errorf("query the mirror: %w", err)
		}
		if first == nil {
			first = at.received
		}
		if !at.receiving || !at.applying {
			return fmt.Errorf("the mirror is not replicating: %s", at.trouble)
		}
		applied, err := mirror.applied(ctx)
		if err != nil {
			return fmt.Errorf("query the mirror: %w", err)
		}
		left := at.received.beyond(applied)
		if applied.covers(first) && enoughApplied(left, now().Sub(began)) {
			return nil
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("the mirror has %d transactions to apply, and clients would wait for that: %w", left, err)
		}
	}
}

// drain blocks new writes, terminates client sessions, and waits until the mirror has received everything.
func (e *Engine) drain(ctx context.Context, h *handover) error {
	if h.peer.BeforeStop != nil {
		if err := h.peer.BeforeStop(ctx); err != nil {
			return err
		}
	}
	h.began = now()
	e.stopDeferred(ctx)
	if err := e.closeClients(ctx, h.run); err != nil {
		return err
	}
	found, err := e.acting.one(ctx, "select @@global.gtid_binlog_pos as position")
	if err != nil {
		return err
	}
	if h.last, err = parsePosition(found["position"]); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, confirmPatience, errors.New("timed out"))
	defer cancel()
	for {
		at, err := h.mirror.replica(ctx)
		if err != nil {
			return fmt.Errorf("query the mirror: %w", err)
		}
		if at.received.covers(h.last) {
			return nil
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait until the mirror has everything up to %v; it has %v: %w", h.last, at.received, err)
		}
	}
}

// againEvery is how often client sessions are terminated until read_only takes effect.
const againEvery = 10 * time.Millisecond

// closeClients sets read_only and terminates client sessions concurrently. Setting read_only waits for running
// statements, and one of those may wait for a row lock whose holder is blocked by the pending read_only. Sessions that
// can bypass read_only must be terminated too.
func (e *Engine) closeClients(ctx context.Context, r *process.Run) error {
	ctx, cancel := context.WithTimeoutCause(ctx, closePause, errors.New("timed out waiting for running statements"))
	defer cancel()
	// The agent's own sessions that commit are terminated too.
	mayWrite := func(found row) bool { return !found.isOneOf(r, e.acting, e.killing, e.looking, e.checking) }
	if err := e.acting.do(ctx, "set global event_scheduler = off"); err != nil {
		return err
	}
	refused := make(chan error, 1)
	go func() { refused <- e.acting.do(ctx, "set global read_only = on") }()
	ticker := time.NewTicker(againEvery)
	defer ticker.Stop()
	for {
		select {
		case err := <-refused:
			if err != nil {
				return err
			}
			return e.terminateClients(ctx, mayWrite)
		case <-ticker.C:
		}
		if err := e.terminateClients(ctx, mayWrite); err != nil {
			return errors.Join(err, <-refused)
		}
	}
}

// reopen enables writes again after a failed handover.
func (e *Engine) reopen(ctx context.Context, r *process.Run) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closePause)
	defer cancel()
	if e.turn.Fencing() {
		return nil
	}
	if err := e.acting.do(ctx, "set global read_only = off"); err != nil {
		return fmt.Errorf("let clients write again: %w", err)
	}
	defer e.finishPromotion(ctx, r)
	return e.writeNote(func(n *note) { n.Events = cmp.Or(n.Events, eventsScheduler) })
}

// end stops a drained server without flushing dirty pages. Their changes are in the redo log, so the next start
// recovers them, and flushing now would add to the write downtime.
func (e *Engine) end(ctx context.Context, r *process.Run) error {
	if err := e.acting.do(ctx, "set global innodb_fast_shutdown = 2"); err != nil {
		return err
	}
	r.Asked.Store(true)
	if err := r.Send(unix.SIGTERM); err != nil {
		return err
	}
	timer := time.NewTimer(endPatience)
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

// endPatience bounds the shutdown of a drained server.
const endPatience = time.Second
