package mirroring

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// fenceCheckTimeout is how long a fence may spend checking whether the kill is unnecessary.
const fenceCheckTimeout = 60 * time.Millisecond

// Stop shuts the instance down, cleanly if possible. An instance whose databases are all connected mirrors keeps
// running: it accepts no writes, even after a restart, and the partner needs its mirror.
func (e *Engine) Stop(ctx context.Context) error {
	return e.Perform(ctx, "stop", func(ctx context.Context) error {
		if l, err := e.poll(ctx); (err == nil && l.all(isConnectedMirror)) || e.handedOver(ctx, pollTimeout) {
			return e.WaitIdle(ctx)
		}
		return e.stopProcess(ctx)
	})
}

// handedOver reports whether HandOver completed in this run and a new poll shows only mirrors.
func (e *Engine) handedOver(ctx context.Context, timeout time.Duration) bool {
	e.mu.Lock()
	handed := e.handed
	e.mu.Unlock()
	if handed == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l, err := e.poll(ctx)
	return err == nil && l.run == handed && l.all(database.isMirror)
}

// stopProcess shuts the process down, killing it if necessary, and records the exit.
func (e *Engine) stopProcess(ctx context.Context) error {
	p, err := e.Process.Look(ctx)
	if err != nil {
		return fmt.Errorf("look for the SQL Server process: %w", err)
	}
	if !p.Running {
		return nil
	}
	if err := e.End(ctx); err != nil {
		return err
	}
	e.recordExit(p.Run)
	return e.memory.Save()
}

// Fence kills the process and returns nil once the kernel reports the exit. After a completed handover the
// instance keeps running if a quick poll shows only mirrors, which cannot acknowledge commits.
func (e *Engine) Fence(ctx context.Context) error {
	begun := clock.Now()
	defer e.BeginFence()()
	e.mu.Lock()
	run := e.last.run
	e.mu.Unlock()
	if e.handedOver(ctx, e.fenceCheckTimeout) {
		e.Log.InfoContext(ctx, "nothing to fence: every database was handed over")
		return nil
	}
	if err := e.Kill(ctx); err != nil {
		return err
	}
	e.recordExit(run)
	e.memory.SaveBeside(e.Instance, exitNotSaved)
	e.Log.InfoContext(ctx, "fenced", "took", clock.Since(begun).String())
	return nil
}
