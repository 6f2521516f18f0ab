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
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

var errStillThere = errors.New("the server process does not exit")

// fenceTimeout bounds Fence. It must stay below the lease's safety margin of 300 ms.
const fenceTimeout = 250 * time.Millisecond

// Fence kills the server. A killed process runs no further instruction, so it cannot acknowledge a commit while the
// kernel frees its memory. A clean shutdown is unsafe, because it completes the commits that wait for the mirror.
func (e *Engine) Fence(ctx context.Context) error {
	defer e.turn.Fence()()
	began := clock.Now()
	if r := e.lastRun(); r != nil {
		r.Asked.Store(true)
		e.incident.fenced.Store(r)
		if err := r.Send(unix.SIGKILL); err != nil {
			e.log.WarnContext(ctx, "first attempt to kill the server failed", slog.Any("error", err))
		}
	}
	err := process.WithRealtimePriority(func() error { return e.killAll(began.Add(fenceTimeout)) })
	if err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	e.log.InfoContext(ctx, "fenced", slog.Duration("took", clock.Since(began)))
	return nil
}

// killAll kills every server process of the instance and waits for their exit until the deadline.
func (e *Engine) killAll(until time.Time) error {
	for {
		left, err := instance.FindServers(e.cfg.DataDir)
		if err != nil {
			return err
		}
		for _, p := range left {
			if err := p.Signal(unix.SIGKILL); err != nil {
				return err
			}
		}
		// Every remaining process has been sent SIGKILL.
		wait := until.Sub(clock.Now())
		if len(left) == 0 || wait <= 0 {
			return nil
		}
		if err := process.AwaitExit(left, wait); err != nil {
			return err
		}
	}
}

// stopTimeout bounds a clean shutdown, which may flush many dirty pages. The server is then killed.
const stopTimeout = 30 * time.Second

// Stop stops the instance, cleanly if possible.
func (e *Engine) Stop(ctx context.Context) error {
	return e.turn.Call(ctx, "stop", func(ctx context.Context) error {
		wasPrimary := e.promoted.Load() != nil
		e.stopDeferred(ctx)
		r, err := e.findServer()
		if err != nil {
			return err
		}
		if r == nil {
			if !wasPrimary { // A failover must not wait for the disk of a primary that has crashed or was fenced.
				e.awaitSync(ctx)
			}
			return nil
		}
		if data, _ := e.inst.DataState(); data == engine.DataPresent {
			if err := e.inst.EnsureGate(ctx); err != nil {
				return err
			}
		}
		return e.shutDown(ctx, r)
	})
}

// shutDown stops a server cleanly, or kills it if commits are waiting. A shutdown would complete them without the
// mirror, or leave the binlog torn on a full disk.
func (e *Engine) shutDown(ctx context.Context, r *process.Run) error {
	r.Asked.Store(true)
	ctx, cancel := context.WithTimeoutCause(ctx, stopTimeout, errStillThere)
	defer cancel()
	e.disconnectReplicas(ctx) // A shutdown waits for the dump thread of a replica that does not read.
	signal := unix.SIGTERM
	if waits, err := e.checkWaitingCommits(ctx); err != nil || waits {
		e.log.InfoContext(ctx, "killing the server: commits wait for the mirror or for space, or it does not respond",
			slog.Any("error", err))
		signal = unix.SIGKILL
	}
	if err := r.Send(signal); err != nil {
		return err
	}
	select {
	case <-r.Gone:
		if signal == unix.SIGTERM {
			e.awaitSync(ctx)
		}
		return nil
	case <-ctx.Done():
	}
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return engine.ErrFenced
	}
	e.log.WarnContext(ctx, "server did not stop in time; killing it", slog.String("run", r.ID))
	return e.killServer(context.WithoutCancel(ctx), r)
}

// killServer kills a server, and waits for its exit.
func (e *Engine) killServer(ctx context.Context, r *process.Run) error {
	r.Asked.Store(true)
	if err := r.Send(unix.SIGKILL); err != nil {
		return err
	}
	return e.awaitReaped(ctx)
}

// quickQueryTimeout bounds a quick query to a server that may hang.
const quickQueryTimeout = time.Second

// checkWaitingCommits reports whether a commit waits for the mirror or for disk space.
func (e *Engine) checkWaitingCommits(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, quickQueryTimeout))
	defer cancel()
	all, err := e.adminConn.ProcessList(ctx)
	return slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror) || hasSpaceWait(all), err
}

// stoppedCleanly reports whether the server log ends with a clean shutdown.
func (e *Engine) stoppedCleanly() bool {
	return strings.Contains(instance.LastLines(e.logSince()), "Shutdown complete")
}
