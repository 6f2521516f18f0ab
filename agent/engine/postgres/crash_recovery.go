//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Until its first checkpoint, a promoted server's pg_control keeps the promotion LSN as its minimum recovery point.
// Crash recovery as a primary ignores that point. But the agent restarts a server as a standby, which checks there
// that all pages referenced so far exist. Pages of a table that was dropped or truncated after the promotion do not, so
// every start fails although the data is intact. The engine then recovers it as a primary in single-user mode. That
// writes a checkpoint and forces a rewind, so it is done only when needed.

// recoverIfNeeded recovers such a primary after it has failed to start as a standby. The server must be stopped,
// and run.conf must exist.
func (e *Engine) recoverIfNeeded(
	ctx context.Context, c pgwal.Control, raised []pgconf.Setting,
) (recovered bool, err error) {
	if !e.mayNeedRecovery(ctx) {
		return false, nil
	}
	log, err := e.repeatFailedStart(ctx, raised)
	if err != nil || !strings.Contains(log, walreport.InvalidPages) {
		return false, err
	}
	if err := e.checkPagesDropped(ctx, c, log); err != nil {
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

// mayNeedRecovery reports whether such a primary has exited by itself after a start as a standby. A busy host can miss
// that its recovery had begun, so any failed start counts, and the repeated one shows the cause.
func (e *Engine) mayNeedRecovery(ctx context.Context) bool {
	return e.earlyCrash != earlyCrash{} && ctx.Err() == nil && e.lastStartFailed()
}

// repeatFailedStart starts the standby once more, and returns all that it has logged until it has exited or replayed
// its WAL. Only the server knows which pages it misses, and this run reports them however the host is set to log.
func (e *Engine) repeatFailedStart(ctx context.Context, raised []pgconf.Setting) (string, error) {
	fd, err := unix.MemfdCreate("postgres-log", unix.MFD_CLOEXEC)
	if err != nil {
		return "", fmt.Errorf("create a file for the server's output: %w", err)
	}
	output := os.NewFile(uintptr(fd), "the server's output")
	defer output.Close()
	cmd := e.serverCommand(output, raised)
	for _, setting := range []string{"listen_addresses=", "logging_collector=off", "log_destination=stderr",
		"log_min_messages=warning", "log_error_verbosity=default", "log_line_prefix=", "lc_messages=C"} {
		cmd.Args = append(cmd.Args, "-c", setting) // The last value wins.
	}
	runtime.LockOSThread() // Pdeathsig is tied to the thread that started the child.
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr.Pdeathsig = unix.SIGQUIT // The next agent must not take this server for a real one.
	r, err := e.launchServer(ctx, cmd, func(r *postmaster.Run) { r.Asked.Store(true) })
	if err != nil {
		return "", err
	}
	if e.awaitReady(ctx, r) == nil {
		_ = e.awaitReplayEnd(ctx, r) // It fails if the server exits, and the output then has the cause.
	}
	killing, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), stopTimeout, errStillThere)
	defer cancel()
	err = cmp.Or(e.killServer(killing, exitDelay), context.Cause(ctx))
	if err = cmp.Or(err, e.awaitExit(ctx, r, stopExitTimeout), e.clearFormerServer(ctx)); err != nil {
		return "", err
	}
	log, err := io.ReadAll(io.NewSectionReader(output, 0, math.MaxInt64))
	return string(log), err
}

// checkPagesDropped returns an error unless the WAL shows a drop or truncation for each page that a start has missed,
// according to its log. Recovery as a primary skips that check, and would hide lost pages.
func (e *Engine) checkPagesDropped(ctx context.Context, c pgwal.Control, log string) error {
	missed := walreport.MissedRelations(strings.Split(log, "\n"))
	if len(missed) == 0 {
		return errors.New("the server has not named the missing pages")
	}
	size := pgwal.LSN(c.SegmentSize)
	since := pgwal.Span{Timeline: c.MinRecovery.Timeline, Begin: c.MinRecovery.At, End: c.MinRecovery.At/size*size + size}
	for filesys.Exists(e.inst.Path("pg_wal/" + pgwal.SegmentName(since.Timeline, since.End, c.SegmentSize))) {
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
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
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
