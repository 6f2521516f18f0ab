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

var errStillThere = errors.New("the server's process does not end")

// fenceBudget is what Fence may take in all; the agent's guard is 300 ms.
const fenceBudget = 250 * time.Millisecond

// Fence ends service to clients at once. A killed process runs no instruction of its own any more, so that no commit is
// acknowledged from then on; that the kernel takes a while to do away with its memory changes nothing. Nothing gentler
// will do: a shutdown makes the commits final that wait for the mirror.
func (e *Engine) Fence(ctx context.Context) error {
	defer e.turn.Fence()()
	began := now()
	if r := e.known(); r != nil {
		r.Asked.Store(true)
		if err := r.Send(unix.SIGKILL); err != nil {
			e.log.WarnContext(ctx, "server not killed at first", slog.Any("error", err))
		}
	}
	err := process.Urgently(func() error { return e.killAll(began.Add(fenceBudget)) })
	if err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	e.log.InfoContext(ctx, "fenced", slog.Duration("took", since(began)))
	return nil
}

// killAll kills every server of the instance, and waits for their ends until the instant.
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
		// All that are left have the signal.
		wait := until.Sub(now())
		if len(left) == 0 || wait <= 0 {
			return nil
		}
		if err := process.AwaitEnd(left, wait); err != nil {
			return err
		}
	}
}

// stopPatience is how long a clean stop may take before the server is killed: its dirty pages may be many.
const stopPatience = 30 * time.Second

// Stop ends the instance, clean if it can be.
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

// shutDown ends a server: clean, unless commits wait, which would become final without the mirror.
func (e *Engine) shutDown(ctx context.Context, r *process.Run) error {
	r.Asked.Store(true)
	ctx, cancel := context.WithTimeoutCause(ctx, stopPatience, errStillThere)
	defer cancel()
	signal := unix.SIGTERM
	if waits, err := e.anybodyWaits(ctx); err != nil || waits {
		e.log.InfoContext(ctx, "server is killed, because commits wait for the mirror or it does not answer",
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
	e.log.WarnContext(ctx, "server did not stop in time; it is killed", slog.String("run", r.ID))
	if err := r.Send(unix.SIGKILL); err != nil {
		return err
	}
	return e.awaitReaped(context.WithoutCancel(ctx))
}

// askPatience bounds a question to a server that is about to be stopped.
const askPatience = time.Second

// waitingState begins the state of a commit that waits for the mirror.
const waitingState = "Waiting for semi-sync ACK"

// anybodyWaits says whether a commit waits for the mirror.
func (e *Engine) anybodyWaits(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	all, err := e.acting.sessions(ctx)
	return slices.ContainsFunc(all, row.waits), err
}

// stoppedInOrder says whether the server's log ends with a shutdown, not with a crash.
func (e *Engine) stoppedInOrder() bool {
	return strings.Contains(lastLines(e.logSince()), "Shutdown complete")
}
