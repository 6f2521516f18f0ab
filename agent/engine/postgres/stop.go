//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// fenceTimeout bounds Fence. The lease's safety margin is 300 ms.
	fenceTimeout = 250 * time.Millisecond
	// fenceGrace is how long the server may take for an immediate shutdown, which informs its clients, before it is
	// killed.
	fenceGrace = 30 * time.Millisecond
	// minGateTimeout is left for the restart gate if the processes have used up fenceTimeout.
	minGateTimeout = 30 * time.Millisecond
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
	ctx = context.WithoutCancel(ctx)
	killing, cancel := context.WithTimeoutCause(ctx, fenceTimeout, errStillThere)
	defer cancel()
	err := process.WithRealtimePriority(func() error { return e.killServer(killing, fenceGrace) })
	stuck := errors.Is(err, errKilledButStuck)
	if err != nil && !stuck {
		return fmt.Errorf("fence: %w", err)
	}
	if err := e.confirmGate(max(fenceTimeout-clock.Since(began), minGateTimeout)); err != nil {
		return fmt.Errorf("fence: the server is dead, but a manual start may come up as primary: %w", err)
	}
	if stuck {
		e.log.WarnContext(ctx, "the server is killed, but has not exited; its disk may hang", slog.Any("error", err))
	}
	e.log.InfoContext(ctx, "fenced", slog.Duration("took", clock.Since(began).Round(logPrecision)))
	return nil
}

// confirmGate is gateIfData with a timeout. The gate already exists unless a promotion was interrupted, but checking it
// may hang on the disk. A failed fence is retried indefinitely, so only one check runs at a time.
func (e *Engine) confirmGate(timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case e.confirmingGate <- struct{}{}:
	case <-timer.C:
		return errDiskHangs
	}
	done := make(chan error, 1)
	go func() {
		done <- e.gateIfData()
		<-e.confirmingGate
	}()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return errDiskHangs
	}
}

var (
	errStillThere = errors.New("server processes did not exit")
	// errKilledButStuck means that every remaining process has been sent SIGKILL, and waits for a disk. It cannot exit
	// until that answers, but it runs no further instruction either.
	errKilledButStuck = errors.New("SIGKILL is pending")
	errDiskHangs      = errors.New("its disk is unresponsive")
)

// gateIfData installs the restart gate if the data directory holds a database.
func (e *Engine) gateIfData() error {
	if data, _ := e.inst.Data(); data != engine.DataPresent && data != engine.DataIncomplete {
		return nil
	}
	if !filesys.Exists(e.inst.Path("PG_VERSION")) {
		return nil
	}
	return e.ensureGate()
}

// killServer terminates all processes of the instance: by an immediate shutdown during grace, then with SIGKILL. Only
// the postmaster forks, so the list shrinks once it is dead. Orphans are found by their working directory.
func (e *Engine) killServer(ctx context.Context, grace time.Duration) error {
	graceEnds := time.NewTimer(grace)
	defer graceEnds.Stop()
	// The start time of each PID that was sent SIGKILL.
	force := grace == 0
	killed := map[int]uint64{}
	mayRun := func(p process.Process) bool { return killed[p.PID] != p.Started || !p.Uninterruptible() }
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
			cause := context.Cause(ctx)
			if !slices.ContainsFunc(all, mayRun) {
				cause = fmt.Errorf("%w: %w", cause, errKilledButStuck)
			}
			return fmt.Errorf("kill %d processes of the server: %w", len(all), cause)
		case <-graceEnds.C:
			force = true
		default:
			force = force || len(left.Masters) == 0 // No postmaster is left to signal.
		}
		interval := killInterval
		if !slices.ContainsFunc(all, mayRun) {
			interval = stuckInterval
		}
		signal := unix.SIGQUIT
		whom := left.Masters
		if force {
			signal = unix.SIGKILL
			whom = all
		}
		for _, p := range whom {
			if err := p.Signal(signal); err != nil {
				return err
			}
			if force {
				killed[p.PID] = p.Started
			}
		}
		if err := process.AwaitExit(all, interval); err != nil {
			return err
		}
	}
}

const (
	// killInterval is the time between killServer's scans for remaining processes.
	killInterval = 10 * time.Millisecond
	// stuckInterval replaces it while they all wait for a disk, which can last for hours.
	stuckInterval = 50 * time.Millisecond
)

// reapOrphans kills processes that outlived their postmaster and waits until they are gone. A new server cannot start
// beside them, because both would write the same files.
func (e *Engine) reapOrphans(ctx context.Context) error {
	return postmaster.KillOrphans(ctx, e.cfg.DataDir, e.inst.SharedMemoryInUse)
}

// Stop stops the instance, cleanly if possible.
func (e *Engine) Stop(ctx context.Context) error {
	return e.runExclusive(ctx, "stop", func(ctx context.Context) error {
		if filesys.Exists(e.inst.Path("PG_VERSION")) && !e.inst.HasGate() {
			e.markFirstStart()
		}
		if err := e.gateIfData(); err != nil {
			if !filesys.Exists(e.inst.Path(pgconf.StandbySignal)) {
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
