//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// With only two hosts, a standby that changes its primary is a former primary and has just been started. With replicas
// it may be running, attached to another host, ahead of the new primary or delayed. These steps of Follow cover that,
// and a partial record on any standby.

const (
	// maxApplyDelay is the limit of recovery_min_apply_delay.
	maxApplyDelay = math.MaxInt32 * time.Millisecond
	// delayPollInterval is how often a delayed replica's replay is checked.
	delayPollInterval = 100 * time.Millisecond
)

// hasReplicas reports whether the standby may have received WAL from a third host.
func (f *follower) hasReplicas() bool { return f.peer.Async || f.peer.Verify }

// setApplyDelay stops a server that runs with another delay. The delay is on the command line, where ALTER SYSTEM
// cannot override it.
func (f *follower) setApplyDelay(ctx context.Context) error {
	f.applyDelay = min(f.peer.Delay, maxApplyDelay)
	r, err := f.currentRun()
	if err != nil || r == nil || !r.Governed() {
		return err
	}
	args, err := postmaster.ServerArguments(r)
	has := max(0, pgconf.WholeNumber(postmaster.CommandLineSetting(args, "recovery_min_apply_delay")))
	if err != nil || int64(has) == f.applyDelay.Milliseconds() {
		return err
	}
	f.log.InfoContext(ctx, "restarting the server to change its apply delay", slog.Duration("delay", f.applyDelay))
	return f.stopServer(ctx, r)
}

// verifyHistory reports whether a streaming standby may go on. With Peer.Verify its WAL must be a prefix of the
// primary's (rule R19). So must that of a standby that has seen a later timeline, because it seems to stream for a
// moment each time that it asks for its own.
func (f *follower) verifyHistory(ctx context.Context, r *postmaster.Run) (bool, error) {
	rows, err := f.actionConn.Query(ctx, r, "select received_tli from pg_stat_wal_receiver")
	if err != nil || len(rows) == 0 {
		return false, err
	}
	timeline := uint32(pgconf.WholeNumber(rows[0].Text(0)))
	if h, err := f.walDir(0).ReadHistory(pgwal.Point{Timeline: timeline}); err == nil &&
		f.waitsAtSwitchPoint(ctx, r, h) {
		return false, nil
	}
	if !f.peer.Verify && !filesys.Exists(f.inst.Path("pg_wal/"+pgwal.HistoryName(timeline+1))) {
		return true, nil
	}
	own, segmentSize, err := f.localHistory(ctx, r) // Before the primary's, which must not be older.
	if err != nil {
		return false, err
	}
	up, err := f.connectUpstream(ctx, f.peer)
	if err != nil {
		return false, err
	}
	defer up.Close(ctx)
	if pgwal.Relate(own, up.History).Diverged {
		return false, nil
	}
	err = f.compareTail(ctx, up.Fetch, own, own.End().At, segmentSize)
	if errors.Is(err, errWALDiffers) || errors.Is(err, errWALRemoved) || errors.Is(err, errLocalWALMissing) {
		return false, nil
	}
	return err == nil, err
}

// waitsAtSwitchPoint reports whether replay stands where a timeline begins, although the standby may have WAL beyond
// it. That is how it waits for the rest of a record that was lost in a crash. After a start, as of a former primary,
// nothing shows where its WAL ends.
func (f *follower) waitsAtSwitchPoint(ctx context.Context, r *postmaster.Run, h pgwal.History) bool {
	const sql = "select at from pg_last_wal_replay_lsn() at where (at < pg_last_wal_receive_lsn()) is not false"
	rows, _ := f.actionConn.Query(ctx, r, sql) // The caller's next query reports an error.
	if len(rows) == 0 {
		return false
	}
	at, err := pgwal.ParseLSN(rows[0].Text(0)) // Versions differ in how they print an LSN.
	return err == nil && slices.ContainsFunc(h, func(s pgwal.Span) bool { return s.Begin == at })
}

// detach stops the WAL receiver. A former primary that is still alive could otherwise send more WAL after the
// comparison.
func (f *follower) detach(ctx context.Context, r *postmaster.Run) error {
	if !f.hasReplicas() {
		return nil
	}
	return f.stopReceiver(ctx, r)
}

func (f *follower) stopReceiver(ctx context.Context, r *postmaster.Run) error {
	if err := f.applySettings(ctx, r, pgconf.RunSettings{Commits: pgconf.HeldForNobody}); err != nil {
		return err
	}
	// The reload does not end a receiver that is waiting at the end of a timeline, or while replay is delayed.
	for {
		rows, err := f.actionConn.Query(ctx, r, "select pid from pg_stat_wal_receiver")
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			return f.awaitDelayedWAL(ctx, r)
		}
		if p, gone := processOf(rows[0].Text(0)); gone == nil && p.Parent == r.PID {
			err = p.Signal(unix.SIGTERM)
		}
		if err = cmp.Or(err, clock.Sleep(ctx, replayPollInterval)); err != nil {
			return fmt.Errorf("stop the WAL receiver: %w", err)
		}
	}
}

// awaitDelayedWAL waits for up to the apply delay, because PostgreSQL starts no WAL receiver while it has local WAL to
// replay. Replaying that WAL early would defeat the delay.
func (f *follower) awaitDelayedWAL(ctx context.Context, r *postmaster.Run) error {
	if f.applyDelay == 0 {
		return nil
	}
	const sql = replayedSQL + " or exists (select from pg_stat_wal_receiver)"
	doing := fmt.Sprintf("replaying local WAL with a delay of %v before streaming resumes", f.applyDelay)
	defer f.reportPeriodically(ctx, func() engine.Progress { return engine.Progress{Step: "attach", Detail: doing} })()
	for {
		if rows, err := f.actionConn.Query(ctx, r, sql); err != nil || rows[0].Bool(0) {
			return err
		}
		if clock.Sleep(ctx, delayPollInterval) != nil {
			return fmt.Errorf("%s: %w", doing, context.Cause(ctx))
		}
	}
}

// trimPartialRecord ends a detached standby's history at its last complete record. The new primary has discarded the
// beginning of a record that the former one never finished, and dropAbandonedWAL does the same.
func (f *follower) trimPartialRecord(ctx context.Context, r *postmaster.Run, own pgwal.History) error {
	if !f.hasReplicas() {
		return nil
	}
	rows, err := f.actionConn.Query(ctx, r, "select pg_last_wal_replay_lsn()")
	if err == nil {
		own[len(own)-1].End, err = pgwal.ParseLSN(rows[0].Text(0))
	}
	return err
}

// dropAbandonedWAL returns the server of a standby that has not diverged, after a restart if that is needed to make it
// stop waiting for a former primary's WAL.
func (f *follower) dropAbandonedWAL(
	ctx context.Context, r *postmaster.Run, primary pgwal.History,
) (*postmaster.Run, error) {
	if !f.hasReplicas() {
		return r, nil
	}
	rows, err := f.actionConn.Query(ctx, r, "select pg_last_wal_receive_lsn()")
	if err != nil {
		return nil, err
	}
	s := slots.Standby{SegmentSize: f.lost.SegmentSize, Replayed: f.lost.Own.End()}
	s.Received, _ = pgwal.ParseLSN(rows[0].Text(0)) // It is null after a start.
	s.WAL, err = dbuser.Open(f.inst.Path("pg_wal"), f.user)
	if err != nil {
		return nil, err
	}
	defer s.WAL.Close()
	abandoned, err := s.FindAbandoned(primary)
	if abandoned == nil {
		return r, err
	}
	f.log.InfoContext(ctx, "restarting the server, which waits for WAL that the former primary will never send")
	if err := f.stopAtReplayEnd(ctx, r, "attach"); err != nil {
		return nil, err
	}
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil || c.Least().At > s.Replayed.At {
		return nil, cmp.Or(err, errors.New("WAL replay went on after the comparison with the primary"))
	}
	if err := f.checkTruncation(s.Replayed); err != nil {
		return nil, err
	}
	if err := s.Remove(abandoned); err != nil {
		return nil, err
	}
	return f.ensureRunning(ctx)
}

// stopAtReplayEnd stops a standby so that pg_control has the end of replay as its minimum recovery point, where
// pg_rewind looks for it. A shutdown is sure to advance that point only if no restartpoint is due. A large one would
// also outlast the shutdown's time limit, and a server that was killed cannot be rewound.
func (f *follower) stopAtReplayEnd(ctx context.Context, r *postmaster.Run, step string) error {
	stop := f.reportCheckpoint(ctx, step, "writing a restartpoint", f.sampleCheckpointer)
	_, err := f.actionConn.Query(ctx, r, "checkpoint")
	stop()
	if err != nil {
		return fmt.Errorf("write a restartpoint: %w", err)
	}
	return f.stopServer(ctx, r)
}
