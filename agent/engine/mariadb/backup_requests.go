//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// transferStallTimeout is how long a replica may read nothing of its backup, while others may be queued.
	transferStallTimeout = time.Minute
	// lockedStallTimeout applies instead while the backup's lock blocks a client.
	lockedStallTimeout = time.Second
)

// backupRequests ensures that a primary serves each request once, one at a time, and the mirror's first.
type backupRequests struct {
	running sync.Mutex // held while mariadb-backup runs

	mu        sync.Mutex
	seen      map[string]requestState // by secret; requests linger in the process list
	transfers []*transfer             // running or queued
}

type requestState int

const (
	requestIgnored requestState = iota + 1 // for now: this agent may be about to learn of the host
	requestServed
)

// transfer is the sending of one backup.
type transfer struct {
	toMirror bool
	cancel   context.CancelCauseFunc
	writing  atomic.Pointer[time.Time] // when the pending write began; nil: there is none
}

// watchedWriter records how long a transfer has waited for its receiver.
type watchedWriter struct {
	to       io.Writer
	transfer *transfer
}

func (w watchedWriter) Write(p []byte) (int, error) {
	began := clock.Now()
	w.transfer.writing.Store(&began)
	defer w.transfer.writing.Store(nil)
	return w.to.Write(p)
}

// markRequest advances a request to a state. It returns false if the request had reached it before.
func (l *backupRequests) markRequest(secret string, state requestState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen[secret] >= state {
		return false
	}
	if l.seen == nil {
		l.seen = map[string]requestState{}
	}
	l.seen[secret] = state
	return true
}

// addTransfer lists a transfer until remove is called. One to the mirror cancels all others.
func (l *backupRequests) addTransfer(t *transfer) (remove func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.toMirror {
		for _, other := range l.transfers {
			other.cancel(errors.New("the mirror's new request takes priority"))
		}
	}
	l.transfers = append(l.transfers, t)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.transfers = slices.DeleteFunc(l.transfers, func(other *transfer) bool { return other == t })
	}
}

func (l *backupRequests) listTransfers() []*transfer {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.transfers)
}

func (l *backupRequests) cancelReplicas(why error) {
	for _, t := range l.listTransfers() {
		if !t.toMirror {
			t.cancel(why)
		}
	}
}

// serveBackupRequests starts sending the backups that the pair's hosts have requested. It does not wait for them.
func (e *Engine) serveBackupRequests(ctx context.Context, r *process.Run) error {
	all, err := e.pollConn.Query(ctx, "show full processlist")
	for _, found := range all {
		if found["user"] != e.cfg.ReplicationUser {
			continue
		}
		if wanted, ok := backup.ParseRequest(found["info"]); ok {
			e.startBackup(ctx, r, wanted)
		} else if backup.ParseMessage(found["info"], backup.QuestionMark, &wanted) &&
			e.backups.markRequest(wanted.Secret, requestServed) {
			e.tasks.Go(ctx, r.Gone, func(ctx context.Context) { e.answerQuestion(ctx, wanted) })
		}
	}
	return err
}

// startBackup starts a transfer, unless the request was served or comes from a host outside the pair.
func (e *Engine) startBackup(ctx context.Context, r *process.Run, wanted backup.Request) {
	mirror := e.currentMirror().Address
	hosts := e.currentTopology().Hosts
	toMirror := mirror == wanted.Address || (mirror == "" && len(hosts) == 0)
	log := e.log.With(slog.String("address", wanted.Address))
	if !toMirror && !slices.ContainsFunc(hosts, func(h engine.Host) bool { return h.ServiceAddress == wanted.Address }) {
		if e.backups.markRequest(wanted.Secret, requestIgnored) {
			log.WarnContext(ctx, "ignoring a backup request from a host that is neither the mirror nor a replica")
		}
		return
	}
	if !e.backups.markRequest(wanted.Secret, requestServed) {
		return
	}
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		began := clock.Now()
		t := &transfer{toMirror: toMirror, cancel: cancel}
		defer e.backups.addTransfer(t)()
		log.InfoContext(ctx, "sending a backup")
		if err := e.streamBackup(ctx, wanted, t); err != nil {
			log.WarnContext(ctx, "failed to send a backup", slog.Any("error", cmp.Or(context.Cause(ctx), err)))
			return
		}
		log.InfoContext(ctx, "sent a backup", slog.Duration("took", clock.Since(began)))
	})
}

// observeBackups handles the two ways in which a backup and commits block each other. At its end a backup locks out
// commits, for as long as a stalled replica does not read. And it cannot take that lock while a commit waits.
func (e *Engine) observeBackups(
	ctx context.Context, r *process.Run, status sqlconn.SemiSyncStatus, all []sqlconn.Row, state *engine.State,
) error {
	transfers := e.backups.listTransfers()
	if len(transfers) == 0 {
		return nil
	}
	locked := slices.ContainsFunc(all, sqlconn.Row.WaitsForBackup)
	timeout := transferStallTimeout
	if locked {
		timeout = lockedStallTimeout
	}
	for _, t := range transfers {
		if began := t.writing.Load(); !t.toMirror && began != nil && clock.Since(*began) >= timeout {
			t.cancel(errors.New("the replica has stopped reading"))
		}
	}
	if !locked || status.Clients > 0 || !slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror) {
		return nil
	}
	// Only a mirror that is being cloned is sure not to be promoted without the probe, which would be a divergence.
	if slices.ContainsFunc(transfers, func(t *transfer) bool { return t.toMirror }) {
		if done, err := e.abandonProbe(ctx, r, all); done || err != nil {
			return err
		}
	}
	warn(state, warning.CloneBlocked.With(
		"a clone cannot finish while commits wait for the mirror",
		"make a replica the mirror, or turn the pair's strict policy off until the clone has finished"))
	return nil
}

// abandonProbe ends the wait of the agent's own commit, so that an idle strict pair can clone its mirror. A session
// waits for its whole commit group, so it does nothing if any client may be committing.
func (e *Engine) abandonProbe(ctx context.Context, r *process.Run, all []sqlconn.Row) (done bool, err error) {
	i := slices.IndexFunc(all, func(s sqlconn.Row) bool {
		return s.WaitsForMirror() && s.IsOneOf(r, e.probeConn, e.healthConn)
	})
	if i < 0 {
		return false, nil
	}
	// A process list is no snapshot. Only one that begins after the group has formed shows all its members as busy.
	later, err := e.pollConn.ProcessList(ctx)
	if err != nil || slices.ContainsFunc(later, func(s sqlconn.Row) bool { return s.MayCommit() && !e.isAgent(r, s) }) {
		return false, err
	}
	e.mu.Lock()
	e.proof = proof{abandoned: true}
	e.mu.Unlock()
	e.killed.held = false // The next poll does not count this wait.
	return true, e.pollConn.ExecAll(ctx, "kill query "+all[i]["id"])
}
