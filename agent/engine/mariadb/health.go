//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// A successful query proves little, because it is served from memory over an established connection. Two probes
// therefore run in the background: a test commit on a primary, and a new connection on any server. State.Stalled
// is how long either has been pending.
//
// A commit that waits for the mirror is already synced, so it is not a stall. A commit that waits for disk space
// is one: while the binlog's disk is full, the server blocks commits but still answers queries.

const (
	// writeEvery is how long the binlog may be idle before the engine makes a test commit.
	writeEvery = time.Second
	// knockEvery is the time between two test connections.
	knockEvery = 3 * time.Second
)

// health is the state of the probes for one run of the server.
type health struct {
	mu           sync.Mutex
	run          string
	looked       time.Time
	end          uint64 // last observed end of the binlog
	moved        time.Time
	locked       time.Time     // since when a lock blocks the commit; zero if none does
	unserved     time.Duration // for how long no new client has been served
	servesNobody bool
	large        largeCommit
	write, knock engine.Trial
}

// warnOf reports a trial that hangs or has failed.
func warnOf(t *engine.Trial, state *engine.State, code, what string) {
	if t.Stall() > 0 {
		warn(state, engine.Warning{
			Code: code + "_slow", Severity: engine.SeverityWarning,
			Text: fmt.Sprintf("%s has been pending for more than %v", what, engine.StallShown),
		})
	} else if t.Failed != "" {
		warn(state, engine.Warning{
			Code: code + "_failed", Severity: engine.SeverityWarning, NotReady: true, Text: what + " failed: " + t.Failed,
		})
	}
}

// healthMark keeps the commit from waiting for a lock: a backup may hold one for hours on a healthy server.
const healthMark = "/* witness: does the disk take commits */ " +
	"set statement lock_wait_timeout = 0, innodb_lock_wait_timeout = 0 for "

// lockShown is how long a lock must have blocked commits to be worth a warning.
const lockShown = 3 * time.Second

// tryCommit commits a row of the agent's own, and records whether a lock is in the way.
func (e *Engine) tryCommit(ctx context.Context) error {
	err := e.writing.touch(ctx, rowHealth, healthMark)
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if hasCode(err, codeLockTimeout) {
		h.locked = cmp.Or(h.locked, now())
		return nil
	}
	h.locked = time.Time{}
	if hasCode(err, codeNoTable, codeNoDatabase) {
		return nil // It has not been in a pair yet.
	}
	return err
}

// lookAtHealth starts the probes that are due and reports stalls and failures.
func (e *Engine) lookAtHealth(ctx context.Context, r *process.Run, state *engine.State) {
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	at := now()
	if h.run != r.ID {
		h.run, h.end, h.moved, h.looked = r.ID, state.Position.Offset, at, at
		h.write, h.knock = engine.Trial{}, engine.Trial{}
		h.locked, h.unserved, h.servesNobody, h.large = time.Time{}, 0, false, largeCommit{}
	}
	passed := at.Sub(h.looked)
	h.looked = at
	if state.Position.Offset != h.end {
		h.end, h.moved = state.Position.Offset, at
		h.large.bytes, h.large.deadline = 0, time.Time{}
	}
	// Without a mirror the commit would only wait, and this host may be about to lose its write lease.
	due := state.Role == engine.RolePrimary && at.Sub(h.write.Ended) >= writeEvery &&
		(at.Sub(h.moved) >= writeEvery || h.write.Failed != "" || !h.locked.IsZero()) &&
		(state.Commits == engine.CommitsAlone || state.Mirror.Attached)
	h.write.Wait(passed, due, func() bool { return e.try(ctx, r, &h.write, e.tryCommit) })
	due = at.Sub(h.knock.Ended) >= knockEvery || h.knock.Failed != "" && at.Sub(h.knock.Ended) >= writeEvery
	h.knock.Wait(passed, due, func() bool { return e.try(ctx, r, &h.knock, e.greet) })
	if h.write.Stall() > 0 {
		switch full, waits := e.whyWaits(ctx); {
		case !full && (waits || e.writesLargeCommitLocked(ctx, r, at)):
			h.write.Waited = 0
		case full:
			warn(state, engine.Warning{
				Code: "binlog_disk_full", Severity: engine.SeverityCritical,
				Text: "the disk of the binary log is full, so commits are blocked", Remedy: "free some space",
			})
		}
	}
	if h.unserved += min(passed, time.Second); !h.servesNobody {
		h.unserved = 0
	}
	state.Stalled = max(h.write.Stall(), h.knock.Stall(), h.unserved.Truncate(engine.StallShown))
	if state.Role == engine.RolePrimary {
		warnOf(&h.write, state, "commit", "the agent's test commit")
		if !h.locked.IsZero() && at.Sub(h.locked) >= lockShown {
			warn(state, engine.Warning{
				Code: "commits_locked", Severity: engine.SeverityWarning, Text: errLocked.Error(),
				Remedy: "wait for the backup, or terminate its session",
			})
		}
	}
	warnOf(&h.knock, state, "connection", "a new connection to the server")
}

// whyWaits reports whether commits are waiting for disk space or for the mirror.
func (e *Engine) whyWaits(ctx context.Context) (full, mirror bool) {
	all, err := e.looking.sessions(ctx)
	for _, found := range all {
		full = full || found.lacksRoom()
		mirror = mirror || found.waits() // The others queue behind that one.
	}
	return full, mirror && err == nil
}

// try runs one probe in the background. It has no timeout, because its duration is the measurement.
func (e *Engine) try(ctx context.Context, r *process.Run, t *engine.Trial, what func(context.Context) error) bool {
	return e.background(ctx, r, func(ctx context.Context) {
		err := what(ctx)
		h := &e.health
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.run != r.ID {
			return // The server has restarted, and t now belongs to the new run.
		}
		failed := ""
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, errRefused) {
			failed = err.Error()
		}
		t.End(now(), failed)
	})
}

// greet opens a new connection and records whether the server rejects all clients.
func (e *Engine) greet(ctx context.Context) error {
	err := e.withSession(ctx, func(ctx context.Context, s *session) error { return s.do(ctx, "do 1") })
	nobody := false
	if err != nil && !errors.Is(err, errRefused) && ctx.Err() == nil {
		// Only the socket may be gone, or only this account at fault. Without a password the server still answers.
		password, _ := e.ownPassword()
		s, errTCP := e.logIn(ctx, e.cfg.ownAddress(), password)
		if errTCP == nil {
			s.close()
		}
		_, answered := errors.AsType[*mysql.MySQLError](errTCP)
		// Not reaching a server from its own host proves nothing about its clients, unless nothing listens.
		nobody = !errors.Is(errTCP, errRefused) && !refusesLogin(errTCP) &&
			(answered || errors.Is(errTCP, mysql.ErrInvalidConn) || errors.Is(errTCP, syscall.ECONNREFUSED))
	}
	e.health.mu.Lock()
	defer e.health.mu.Unlock()
	e.health.servesNobody = nobody
	return err
}

// ownAddress returns the TCP address at which this host reaches its own server.
func (c Config) ownAddress() string {
	if host, _, _ := net.SplitHostPort(c.Listen); engine.AnyHost(host) { // Validate has split it before.
		return c.Advertise
	}
	return c.Listen
}
