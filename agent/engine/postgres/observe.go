//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/copycheck"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// observeSQL reads everything that State needs in one query. A primary's timeline comes from its current WAL file name,
// because pg_control records a promotion only at the next checkpoint.
const observeSQL = `
select r.recovering,
	case when r.recovering
		then greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), '0/0')
		else pg_current_wal_flush_lsn() end,
	case when r.recovering
		then (select received_tli from pg_stat_wal_receiver)
		else ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int end,
	(select m.flush_lsn <= sent_lsn from pg_stat_get_wal_senders() s where s.pid = m.pid),
	current_setting('synchronous_standby_names'),
	` + isAcceptedSQL + `,
	m.attached,
	m.flush_lsn,
	case when r.recovering then coalesce(pg_last_wal_replay_lsn(), '0/0') end,
	m.stranger,
	current_setting('primary_slot_name'),
	(select latest_end_lsn from pg_stat_wal_receiver where status = 'streaming'),
	case when r.recovering then pg_last_wal_receive_lsn() is null end,
	case when r.recovering then pg_get_wal_replay_pause_state() <> 'not paused' end,
	(select replay_lsn from pg_stat_get_wal_senders() s where s.pid = m.pid),
	extract(epoch from current_setting('pre_auth_delay')::interval)::int,
	split_part(current_setting('server_version'), ' ', 1),
	current_setting('recovery_min_apply_delay') <> '0',
	(select (extract(epoch from flush_lag) * 1e6)::bigint from pg_stat_get_wal_senders() s where s.pid = m.pid),
	pg_snapshot_xmax(pg_current_snapshot()),
	(select written_lsn > flushed_lsn or exists (select from pg_stat_get_activity(w.pid) where wait_event_type = 'IO')
		from pg_stat_wal_receiver w where status = 'streaming'),
	r.waiting,
	` + walSQL + `,
	` + replicasSQL + `
from (select pg_is_in_recovery() as recovering, ` + waitingSQL + ` as waiting offset 0) r
left join lateral (
	select count(*) = 1 and bool_and(own and state <> 'stopping') as attached,
		max(flush_lsn) filter (where own) as flush_lsn,
		max(pid) filter (where own) as pid,
		count(*) filter (where not own) > 0 as stranger
	from (` + sendersSQL + `) s
) m on true`

// Observe returns the instance's state without changing it.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	return e.polls.Look(ctx, e.observeInstance)
}

func (e *Engine) observeInstance(ctx context.Context) (engine.State, error) {
	state := engine.State{}
	began := clock.Now()
	e.mu.Lock()
	state.Step = e.step
	e.mu.Unlock()
	state.Data, state.NotPromotable = e.inst.Data()

	r, err := e.currentRun()
	if err != nil {
		return engine.State{}, err
	}
	e.highWater.expireAcceptance(r)
	if !e.unpaired.Load() {
		e.first.Do(func() { e.finishHandOver(ctx, r) })
	}
	if r != nil {
		if e.unpaired.Load() {
			err = e.observeUnpaired(ctx, r, &state)
		} else {
			err = e.observePaired(ctx, r, &state)
		}
		if e.hasExited(r) { // The server exited during the check.
			r = nil
			state.Running = false
			state.Run = ""
			state.Role = engine.RoleNone
			state.Warnings = nil
			state.History = nil
		}
	}
	if r == nil {
		if upgrade := e.inst.CheckNoUpgrade(); upgrade != nil {
			state.NotPromotable = upgrade.Error()
		}
		err = e.observeFiles(ctx, &state)
	}
	if err != nil {
		return engine.State{}, fmt.Errorf("check the instance: %w", err)
	}
	if !e.unpaired.Load() {
		e.observeCanceledWaits(ctx, r, began, &state)
	}
	if state.NotPromotable == "" && state.Step != "" {
		state.NotPromotable = "it is rejoining as a mirror: " + state.Step
	}
	if state.Step == "" && state.Following {
		state.Step = e.catchUpState.text
	}
	if files := e.archiving.Load(); state.Step == "" && files > 0 {
		state.Step = fmt.Sprintf("archive the former primary's remaining WAL (files left: %d)", files)
	}
	state.Warnings = append(state.Warnings, e.checker.TakeoverWarnings(r)...)
	state.Promotable = state.NotPromotable == ""
	return state, nil
}

func (e *Engine) observePaired(ctx context.Context, r *postmaster.Run, state *engine.State) error {
	before := *state
	err := e.observeServer(ctx, r, state)
	if errors.Is(err, sqlconn.ErrLocked) { // A later query of the check has waited.
		*state = before
		state.Running = true
		state.Run = r.ID
		err = e.observeRefused(ctx, err, state)
	} else if err == nil && state.Refused == "" {
		e.health.answered.run = r.ID
		e.health.answered.notPromotable = state.NotPromotable
	}
	if err == nil && state.Role != engine.RoleNone {
		e.observeHealth(ctx, r, state)
	}
	return err
}

// observeFiles fills in the state from the files. The position is a lower bound until the WAL has been scanned.
func (e *Engine) observeFiles(ctx context.Context, state *engine.State) error {
	if state.Data != engine.DataPresent && state.Data != engine.DataIncomplete {
		return nil
	}
	if _, err := os.Stat(e.inst.Path("global/pg_control")); err != nil {
		return nil //nolint:nilerr // A rewind under way has moved the directory aside.
	}
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil || c.Damaged {
		if damage := copycheck.FindFileDamage(e.inst); damage != nil {
			state.NotPromotable = fmt.Sprintf("%v, so the server cannot start; %s", damage, recloneRemedy)
			return nil // The agent calls Follow only for an instance that it can observe.
		}
	}
	if err != nil {
		return err
	}
	state.SystemID = c.SystemID
	state.Position = c.Least().Position()
	if state.NotPromotable == "" && c.Backup {
		state.NotPromotable = "a base backup was restored and not yet replayed to its end"
	}
	if state.NotPromotable == "" && c.Damaged && !state.Running { // A running server may be writing the file.
		state.NotPromotable = "the installed PostgreSQL cannot read pg_control, so the server cannot start; check bin_dir"
	}
	end := e.observeWALFiles(ctx, c, state)
	if state.NotPromotable == "" && end.Exact {
		state.NotPromotable = e.behindHighWater(end)
	}
	e.reportHistory(end, state)
	return nil
}

// observeServer fills in the state by querying the server.
func (e *Engine) observeServer(ctx context.Context, r *postmaster.Run, state *engine.State) error {
	state.Running = true
	state.Run = r.ID
	if p, err := process.Read(r.PID); err == nil && p.Suspended() {
		return fmt.Errorf("%w: process %d of the server is suspended", engine.ErrHung, r.PID)
	}
	e.mu.Lock()
	receiver := e.receiver
	proof := e.proof
	e.mu.Unlock()
	rows, err := e.observeConn.Query(ctx, r, observeSQL, receiver)
	// A server that is being stopped first rejects connections, then closes its sockets before it exits.
	if errors.Is(err, sqlconn.ErrNotReady) || (err != nil && r.Asked.Load() && ctx.Err() == nil) {
		if state.NotPromotable == "" && e.archiving.Load() == 0 {
			state.NotPromotable = err.Error()
		}
		return e.observeFiles(ctx, state)
	}
	if damage := e.confirmDamage(ctx, r, err); damage != nil {
		state.NotPromotable, state.Warnings = err.Error(), []engine.Warning{damageWarning(damage)}
		return e.observeFiles(ctx, state) // Without a role, the agent calls Follow.
	}
	if errors.Is(err, sqlconn.ErrRefused) {
		return e.observeRefused(ctx, err, state)
	}
	if err != nil {
		return err
	}
	row := rows[0]
	at, err := pgwal.ParseLSN(row.Text(1))
	if err != nil {
		return err
	}
	wal := e.newWALSample(r, row[22:])
	e.health.progress.segmentSize.Store(wal.Dir.SegmentSize)
	state.SystemID, state.ServerVersion = wal.SystemID, row.Text(16)
	e.health.setPreAuthDelay(time.Duration(pgconf.WholeNumber(row.Text(15))) * time.Second)
	wal.Timeline, err = e.timelineOf(ctx, r, row[2], at)
	if err != nil {
		return err
	}
	wal.Flushed = at
	wal.Writing = row[2] != nil
	timeline := cmp.Or(wal.Timeline, wal.Checkpointed) // Good enough to display.
	state.Position = pgwal.Point{Timeline: timeline, At: at}.Position()
	state.Role = engine.RolePrimary
	if row.Bool(0) {
		state.Role = engine.RoleMirror
	}
	e.observeReplicas(ctx, r, row[25:], state)
	if state.Role == engine.RoleMirror {
		return e.observeStandby(ctx, r, row, wal, state)
	}
	if proof.receiver != receiver {
		proof = holdProof{} // The proof is for a former mirror.
	}
	state.Commits = proof.commits(r, row.Text(4), row.Bool(9))
	return e.observePrimary(ctx, r, row, wal, state)
}

// recentWait keeps the last flush_lag for two seconds. PostgreSQL clears it whenever the mirror has caught up, even
// between two commits, so the reported field would come and go.
type recentWait struct {
	wait time.Duration
	at   time.Time
}

func (w *recentWait) addSample(wait time.Duration) time.Duration {
	if wait > 0 || clock.Since(w.at) > 2*time.Second {
		*w = recentWait{wait: max(0, wait), at: clock.Now()}
	}
	return w.wait
}

// observePrimary fills in a primary's history and its view of the mirror.
func (e *Engine) observePrimary(
	ctx context.Context, r *postmaster.Run, row sqlconn.Row, wal pgwal.EndSample, state *engine.State,
) error {
	e.reportHistory(e.walEnd.ObserveServer(ctx, wal), state)
	e.highWater.primary = r
	state.Mirror.Attached = row.Bool(6)
	state.Mirror.Waiting = parseWaitingSessions(row.Text(21))
	state.Mirror.CommitWait = e.commitWait.addSample(time.Duration(pgconf.WholeNumber(row.Text(18))) * time.Microsecond)
	// Transaction IDs are current and need no catalog, unlike the statistics, which also count reads.
	if ended, err := strconv.ParseUint(row.Text(19), 10, 64); err == nil {
		state.CommitRate = e.commitRate.Add(uint64(wal.Timeline), ended, clock.Now())
	}
	if row[7] == nil {
		e.applied = applyTracker{} // A mirror that reconnects gets a fresh timeout.
	} else {
		flushed, replayed, err := pgwal.ParseLSNPair(row.Text(7), cmp.Or(row.Text(14), "0/0"))
		if err != nil {
			return err
		}
		if row.Bool(3) { // A diverged mirror reports the end of its own WAL, which this server has not sent.
			state.Mirror.Confirmed = e.walEnd.Confirmed(ctx, wal, flushed, replayed).Lineage(wal.SystemID, false).End()
		}
		if flushed, err = e.acknowledgedLSN(ctx, r, wal.Flushed, flushed, replayed); err != nil {
			return err
		}
		state.Mirror.Flushed = pgwal.Point{Timeline: wal.Timeline, At: flushed}.Position()
		state.Mirror.Backlog = uint64(wal.Flushed - min(wal.Flushed, flushed))
	}
	return nil
}

// observeStandby fills in the state of a standby.
func (e *Engine) observeStandby(
	ctx context.Context, r *postmaster.Run, row sqlconn.Row, wal pgwal.EndSample, state *engine.State,
) error {
	state.Following, state.Flushing = row.Bool(5), row.Bool(20)
	end := pgwal.Point{Timeline: uint32(state.Position.Timeline), At: wal.Flushed}
	replayed, err := pgwal.ParseLSN(row.Text(8))
	if err != nil {
		return err
	}
	state.Replayed = pgwal.Point{Timeline: end.Timeline, At: replayed}.Position()
	wal.Replayed = replayed
	if row.Bool(12) {
		wal.Flushed = 0
	}
	sample := standbySample{End: e.walEnd.ObserveServer(ctx, wal), replayed: replayed}
	if state.Following {
		sample.slot = row.Text(10)
		sample.primary, _ = pgwal.ParseLSN(row.Text(11)) // It is null until the first message.
	}
	if err := e.observeLag(ctx, r, end.At, row[11]); err != nil {
		return err
	}
	replay := replaySample{replayed: replayed, received: end.At, fresh: row.Bool(12), paused: row.Bool(13)}
	if r.Managed && row.Bool(17) {
		// A delayed replica's backlog is intended.
		replay.received = replayed
		replay.fresh = false
	}
	if err := e.observeReplay(ctx, r, replay, state); err != nil {
		return err
	}
	if why := e.observeHighWater(ctx, sample); state.NotPromotable == "" {
		state.NotPromotable = why
	}
	e.reportHistory(sample.End, state)
	if !e.unpaired.Load() {
		e.observeCopyCheck(ctx, r, !row.Bool(12) || e.replay.idle != 0, state)
	}
	return nil
}

// observeRefused fills in what the files show about a server that rejects the agent's login.
func (e *Engine) observeRefused(ctx context.Context, refused error, state *engine.State) error {
	state.Refused = refused.Error()
	e.health.checkLocked = errors.Is(refused, sqlconn.ErrLocked)
	switch last := e.health.answered; {
	case !e.health.checkLocked:
		state.NotPromotable = cmp.Or(state.NotPromotable, state.Refused)
	case last.run == state.Run: // A promotion ends a standby's lock, but no other obstacle.
		state.NotPromotable = cmp.Or(state.NotPromotable, last.notPromotable)
	}
	if err := e.observeFiles(ctx, state); err != nil {
		return err
	}
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	state.Role = engine.RoleMirror
	if c.LastPrimary() {
		state.Role = engine.RolePrimary
	}
	return nil
}

// knownTimeline caches the timeline of a standby without a WAL receiver. It is valid while the LSN is unchanged.
type knownTimeline struct {
	run string
	pgwal.Point
}

// timelineOf returns the server's timeline, or 0 if it is unknown. A standby without a WAL receiver exposes it only
// through IDENTIFY_SYSTEM.
func (e *Engine) timelineOf(ctx context.Context, r *postmaster.Run, shown []byte, at pgwal.LSN) (uint32, error) {
	if shown != nil {
		n, err := strconv.ParseUint(string(shown), 10, 32)
		if err != nil {
			return 0, fmt.Errorf("timeline %q: %w", shown, err)
		}
		return uint32(n), nil
	}
	e.mu.Lock()
	known := e.timeline
	e.mu.Unlock()
	if known.run == r.ID && known.At == at {
		return known.Timeline, nil
	}
	id, err := e.inst.IdentifySelf(ctx, r)
	if err != nil {
		e.log.DebugContext(ctx, "could not get the timeline from the server", slog.Any("error", err))
		return 0, nil // Follow reports the error.
	}
	e.mu.Lock()
	e.timeline = knownTimeline{run: r.ID, Point: pgwal.Point{Timeline: id.End.Timeline, At: at}}
	e.mu.Unlock()
	return id.End.Timeline, nil
}
