//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// PostgreSQL's fast shutdown waits for more than the pair needs:
//
//  1. Client sessions are terminated, and new ones are rejected.
//  2. Every WAL sender must acknowledge the shutdown, so one hung receiver blocks it.
//  3. The shutdown checkpoint is written, and pg_control records "shut down".
//  4. The archiver finishes its backlog, however slowly, and every sender waits for its receiver's confirmation.
//
// The engine therefore terminates all senders but the mirror's at once, and kills what remains some time after step 3.
// The server then starts without recovery, and unarchived segments stay marked as ready.

const (
	// sessionExitTimeout bounds the first two steps. A session that ignores the signal never exits.
	sessionExitTimeout = 8 * time.Second
	// stopExitTimeout bounds the fourth step of an ordinary stop.
	stopExitTimeout = 5 * time.Second
	// handoverExitTimeout bounds it when the mirror has not confirmed all WAL and this server may be needed again.
	handoverExitTimeout = 2 * time.Second
	// terminateInterval is how often SIGTERM is repeated.
	terminateInterval = 500 * time.Millisecond
	// senderTerminateInterval replaces it for WAL senders, so that a frozen replica adds no write downtime.
	senderTerminateInterval = 10 * time.Millisecond
	// controlPollInterval is how often pg_control is read.
	controlPollInterval = 2 * time.Millisecond
)

// stopServer stops the server cleanly, or kills it if that takes too long.
func (e *Engine) stopServer(ctx context.Context, r *postmaster.Run) error {
	if err := e.shutDown(ctx, r, false); err != nil {
		return e.killSlow(ctx, r, err)
	}
	return e.awaitExit(ctx, r, stopExitTimeout)
}

// shutDown requests a fast shutdown and waits for the shutdown checkpoint. flushed means that a checkpoint has just
// finished, so a delay with no other session left is a hung sender of the mirror, not a slow disk.
func (e *Engine) shutDown(ctx context.Context, r *postmaster.Run, flushed bool) error {
	wasStopping := r.Asked.Swap(true)
	ctx, cancel := context.WithTimeoutCause(ctx, stopTimeout, errStillThere)
	defer cancel()
	all, err := e.listBackends(ctx, r)
	if err != nil {
		e.log.DebugContext(ctx, "could not list the sessions", slog.Any("error", err))
	}
	if wasStopping {
		e.actionConn.Disconnect(ctx) // Clients are already refused, so a delay would be downtime.
	} else {
		e.closeOwnSessions(ctx, nil)
	}
	if err := r.Send(unix.SIGINT); err != nil {
		return err
	}
	// Only after the shutdown request, or a receiver could reconnect.
	otherSender := func(b backend) bool { return b.isSender && !b.isMirror }
	e.terminateBackends(ctx, all, otherSender)
	senders := time.NewTicker(senderTerminateInterval)
	defer senders.Stop()
	ticker := time.NewTicker(controlPollInterval)
	defer ticker.Stop()
	again := time.NewTicker(terminateInterval)
	defer again.Stop()
	timeout := time.NewTimer(sessionExitTimeout)
	defer timeout.Stop()
	for {
		select {
		case <-r.Gone:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-again.C:
			if err == nil { // Without the list, the mirror's sender is unknown.
				all = e.addLateSenders(r, all)
			}
			// A session that got the first signal between two writes sends its client an error, and blocks forever if the client
			// does not read. A second signal interrupts that.
			e.terminateBackends(ctx, all, func(b backend) bool { return !b.isMirror })
		case <-senders.C:
			e.terminateBackends(ctx, all, otherSender)
		case <-timeout.C:
			// The mirror's sender also waits for a checkpoint that was under way.
			holdsUp := func(b backend) bool { return (flushed || !b.isMirror) && b.isAlive() }
			if c, bad := e.inst.ReadControl(ctx, e.cfg.DataDir); bad == nil && c.State == "in production" &&
				(err != nil || slices.ContainsFunc(all, holdsUp)) {
				return errors.New("it has not started its shutdown checkpoint")
			}
		case <-ticker.C:
		}
		if pgwal.DataClosed(e.cfg.DataDir) {
			return nil
		}
	}
}

// closeOwnSessions lets the agent's idle sessions exit while clients can still write, because the shutdown checkpoint
// waits for every session. except may be nil.
func (e *Engine) closeOwnSessions(ctx context.Context, except *instance.Session) {
	const exitDelay = 15 * time.Millisecond
	e.checkPause.Begin()
	for _, s := range e.sessions() {
		if s != except {
			s.Disconnect(ctx)
		}
	}
	_ = clock.Sleep(ctx, exitDelay)
}

// listBackendsTimeout bounds the query for sessions. An unresponsive server is stopped anyway.
const listBackendsTimeout = time.Second

// backend is a client backend or WAL sender.
type backend struct {
	process.Process
	isSender bool // WAL or a base backup
	isMirror bool // to the pair's mirror
}

func (b backend) isAlive() bool {
	p, err := process.Read(b.PID)
	return err == nil && p.Started == b.Started && !p.Dead()
}

// listBackends returns all backends except the caller's.
func (e *Engine) listBackends(ctx context.Context, r *postmaster.Run) ([]backend, error) {
	ctx, cancel := context.WithTimeout(ctx, listBackendsTimeout)
	defer cancel()
	e.mu.Lock()
	receiver := e.receiver
	e.mu.Unlock()
	rows, err := e.actionConn.Query(ctx, r, `select pid, backend_type = 'walsender', pid in (
			select active_pid from pg_replication_slots where slot_type = 'physical' and slot_name = $1)
		from pg_stat_activity where backend_type in ('walsender', 'client backend') and pid <> pg_backend_pid()`, receiver)
	var found []backend
	for _, row := range rows {
		pid, err := strconv.Atoi(row.Text(0))
		if err != nil {
			continue
		}
		if p, err := process.Read(pid); err == nil && p.Parent == r.PID {
			found = append(found, backend{Process: p, isSender: row.Bool(1), isMirror: row.Bool(2)})
		}
	}
	return found, err
}

// addLateSenders adds the WAL senders that connected between listBackends and the shutdown request. The server accepts
// no query any more, so they are found by their titles.
func (e *Engine) addLateSenders(r *postmaster.Run, all []backend) []backend {
	found, _ := postmaster.ServerProcesses(e.cfg.DataDir) // The caller repeats the search.
	for _, p := range found.Children {
		listed := slices.ContainsFunc(all, func(b backend) bool { return b.PID == p.PID })
		title := strings.TrimSpace(postmaster.ProcessTitle(p.PID))
		if !listed && p.Parent == r.PID && strings.HasPrefix(title, "walsender ") {
			all = append(all, backend{Process: p, isSender: true})
		}
	}
	return all
}

func (e *Engine) terminateBackends(ctx context.Context, all []backend, which func(backend) bool) {
	for _, b := range all {
		if !which(b) {
			continue
		}
		if err := b.Process.Signal(unix.SIGTERM); err != nil {
			e.log.WarnContext(ctx, "could not terminate a session", slog.Int("pid", b.PID), slog.Any("error", err))
		}
	}
}

// awaitExit waits for the server to exit after its shutdown checkpoint, and kills it after the timeout. A running
// archive_command is left alone, because a partial file is worse than one archived twice.
func (e *Engine) awaitExit(ctx context.Context, r *postmaster.Run, timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-r.Gone:
		return e.reapOrphans(ctx)
	case <-ctx.Done():
	case <-timer.C:
	}
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return engine.ErrFenced
	}
	e.log.WarnContext(ctx, "the shutdown checkpoint is written; no longer waiting for the server to exit",
		slog.String("still_there", e.remainingProcesses(r)))
	return e.killNow(ctx, 0)
}

// killSlow kills a server that did not write its shutdown checkpoint in time.
func (e *Engine) killSlow(ctx context.Context, r *postmaster.Run, why error) error {
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return engine.ErrFenced
	}
	if errors.Is(why, context.Canceled) {
		why = errors.New("another operation cannot wait for the shutdown")
	}
	e.log.WarnContext(ctx, "killing the server before it has shut down", slog.String("run", r.ID),
		slog.String("still_there", e.remainingProcesses(r)), slog.Any("error", why))
	return e.killNow(ctx, fenceGrace)
}

func (e *Engine) killNow(ctx context.Context, grace time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), 2*time.Second, errStillThere)
	defer cancel()
	return e.killServer(ctx, grace)
}

// remainingProcesses returns the titles of a server's child processes.
func (e *Engine) remainingProcesses(r *postmaster.Run) string {
	found, err := postmaster.ServerProcesses(e.cfg.DataDir)
	if err != nil {
		return fmt.Sprint(err)
	}
	var names []string
	for _, p := range found.Children {
		if title := postmaster.ProcessTitle(p.PID); title != "" && p.Parent == r.PID {
			names = append(names, strings.TrimSpace(title))
		}
	}
	return strings.Join(names, "; ")
}
