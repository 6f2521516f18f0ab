//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// Observe returns the instance's state without changing it.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) { return e.looks.Look(ctx, e.look) }

func (e *Engine) look(ctx context.Context) (engine.State, error) {
	if e.unpaired.Load() {
		defer e.disconnect()
	}
	state := engine.State{}
	e.mu.Lock()
	state.Step = e.step
	e.mu.Unlock()
	state.Data, state.NotPromotable = e.data()
	r, err := e.server()
	if err != nil {
		return engine.State{}, err
	}
	if r != nil {
		err = e.lookAtServer(ctx, r, &state)
		if e.watcher.Over(r, serves(r.PID, e.cfg.DataDir)) { // It exited during the check.
			r, err, state = nil, nil, engine.State{Data: state.Data, Shown: state.Shown}
		}
	}
	if err != nil {
		return engine.State{}, fmt.Errorf("check the instance: %w", err)
	}
	if r == nil {
		e.lookAtFiles(&state)
	}
	e.lookAtStorage(ctx, &state)
	if state.NotPromotable == "" {
		state.NotPromotable = e.mayLack()
	}
	if state.NotPromotable == "" && state.Step != "" {
		state.NotPromotable = "it is rejoining as a mirror: " + state.Step
	}
	state.Promotable = state.NotPromotable == "" && state.Refused == ""
	return state, nil
}

// disconnect closes all idle connections.
func (e *Engine) disconnect() {
	for _, s := range e.keptSessions() {
		s.disconnect()
	}
	e.mirror.close()
}

// lookAtFiles fills in the state of a stopped instance from its files.
func (e *Engine) lookAtFiles(state *engine.State) {
	if state.Data != engine.DataPresent {
		return
	}
	was := e.readNote()
	state.SystemID = cmp.Or(was.SystemID, e.bornID())
	state.Position = e.ended.position(was.Binlog)
}

// endedLog caches the end position of a stopped server's binlog, because finding it reads the last file.
type endedLog struct {
	stamp string
	last  position
}

func (l *endedLog) position(base string) engine.Position {
	if base == "" {
		return engine.Position{}
	}
	files, err := logFiles(base)
	if err != nil || len(files) == 0 {
		return engine.Position{}
	}
	info, err := os.Stat(files[len(files)-1])
	if err != nil {
		return engine.Position{}
	}
	stamp := fmt.Sprint(info.Name(), info.Size(), info.ModTime())
	if stamp != l.stamp {
		l.stamp = stamp
		l.last, _ = lastIn(files)
	}
	return l.last.shown()
}

const lookSQL = `select ` + closedColumn + `, ` + localColumns + `, version() as version,
	@@global.gtid_binlog_pos as position, @@global.gtid_slave_pos as applied,
	@@global.rpl_semi_sync_master_enabled as held, @@global.rpl_semi_sync_master_timeout as timeout,
	@@global.rpl_semi_sync_master_wait_point as wait_point, @@global.rpl_semi_sync_master_wait_no_slave as wait_alone`

// lookAtServer fills in the state of a running server.
func (e *Engine) lookAtServer(ctx context.Context, r *process.Run, state *engine.State) error {
	state.Running, state.Run = true, r.ID
	if p, err := process.Read(r.PID); err == nil && p.Suspended() {
		return fmt.Errorf("%w: process %d of the server is suspended", engine.ErrHung, r.PID)
	}
	found, err := e.looking.one(ctx, lookSQL+", "+filterColumns())
	switch {
	case errors.Is(err, errRefused):
		state.Refused = fmt.Sprintf("%v; allow %s to log in over the socket %s", err, e.cfg.User, e.cfg.Socket)
		warn(state, engine.Warning{
			Code: "agent_login_refused", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
			Text: "the readiness checks cannot run: " + err.Error(), Remedy: "let " + e.cfg.User + " in over " + e.cfg.Socket,
		})
		e.lookAtFiles(state)
		switch e.readNote().Role {
		case wasPrimary:
			state.Role = engine.RolePrimary
		case wasMirror:
			state.Role = engine.RoleMirror
		}
		return nil
	case errors.Is(err, errNotReady), err != nil && r.Asked.Load() && ctx.Err() == nil:
		if state.NotPromotable == "" {
			state.NotPromotable = err.Error()
		}
		e.lookAtFiles(state)
		return nil
	case err != nil:
		return err
	}
	if state.SystemID = e.readNote().SystemID; state.SystemID == "" {
		if state.SystemID, err = e.looking.systemID(ctx); err != nil {
			return err
		}
		state.SystemID = cmp.Or(state.SystemID, e.bornID())
	}
	if found["closed"] == "1" {
		err = e.lookAtMirror(ctx, r, found, state)
	} else {
		err = e.lookAtPrimary(ctx, r, found, state)
	}
	if err != nil {
		return err
	}
	if err := checkVersion(found["version"]); err != nil {
		state.NotPromotable = err.Error()
		warn(state, engine.Warning{
			Code: "version_unsupported", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
			Text: err.Error(),
		})
	}
	if e.unpaired.Load() {
		return nil
	}
	e.lookAtHealth(ctx, r, state)
	state.Warnings = slices.Concat(state.Warnings, e.readiness(ctx, r, state), e.promotePlan.DeferredWarnings(),
		e.releasePlan.DeferredWarnings(), e.notices.latest(ctx, e, r, state))
	return nil
}

// mirrorPatience bounds SHOW SLAVE STATUS, which blocks while the mirror's disk is full.
const mirrorPatience = 500 * time.Millisecond

func (e *Engine) lookAtMirror(ctx context.Context, r *process.Run, found row, state *engine.State) error {
	state.Role = engine.RoleMirror
	applied, err := parsePosition(found["position"] + "," + found["applied"])
	if err != nil {
		return err
	}
	state.Position, state.Replayed = applied.shown(), applied.shown()
	asking, cancel := context.WithTimeout(ctx, mirrorPatience)
	defer cancel()
	at, err := e.looking.pollReplica(asking, &e.confirming)
	if err != nil {
		if asking.Err() == nil {
			return err
		}
		state.NotPromotable = "SHOW SLAVE STATUS timed out; the disk of the relay log may be full"
		return nil
	}
	if !at.configured || e.unpaired.Load() {
		return nil
	}
	// Sequence numbers continue across terms. The primary's server ID identifies the term.
	term := uint64(at.master)
	state.Position.Offset = max(state.Position.Offset, at.received.shown().Offset)
	state.Position.Timeline, state.Replayed.Timeline = term, term
	// A mirror that receives but does not apply is useless, so the agent must call Follow again.
	state.Following = at.follows(found) && e.readNote().Role == wasMirror
	// A statement that was run on this mirror stops the applier too, and a promotion repairs that (forgetLocal).
	if at.diverged() && at.applyCode != codeOutOfOrder {
		state.NotPromotable = "its applier has stopped: " + at.applyTrouble
	}
	e.lookAtFilters(append(filtersIn(found), at.filters...), state)
	return e.lookAtBacklog(ctx, r, at, state)
}

func (e *Engine) lookAtPrimary(ctx context.Context, r *process.Run, found row, state *engine.State) error {
	state.Role = engine.RolePrimary
	last, err := parsePosition(found["position"])
	if err != nil {
		return err
	}
	term, _ := strconv.ParseUint(found["server_id"], 10, 32)
	state.Position = engine.Position{Timeline: term, Offset: last.shown().Offset}
	all, err := e.looking.sessions(ctx)
	if err != nil {
		return err
	}
	if e.unpaired.Load() {
		state.Commits = e.commits(r, found, semiSync{})
		return nil
	}
	e.watchLog(ctx, r, last, all)
	who := receiversOf(all, e.cfg.ReplicationUser)
	if slices.ContainsFunc(all, func(s row) bool { return strings.Contains(s["info"], requestMark) }) {
		if err := e.lendOnRequest(ctx, r); err != nil {
			return err
		}
	}
	status, err := e.looking.semiSync(ctx)
	if err != nil {
		return err
	}
	state.Commits = e.commits(r, found, status)
	if why := who.strange(status.clients); why != "" {
		state.Commits = engine.CommitsUnknown
		warn(state, engine.Warning{
			Code: "foreign_semi_sync_replica", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
			Text: why,
		})
		return nil
	}
	if len(who.own) == 0 {
		return nil
	}
	address, err := e.mirrorAddress(ctx)
	if err != nil || address == "" {
		return err
	}
	at := e.mirror.look(ctx, e, r, address)
	flushed := engine.Position{Timeline: term, Offset: at.received.shown().Offset}
	state.Mirror = engine.MirrorSeen{
		// A mirror that receives but does not acknowledge would block commits forever.
		Attached: at.receiving && at.confirming && (found["held"] != "1" || status.clients > 0), Flushed: flushed,
	}
	if e.dumpStuck(ctx, r, at, status, all) {
		state.Mirror.Attached = false
		warn(state, engine.Warning{
			Code: "mirror_not_confirming", Severity: engine.SeverityWarning, NotReady: true, BlocksSwitchover: true,
			Text: "commits wait for a mirror that is connected but receives nothing, as after RESET MASTER",
		})
	}
	if state.Commits == engine.CommitsHeld && slices.ContainsFunc(all, row.lacksRoom) {
		// The position includes transactions that the server cannot write. The mirror has every acknowledged
		// commit, so it must not appear to lag.
		state.Position.Offset = min(state.Position.Offset, flushed.Offset)
	}
	if at.trouble != "" {
		warn(state, engine.Warning{
			Code: "mirror_position_unknown", Severity: engine.SeverityWarning, NotReady: true, BlocksSwitchover: true,
			Text: "the mirror's position could not be read: " + at.trouble,
		})
	}
	return nil
}

func warn(state *engine.State, w engine.Warning) { state.Warnings = append(state.Warnings, w) }

// commits returns whether the primary's commits wait for the mirror.
func (e *Engine) commits(r *process.Run, found row, status semiSync) engine.Commits {
	e.mu.Lock()
	proved := e.proof
	e.mu.Unlock()
	switch {
	case found["held"] != "1":
		return engine.CommitsAlone
	case found["timeout"] != forever, found["wait_point"] != "AFTER_SYNC", found["wait_alone"] != "1":
		return engine.CommitsUnknown
	case proved.run != r.ID, proved.alone != status.alone:
		return engine.CommitsUnknown
	}
	return engine.CommitsHeld
}
