package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo/kv"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// ensureRunning returns a running demodb, and starts one if necessary. It first rejects data that belongs to a
// different database than the partner's.
func (e *Engine) ensureRunning(ctx context.Context, peer engine.Peer) (*serverRun, kv.Status, error) {
	check := func(st kv.Status) error {
		if peer.SystemID == "" || st.System == "" || st.System == peer.SystemID {
			return nil
		}
		return fmt.Errorf("%w: the system ID is %s here and %s on the partner; nothing was changed", engine.ErrForeign,
			st.System, peer.SystemID)
	}
	p, err := e.findProcess()
	if err == nil && p != nil {
		var st kv.Status
		st, err = e.queryStatus(ctx, p)
		if err == nil && (st.Primary || st.Listen == e.cfg.Listen) {
			return p, st, check(st)
		}
		if err == nil { // a mirror on the wrong address is unreachable
			err = e.stopProcess(ctx, p)
		}
	}
	if err != nil && !errors.Is(err, errGone) {
		return nil, kv.Status{}, err
	}
	st, err := inspectData(e.cfg.DataDir)
	if err == nil {
		err = check(st)
	}
	if err != nil {
		return nil, st, err
	}
	p, err = e.start(ctx)
	return p, st, err
}

// inspectData reads the data directory of a stopped demodb.
func inspectData(dir string) (kv.Status, error) {
	st, err := kv.Inspect(dir)
	if errors.Is(err, kv.ErrForeign) {
		err = fmt.Errorf("%w: %w", engine.ErrForeign, err)
	}
	return st, err
}

// Follow makes demodb a mirror or a replica of the peer and returns once it has caught up.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return e.followPeer(ctx, peer, progress, false)
}

var _ engine.Recloner = (*Engine)(nil)

// Reclone replaces demodb's log with a full copy of the peer's.
func (e *Engine) Reclone(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return e.followPeer(ctx, peer, progress, true)
}

func (e *Engine) followPeer(ctx context.Context, peer engine.Peer, progress func(engine.Progress), reclone bool) error {
	return e.turn.Call(ctx, "follow "+peer.Host, func(ctx context.Context) error {
		if peer.Pair == "" || peer.Address == "" {
			return errors.New("the peer's pair or address is not known")
		}
		p, st, err := e.ensureRunning(ctx, peer)
		if err == nil && st.Primary { // it becomes a mirror by a restart
			if err = e.stopProcess(ctx, p); err == nil {
				p, st, err = e.ensureRunning(ctx, peer)
			}
		}
		if err != nil {
			return err
		}
		if reclone || peer.Verify || !followsPeer(st.Upstream, peer) { // every new connection compares the logs
			_, err := kv.SendOrder(ctx, e.socketPath(), kv.Order{
				Do: kv.Follow, Address: peer.Address, Receiver: peer.Receiver(), System: cmp.Or(peer.SystemID, st.System),
				Copy: e.cfg.Rejoin.AllowClone, Keep: e.cfg.Rejoin.KeepDiverged, Async: peer.Async, Delay: peer.Delay,
				Reclone: reclone,
			})
			if err != nil {
				return err
			}
		}
		if err := e.awaitStreaming(ctx, p, progress); err != nil || peer.OnDiverged == nil {
			return err
		}
		return e.reportSaved(ctx, p, peer)
	})
}

func (e *Engine) awaitStreaming(ctx context.Context, p *serverRun, report func(engine.Progress)) error {
	var reported engine.Progress
	for {
		st, err := e.queryStatus(ctx, p)
		if err != nil {
			return err
		}
		up := st.Upstream
		switch {
		case up.Foreign:
			return fmt.Errorf("%w: %s; nothing was changed", engine.ErrForeign, up.Why)
		case up.NeedsCopy:
			return fmt.Errorf("%w: %s; set rejoin.allow_clone", engine.ErrNeedsClone, up.Why)
		case up.Follows:
			return nil
		}
		now := engine.Progress{Step: stepOf(st), Done: up.Done, Total: up.Total, Detail: up.Why}
		if report != nil && now != reported {
			reported = now
			report(now)
		}
		select {
		case <-time.After(pollInterval):
		case <-p.Gone:
			return errGone
		case <-ctx.Done():
			return fmt.Errorf("%w (%s)", context.Cause(ctx), up.Why)
		}
	}
}

// stepOf returns the rejoin step of a mirror that has not caught up yet.
func stepOf(st kv.Status) string {
	switch {
	case st.Data != kv.DataPresent && st.Upstream.Total > 0:
		return "clone"
	case st.Upstream.Total > 0:
		return "catch-up"
	default:
		return "attach"
	}
}

// Promote makes demodb the primary, with commits held for the peer from the first one on.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	return e.turn.Call(ctx, "promote", func(ctx context.Context) error {
		if peer.Pair == "" {
			return errors.New("the pair that commits are held for is not known")
		}
		if st, err := inspectData(e.cfg.DataDir); err != nil {
			return err
		} else if st.Data != kv.DataPresent {
			return fmt.Errorf("%w: what is in %s is %s", engine.ErrNoData, e.cfg.DataDir, st.Data)
		}
		if _, _, err := e.ensureRunning(ctx, peer); err != nil {
			return err
		}
		return e.sendOrder(ctx, kv.Order{Do: kv.Promote, Receiver: peer.Receiver(), KeepReleased: peer.KeepReleased})
	})
}

// HoldCommits makes commits wait for the peer. demodb's response is sufficient proof, because commits read the
// setting under the lock that guards the change.
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	return e.turn.Call(ctx, "hold commits", func(ctx context.Context) error {
		return e.sendOrder(ctx, kv.Order{Do: kv.Hold, Receiver: peer.Receiver()})
	})
}

// ReleaseCommits lets the primary commit without the mirror until the process exits.
func (e *Engine) ReleaseCommits(ctx context.Context) error {
	return e.turn.Call(ctx, "release commits", func(ctx context.Context) error {
		return e.sendOrder(ctx, kv.Order{Do: kv.Release})
	})
}

func (e *Engine) sendOrder(ctx context.Context, o kv.Order) error {
	_, err := kv.SendOrder(ctx, e.socketPath(), o)
	return err
}

// LetGo lets a primary commit without the mirror for the rest of this run, and leaves a mirror unchanged. The
// next run cannot start as a primary, because demodb always starts as a mirror.
func (e *Engine) LetGo(ctx context.Context) error {
	return e.turn.Call(ctx, "let go", func(ctx context.Context) error {
		p, err := e.findProcess()
		if err != nil || p == nil {
			return err
		}
		if st, err := e.queryStatus(ctx, p); err != nil || !st.Primary {
			return err
		}
		return e.sendOrder(ctx, kv.Order{Do: kv.Release})
	})
}

// HandOver drains and stops the primary. If the mirror does not confirm within half of the remaining time,
// HandOver stops the primary anyway and reports that the mirror is behind.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	var h engine.Handover
	err := e.turn.Call(ctx, "hand over to "+peer.Host, func(ctx context.Context) error {
		p, err := e.findProcess()
		if err != nil {
			return err
		}
		if p == nil {
			return errors.New("demodb is not running")
		}
		draining, cancel := context.WithTimeout(ctx, timeLeft(ctx)/2)
		defer cancel()
		_, err = kv.SendOrder(draining, e.socketPath(), kv.Order{Do: kv.Drain, Receiver: peer.Receiver()})
		if err != nil && draining.Err() == nil {
			return err
		}
		st, err := e.queryStatus(ctx, p)
		if err != nil {
			return err
		}
		h = engine.Handover{Final: positionOf(st), MirrorHasEverything: st.Mirror >= st.End}
		return e.stopProcess(ctx, p)
	})
	return h, err
}

// defaultTimeout bounds a call without a deadline.
const defaultTimeout = 10 * time.Second

// Stop shuts demodb down, cleanly if possible.
func (e *Engine) Stop(ctx context.Context) error {
	return e.turn.Call(ctx, "stop", func(ctx context.Context) error {
		p, err := e.findProcess()
		if err != nil || p == nil {
			return err
		}
		return e.stopProcess(ctx, p)
	})
}

// stopProcess sends SIGTERM, and kills the process if it does not exit in time.
func (e *Engine) stopProcess(ctx context.Context, p *serverRun) error {
	p.Asked.Store(true)
	if err := p.Send(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.Gone:
		return nil
	case <-time.After(timeLeft(ctx) / 4):
		e.log.WarnContext(ctx, "demodb did not stop in time; killing it", "pid", p.PID)
		return e.killProcess(ctx, p)
	}
}

// killProcess sends SIGKILL and waits until the kernel reports the exit.
func (e *Engine) killProcess(ctx context.Context, p *serverRun) error {
	p.Asked.Store(true)
	if err := p.Send(syscall.SIGKILL); err != nil {
		return err
	}
	select {
	case <-p.Gone:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("demodb %d was killed but has not exited yet: %w", p.PID, context.Cause(ctx))
	}
}

// Fence kills demodb and returns nil once the kernel reports the exit, which is after the sockets are closed. The
// next demodb starts as a mirror.
func (e *Engine) Fence(ctx context.Context) error {
	// Cancel the running call first. It checks for cancellation after registering a new process and before
	// promoting it.
	defer e.turn.Fence()()
	e.mu.Lock()
	known := e.runningLocked()
	e.mu.Unlock()
	var killed error
	if known != nil {
		killed = e.killProcess(ctx, known)
	}
	// Then kill any demodb that was started manually since the last health check.
	other, err := e.findProcess()
	if err == nil && other != nil {
		err = e.killProcess(ctx, other)
	}
	if err := errors.Join(killed, err); err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	e.log.InfoContext(ctx, "fenced", "found", known != nil || other != nil)
	return nil
}

// timeLeft returns the time until the deadline of ctx. The agent sets that deadline, using a clock that counts
// suspend.
func timeLeft(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return defaultTimeout
	}
	return deadline.Sub(clock.Now())
}
