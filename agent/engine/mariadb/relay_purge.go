//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The server purges a relay log file once its applier has moved on, even if a transaction that begins there is not
// committed yet. A crash then loses an acknowledged commit. A mirror therefore runs with relay_log_purge = OFF, and the
// agent removes the files that are proved to be applied. Replicas acknowledge nothing, and purge by themselves.
//
// The server has no statement that purges a relay log. If all closed files are applied, the agent turns purging on for
// one rotation, which removes those. On a mirror that does not catch up, it empties them instead. They
// must exist while the server's index lists them, or a server that starts without the agent could not apply the rest.
// relay_proof.go covers files that the server purges unproved. That can include the file that the agent's rotation
// closes, if a commit arrives meanwhile.

const (
	// relayPurgeInterval is the time between two searches for applied files.
	relayPurgeInterval = 500 * time.Millisecond
	// purgeRotationTimeout is how long purging stays on for the applier to reach the rotation.
	purgeRotationTimeout = 250 * time.Millisecond
	// maxPurgeBacklog is how many bytes may be left to apply before that rotation.
	maxPurgeBacklog = 1 << 20
	// maxPurgeAttempts is how many searches leave applied files to the server before the agent empties them.
	maxPurgeAttempts = 4
	// agentAbsenceTimeout is how long a mirror keeps its relay log for an agent that has exited or hangs.
	agentAbsenceTimeout = time.Minute
)

// relayKeeper is the state of the work on a standby's relay log.
type relayKeeper struct {
	catchUp  catchUp
	rounds   background.Poller[purgeResult]
	rotating atomic.Bool  // purging is on for one rotation
	syncing  atomic.Bool  // syncRelayLog is running
	syncsAll atomic.Bool  // the server syncs each event itself
	watchdog atomic.Value // string: the run and the session ID of the watchdog, which an earlier agent may have started

	// Only the current round uses these.
	applied  binlog.AppliedFiles
	purged   binlog.AppliedFiles // see provePurged
	attempts int
}

// isWatchdog reports whether a row of run r's process list is the session that would resume purging.
func (k *relayKeeper) isWatchdog(r *process.Run, found sqlconn.Row) bool {
	return k.watchdog.Load() == r.ID+"/"+found["id"]
}

// purgeResult is the outcome of one round.
type purgeResult struct {
	bytes int64 // in the files that were found; 0: unknown
	err   error
}

// prepareRelayLog precedes the start of replication.
func (f *rejoin) prepareRelayLog(ctx context.Context, r *process.Run) error {
	settings, err := f.adminConn.RelaySettings(ctx)
	if err != nil {
		return err
	}
	err = f.inst.UpdateMeta(func(n *instance.Meta) {
		n.Serial = !settings.Parallel
		n.RelayKept = 1
		if f.peer.Async {
			n.RelayKept = 0
		}
	})
	if err != nil || f.peer.Async {
		return err
	}
	return f.suspendPurging(ctx, r, settings, agentAbsenceTimeout)
}

// observeRelayLog keeps a standby's relay log synced, and a mirror's purged. It corrects at.PendingBytes, in which the
// server also counts the files that the agent has emptied.
func (e *Engine) observeRelayLog(ctx context.Context, r *process.Run, at *sqlconn.ReplicaStatus, state *engine.State) {
	settings, err := e.pollConn.RelaySettings(ctx)
	if err != nil {
		warn(state, checkFailed(warning.SettingsUnknown, "the settings of the relay log", err))
		return
	}
	e.relay.watchdog.Store(r.ID + "/" + settings.Watchdog)
	e.startRelaySync(ctx, r, settings)
	if settings.Mirror && e.cfg.MirrorSync == SyncDisk && !e.promoting.Load() {
		e.observeCatchUp(ctx, r, *at, settings, state)
	}
	if !settings.Mirror || !at.Applying || !at.KnowsRelayEnd() || e.promoting.Load() {
		return
	}
	switch {
	case settings.SpaceLimit > 0 && at.RelayBytes >= settings.SpaceLimit/2: // At the limit, commits would wait.
		err = e.pollConn.ResumePurging(ctx)
	case !e.relay.rotating.Load():
		err = e.suspendPurging(ctx, r, settings, agentAbsenceTimeout)
	}
	last, _ := e.relay.rounds.Latest(ctx, background.Check[purgeResult]{
		Subject: r.ID, Interval: relayPurgeInterval, Timeout: syncTimeout, Start: e.tasks.Until(r.Gone),
		Run: func(ctx context.Context) purgeResult { return e.purgeRelayLog(ctx, settings) },
	})
	if last.bytes > 0 {
		at.PendingBytes = min(at.PendingBytes, last.bytes)
	}
	if err = errors.Join(err, last.err); err != nil {
		warn(state, warning.RelayPurgeFailed.With("the agent cannot purge the relay log: "+engine.OneLine(err.Error()),
			"remove the cause, and watch the free space of the relay log's disk"))
	}
}

// suspendPurging turns a mirror's purging off. The server turns it on again once this agent has been absent for the
// timeout, so that the disk does not fill.
func (e *Engine) suspendPurging(
	ctx context.Context, r *process.Run, settings sqlconn.RelaySettings, timeout time.Duration,
) error {
	if settings.Watchdog == "" {
		e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
			err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
				s.SetQuiet()
				return s.WatchPurger(ctx, timeout)
			})
			if err != nil && ctx.Err() == nil { // The next health check starts it again.
				e.log.DebugContext(ctx, "the relay log's watchdog session has ended", slog.Any("error", err))
			}
		})
	}
	if !settings.Purge && settings.IsPurger {
		return nil
	}
	return e.pollConn.BecomePurger(ctx, timeout)
}

// purgeRelayLog removes the applied files. Calls must not overlap.
func (e *Engine) purgeRelayLog(ctx context.Context, settings sqlconn.RelaySettings) (result purgeResult) {
	listed, err := e.inst.RelayFiles(settings.Index)
	if err != nil || len(listed) == 0 {
		return purgeResult{err: err}
	}
	var closed []binlog.RelayFile
	for i, name := range listed {
		file, err := statRelayFile(name)
		result.bytes += file.Size
		if err == nil && i < len(listed)-1 && file.Size > binlog.EmptySize {
			closed = append(closed, file)
		}
	}
	isProved := binlog.FileNumber(listed[0]) <= e.inst.ReadMeta().RelayKept
	hasClosed := len(listed) > 2
	if !hasClosed { // The purge's own rotation leaves up to two files.
		e.relay.attempts = 0
	}
	if isProved && !hasClosed {
		return result
	}
	result.err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		s.SetQuiet()
		if !isProved {
			return e.provePurged(ctx, s, listed[0])
		}
		return e.removeApplied(ctx, s, settings, listed, closed)
	})
	return result
}

func statRelayFile(name string) (binlog.RelayFile, error) {
	info, err := os.Stat(name)
	if err != nil {
		return binlog.RelayFile{}, err
	}
	return binlog.RelayFile{Name: name, Size: info.Size(), Modified: info.ModTime().UnixNano()}, nil
}

// removeApplied removes those of the closed files that are applied. listed is the server's index.
func (e *Engine) removeApplied(
	ctx context.Context, s *sqlconn.Session, settings sqlconn.RelaySettings, listed []string,
	closed []binlog.RelayFile,
) error {
	at, errStatus := s.ReplicaStatus(ctx)
	applied, errApplied := s.AppliedPosition(ctx)
	if err := errors.Join(errStatus, errApplied); err != nil || !at.Applying || !at.KnowsRelayEnd() {
		return err
	}
	k := &e.relay
	done := closed[:k.applied.Update(closed, at.Received, applied)]
	canRotate := len(done) == len(closed) && at.PendingBytes <= maxPurgeBacklog
	if len(done) > 0 {
		k.attempts++
	}
	// The server would go on counting emptied files against its limit.
	canEmpty := len(done) > 0 && k.attempts > maxPurgeAttempts && settings.SpaceLimit == 0
	if !canRotate && !canEmpty {
		return nil
	}
	// With mirror_sync memory, a power loss could otherwise undo what is applied.
	if err := s.ExecAll(ctx, "flush local engine logs"); err != nil {
		return err
	}
	if len(done) > 0 {
		if err := e.recordRelayKept(binlog.FileNumber(done[len(done)-1].Name) + 1); err != nil {
			return err
		}
	}
	if canRotate {
		if purged, err := e.purgeByRotation(ctx, s, settings.Index, listed); purged || err != nil {
			return err
		}
	}
	if !canEmpty || e.promoting.Load() {
		return nil
	}
	return e.user.Do(func() error { return emptyUnchanged(done) })
}

// purgeByRotation has the server purge the closed files, unless its index has changed, and reports whether it did.
func (e *Engine) purgeByRotation(
	ctx context.Context, s *sqlconn.Session, index string, listed []string,
) (purged bool, err error) {
	if now, err := e.inst.RelayFiles(index); err != nil || !slices.Equal(now, listed) || e.promoting.Load() {
		return false, err
	}
	e.relay.rotating.Store(true)
	defer e.relay.rotating.Store(false)
	defer func() { err = errors.Join(err, s.SuspendPurging(ctx)) }()
	if err := errors.Join(s.ResumePurging(ctx), s.ExecAll(ctx, "flush local relay logs")); err != nil {
		return false, err
	}
	for began := clock.Now(); clock.Since(began) < purgeRotationTimeout; {
		if now, err := e.inst.RelayFiles(index); err != nil || !slices.Contains(now, listed[0]) {
			return err == nil, err
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return false, err
		}
	}
	return false, nil
}

// emptyUnchanged empties files in order. It stops at one that a reset of the relay log has replaced.
func emptyUnchanged(files []binlog.RelayFile) error {
	for _, file := range files {
		if now, _ := statRelayFile(file.Name); now != file {
			return nil
		}
		if err := os.Truncate(file.Name, binlog.EmptySize); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("empty an applied file: %w", err)
		}
	}
	return nil
}
