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
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// An answer to a query proves little: it comes from memory, over a connection that was made in better times. So two
// things are tried in the background, and State.Stalled says for how long one of them has not ended:
//
//   - on a primary whose log does not grow by itself, a commit of the engine's own, on the local disk, which needs
//     the disk to answer (probeCommit);
//   - on any server, the greeting of a new client, which needs the postmaster to answer (knock).
//
// A third try, a login, finds out whether new sessions can start: kept connections go on when pg_hba.conf, a password
// or a role is changed, or when the server has lost its shared memory. It also counts as a greeting.
//
// What is tried never holds up a look, and nothing is tried again before the last try has ended.

const (
	// writeProbeInterval is how long the log may stand still before the engine writes something itself.
	writeProbeInterval = time.Second
	// connectProbeInterval is the pause between two greetings: each costs the server a process, and, with
	// log_connections on, a line in its log.
	connectProbeInterval = 3 * time.Second
	// loginProbeInterval is the pause between two logins, each of which costs the server about 10 ms. A change of the
	// configuration is followed by one at once.
	loginProbeInterval = 10 * time.Second
	// loginRetryDelay is that pause while logins fail.
	loginRetryDelay = 2 * time.Second
	// stallNotReady is from when on a try that has not ended makes the pair not ready.
	stallNotReady = 2 * time.Second
)

// health is what was tried, in one run of the server.
type health struct {
	mu sync.Mutex
	tries
	greetingDelay time.Duration // pre_auth_delay: a server that waits as it was told to does not hang
}

func (h *health) expireLogin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loginDue = true
}

func (h *health) setGreetingDelay(delay time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.greetingDelay = delay
}

type tries struct {
	run          string
	looked       time.Time
	flushed      pgwal.LSN // end of the log on disk, as seen last
	flushedAt    time.Time // when it was seen to move
	write, knock engine.Trial
	login        engine.Trial
	loginDue     bool          // at once
	loginErr     error         // of the last login
	admitted     time.Time     // when a login last succeeded
	unusable     time.Duration // for how long no session could start
}

// checkHealth tells what the tries have found, and goes on with them. It is called from one look at a time; flushed is
// where a primary's log ends on disk, 0 for a copy; alone says that a commit of the engine's own would be the end of
// a log that nobody else has.
func (e *Engine) checkHealth(
	ctx context.Context, r *postmaster.Run, flushed pgwal.LSN, alone bool,
) (time.Duration, []engine.Warning) {
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	at := clock.Now()
	if h.run != r.ID {
		// The first commit is tried at once, for its connection: later there may be none to be had.
		h.tries = tries{run: r.ID, flushed: flushed, looked: at, admitted: at}
	}
	passed := at.Sub(h.looked)
	h.looked = at
	if flushed != h.flushed {
		// The disk has taken something, whoever wrote it.
		h.flushed, h.flushedAt, h.write.Waited, h.write.Failed = flushed, at, 0, ""
	}
	primary := flushed != 0
	h.write.Wait(passed, primary && !alone && at.Sub(h.flushedAt) >= writeProbeInterval &&
		at.Sub(h.write.Ended) >= writeProbeInterval,
		func() bool { return e.startProbe(ctx, r, &h.write, e.probeCommit) })
	h.knock.Wait(passed, min(at.Sub(h.knock.Ended), at.Sub(h.admitted)) >= connectProbeInterval,
		func() bool { return e.startProbe(ctx, r, &h.knock, e.probeConnect) })
	pause := loginProbeInterval
	if h.loginErr != nil {
		pause = loginRetryDelay
	}
	h.login.Wait(passed, h.loginDue || at.Sub(h.login.Ended) >= pause,
		func() bool { h.loginDue = false; return e.startProbe(ctx, r, &h.login, e.probeLogin) })
	if errors.Is(h.loginErr, engine.ErrHung) {
		h.unusable += min(passed, engine.StallShown) // An agent that stood still has not waited.
	} else {
		h.unusable = 0
	}
	stalled := max(h.write.Stall(), h.knock.Stall()-h.greetingDelay)
	if h.unusable >= engine.StallShown {
		stalled = max(stalled, h.unusable)
	}
	return stalled, h.warningsLocked(primary)
}

// observeHealth fills in what a server that has answered a look does not do all the same, and what an operator should
// mend about it.
func (e *Engine) observeHealth(ctx context.Context, r *postmaster.Run, state *engine.State) {
	flushed := pgwal.LSN(0)
	if state.Role == engine.RolePrimary {
		flushed = pgwal.LSN(state.Position.Offset)
	}
	// While commits wait for a mirror that is not there, this host may be about to lose its right. What it wrote then
	// would part its log from the next primary's, and make a rewind of what could attach.
	alone := state.Commits == engine.CommitsHeld && !state.Mirror.Attached
	stalled, found := e.checkHealth(ctx, r, flushed, alone)
	state.Stalled = stalled
	state.Warnings = slices.Concat(state.Warnings, found, e.applied.warnings(r.ID), e.cachedWarnings(ctx, r))
	if state.Refused == "" {
		state.Warnings = append(state.Warnings, e.readinessWarnings(ctx, r, state.Role)...)
	} else if !slices.ContainsFunc(found, func(w engine.Warning) bool { return w.Code == codeLoginRefused }) {
		primary := state.Role == engine.RolePrimary
		state.Warnings = append(state.Warnings, loginWarning(codeLoginRefused, state.Refused, primary))
	}
}

const codeLoginRefused = "login_refused"

// loginWarning reports a server that does not start new sessions. A switchover may be the way to leave such a primary.
func loginWarning(code, text string, primary bool) engine.Warning {
	return engine.Warning{
		Code: code, Severity: engine.SeverityCritical, Text: text, NotReady: true, BlocksSwitchover: !primary,
	}
}

func (h *health) warningsLocked(primary bool) []engine.Warning {
	var found []engine.Warning
	add := func(code string, lasts bool, remedy, format string, args ...any) {
		found = append(found, engine.Warning{
			Code: code, Severity: engine.SeverityWarning, Text: fmt.Sprintf(format, args...), Remedy: remedy,
			NotReady: lasts, BlocksSwitchover: lasts && !primary,
		})
	}
	const seeLog = "see the server log"
	if d := h.write.Stall(); d > 0 {
		add("commit_stalled", d >= stallNotReady, "check the disk",
			"the WAL disk has taken no commit for %v", d.Round(time.Second))
	} else if h.write.Failed != "" {
		add("commit_failed", true, seeLog, "a commit of the agent's own failed: %s", h.write.Failed)
	}
	switch knock, login := h.knock.Stall(), h.login.Stall(); {
	case h.greetingDelay > 0:
		add("connect_delayed", true, "set it to 0 and reload the server", "pre_auth_delay delays every new connection by %v",
			h.greetingDelay)
	case knock > 0:
		add("connect_stalled", true, seeLog, "the server has answered no new client for %v", knock.Round(time.Second))
	case h.knock.Failed != "" && h.knock.Ended.After(h.admitted):
		add("connect_failed", true, seeLog, "a new client gets no answer: %s", h.knock.Failed)
	case errors.Is(h.loginErr, sqlconn.ErrRefused):
		found = append(found, loginWarning(codeLoginRefused, h.loginErr.Error(), primary))
	case h.loginErr != nil:
		found = append(found, loginWarning("login_failed", h.loginErr.Error(), primary))
	case login >= stallNotReady:
		add("login_stalled", true, "look for locks on system catalogs",
			"a new session has not started for %v", login.Round(time.Second))
	}
	return found
}

// startProbe runs one try in the background. It has no limit of time: how long it takes is what it is for. It ends with
// the run.
func (e *Engine) startProbe(
	ctx context.Context, r *postmaster.Run, t *engine.Trial, what func(context.Context, *postmaster.Run) error,
) bool {
	return e.goBackground(func() {
		ctx, cancel := e.whileRuns(ctx, r, 0)
		defer cancel()
		err := what(ctx, r)
		h := &e.health
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.run != r.ID {
			return // Of a run that has ended; the trial is another's now.
		}
		if errors.Is(err, context.Canceled) {
			err = nil
		}
		if t == &h.login {
			if h.loginErr = err; err == nil {
				h.admitted = clock.Now()
			}
		}
		failed := ""
		if err != nil && !errors.Is(err, sqlconn.ErrRefused) && !r.Asked.Load() {
			failed = err.Error()
		}
		t.End(clock.Now(), failed)
	})
}

// probeCommit commits on the local disk only: the mirror's part is not the disk's fault.
func (e *Engine) probeCommit(ctx context.Context, r *postmaster.Run) error {
	_, err := e.writeConn.Query(ctx, r, emitSQL)
	return err
}

// loginTimeout bounds a login: one that takes its time is no refusal, and knock finds out about a server that hangs.
const loginTimeout = 10 * time.Second

// probeLogin starts a new session and ends it. Unlike the agent's other sessions it loads the libraries that clients'
// sessions load, because a missing one rejects every client.
func (e *Engine) probeLogin(ctx context.Context, r *postmaster.Run) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	settings := sqlconn.LocalSessionSettings(instance.MajorOf(e.inst.Major()))
	delete(settings, "session_preload_libraries")
	delete(settings, "local_preload_libraries")
	conn, asClient := e.inst.DialLocalWith(ctx, r, sqlconn.AgentName, settings)
	if asClient == nil {
		sqlconn.CloseConn(ctx, conn)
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

// refusingLine names the line of pg_hba.conf by which the agent's login is judged, as far as a kept connection can ask.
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

// probeConnect asks the server, as a new client would, whether it speaks TLS here, and goes away at the answer.
// PostgreSQL answers before it counts its clients, and takes going away then for normal.
func (e *Engine) probeConnect(ctx context.Context, r *postmaster.Run) error {
	file, err := postmaster.ReadPidFile(e.cfg.DataDir)
	if err != nil || file.PID != r.PID || file.SocketDir == "" {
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
		return fmt.Errorf("greet the server: %w", err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("greet the server: %w", err)
	}
	return nil
}

// dialUnix connects to a socket, however long that takes. Where so many wait already that no more may, the kernel
// refuses at once instead of letting the caller wait, which is the very thing that a knock is to find out.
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
