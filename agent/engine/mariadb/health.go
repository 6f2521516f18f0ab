//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A successful query proves little, because it is served from memory over an established connection. Two probes
// therefore run in the background: a test commit on a primary, and a new connection on any server. State.Stalled
// is how long either has been pending.
//
// A commit that waits for the mirror is already synced, so it is not a stall. A commit that waits for disk space
// is one: while the binlog's disk is full, the server blocks commits but still answers queries.

const (
	// testCommitInterval is how long the binlog may be idle before the engine makes a test commit.
	testCommitInterval = time.Second
	// testConnectInterval is the time between two test connections.
	testConnectInterval = 3 * time.Second
	// refusedConnectInterval applies instead while the login is refused, because the server logs every attempt.
	refusedConnectInterval = 10 * time.Second
)

// health is the state of the probes for one run of the server.
type health struct {
	mu             sync.Mutex
	run            string
	checked        time.Time
	end            uint64 // last observed end of the binlog
	branchEnd      lineage.Point
	moved          time.Time     // when branchEnd last changed
	locked         time.Time     // when a lock began to block the commit; zero if none does
	unserved       time.Duration // how long new connections have been failing
	rejectsAll     bool
	refusal        error // why the server has refused the agent's last test login
	large          largeCommit
	write, connect engine.Trial

	acceptor       process.Acceptor
	connectChecked time.Time
	lockHolders    string // see describeLockHolders
	holdersRead    time.Time
	readsHolders   bool

	// These are not guarded by mu.
	own    ownChecks
	growth binlogGrowth
}

// warnAboutTrial reports a trial that hangs or has failed.
func warnAboutTrial(t *engine.Trial, state *engine.State, slow, failed *warning.Kind, what string) {
	if t.Stall() > 0 {
		warn(state, slow.With(fmt.Sprintf("%s has been pending for more than %v", what, engine.StallThreshold), ""))
	} else if t.Failed != "" {
		warn(state, failed.With(what+" failed: "+t.Failed, ""))
	}
}

// healthMark keeps the commit from waiting for a lock: a backup may hold one for hours on a healthy server.
const healthMark = "/* witness: does the disk take commits */ " +
	"set statement lock_wait_timeout = 0, innodb_lock_wait_timeout = 0 for "

// lockWarningDelay is how long a lock must have blocked commits to be worth a warning.
const lockWarningDelay = 3 * time.Second

const lockRemedy = "wait for the backup, or terminate its session"

// readLockHoldersLocked searches for a lock's holders in the background, and returns the last result. Only one search
// runs at a time, because its session may wait for a hung disk.
func (e *Engine) readLockHoldersLocked(ctx context.Context, r *process.Run) string {
	h := &e.health
	if since := clock.Since(h.holdersRead); since >= lockWarningDelay && !h.readsHolders {
		h.holdersRead = clock.Now()
		if since >= 2*lockWarningDelay {
			h.lockHolders = "" // They held an earlier lock.
		}
		h.readsHolders = e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
			holders := e.describeLockHolders(ctx, e.healthConn, r) // Its commits wait for no lock.
			h.mu.Lock()
			defer h.mu.Unlock()
			h.lockHolders = holders
			h.readsHolders = false
		})
	}
	return cmp.Or(h.lockHolders, "a lock of another session")
}

// tryCommit makes a test commit, and records whether a lock blocks it.
func (e *Engine) tryCommit(ctx context.Context) error {
	h := &e.health
	h.growth.testCommits.Add(1)
	err := e.healthConn.TouchRow(ctx, sqlconn.RowHealth, healthMark)
	h.growth.testCommits.Add(1)
	h.mu.Lock()
	defer h.mu.Unlock()
	if sqlconn.HasCode(err, sqlconn.CodeLockTimeout) {
		h.locked = cmp.Or(h.locked, clock.Now())
		return nil
	}
	h.locked = time.Time{}
	if sqlconn.HasCode(err, sqlconn.CodeNoTable, sqlconn.CodeNoDatabase) {
		return nil // It has not been in a pair yet, or ownWarnings reports the table.
	}
	return err
}

// beginRunLocked forgets the probes of an earlier run.
func (h *health) beginRunLocked(r *process.Run, at time.Time) {
	if h.run != r.ID {
		h.run = r.ID
		h.moved = at
		h.checked = at
		h.write = engine.Trial{}
		h.connect = engine.Trial{}
		h.locked = time.Time{}
		h.unserved = 0
		h.rejectsAll = false
		h.refusal = nil
		h.large = largeCommit{}
	}
}

// observeHealth starts the probes that are due and reports stalls and failures.
func (e *Engine) observeHealth(ctx context.Context, r *process.Run, state *engine.State) {
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	at := clock.Now()
	h.beginRunLocked(r, at)
	passed := at.Sub(h.checked)
	h.checked = at
	if state.Position.Offset != h.end {
		h.end = state.Position.Offset
		h.large.bytes = 0
		h.large.deadline = time.Time{}
	}
	// Commits in another GTID domain or with another server ID do not count, because they advance no mark.
	if end := state.History.End(); end != h.branchEnd {
		// Any synced commit proves that the disk works.
		h.branchEnd = end
		h.moved = at
		h.write.Waited = 0
	}
	// Without a mirror the commit would only wait, and this host may be about to lose its write lease.
	due := state.Role == engine.RolePrimary && at.Sub(h.write.Ended) >= testCommitInterval &&
		(at.Sub(h.moved) >= testCommitInterval || h.write.Failed != "" || !h.locked.IsZero()) &&
		(state.Commits == engine.CommitsAlone || state.Mirror.Attached)
	h.write.Wait(passed, due, func() bool { return e.startTrial(ctx, r, &h.write, e.tryCommit) })
	e.advanceConnectTrialLocked(ctx, r, at)
	if h.write.Stall() > 0 {
		switch full, waits := e.commitWaitCause(ctx); {
		case !full && (waits || e.writesLargeCommitLocked(ctx, r, at)):
			h.write.Waited = 0
		case full:
			warn(state, warning.BinlogDiskFull.With(
				"the disk of the binary log is full, so commits are blocked",
				"free some space, and wait up to a minute; do not kill sessions or shut the server down meanwhile"))
		}
	}
	h.unserved += min(passed, time.Second)
	if !h.rejectsAll {
		h.unserved = 0
	}
	state.Stalled = max(h.write.Stall(), h.connect.Stall(), h.unserved.Truncate(engine.StallThreshold))
	if state.Role == engine.RolePrimary {
		warnAboutTrial(&h.write, state, warning.CommitSlow, warning.TestCommitFailed, "the agent's test commit")
		if !h.locked.IsZero() && at.Sub(h.locked) >= lockWarningDelay {
			warn(state, warning.CommitsLocked.With(errLocked.Error(), lockRemedy))
			warn(state, warning.LockWait.With("the agent's test commit waits for "+e.readLockHoldersLocked(ctx, r), lockRemedy))
		}
	}
	warnAboutTrial(&h.connect, state, warning.ConnectionSlow, warning.ConnectionFailed, "a new connection to the server")
	if h.refusal != nil {
		warn(state, e.newRefusalWarning("the agent could not manage this server after its next restart", h.refusal))
	} else {
		state.Warnings = append(state.Warnings, e.ownWarnings(ctx, r, state)...)
	}
}

// advanceConnectTrialLocked starts a test connection if one is due. Time in which the server was only short of CPUs
// does not count as a stall.
func (e *Engine) advanceConnectTrialLocked(ctx context.Context, r *process.Run, at time.Time) {
	h := &e.health
	h.connect.Wait(at.Sub(h.connectChecked), at.Sub(h.connect.Ended) >= h.connectIntervalLocked(), func() bool {
		h.acceptor.Begin(r.PID)
		return e.startTrial(ctx, r, &h.connect, e.tryConnect)
	})
	h.connectChecked = at
	if stall := h.connect.Stall(); stall > 0 && h.acceptor.Excuses(r.PID, stall) {
		h.connect.Waited = 0
	}
}

// isConnectStalled keeps the test connections going while no health check ends.
func (e *Engine) isConnectStalled(ctx context.Context, r *process.Run) bool {
	h := &e.health
	if !h.mu.TryLock() {
		return false // The health check has got as far as the probes, and will report a stall itself.
	}
	defer h.mu.Unlock()
	h.beginRunLocked(r, clock.Now())
	e.advanceConnectTrialLocked(ctx, r, clock.Now())
	return h.connect.Stall() > 0
}

func (h *health) connectIntervalLocked() time.Duration {
	switch {
	case h.refusal != nil:
		return refusedConnectInterval
	case h.connect.Failed != "":
		return testCommitInterval
	}
	return testConnectInterval
}

// newRefusalWarning reports an error that wraps sqlconn.ErrRefused.
func (e *Engine) newRefusalWarning(effect string, err error) engine.Warning {
	remedy := "close connections, or raise max_connections"
	lockedOut := sqlconn.IsLoginError(err)
	if lockedOut {
		remedy = "let " + e.cfg.User + " log in over " + e.cfg.Socket + ": by unix_socket, or with password_file"
	}
	return warning.AgentLoginRefused.If(lockedOut).With(effect+": "+err.Error(), remedy)
}

// commitWaitCause reports whether commits are waiting for disk space or for the mirror.
func (e *Engine) commitWaitCause(ctx context.Context) (full, mirror bool) {
	all, err := e.pollConn.ProcessList(ctx)
	for _, found := range all {
		full = full || found.WaitsForSpace()
		mirror = mirror || found.WaitsForMirror() // The others queue behind that one.
	}
	return full, mirror && err == nil
}

// startTrial runs one probe in the background. It has no timeout, because its duration is the measurement.
func (e *Engine) startTrial(
	ctx context.Context, r *process.Run, t *engine.Trial, what func(context.Context,
	) error) bool {
	return e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		err := what(ctx)
		h := &e.health
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.run != r.ID {
			return // The server has restarted, and t now belongs to the new run.
		}
		failed := ""
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, sqlconn.ErrRefused) {
			failed = err.Error()
		}
		t.End(clock.Now(), failed)
	})
}

// tryConnect opens a new connection and records whether the server rejects the agent, or all clients.
func (e *Engine) tryConnect(ctx context.Context) error {
	err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		_, err := s.Query(ctx, "do 1")
		return err
	})
	rejectsAll := false
	if err != nil && !errors.Is(err, sqlconn.ErrRefused) && ctx.Err() == nil {
		// Only the socket may be gone, or only this account at fault. Without a password the server still answers.
		password, _ := e.inst.ReplicationPassword()
		s, errTCP := e.inst.LogIn(ctx, conf.LocalAddress(e.cfg), password)
		if errTCP == nil {
			s.Close()
		}
		_, answered := errors.AsType[*mysql.MySQLError](errTCP)
		// A failed local connection proves nothing about clients, unless nothing is listening.
		rejectsAll = !errors.Is(errTCP, sqlconn.ErrRefused) && !sqlconn.IsLoginError(errTCP) &&
			(answered || errors.Is(errTCP, mysql.ErrInvalidConn) || errors.Is(errTCP, syscall.ECONNREFUSED))
	}
	e.health.mu.Lock()
	defer e.health.mu.Unlock()
	e.health.rejectsAll = rejectsAll
	if err == nil || sqlconn.IsLoginError(err) { // A server without a free connection has not checked the login.
		e.health.refusal = err
	}
	return err
}
