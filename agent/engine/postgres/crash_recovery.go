//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/walreport"
	"github.com/witnessd/witnessd/internal/clock"
)

// Until its first checkpoint, a promoted server's pg_control keeps the promotion LSN as its minimum recovery point.
// Crash recovery as a primary ignores that point. But the agent starts every server as a standby, which checks there
// that all pages referenced so far exist. Pages of a table that was dropped or truncated after the promotion do not, so
// every start fails although the data is intact. The engine then recovers it as a primary in single-user mode. That
// writes a checkpoint and forces a rewind, so it is done only when needed.

// recoverIfNeeded recovers such a primary after it has failed to start as a standby. The server must be stopped,
// and run.conf must exist.
func (e *Engine) recoverIfNeeded(ctx context.Context, c pgwal.Control) (recovered bool, err error) {
	if !e.needsRecovery(ctx) {
		return false, nil
	}
	if err := e.checkPagesDropped(ctx, c); err != nil {
		if ctx.Err() != nil {
			return false, ctx.Err() // An interrupted check says nothing about the data.
		}
		e.earlyCrash = earlyCrash{} // The file stays, so that the next agent process checks again.
		e.log.ErrorContext(ctx, "the data may be corrupt; refusing single-user recovery, which would skip the failed "+
			"check", slog.Any("error", err))
		return false, nil
	}
	began := clock.Now()
	e.log.WarnContext(ctx, "the server was killed before its first checkpoint as primary and cannot start as a "+
		"standby; recovering it in single-user mode")
	if err = e.recoverSingleUser(ctx); err == nil {
		e.log.InfoContext(ctx, "recovery complete", slog.Duration("took", clock.Since(began).Round(logPrecision)))
		e.forgetEarlyCrash()
		return true, nil
	}
	if ctx.Err() != nil {
		return false, err
	}
	// The start as a standby fails as before, and Follow clones.
	e.log.WarnContext(ctx, "recovery failed", slog.Any("error", err))
	return false, nil
}

// needsRecovery reports whether the next start needs single-user recovery first.
func (e *Engine) needsRecovery(ctx context.Context) bool {
	if e.earlyCrash == (earlyCrash{}) || ctx.Err() != nil {
		return false
	}
	_, why := e.lastDataFault(ctx)
	return strings.Contains(why, postmaster.InvalidPages)
}

// checkPagesDropped returns an error unless the WAL shows a drop or truncation for each page that the last start
// missed. Recovery as a primary skips that check, and would hide lost pages.
func (e *Engine) checkPagesDropped(ctx context.Context, c pgwal.Control) error {
	e.mu.Lock()
	last := e.current
	e.mu.Unlock()
	log := e.exitCause(ctx, last, 0).Lines
	missed := walreport.MissedRelations(log)
	whole := slices.ContainsFunc(log, func(line string) bool { return strings.Contains(line, postmaster.StartingLine) })
	if len(missed) == 0 || !whole {
		return fmt.Errorf("not all missing pages are known, because more than %d bytes were logged", postmaster.LogTail)
	}
	size := pgwal.LSN(c.SegmentSize)
	since := pgwal.Span{Timeline: c.MinRecovery.Timeline, Begin: c.MinRecovery.At, End: c.MinRecovery.At/size*size + size}
	for fsutil.Exists(e.inst.Path("pg_wal/" + pgwal.SegmentName(since.Timeline, since.End, c.SegmentSize))) {
		since.End += size
	}
	args := append([]string{"--rmgr=Transaction", "--rmgr=Storage", "--rmgr=Database"},
		walreport.DumpArgs(e.inst.Path("pg_wal"), since, c.SegmentSize)...)
	err := e.inst.StreamTool(ctx, func(line string) { walreport.ForgetGone(missed, line) }, "pg_waldump", args...)
	if len(missed) == 0 {
		return nil // pg_waldump always fails at the end of the WAL.
	}
	return errors.Join(fmt.Errorf("pages are missing that were never dropped, in %s",
		strings.Join(slices.Sorted(maps.Keys(missed)), ", ")), err)
}

// recoverSingleUser runs crash recovery as a primary without accepting clients. A manual start in the meantime would be
// a primary, but rest.conf holds its commits.
func (e *Engine) recoverSingleUser(ctx context.Context) error {
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	defer files.Close()
	if err := e.checkRest(ctx); err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	if err := files.Remove(pgconf.StandbySignal); err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	args := append([]string{"--single"}, e.serverArgs(nil)...)
	err = e.inst.StreamTool(ctx, func(line string) {
		e.log.DebugContext(ctx, "recovery", slog.String("line", line))
	}, "postgres", append(args, "template1")...)
	if err = errors.Join(err, e.ensureGate()); err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	return nil
}

// lastDataFault returns the last run and the cause of its exit, if its data was at fault.
func (e *Engine) lastDataFault(ctx context.Context) (last *postmaster.Run, why string) {
	e.mu.Lock()
	last = e.current
	e.mu.Unlock()
	if last == nil || last.Alive() || last.Asked.Load() {
		return nil, ""
	}
	if why = e.exitCause(ctx, last, 0).Cause; !postmaster.IsDataFault(why) {
		return nil, ""
	}
	return last, why
}

// faults counts the exits caused by the data since the same checkpoint. A later checkpoint resets the count.
type faults struct {
	since pgwal.Point
	run   string // the last
	count int
	// replaced is when a clone last replaced a copy because of such faults.
	replaced time.Time
}

// maxDataFaults is the number of such exits after which a standby is cloned.
const maxDataFaults = 3

// corruptionReason returns why another start of this data would not help, or "".
func (f *follower) corruptionReason(ctx context.Context) string {
	last, why := f.lastDataFault(ctx)
	if last == nil || f.inst.CheckMounted() != nil { // The missing data may be on an unmounted disk.
		return ""
	}
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil {
		return ""
	}
	if f.faults.since != c.Checkpoint {
		f.faults = faults{since: c.Checkpoint, replaced: f.faults.replaced}
	}
	if f.faults.run != last.ID {
		f.faults.run = last.ID
		f.faults.count++
	}
	if f.faults.count < maxDataFaults {
		return ""
	}
	return fmt.Sprintf("this host's server has exited %d times because of the same fault in its data: %s",
		f.faults.count, why)
}

// replaceCorrupt replaces corrupt data with a clone, unless it was recently cloned for the same kind of fault.
// Even if it has streamed since, the fault then comes from the primary or this host's disk, and would recur.
func (f *follower) replaceCorrupt(ctx context.Context, why string) error {
	if last := f.faults.replaced; !last.IsZero() && clock.Since(last) < copies.FreshPeriod {
		return fmt.Errorf("%w: %s; a clone replaced this copy for such a reason only %v ago, so check both hosts' disks; "+
			"restart the agent to clone again now", engine.ErrNeedsClone, why, clock.Since(last).Round(time.Second))
	}
	err := f.clonePrimary(ctx, why)
	if err == nil {
		f.faults.replaced = clock.Now()
	}
	return err
}
