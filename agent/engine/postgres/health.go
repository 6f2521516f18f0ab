//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A successful query proves little, because it is answered from memory over an old connection. Two probes therefore run
// in the background, and State.Stalled reports how long one has been pending. On an idle primary, probeCommit commits
// locally, which needs the disk. On any server, probeConnect opens a connection, which needs the postmaster.
//
// A third probe, probeLogin, checks that new sessions can start. Existing connections survive changes to pg_hba.conf,
// passwords and roles, and the loss of shared memory. A login also counts as a connect probe.
//
// Probes never block Observe, and a probe is not repeated while it is pending.

const (
	// writeProbeInterval is how long the WAL may be idle before the engine commits.
	writeProbeInterval = time.Second
	// connectProbeInterval is the time between connect probes. Each costs the server a process, and a log line with
	// log_connections.
	connectProbeInterval = 3 * time.Second
	// loginProbeInterval is the time between login probes, each of which costs the server about 10 ms. A
	// configuration change triggers one immediately.
	loginProbeInterval = 10 * time.Second
	// loginRetryDelay replaces loginProbeInterval while logins fail.
	loginRetryDelay = 2 * time.Second
	// probeStallTimeout is how long a probe may be pending before the pair is not ready.
	probeStallTimeout = 2 * time.Second
)

// health holds the probe results for one run of the server.
type health struct {
	mu sync.Mutex
	probeState
	preAuthDelay time.Duration // pre_auth_delay, which does not count as a hang

	// These are not guarded by mu.
	rewind      rewindProbe
	progress    progressState
	checkLocked bool                                // the last refusal of a health check was a lock wait
	answered    struct{ run, notPromotable string } // as of the last health check that had a session
}

func (h *health) expireLogin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loginDue = true
}

func (h *health) setPreAuthDelay(delay time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.preAuthDelay = delay
}

type probeState struct {
	run            string
	checkedAt      time.Time
	flushed        pgwal.LSN // last seen flush LSN
	flushedAt      time.Time // when it last advanced
	write, connect engine.Trial
	login          engine.Trial
	loginDue       bool          // a login probe is due immediately
	loginErr       error         // of the last login
	loggedInAt     time.Time     // when a login last succeeded
	rulesLoaded    string        // when the server last loaded a pg_hba.conf that admits the local replication login
	replicationErr error         // of that login, if it is refused
	unusable       time.Duration // how long new sessions have been failing

	acceptor         process.Acceptor
	connectCheckedAt time.Time

	writeLocked, loginLocked bool // the last such probe has waited for a lock
	lock                     *lockWait
}

// checkHealth returns the probe results and starts the probes that are due. Calls must not overlap. flushed is a
// primary's flush LSN, or 0 on a standby. alone means that a probe commit would write WAL that no other host receives.
func (e *Engine) checkHealth(
	ctx context.Context, r *postmaster.Run, flushed pgwal.LSN, alone bool,
) (time.Duration, []engine.Warning) {
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	at := clock.Now()
	if h.run != r.ID {
		// Probe at once to reserve a connection; none may be free later.
		h.probeState = probeState{run: r.ID, flushed: flushed, checkedAt: at, loggedInAt: at}
	}
	passed := at.Sub(h.checkedAt)
	h.checkedAt = at
	if flushed != h.flushed {
		// Any flushed WAL proves that the disk works.
		h.flushed = flushed
		h.flushedAt = at
		h.write.Waited = 0
		h.write.Failed = ""
	}
	primary := flushed != 0
	isIdle := at.Sub(h.flushedAt) >= writeProbeInterval
	h.writeLocked = h.writeLocked && primary && !alone // Otherwise no test commit would clear it.
	h.write.Wait(passed, primary && !alone && (isIdle || h.writeLocked) && at.Sub(h.write.Ended) >= writeProbeInterval,
		func() bool { return e.startProbe(ctx, r, &h.write, e.probeCommit) })
	connectStall := e.advanceConnectProbeLocked(ctx, r, at)
	pause := loginProbeInterval
	if h.loginErr != nil || h.loginLocked {
		pause = loginRetryDelay
	}
	h.login.Wait(passed, h.loginDue || at.Sub(h.login.Ended) >= pause,
		func() bool { h.loginDue = !e.startProbe(ctx, r, &h.login, e.probeLogin); return !h.loginDue })
	if errors.Is(h.loginErr, engine.ErrHung) {
		h.unusable += min(passed, engine.StallThreshold) // Time in which the agent was stalled does not count.
	} else {
		h.unusable = 0
	}
	stalled := max(h.write.Stall(), connectStall)
	if h.unusable >= engine.StallThreshold {
		stalled = max(stalled, h.unusable)
	}
	return stalled, h.warningsLocked(primary, engine.ScaleTimeout(ctx, probeStallTimeout))
}

// advanceConnectProbeLocked starts a connect probe if one is due, and returns how long the postmaster has left it
// unanswered. Time in which the server was only short of CPUs does not count.
func (e *Engine) advanceConnectProbeLocked(ctx context.Context, r *postmaster.Run, at time.Time) time.Duration {
	h := &e.health
	due := min(at.Sub(h.connect.Ended), at.Sub(h.loggedInAt)) >= connectProbeInterval
	h.connect.Wait(at.Sub(h.connectCheckedAt), due, func() bool {
		h.acceptor.Begin(r.PID)
		return e.startProbe(ctx, r, &h.connect, e.probeConnect)
	})
	h.connectCheckedAt = at
	if stall := h.connect.Stall(); stall > 0 && h.acceptor.Excuses(r.PID, stall) {
		h.connect.Waited = 0
	}
	return h.connect.Stall() - h.preAuthDelay
}

// isConnectStalled keeps the connect probe going while no health check ends.
func (e *Engine) isConnectStalled(ctx context.Context, r *postmaster.Run) bool {
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.run != r.ID {
		h.probeState = probeState{run: r.ID, checkedAt: clock.Now()}
	}
	return e.advanceConnectProbeLocked(ctx, r, clock.Now()) > 0
}

// observeHealth adds stalls and warnings to the state of a server that has answered.
func (e *Engine) observeHealth(ctx context.Context, r *postmaster.Run, state *engine.State) {
	flushed := pgwal.LSN(0)
	if state.Role == engine.RolePrimary {
		flushed = pgwal.LSN(state.Position.Offset)
	}
	// While commits wait for an absent mirror, this host may be about to lose its lease. A write now would diverge from
	// the next primary's WAL and force a needless rewind.
	alone := state.Commits == engine.CommitsHeld && !state.Mirror.Attached
	stalled, found := e.checkHealth(ctx, r, flushed, alone)
	state.Stalled = stalled
	if stalled >= engine.ScaleTimeout(ctx, probeStallTimeout) {
		found = append(found, e.hungDiskWarnings()...)
	}
	blocked := state.Refused != "" && e.health.checkLocked
	state.Warnings = slices.Concat(state.Warnings, e.lockWarnings(ctx, r, blocked), found, e.applied.warnings(r.ID),
		e.cachedWarnings(ctx, r, state))
	if blocked {
		return
	}
	if state.Refused == "" {
		state.Warnings = append(state.Warnings, e.readinessWarnings(ctx, r, state)...)
	} else if !slices.ContainsFunc(found, func(w engine.Warning) bool { return w.Code == warning.LoginRefused.Code }) {
		primary := state.Role == engine.RolePrimary
		state.Warnings = append(state.Warnings, warning.LoginRefused.If(!primary).With(state.Refused, ""))
	}
}

func (h *health) warningsLocked(primary bool, stallTimeout time.Duration) []engine.Warning {
	var found []engine.Warning
	add := func(kind *warning.Kind, remedy, format string, args ...any) {
		found = append(found, kind.If(!primary).With(fmt.Sprintf(format, args...), remedy))
	}
	const seeLog = "see the server log"
	if d := h.write.Stall(); d > 0 {
		kind := warning.CommitBrieflyStalled
		if d >= stallTimeout {
			kind = warning.CommitStalled
		}
		add(kind, "check the disk", "no commit has reached the WAL disk for %v", d.Round(time.Second))
	} else if h.write.Failed != "" {
		add(warning.CommitFailed, seeLog, "the agent's test commit failed: %s", h.write.Failed)
	}
	switch connect, login := h.connect.Stall(), h.login.Stall(); {
	case h.preAuthDelay > 0:
		add(warning.ConnectDelayed, "set it to 0 and reload the server", "pre_auth_delay delays every new connection by %v",
			h.preAuthDelay)
	case connect >= stallTimeout/2:
		add(warning.ConnectStalled, seeLog, "the server has not answered new connections for %v", connect.Round(time.Second))
	case h.connect.Failed != "" && h.connect.Ended.After(h.loggedInAt):
		add(warning.ConnectFailed, seeLog, "a new connection failed: %s", h.connect.Failed)
	case sqlconn.LockedOut(h.loginErr):
		found = append(found, warning.LockedOut.With(h.loginErr.Error(), ""))
	case errors.Is(h.loginErr, sqlconn.ErrRefused):
		found = append(found, warning.LoginRefused.If(!primary).With(h.loginErr.Error(), ""))
	case h.loginErr != nil:
		found = append(found, warning.LoginFailed.If(!primary).With(h.loginErr.Error(), ""))
	case login >= stallTimeout:
		add(warning.LoginStalled, "look for locks on system catalogs",
			"a new session has not started for %v", login.Round(time.Second))
	case h.replicationErr != nil:
		found = append(found, warning.LocalReplicationRefused.With(h.replicationErr.Error(), ""))
	}
	return found
}

// startProbe runs a probe in the background until the server exits. It has no timeout, because its duration is the
// measurement.
func (e *Engine) startProbe(
	ctx context.Context, r *postmaster.Run, t *engine.Trial, what func(context.Context, *postmaster.Run) error,
) bool {
	return e.checkStarter(r.Gone)(ctx, func(ctx context.Context) {
		err := what(ctx, r)
		h := &e.health
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.run != r.ID {
			return // The result belongs to an earlier run.
		}
		if errors.Is(err, context.Canceled) {
			err = nil
		}
		switch locked := errors.Is(err, sqlconn.ErrLocked); {
		case t == &h.write:
			h.writeLocked = locked
		case t == &h.login && locked:
			h.loginErr = nil
			h.loginLocked = true
		case t == &h.login:
			h.loginErr = err
			h.loginLocked = false
			if err == nil {
				h.loggedInAt = clock.Now()
			}
		}
		failed := ""
		if err != nil && !errors.Is(err, sqlconn.ErrRefused) && !r.Asked.Load() {
			failed = err.Error()
		}
		t.End(clock.Now(), failed)
	})
}

// loginTimeout bounds a login. A slow login is not a refusal, and probeConnect detects a hung server.
const loginTimeout = 10 * time.Second

// probeLogin starts a new session and ends it. Unlike the agent's other sessions it loads the libraries that clients'
// sessions load, because a missing one rejects every client.
func (e *Engine) probeLogin(ctx context.Context, r *postmaster.Run) error {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, loginTimeout))
	defer cancel()
	settings := sqlconn.LocalSessionSettings(instance.MajorOf(e.inst.Major()))
	delete(settings, "session_preload_libraries")
	delete(settings, "local_preload_libraries")
	conn, asClient := e.inst.DialLocalWith(ctx, r, sqlconn.AgentName, settings)
	if asClient == nil {
		defer sqlconn.CloseConn(ctx, conn)
		e.probeLocalReplication(ctx, r, conn)
		return nil
	}
	conn, err := e.inst.DialLocal(ctx, r, sqlconn.AgentName, nil)
	switch {
	case errors.Is(err, sqlconn.ErrRefused):
		return fmt.Errorf("%w%s", err, e.refusingLine(ctx, r, err))
	case errors.Is(err, sqlconn.ErrNotReady), r.Asked.Load():
		return nil // Observe reports a server that starts or stops.
	case err != nil:
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	return preloadFailure(ctx, conn, asClient)
}

// preloadFailure explains a login that failed only with preloaded libraries. It returns nil if these are set for the
// agent's role alone, or if none are configured and the failure was therefore transient.
func preloadFailure(ctx context.Context, conn *pgconn.PgConn, failure error) error {
	rows, err := sqlconn.Query(ctx, conn, `select name, setting from pg_show_all_file_settings()
		where lower(name) in ('session_preload_libraries', 'local_preload_libraries') and setting <> '' limit 1`)
	if err != nil || len(rows) == 0 {
		return err
	}
	cause := failure.Error()
	if unusable, ok := errors.AsType[sqlconn.UnusableError](failure); ok {
		cause = unusable.Cause.Message
	} else if reported, ok := errors.AsType[*pgconn.PgError](failure); ok {
		cause = reported.Message
	}
	// Not wrapped: neither a restart nor a failover repairs a setting.
	return fmt.Errorf("new sessions fail with %s = '%s': %s", rows[0].Text(0), rows[0].Text(1), cause)
}

// refusingLine names the pg_hba.conf line that matches the agent's login, if an open connection can query it.
func (e *Engine) refusingLine(ctx context.Context, r *postmaster.Run, refused error) string {
	if !sqlconn.ByRules(refused) || !e.warningConn.IsOpen(r) {
		return ""
	}
	rows, err := e.warningConn.Query(ctx, r, `select line_number, auth_method, current_setting('hba_file')
		from pg_hba_file_rules where type = 'local' and database && array['all', $1] and user_name && array['all', $2]
		order by line_number limit 1`, e.cfg.Database, e.cfg.Superuser)
	if err != nil || len(rows) == 0 {
		return ""
	}
	return fmt.Sprintf(" (line %s of %s asks for %s)", rows[0].Text(0), rows[0].Text(2), rows[0].Text(1))
}

// probeConnect sends an SSLRequest and disconnects after the response. PostgreSQL responds before it checks
// max_connections, and treats the disconnect as normal.
func (e *Engine) probeConnect(ctx context.Context, r *postmaster.Run) error {
	file, isOwn, err := r.OwnPidFile(e.cfg.DataDir)
	if !isOwn || file.SocketDir == "" {
		return err
	}
	socket := filepath.Join(file.SocketDir, ".s.PGSQL."+strconv.Itoa(int(file.Port)))
	conn, err := dialUnix(ctx, socket)
	if err != nil {
		return fmt.Errorf("connect to the server: %w", err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	sslRequest := []byte{0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f}
	if _, err := conn.Write(sslRequest); err != nil {
		return fmt.Errorf("send an SSLRequest to the server: %w", err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("send an SSLRequest to the server: %w", err)
	}
	return nil
}

// dialUnix connects to a Unix socket without a timeout. It retries while the listen backlog is full, because that is
// the stall that probeConnect measures.
func dialUnix(ctx context.Context, name string) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", name)
		if !errors.Is(err, unix.EAGAIN) {
			return conn, err
		}
		if err := postmaster.Pause(ctx); err != nil {
			return nil, err
		}
	}
}
