//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// awaitConsistent waits until the standby accepts connections, for as long as it makes progress.
func (f *follower) awaitConsistent(ctx context.Context, r *postmaster.Run) error {
	way := distance{}
	defer f.reportPeriodically(ctx, func() engine.Progress {
		sample := f.sampleReplay()
		if !sample.Receives {
			return engine.Progress{Step: "catch-up", Detail: sample.String()}
		}
		p := way.progress(sample.Received, max(sample.Received, f.end.At))
		p.Detail = "until the copy is consistent"
		return p
	})()
	for before := f.sampleReplay(); ; {
		waiting, cancel := context.WithTimeoutCause(ctx, streamTimeout, errSlow)
		err := f.awaitReady(waiting, r)
		cancel()
		if err == nil || ctx.Err() != nil || !r.Alive() {
			return err
		}
		sample := f.sampleReplay()
		if sample.Place() == before.Place() && !sample.Receives && f.segmentRemoved(ctx, sample.Segment) {
			return fmt.Errorf("%w: %s", errWALRemoved, sample.Segment)
		}
		if !sample.MovedSince(before) {
			if sample.Receives && !sample.Busy { // It has replayed all that the primary has.
				err = cmp.Or(f.checkOwnWAL(ctx, supervisor.RepairResume), err)
			}
			return fmt.Errorf("%w; %v; its log ends with: %s", err, sample, f.lastLog())
		}
		before = sample
	}
}

// walCheckDelay is how long a start may take before the agent reads the WAL itself, if replay is idle.
const walCheckDelay = 3 * time.Second

// awaitOwnWAL waits until a standby that has only its own WAL accepts connections, for as long as it makes progress.
// PostgreSQL waits forever for a record that it cannot read.
func (f *follower) awaitOwnWAL(ctx context.Context, r *postmaster.Run) error {
	var before postmaster.Replaying
	for isRead, movedAt := false, clock.Now(); ; {
		waiting, cancel := context.WithTimeoutCause(ctx, walCheckDelay, errSlow)
		err := f.awaitReady(waiting, r)
		cancel()
		if !errors.Is(err, errSlow) || ctx.Err() != nil {
			return err
		}
		sample := f.sampleReplay()
		if !isRead && sample.Recovers && !sample.Busy && !sample.Receives {
			isRead = true
			if err := f.checkOwnWAL(ctx, supervisor.RepairRecover); err != nil {
				return err
			}
		}
		if sample.MovedSince(before) || sample.Busy {
			before = sample
			movedAt = clock.Now()
		} else if clock.Since(movedAt) >= streamTimeout {
			return fmt.Errorf("%w; %v; its log ends with: %s", err, sample, f.lastLog())
		}
	}
}

// checkOwnWAL returns a copyFault if the WAL files show that the standby cannot become consistent with them.
func (f *follower) checkOwnWAL(ctx context.Context, needs supervisor.RepairStep) error {
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil {
		return err
	}
	err = f.walDir(c.SegmentSize).CheckReaches(ctx, c)
	// A restartpoint may have removed the WAL while it was read.
	if now, errNow := f.inst.ReadControl(ctx, f.cfg.DataDir); err == nil || errNow != nil || now != c {
		return errNow
	}
	return copyFault{error: fmt.Errorf("the standby cannot become consistent: %w", err), needs: needs}
}

// findStuckReplay returns a copyFault if replay waits for WAL that it has already received, and so cannot read it.
// PostgreSQL fetches that WAL again only after a restart.
func (f *follower) findStuckReplay(ctx context.Context, r *postmaster.Run) error {
	rows, err := f.actionConn.Query(ctx, r, `select at from pg_last_wal_replay_lsn() at
		where at < pg_last_wal_receive_lsn() and (`+replayedSQL+`)`)
	if err != nil || len(rows) == 0 {
		return err
	}
	at, err := pgwal.ParseLSN(rows[0].Text(0))
	if err != nil {
		return err
	}
	return copyFault{error: fmt.Errorf("the server cannot read its WAL after %v", at), needs: supervisor.RepairRecover,
		replayed: at}
}

// segmentRemoved reports whether the primary has removed a WAL segment that this standby needs to become consistent.
func (f *follower) segmentRemoved(ctx context.Context, segment string) bool {
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil {
		return false
	}
	at, ok := pgwal.SegmentStart(segment, c.SegmentSize)
	if !ok {
		return false
	}
	has, err := archive.PrimaryHas(ctx, f.connectPrimary, at)
	return err == nil && !has
}

// distance measures a mirror's progress since the first sample.
type distance struct{ from pgwal.LSN }

func (d *distance) progress(at, end pgwal.LSN) engine.Progress {
	if d.from == 0 || at < d.from {
		d.from = at
	}
	return engine.Progress{Step: "catch-up", Done: int64(at - d.from), Total: int64(end - d.from)}
}

// awaitChanges waits until the WAL receiver streams on the primary's timeline; on an older timeline it would disconnect
// once more. A restored backup must also receive all WAL that the primary had. Progress extends the timeout.
//
// A receiver that the primary refuses is "streaming" for a moment too. It counts once it has received a message, or
// has lasted beside an idle primary.
func (f *follower) awaitChanges(ctx context.Context, r *postmaster.Run) error {
	const sql = `select coalesce(received_tli, 0) >= $1::int, coalesce(flushed_lsn, '0/0'),
		coalesce(latest_end_lsn, '0/0'),
		` + isAcceptedSQL + `
		from pg_stat_wal_receiver where status = 'streaming'`
	way := distance{}
	reached := pgwal.LSN(0)
	timeout := clock.Now().Add(streamTimeout)
	reportedAt := clock.Now()
	before := f.sampleReplay()
	for {
		rows, err := f.actionConn.Query(ctx, r, sql, strconv.FormatUint(uint64(f.end.Timeline), 10))
		if err != nil {
			return err
		}
		if len(rows) == 1 {
			at, end, err := pgwal.ParseLSNPair(rows[0].Text(1), rows[0].Text(2))
			if err != nil {
				return err
			}
			p := way.progress(at, max(at, end, f.end.At))
			if rows[0].Bool(0) && rows[0].Bool(3) && (!f.restored || at >= f.end.At) {
				f.reportProgress(p)
				return nil
			}
			if at > reached {
				reached = at
				timeout = clock.Now().Add(streamTimeout)
			}
			if clock.Since(reportedAt) >= progressInterval {
				reportedAt = clock.Now()
				f.reportProgress(p)
			}
		}
		err = postmaster.Pause(ctx)
		if err == nil && clock.Now().After(timeout) {
			// The WAL receiver starts only after local and archived WAL is exhausted.
			sample := f.sampleReplay()
			if sample.MovedSince(before) {
				before = sample
				timeout = clock.Now().Add(streamTimeout)
			} else {
				err = cmp.Or(f.findStuckReplay(ctx, r), errSlow)
			}
		}
		if err != nil {
			return fmt.Errorf("wait for changes from %s: %w; its log ends with: %s",
				f.peer.Host, err, f.lastLog())
		}
	}
}

// catchUp is the progress shown for a streaming mirror that still lags after Follow has returned. Only the current
// observation uses it.
type catchUp struct {
	run      string
	on       bool
	began    time.Time
	distance distance
	meter    engine.Meter
	text     string
}

// observeLag updates the catch-up progress. end is the primary's last reported LSN, or nil if no WAL receiver is
// streaming.
func (e *Engine) observeLag(ctx context.Context, r *postmaster.Run, at pgwal.LSN, end []byte) error {
	if end == nil {
		return nil
	}
	there, err := pgwal.ParseLSN(string(end))
	if err != nil {
		return err
	}
	e.catchUpState.text = e.catchUpState.step(ctx, e.log, r.ID, at, there)
	return nil
}

// step returns the progress text for a mirror that has received WAL up to at, or "" if it has caught up with end.
func (c *catchUp) step(ctx context.Context, log *slog.Logger, run string, at, end pgwal.LSN) string {
	if c.run != run {
		*c = catchUp{run: run}
	}
	behind := uint64(0)
	if end > at {
		behind = uint64(end - at)
	}
	switch {
	case !c.on && behind < pgwal.BehindMuch:
		return ""
	case c.on && behind < pgwal.BehindLittle:
		log.InfoContext(ctx, "mirror has caught up", slog.Duration("took", clock.Since(c.began).Round(logPrecision)),
			slog.Uint64("bytes", uint64(at-c.distance.from)))
		*c = catchUp{run: run}
		return ""
	case !c.on:
		c.on = true
		c.began = clock.Now()
	}
	return c.meter.Measure(c.distance.progress(at, max(at, end)), clock.Now()).String()
}

func (e *Engine) sampleReplay() postmaster.Replaying { return postmaster.SampleReplay(e.cfg.DataDir) }
