//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/copycheck"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Every run of a standby's server is checked, because every repair and every crash ends in a new run. The check runs in
// the background and decides about readiness, never about a promotion: a damaged copy may be the last one.

const (
	// copyCheckInterval is how often the checker is asked. It decides itself when to query the server.
	copyCheckInterval = time.Second
	copyCheckTimeout  = time.Hour
)

// copyCheck is the state of the check.
type copyCheck struct {
	poller background.Poller[copycheck.Result]
	cancel atomic.Pointer[context.CancelFunc] // ends the current round
	// before lists the files that the copy had before its server was started; nil once it has passed, or if unknown.
	before atomic.Pointer[copycheck.Inventory]

	// These are used only by the current round.
	checker     *copycheck.Checker
	isSaved     bool
	isUnmounted bool
}

// pollCopyCheck returns the latest result for run r without waiting, and starts the next round if it is due.
func (e *Engine) pollCopyCheck(ctx context.Context, r *postmaster.Run) copycheck.Result {
	result, _ := e.copyCheck.poller.Latest(ctx, background.Check[copycheck.Result]{
		Subject: r.ID, Interval: copyCheckInterval, Timeout: copyCheckTimeout, StaleTimeout: copyCheckTimeout,
		Start: func(ctx context.Context, round func(context.Context)) bool {
			return e.promoting.Load() == 0 && e.checkStarter(r.Gone)(ctx, round)
		},
		Run: func(ctx context.Context) copycheck.Result { return e.runCopyCheck(ctx, r) },
	})
	return result
}

// runCopyCheck is one round. The state directory names the run that has passed, so that a restart of the agent neither
// repeats nor skips the check.
func (e *Engine) runCopyCheck(ctx context.Context, r *postmaster.Run) copycheck.Result {
	c := &e.copyCheck
	file := e.inst.StateFile(agentfile.Checked)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.cancel.Store(&cancel)
	if c.isUnmounted {
		if err := e.checkMounts(); err != nil {
			return copycheck.Result{Obstacle: err}
		}
		// Its result is from the time without the disk.
		c.isUnmounted = false
		c.checker = nil
	}
	if c.checker == nil || c.checker.Run != r {
		passed, _ := os.ReadFile(file)
		c.checker = &copycheck.Checker{Inst: e.inst, Run: r}
		c.isSaved = string(passed) == r.ID
		if c.isSaved {
			c.checker.AssumePassed()
		}
	}
	before := c.before.Load()
	began := clock.Now()
	result := c.checker.Check(ctx, before)
	var err error
	switch {
	case !r.Alive(): // A rejoin may have replaced the directory.
		return copycheck.Result{}
	case result.Passed && !c.isSaved:
		e.log.InfoContext(ctx, "the standby has passed its check",
			slog.Duration("took", clock.Since(began).Round(logPrecision)))
		c.before.CompareAndSwap(before, nil)
		c.isSaved = true
		if file != "" && result.Obstacle == nil {
			err = filesys.Replace(file, []byte(r.ID), false)
		}
	case result.Damage != nil, result.Denied != nil:
		if c.isSaved {
			c.isSaved = false
			err = os.RemoveAll(file)
		}
		if !errors.Is(result.Damage, copycheck.ErrLostFile) || copycheck.RecordedLoss(e.inst) != nil {
			break
		}
		if unmounted := e.checkMounts(); unmounted != nil { // The file may come back with its disk.
			c.isUnmounted = true
			result = copycheck.Result{Obstacle: unmounted}
			break
		}
		err = errors.Join(err, copycheck.RecordLoss(e.inst, result.Damage))
	}
	if err != nil {
		e.log.WarnContext(ctx, "could not save the result of the standby's check", slog.Any("error", err))
	}
	return result
}

// stopCopyCheck keeps the check's sessions out of the way of a promotion.
func (e *Engine) stopCopyCheck() {
	e.copyCheck.before.Store(nil)
	if cancel := e.copyCheck.cancel.Load(); cancel != nil {
		(*cancel)()
	}
}

// takeInventory lists the files of a stopped copy. An earlier list stays, because a failed start replays WAL too.
func (e *Engine) takeInventory(ctx context.Context) {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	isRestored := c.Backup || filesys.Exists(e.inst.Path("backup_label")) // pg_control does not describe a backup's files.
	switch {
	case isRestored: // An operator may have replaced the copy that an earlier list describes.
		e.copyCheck.before.Store(nil)
	case err == nil && e.copyCheck.before.Load() == nil:
		e.copyCheck.before.Store(copycheck.TakeInventory(ctx, e.inst, c))
	}
}

// observeCopyCheck adds the check's result to a standby's state. The check waits until the local WAL is replayed: after
// a crash before its first checkpoint, a former primary accepts sessions while its files are ahead of its catalogs.
func (e *Engine) observeCopyCheck(ctx context.Context, r *postmaster.Run, isReplayed bool, state *engine.State) {
	var result copycheck.Result
	if state.Following || (isReplayed && state.Step == "") { // During a step, Follow may be about to rewind this copy.
		result = e.pollCopyCheck(ctx, r)
	}
	switch {
	case result.Damage != nil:
		state.Following = false // This makes the agent call Follow.
		state.Warnings = append(state.Warnings, damageWarning(result.Damage))
	case result.Denied != nil:
		state.Warnings = append(state.Warnings, warning.CopyUnchecked.If(true).With(
			"a promotion may fail: "+result.Denied.Error(), "give that user access, or move away what is not the server's"))
	case result.Obstacle != nil:
		state.Warnings = append(state.Warnings, warning.CopyUnchecked.If(!result.Passed).With(
			"this standby's data is not fully checked: "+result.Obstacle.Error(),
			"remove that cause; the check needs a local session in every database, and pg_rewind's login on the primary"))
	case !result.Passed:
		state.Warnings = append(state.Warnings, warning.ChecksPending.With("this standby's data is being checked", ""))
	}
}

func damageWarning(damage error) engine.Warning {
	return warning.CopyDamaged.With("this standby has failed its check: "+damage.Error(),
		"the agent restarts or clones it; if that recurs, check both hosts' disks and the primary's data")
}

// confirmDamage returns the damage that the check has found, if a standby's answer suggests some. It does not wait.
func (e *Engine) confirmDamage(ctx context.Context, r *postmaster.Run, answer error) error {
	if !copycheck.SuggestsDamage(answer) || !e.sampleReplay().Recovers {
		return nil
	}
	return e.pollCopyCheck(ctx, r).Damage
}

// awaitCopyCheck waits for the check's result, while the standby catches up.
func (f *follower) awaitCopyCheck(ctx context.Context, r *postmaster.Run) error {
	f.clearStep() // A step would keep the copy from being promoted.
	for {
		switch result := f.pollCopyCheck(ctx, r); {
		case result.Passed:
			return nil
		case result.Damage != nil:
			return newDamageFault(result.Damage)
		case result.Obstacle != nil, result.Denied != nil:
			return fmt.Errorf("check this standby's data: %w", cmp.Or(result.Denied, result.Obstacle))
		case !r.Alive():
			return errors.New("check this standby's data: the server has exited")
		}
		if err := clock.Sleep(ctx, replayPollInterval); err != nil {
			return fmt.Errorf("check this standby's data: %w", err)
		}
	}
}

// newDamageFault returns the fault of a copy that has failed its check. A restart repairs lost shared memory and
// rewrites pg_control, but would only hide a lost file.
func newDamageFault(damage error) error {
	if errors.Is(damage, copycheck.ErrLostFile) {
		return copyFault{error: damage, needs: supervisor.RepairClone}
	}
	return copyFault{error: damage, needs: supervisor.RepairRecover}
}
