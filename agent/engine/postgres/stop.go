//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/internal/clock"
)

const (
	// fenceTimeout bounds Fence. The lease's safety margin is 300 ms.
	fenceTimeout = 250 * time.Millisecond
	// fenceGrace is how long the server may take for an immediate shutdown, which informs its clients, before it is
	// killed.
	fenceGrace = 30 * time.Millisecond
)

// Fence cuts clients off immediately. When it returns nil, no process is left that could acknowledge a commit. It
// waits neither for other calls nor for a response from the server.
func (e *Engine) Fence(ctx context.Context) error {
	r := e.lastRun()
	if r != nil && r.HandedOver.Load() && r.Alive() {
		return nil
	}
	defer e.turn.Fence()()
	if r != nil {
		e.expectExit(r)
	}
	began := clock.Now()
	if r != nil {
		// Signal first, because the rest may be slow on an overloaded host.
		if err := r.Send(unix.SIGQUIT); err != nil {
			e.log.WarnContext(ctx, "could not request an immediate shutdown", slog.Any("error", err))
		}
	}
	// A caller that gave up must not leave a half-fenced server behind.
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), fenceTimeout, errStillThere)
	defer cancel()
	if err := process.WithRealtimePriority(func() error { return e.killServer(ctx, fenceGrace) }); err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	// The gate already exists unless a promotion was interrupted, but checking it may hang on the disk.
	done := make(chan error, 1)
	go func() { done <- e.gateIfData() }()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("fence: the server is dead, but a manual start may come up as primary: %w", err)
		}
	case <-ctx.Done():
		return errors.New("fence: the server is dead, but its disk is unresponsive, so a manual start is not guaranteed " +
			"to come up as a standby")
	}
	e.log.InfoContext(ctx, "fenced", slog.Duration("took", clock.Since(began).Round(logPrecision)))
	return nil
}

var errStillThere = errors.New("server processes did not exit")

// gateIfData installs the restart gate if the data directory holds a database.
func (e *Engine) gateIfData() error {
	if data, _ := e.inst.Data(); data != engine.DataPresent && data != engine.DataIncomplete {
		return nil
	}
	if !fsutil.Exists(e.inst.Path("PG_VERSION")) {
		return nil
	}
	return e.ensureGate()
}

// killServer terminates all processes of the instance: by an immediate shutdown during grace, then with SIGKILL. Only
// the postmaster forks, so the list shrinks once it is dead. Orphans are found by their working directory.
func (e *Engine) killServer(ctx context.Context, grace time.Duration) error {
	graceEnds := time.NewTimer(grace)
	defer graceEnds.Stop()
	force := grace == 0
	for {
		left, err := postmaster.ServerProcesses(e.cfg.DataDir)
		if err != nil {
			return err
		}
		all := left.All()
		if len(all) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("kill %d processes of the server: %w", len(all), context.Cause(ctx))
		case <-graceEnds.C:
			force = true
		default:
			force = force || len(left.Masters) == 0 // No postmaster is left to signal.
		}
		signal, whom := unix.SIGQUIT, left.Masters
		if force {
			signal, whom = unix.SIGKILL, all
		}
		for _, p := range whom {
			if err := p.Signal(signal); err != nil {
				return err
			}
		}
		if err := process.AwaitExit(all, killInterval); err != nil {
			return err
		}
	}
}

// killInterval is the time between killServer's scans for remaining processes.
const killInterval = 10 * time.Millisecond

// reapOrphans kills processes that outlived their postmaster and waits until they are gone. A new server cannot start
// beside them, because both would write the same files.
func (e *Engine) reapOrphans(ctx context.Context) error {
	return postmaster.KillOrphans(ctx, e.cfg.DataDir, e.inst.SharedMemoryInUse)
}

// Stop stops the instance, cleanly if possible.
func (e *Engine) Stop(ctx context.Context) error {
	return e.runExclusive(ctx, "stop", func(ctx context.Context) error {
		if err := e.gateIfData(); err != nil {
			if !fsutil.Exists(e.inst.Path(pgconf.StandbySignal)) {
				return err
			}
			e.log.WarnContext(ctx, "the restart gate is incomplete; the server will still start as a standby",
				slog.Any("error", err))
		}
		r, err := e.currentRun()
		if err != nil {
			return err
		}
		if r == nil {
			// A failover must not wait while the kernel unmaps gigabytes of shared buffers. The next start does.
			return postmaster.KillOrphans(ctx, e.cfg.DataDir, func() bool { return false })
		}
		return e.stopServer(ctx, r)
	})
}
