//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Observe returns the instance's state without changing its role or data.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	return e.polls.Look(ctx, e.observeOnce)
}

func (e *Engine) observeOnce(ctx context.Context) (engine.State, error) {
	if e.unpaired.Load() {
		defer e.disconnect()
		_ = e.recordDeparture() // The next poll retries, and so does a rejoin.
	}
	state := engine.State{}
	state.MaxReplicas = maxReplicas
	state.ReplicaLimit = replicaLimit
	e.mu.Lock()
	state.Step = e.step
	e.mu.Unlock()
	state.Data, state.NotPromotable = e.inst.DataState()
	r, err := e.findServer()
	if err != nil {
		return engine.State{}, err
	}
	e.spaceWaits.recordRun(r, e.inst.ReadMeta())
	defer e.saveSpaceWaits(ctx)
	if r != nil {
		err = e.observeServer(ctx, r, &state)
		if e.watcher.Over(r, instance.IsServer(r.PID, e.cfg.DataDir)) { // It exited during the check.
			r = nil
			err = nil
			state = engine.State{Data: state.Data, Shown: state.Shown}
		}
	}
	if err != nil {
		return engine.State{}, fmt.Errorf("check the instance: %w", err)
	}
	if r == nil {
		e.observeFiles(ctx, &state)
	}
	if r != nil && state.Role != engine.RolePrimary && !e.unpaired.Load() {
		e.observeWriters(ctx, r, &state)
	} else {
		e.notices.writers.uncheckedSince = time.Time{}
	}
	e.observeStamps(ctx, &state)
	e.lastPosition = state.Position
	e.observeLossAccepted(r, &state)
	e.observeRepair(ctx, r, &state)
	e.observeStorage(ctx, &state)
	if state.NotPromotable == "" && state.Role != engine.RolePrimary {
		state.NotPromotable = e.dataLossRisk()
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
		s.Disconnect()
	}
	e.mirror.close()
}

// observeFiles fills in the state of a stopped instance from its files.
func (e *Engine) observeFiles(ctx context.Context, state *engine.State) {
	if state.Data != engine.DataPresent {
		return
	}
	was := e.inst.ReadMeta()
	state.SystemID = cmp.Or(was.SystemID, e.inst.InitialSystemID())
	state.Position = e.lastPosition
	if state.Running || e.promoting.Load() || was.Begin != "" {
		return // The logs are changing, or belong to the data that a clone has replaced.
	}
	if !was.Serial && hasPurgedUnproved(was) {
		state.NotPromotable = errPurgedUnproved.Error() + e.acceptLossAdvice()
	}
	logs := e.logs.read(ctx, e, was, nil)
	if logs.history != nil {
		state.Position = logs.history.End().ToEngine()
	}
	if !e.rebootedUnsynced(was) { // Otherwise the logs may be ahead of the tables or behind them.
		state.History = logs.history.Lineage(logs.exact)
	}
}

const observeSQL = `select ` + sqlconn.ReadOnlyColumn + `, ` + sqlconn.ErrantColumns + `, version() as version,
	@@global.gtid_binlog_pos as position, @@global.gtid_slave_pos as applied, @@global.log_error as log_error,
	@@global.bind_address as bound, @@global.log_bin_basename as binlog,
	@@global.rpl_semi_sync_master_enabled as held, @@global.rpl_semi_sync_master_timeout as timeout,
	@@global.rpl_semi_sync_master_wait_point as wait_point, @@global.rpl_semi_sync_master_wait_no_slave as wait_alone`

// observeServer fills in the state of a running server.
func (e *Engine) observeServer(ctx context.Context, r *process.Run, state *engine.State) error {
	state.Running = true
	state.Run = r.ID
	if p, err := process.Read(r.PID); err == nil && p.Suspended() {
		return fmt.Errorf("%w: process %d of the server is suspended", engine.ErrHung, r.PID)
	}
	id := e.serverID.Load()
	proved := e.currentProof()
	found, err := e.pollConn.QueryRow(ctx, observeSQL+", "+sqlconn.FilterColumns())
	switch {
	case errors.Is(err, sqlconn.ErrRefused):
		state.Refused = fmt.Sprintf("%v; allow %s to log in over the socket %s", err, e.cfg.User, e.cfg.Socket)
		warn(state, e.newRefusalWarning("the readiness checks cannot run", err))
		e.observeWithoutSession(ctx, state)
		return nil
	case errors.Is(err, sqlconn.ErrNotReady), err != nil && r.Asked.Load() && ctx.Err() == nil:
		if state.NotPromotable == "" {
			state.NotPromotable = err.Error()
		}
		e.observeFiles(ctx, state)
		return nil
	case err != nil:
		return err
	}
	e.restoreServerID(ctx, r, id, found, state)
	e.addresses.Store(conf.BoundAddresses(found["bound"]))
	e.inst.SetLogError(found["log_error"])
	state.SystemID = e.inst.ReadMeta().SystemID
	if state.SystemID == "" {
		state.SystemID, err = e.pollConn.SystemIDWithoutWaiting(ctx)
		if sqlconn.HasCode(err, sqlconn.CodeLockTimeout) {
			state.Refused = "the agent's health check waits for " + e.describeLockHolders(ctx, e.pollConn, r)
			warn(state, warning.LockWait.If(true).With(state.Refused, lockRemedy))
			e.observeWithoutSession(ctx, state)
			return nil
		}
		if err != nil {
			return err
		}
		state.SystemID = cmp.Or(state.SystemID, e.inst.InitialSystemID())
	}
	if found["closed"] == "1" {
		err = e.observeMirror(ctx, r, found, state)
	} else {
		err = e.observePrimary(ctx, r, proved, found, state)
	}
	if err != nil {
		return err
	}
	e.observeVersion(found["version"], state)
	if e.unpaired.Load() {
		return nil
	}
	e.observeHealth(ctx, r, state)
	e.syncDefinitions(ctx, r, state)
	state.Warnings = slices.Concat(state.Warnings, e.readinessWarnings(ctx, r, state), e.promotePlan.DeferredWarnings(),
		e.releasePlan.DeferredWarnings(), e.notices.latestWarnings(ctx, e, r, state))
	return nil
}

// observeWithoutSession fills in what the files show about a running server.
func (e *Engine) observeWithoutSession(ctx context.Context, state *engine.State) {
	e.observeFiles(ctx, state)
	switch e.inst.ReadMeta().Role {
	case instance.WasPrimary:
		state.Role = engine.RolePrimary
	case instance.WasMirror:
		state.Role = engine.RoleMirror
	}
}

// replicaStatusTimeout bounds SHOW SLAVE STATUS, which blocks while the mirror's disk is full. A saturated server
// gets as long as the health check, or its mirror would seem to have stopped replicating.
const replicaStatusTimeout = 500 * time.Millisecond

func (e *Engine) observeMirror(ctx context.Context, r *process.Run, found sqlconn.Row, state *engine.State) error {
	state.Role = engine.RoleMirror
	applied, err := binlog.ParsePosition(found["position"] + "," + found["applied"])
	if err != nil {
		return err
	}
	state.Position, state.Replayed = applied.ToEngine(), applied.ToEngine()
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(engine.ScaleTimeout(ctx, replicaStatusTimeout), func() {
		if !process.IsSaturated(r.PID) {
			cancel()
		}
	}).Stop()
	at, err := e.pollConn.PollReplica(asking, &e.lastAcknowledging)
	if err != nil {
		if asking.Err() == nil {
			return err
		}
		state.NotPromotable = "SHOW SLAVE STATUS timed out; the disk of the relay log may be full"
		return nil
	}
	if err := e.observeStandbyHistory(ctx, found, at, state); err != nil {
		return err
	}
	if !at.Configured || e.unpaired.Load() {
		return nil
	}
	e.observeRelayLog(ctx, r, &at, state)
	// Sequence numbers continue across terms. The primary's server ID identifies the term.
	term := uint64(at.PrimaryID)
	state.Position.Offset = max(state.Position.Offset, at.Received.ToEngine().Offset)
	state.Position.Timeline = term
	state.Replayed.Timeline = term
	// A mirror that receives but does not apply is useless, so the agent must call Follow again.
	was := e.inst.ReadMeta()
	state.Following = at.IsReplicating(found) && at.HasRole(e.wantedRole()) && was.Role == instance.WasMirror &&
		e.hasDurability(was) && !was.PowerLost && !e.wantsReconnect.Load()
	state.Async = at.Replica && !at.Acknowledging
	if at.Replica && sqlconn.HasErrantTransactions(found) {
		state.Position.Timeline = 0 // The offset counts local transactions, so it must not confirm a site lease.
	}
	if at.IsStuck() && !e.stoppedByErrant(at, found) {
		state.NotPromotable = "its applier has stopped: " + at.ApplyError
	}
	e.observeFilters(append(sqlconn.FiltersIn(found), at.Filters...), state)
	return e.observeBacklog(ctx, r, at, state)
}

func (e *Engine) observePrimary(
	ctx context.Context, r *process.Run, proved proof, found sqlconn.Row, state *engine.State,
) error {
	state.Role = engine.RolePrimary
	last, err := binlog.ParsePosition(found["position"])
	if err != nil {
		return err
	}
	term, _ := strconv.ParseUint(found["server_id"], 10, 32)
	state.Position = engine.Position{Timeline: term, Offset: last.ToEngine().Offset}
	all, err := e.pollConn.ProcessList(ctx)
	if err != nil {
		return err
	}
	if e.unpaired.Load() {
		state.Commits = e.commitMode(r, found, sqlconn.SemiSyncStatus{})
		return nil
	}
	state.CommitRate = e.commitRate.Add(term, state.Position.Offset, clock.Now()) // Positions count transactions.
	e.detectBinlogReset(ctx, r, uint32(term), last, all)
	e.observeAdmission(ctx, r, state)
	if slices.ContainsFunc(all, func(s sqlconn.Row) bool { return strings.Contains(s["info"], backup.RequestMark) }) {
		if err := e.serveBackupRequests(ctx, r); err != nil {
			return err
		}
	}
	waits := spaceWaitPoll{waiting: hasSpaceWait(all)}
	// Read the end before the count of kills. Otherwise it could include the events of a kill that was not counted.
	if waits.waiting {
		waits.end = binlog.InUseEnd(e.inst.ResolveLog(found["binlog"]))
	}
	status, err := e.pollConn.SemiSyncStatus(ctx)
	if err != nil {
		return err
	}
	state.Commits = e.commitMode(r, found, status)
	waits.kills = status.Kills
	waits.waiting = waits.waiting || e.hasMissedSpaceWait(ctx, found["binlog"], status.Kills)
	e.spaceWaits.recordPoll(r.ID, waits)
	if err := e.observeKilledWaits(ctx, r, status, all, state); err != nil {
		return err
	}
	if err := e.observeBackups(ctx, r, status, all, state); err != nil {
		return err
	}
	if err := e.observeReceivers(ctx, r, status, all, state); err != nil {
		return err
	}
	state.Mirror.Waiting, state.Mirror.CanceledWaits = listWaitingSessions(all), e.killed.count.Load() > 0
	if e.trackCatchUp(proved, state) && slices.ContainsFunc(all, sqlconn.Row.WaitsForSpace) {
		// The position includes transactions that the server cannot write. The mirror has every acknowledged
		// commit, so it must not appear to lag.
		state.Position.Offset = min(state.Position.Offset, state.Mirror.Flushed.Offset)
	}
	state.Mirror.CommitWait = status.MeanWaitSince(e.lastSemiSync)
	e.lastSemiSync = status
	return e.observePrimaryHistory(ctx, r, found, all, state)
}

// observeReceivers fills in the mirror's state, and reports any other replica that could acknowledge commits.
func (e *Engine) observeReceivers(
	ctx context.Context, r *process.Run, status sqlconn.SemiSyncStatus, all []sqlconn.Row, state *engine.State,
) (err error) {
	e.closeReplacedDumps(ctx, r, all)
	who := sqlconn.BinlogReadersIn(all, e.accounts())
	why := who.DescribeForeign(status.Clients)
	if who.Former > 0 && status.Clients > uint64(len(who.Own)) {
		// This is normal for a moment after an exchange. If it lasts, observeAdmission reports why.
		if state.Commits == engine.CommitsHeld {
			state.Commits = engine.CommitsUnknown
		}
		return nil
	}
	if why != "" { // The mirror may have connected between the two queries.
		if why, err = e.pollConn.FindForeign(ctx, e.accounts()); err != nil {
			return err
		}
	}
	if why != "" {
		if state.Commits == engine.CommitsHeld { // Released commits stay so, or the agent would release them in a loop.
			state.Commits = engine.CommitsUnknown
		}
		warn(state, warning.ForeignSemiSyncReplica.With(why, ""))
		return nil
	}
	if len(who.Own) == 0 {
		return nil
	}
	address, err := e.mirrorAddress(ctx)
	if err != nil || address == "" {
		return err
	}
	at := e.mirror.pollStatus(ctx, e, r, address)
	flushed := engine.Position{Timeline: state.Position.Timeline, Offset: at.Received.ToEngine().Offset}
	state.Mirror = engine.MirrorStatus{
		// A mirror that receives but does not acknowledge would block commits forever.
		Attached: at.Receiving && at.Acknowledging && !at.Replica &&
			(state.Commits == engine.CommitsAlone || status.Clients > 0),
		Flushed: flushed,
	}
	if e.dumpStuck(ctx, r, at, status, all) {
		state.Mirror.Attached = false
		warn(state, warning.MirrorNotConfirming.With(
			"commits wait for a mirror that is connected but receives nothing, as after RESET MASTER", ""))
	}
	e.observeMirrorProgress(at, all, state)
	if at.LastError != "" {
		warn(state, warning.MirrorPositionUnknown.With(
			"the mirror's position could not be read: "+at.LastError, ""))
	}
	return nil
}

func warn(state *engine.State, w engine.Warning) { state.Warnings = append(state.Warnings, w) }

// commitMode returns whether the primary's commits wait for the mirror.
func (e *Engine) commitMode(r *process.Run, found sqlconn.Row, status sqlconn.SemiSyncStatus) engine.Commits {
	proved := e.currentProof()
	switch {
	case found["held"] != "1":
		return engine.CommitsAlone
	case found["timeout"] != conf.MaxSemiSyncTimeout, found["wait_point"] != "AFTER_SYNC", found["wait_alone"] != "1":
		return engine.CommitsUnknown
	case proved.run != r.ID, proved.alone != status.Async, proved.mirror != e.accounts():
		return engine.CommitsUnknown
	}
	return engine.CommitsHeld
}
