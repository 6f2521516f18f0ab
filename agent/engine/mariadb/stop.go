//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

var errStillThere = errors.New("the server process does not exit")

// fenceBudget bounds Fence. It must stay below the lease's safety margin of 300 ms.
const fenceBudget = 250 * time.Millisecond

// Fence kills the server. A killed process runs no further instruction, so it cannot acknowledge a commit while the
// kernel frees its memory. A clean shutdown is unsafe, because it completes the commits that wait for the mirror.
func (e *Engine) Fence(ctx context.Context) error {
	defer e.turn.Fence()()
	began := now()
	if r := e.known(); r != nil {
		r.Asked.Store(true)
		if err := r.Send(unix.SIGKILL); err != nil {
			e.log.WarnContext(ctx, "first attempt to kill the server failed", slog.Any("error", err))
		}
	}
	err := process.Urgently(func() error { return e.killAll(began.Add(fenceBudget)) })
	if err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	e.log.InfoContext(ctx, "fenced", slog.Duration("took", since(began)))
	return nil
}

// killAll kills every server process of the instance and waits for their exit until the deadline.
func (e *Engine) killAll(until time.Time) error {
	for {
		left, err := servers(e.cfg.DataDir)
		if err != nil {
			return err
		}
		for _, p := range left {
			if err := p.Signal(unix.SIGKILL); err != nil {
				return err
			}
		}
		// Every remaining process has been sent SIGKILL.
		wait := until.Sub(now())
		if len(left) == 0 || wait <= 0 {
			return nil
		}
		if err := process.AwaitEnd(left, wait); err != nil {
			return err
		}
	}
}

// stopPatience bounds a clean shutdown, which may flush many dirty pages. The server is then killed.
const stopPatience = 30 * time.Second

// Stop stops the instance, cleanly if possible.
func (e *Engine) Stop(ctx context.Context) error {
	return e.turn.Call(ctx, "stop", func(ctx context.Context) error {
		e.stopDeferred(ctx)
		r, err := e.server()
		if err != nil || r == nil {
			return err
		}
		if data, _ := e.data(); data == engine.DataPresent {
			if err := e.assureGate(ctx); err != nil {
				return err
			}
		}
		return e.shutDown(ctx, r)
	})
}

// shutDown stops a server cleanly, or kills it if commits are waiting, which a shutdown would complete without the
// mirror.
func (e *Engine) shutDown(ctx context.Context, r *process.Run) error {
	r.Asked.Store(true)
	ctx, cancel := context.WithTimeoutCause(ctx, stopPatience, errStillThere)
	defer cancel()
	signal := unix.SIGTERM
	if waits, err := e.anybodyWaits(ctx); err != nil || waits {
		e.log.InfoContext(ctx, "killing the server: commits are waiting for the mirror, or it does not respond",
			slog.Any("error", err))
		signal = unix.SIGKILL
	}
	if err := r.Send(signal); err != nil {
		return err
	}
	select {
	case <-r.Gone:
		return nil
	case <-ctx.Done():
	}
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return engine.ErrFenced
	}
	e.log.WarnContext(ctx, "server did not stop in time; killing it", slog.String("run", r.ID))
	if err := r.Send(unix.SIGKILL); err != nil {
		return err
	}
	return e.awaitReaped(context.WithoutCancel(ctx))
}

// askPatience bounds a quick query to a server that may hang.
const askPatience = time.Second

// waitingState is the prefix of the process list state of a commit that waits for the mirror.
const waitingState = "Waiting for semi-sync ACK"

// anybodyWaits is seenToWait with a timeout.
func (e *Engine) anybodyWaits(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	all, err := e.acting.sessions(ctx)
	return slices.ContainsFunc(all, row.waits), err
}

// stoppedInOrder reports whether the server log ends with a clean shutdown.
func (e *Engine) stoppedInOrder() bool {
	return strings.Contains(lastLines(e.logSince()), "Shutdown complete")
}
