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
	// closePause is how long a primary may take to refuse writes: it waits for commits under way.
	closePause = 2 * time.Second
	// confirmPatience bounds the wait for the mirror's word, while clients are refused.
	confirmPatience = 3 * time.Second
	// Clients that are sent away wait for what the mirror has still to apply. Under load that goes up and down, so a good
	// moment is waited for: leastBacklog transactions are few enough at once, mostBacklog only after backlogPatience.
	leastBacklog    = 20
	mostBacklog     = 500
	backlogPatience = 10 * time.Second
)

// handover is what the steps of one handover share.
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

// HandOver drains and stops a primary so that its mirror ends with everything. Until the server is told to stop,
// everything can be taken back: then it goes on to serve, and an error says why.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	e.named(peer)
	var result engine.Handover
	err := e.turn.Call(ctx, "hand over to "+peer.Host, func(ctx context.Context) error {
		r, err := e.server()
		if err != nil || r == nil {
			return errors.Join(err, errors.New("the server does not run"))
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

// enoughApplied says whether a mirror may take over with so many transactions to apply, after so long a wait for fewer.
func enoughApplied(left int64, waited time.Duration) bool {
	return left <= leastBacklog+int64(float64(mostBacklog-leastBacklog)*waited.Seconds()/backlogPatience.Seconds())
}

// awaitBacklog waits until the mirror has little left to apply, while clients are served.
func (e *Engine) awaitBacklog(ctx context.Context, mirror *session) error {
	began := now()
	ctx, cancel := context.WithTimeoutCause(ctx, backlogPatience, errors.New("it does not catch up"))
	defer cancel()
	var first position // A count says nothing of one long transaction: all that had arrived by now must be applied.
	for {
		at, err := mirror.replica(ctx)
		if err != nil {
			return fmt.Errorf("ask the mirror: %w", err)
		}
		if first == nil {
			first = at.received
		}
		if !at.receiving || !at.applying {
			return fmt.Errorf("the mirror does not follow: %s", at.trouble)
		}
		applied, err := mirror.applied(ctx)
		if err != nil {
			return fmt.Errorf("ask the mirror: %w", err)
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

// drain refuses new writes, ends the sessions of clients, and waits until the mirror has all.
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
	ctx, cancel := context.WithTimeoutCause(ctx, confirmPatience, errors.New("it does not confirm"))
	defer cancel()
	for {
		at, err := h.mirror.replica(ctx)
		if err != nil {
			return fmt.Errorf("ask the mirror: %w", err)
		}
		if at.received.covers(h.last) {
			return nil
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait until the mirror has everything up to %v; it has %v: %w", h.last, at.received, err)
		}
	}
}

// againEvery is how often the sessions of clients are ended until writes are refused.
const againEvery = 10 * time.Millisecond

// closeClients refuses new writes and ends the sessions of clients, both at once: the server refuses writes only when
// all statements under way have ended, and one may wait for a row of a session whose own next statement waits for just
// that. Whoever may write all the same must not either.
func (e *Engine) closeClients(ctx context.Context, r *process.Run) error {
	ctx, cancel := context.WithTimeoutCause(ctx, closePause, errors.New("statements under way do not end"))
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

// reopen takes a drain back.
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

// end stops a server that has nothing left to do. What is in its memory only is in its logs too: to write all pages now
// would cost clients the time, and the next start does it anyway.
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
	e.log.WarnContext(ctx, "the server has nothing left to do and does not end; it is killed", slog.String("run", r.ID))
	if err := r.Send(unix.SIGKILL); err != nil {
		return err
	}
	return e.awaitReaped(context.WithoutCancel(ctx))
}

// endPatience is how long a server may take to end that has nothing left to do.
const endPatience = time.Second
