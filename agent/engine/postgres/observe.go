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
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// lookSQL sees all that State needs at once. A primary's timeline is in the name of the file that it writes
// to: pg_control learns of a promotion only at the next checkpoint.
const lookSQL = `
select r.recovering,
	case when r.recovering
		then greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), '0/0')
		else pg_current_wal_flush_lsn() end,
	case when r.recovering
		then (select received_tli from pg_stat_wal_receiver)
		else ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int end,
	(select system_identifier from pg_control_system()),
	current_setting('synchronous_standby_names'),
	(select status from pg_stat_wal_receiver) = 'streaming',
	m.attached,
	m.flush_lsn,
	case when r.recovering then coalesce(pg_last_wal_replay_lsn(), '0/0') end,
	m.stranger,
	current_setting('primary_slot_name'),
	(select latest_end_lsn from pg_stat_wal_receiver where status = 'streaming'),
	case when r.recovering then pg_last_wal_receive_lsn() is null end,
	case when r.recovering then pg_get_wal_replay_pause_state() <> 'not paused' end,
	(select replay_lsn from pg_stat_get_wal_senders() s where s.pid = m.pid),
	extract(epoch from current_setting('pre_auth_delay')::interval)::int
from (select pg_is_in_recovery() as recovering offset 0) r
left join lateral (
	select count(*) = 1 and bool_and(own and state <> 'stopping') as attached,
		max(flush_lsn) filter (where own) as flush_lsn,
		max(pid) filter (where own) as pid,
		count(*) filter (where not own) > 0 as stranger
	from (` + sendersSQL + `) s
) m on true`

// Observe looks at the instance without changing it.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) { return e.looks.Look(ctx, e.look) }

func (e *Engine) look(ctx context.Context) (engine.State, error) {
	state := engine.State{}
	e.mu.Lock()
	state.Step = e.step
	e.mu.Unlock()
	state.Data, state.NotPromotable = e.data()

	r, err := e.server()
	if err != nil {
		return engine.State{}, err
	}
	if !e.unpaired.Load() {
		e.first.Do(func() { e.finishHandOver(ctx, r) })
	}
	if r != nil {
		if e.unpaired.Load() {
			err = e.lookUnpaired(ctx, r, &state)
		} else {
			err = e.lookPaired(ctx, r, &state)
		}
		if e.ended(r) { // It ended while it was looked at.
			r, state.Running, state.Run, state.Role = nil, false, "", engine.RoleNone
			state.Warnings = nil
		}
	}
	if r == nil {
		if upgrade := e.checkNoUpgrade(); upgrade != nil {
			state.NotPromotable = upgrade.Error()
		}
		err = e.lookAtFiles(ctx, &state)
	}
	if err != nil {
		return engine.State{}, fmt.Errorf("check the instance: %w", err)
	}
	if state.NotPromotable == "" && state.Step != "" {
		state.NotPromotable = "it is being made a mirror: " + state.Step
	}
	if state.Step == "" && state.Following {
		state.Step = e.catching.text
	}
	if files := e.archiving.Load(); state.Step == "" && files > 0 {
		state.Step = fmt.Sprintf("archive what the former primary has left: files to go: %d", files)
	}
	state.Promotable = state.NotPromotable == ""
	return state, nil
}

func (e *Engine) lookPaired(ctx context.Context, r *run, state *engine.State) error {
	err := e.lookAtServer(ctx, r, state)
	if err == nil && state.Role != engine.RoleNone {
		e.lookAtHealth(ctx, r, state)
	}
	return err
}

// lookAtFiles fills in what a stopped instance's files tell. The position is a lower bound then: what lies
// in the log beyond the last checkpoint is known when the server has replayed it.
func (e *Engine) lookAtFiles(ctx context.Context, state *engine.State) error {
	if state.Data != engine.DataPresent && state.Data != engine.DataIncomplete {
		return nil
	}
	if _, err := os.Stat(e.path("global/pg_control")); err != nil {
		return nil //nolint:nilerr // A rewind under way has moved the directory aside.
	}
	c, err := e.readControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	state.SystemID = c.systemID
	state.Position = c.least().position()
	if state.NotPromotable == "" && c.backup {
		state.NotPromotable = "a base backup was restored and not yet replayed to its end"
	}
	if state.NotPromotable == "" {
		state.NotPromotable = e.stoppedBehind(c)
	}
	return nil
}

// lookAtServer fills in what the server tells.
func (e *Engine) lookAtServer(ctx context.Context, r *run, state *engine.State) error {
	state.Running, state.Run = true, r.ID
	if p, err := process.Read(r.PID); err == nil && p.Suspended() {
		return fmt.Errorf("%w: process %d of the server is suspended", engine.ErrHung, r.PID)
	}
	e.mu.Lock()
	receiver, proof := e.receiver, e.proof
	e.mu.Unlock()
	rows, err := e.looking.query(ctx, r, lookSQL, receiver)
	// A server that the agent has asked to end says so for a while, and then closes its sockets before it is gone.
	if errors.Is(err, errNotReady) || err != nil && r.Asked.Load() && ctx.Err() == nil {
		if state.NotPromotable == "" && e.archiving.Load() == 0 {
			state.NotPromotable = err.Error()
		}
		return e.lookAtFiles(ctx, state)
	}
	if errors.Is(err, errRefused) {
		return e.lookRefused(ctx, err, state)
	}
	if err != nil {
		return err
	}
	row := rows[0]
	at, err := parseLSN(row.text(1))
	if err != nil {
		return err
	}
	state.SystemID = row.text(3)
	e.health.setGreetingDelay(time.Duration(wholeNumber(row.text(15))) * time.Second)
	timeline, err := e.timelineOf(ctx, r, row[2], at)
	if err != nil {
		return err
	}
	state.Position = point{timeline: timeline, at: at}.position()
	if row.true(0) {
		return e.lookAtCopy(ctx, r, row, point{timeline: timeline, at: at}, state)
	}
	state.Role = engine.RolePrimary
	if proof.receiver != receiver {
		proof = holdProof{} // it is about a former mirror, and what follows is not
	}
	state.Commits = proof.commits(r, row.text(4), row.true(9))
	state.Mirror.Attached = row.true(6)
	if row[7] == nil {
		e.applied = applied{} // A mirror that comes back is given time anew.
	} else {
		flushed, replayed, err := twoPlaces(row.text(7), cmp.Or(row.text(14), "0/0"))
		if err != nil {
			return err
		}
		if flushed, err = e.acknowledged(ctx, r, at, flushed, replayed); err != nil {
			return err
		}
		state.Mirror.Flushed = point{timeline: timeline, at: flushed}.position()
	}
	return nil
}

// lookAtCopy fills in what a server tells that replays a log, of which it has all up to end.
func (e *Engine) lookAtCopy(ctx context.Context, r *run, row values, end point, state *engine.State) error {
	state.Role = engine.RoleMirror
	state.Following = row.true(5)
	replayed, err := parseLSN(row.text(8))
	if err != nil {
		return err
	}
	state.Replayed = point{timeline: end.timeline, at: replayed}.position()
	look := copyLook{systemID: state.SystemID, own: end, replayed: replayed}
	if state.Following {
		look.slot = row.text(10)
	}
	if err := e.lookBehind(ctx, r, end.at, row[11]); err != nil {
		return err
	}
	replay := replayLook{replayed: replayed, received: end.at, fresh: row.true(12), paused: row.true(13)}
	if err := e.lookAtReplay(ctx, r, replay, state); err != nil {
		return err
	}
	if why := e.lookAtReached(ctx, r, look); state.NotPromotable == "" {
		state.NotPromotable = why
	}
	return nil
}

// lookRefused fills in what can be known of a server that lives and does not let the agent in.
func (e *Engine) lookRefused(ctx context.Context, refused error, state *engine.State) error {
	state.Refused = refused.Error()
	if state.NotPromotable == "" {
		state.NotPromotable = state.Refused
	}
	if err := e.lookAtFiles(ctx, state); err != nil {
		return err
	}
	c, err := e.readControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	state.Role = engine.RoleMirror
	if c.lastPrimary() {
		state.Role = engine.RolePrimary
	}
	return nil
}

// knownTimeline is the timeline of a copy without a receiver, as asked for last. It cannot change while the
// position stays.
type knownTimeline struct {
	run string
	point
}

// timelineOf is the timeline of what the server has. A copy without a receiver shows it only in the answer
// to a replication command.
func (e *Engine) timelineOf(ctx context.Context, r *run, shown []byte, at lsn) (uint32, error) {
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
	if known.run == r.ID && known.at == at {
		return known.timeline, nil
	}
	id, err := e.identifySelf(ctx, r)
	if err != nil {
		// Follow will say what is wrong. Until then what pg_control knew last is near enough to show.
		e.log.DebugContext(ctx, "could not get the timeline from the server", slog.Any("error", err))
		c, err := e.readControl(ctx, e.cfg.DataDir)
		return c.least().timeline, err
	}
	e.mu.Lock()
	e.timeline = knownTimeline{run: r.ID, point: point{timeline: id.end.timeline, at: at}}
	e.mu.Unlock()
	return id.end.timeline, nil
}
