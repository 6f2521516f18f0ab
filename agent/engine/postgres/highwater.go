//go:build linux

package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
)

// While the primary needs a lease, its mirror has every acknowledged commit and may be promoted. That is no longer true
// if the mirror's disk is replaced by an older one or a snapshot. The data directory cannot reveal this, so the
// mirror's high-water mark is stored outside it.
//
// The mark is the replay LSN, not the receive LSN. Received WAL may end in a partial record that a restart discards,
// which would make a restarted mirror look older. Replayed WAL was flushed first, and survives any crash.

// highWater is the furthest WAL position that this host has replayed as a pair's mirror.
type highWater struct {
	Receiver string `json:"receiver"` // identifies the pair and the host
	SystemID string `json:"system_id"`
	pgwal.Mark
}

// isOf reports whether the mark belongs to this database and this receiver's pair. The receiver is "" while
// unknown.
func (r highWater) isOf(receiver, systemID string) bool {
	return r.At > 0 && r.SystemID == systemID && (receiver == "" || pgconf.SamePair(receiver, r.Receiver))
}

// highWaterState holds the high-water mark in memory and as last saved.
type highWaterState struct {
	mu      sync.Mutex
	loaded  bool
	mark    highWater
	written highWater
	at      time.Time // of the last write
	writing bool
	failed  bool // the last write failed; logged once
	// verifiedRun is the run whose WAL was seen to contain the mark, which stays true until it exits.
	verifiedRun string
	// history caches the timeline history of run. History files never change.
	history pgwal.History
	run     string
	// target tracks the catch-up of a standby whose WAL lacks the mark.
	target catchUpTarget

	file sync.Mutex // held while the file is changed
}

const (
	// highWaterInterval limits how often the mark is saved. It guards against disks that are days old, not seconds.
	highWaterInterval = time.Second
	// caughtUpDelay is how long a mirror must have reached its target LSN, on the same timeline, before its old mark is
	// dropped.
	caughtUpDelay = 2 * time.Second
)

// catchUpTarget tracks a mirror whose WAL lacks the mark until it has caught up with the primary. The mark is then
// obsolete: the mirror was rebuilt manually, or the primary was restored.
type catchUpTarget struct {
	run    string
	target pgwal.Point // the end of the primary's WAL at the first sample
	since  time.Time
}

// addSample reports whether the mirror has caught up. A timeline change resets the target, because an older timeline
// ends before the primary's WAL does.
func (l *catchUpTarget) addSample(run string, own pgwal.Point, primary pgwal.LSN, at time.Time) bool {
	switch {
	case l.run != run || l.target.Timeline != own.Timeline:
		*l = catchUpTarget{run: run, target: pgwal.Point{Timeline: own.Timeline, At: primary}}
	case own.At < l.target.At:
		l.since = time.Time{}
	case l.since.IsZero():
		l.since = at
	default:
		return at.Sub(l.since) >= caughtUpDelay
	}
	return false
}

// load reads the file once, and ignores it if it is missing or corrupt.
func (m *highWaterState) load(name string) {
	if m.loaded {
		return
	}
	m.loaded = true
	text, err := os.ReadFile(name)
	if err == nil && json.Unmarshal(text, &m.mark) != nil {
		m.mark = highWater{}
	}
	m.written = m.mark
}

// standbySample is one observation of a running standby.
type standbySample struct {
	systemID string
	own      pgwal.Point // the end of its WAL
	replayed pgwal.LSN
	// slot is its replication slot, or "" if it is not streaming.
	slot    string
	history pgwal.History
}

// observeHighWater returns why a running standby must not be promoted, or "", and advances the high-water mark.
func (e *Engine) observeHighWater(ctx context.Context, r *postmaster.Run, sample standbySample) string {
	if e.cfg.StateFile == "" {
		return ""
	}
	m := &e.highWater
	m.mu.Lock()
	defer m.mu.Unlock()
	m.load(e.cfg.StateFile)
	receiver := cmp.Or(e.currentReceiver(), sample.slot)
	var err error
	if sample.history, err = e.cachedHistory(m, r, sample.own); err != nil {
		return "" // No comparison is possible, and the server could not stream without the history either.
	}
	marked := m.mark.isOf(receiver, sample.systemID)
	if !marked || sample.history.Holds(m.mark.Mark) {
		m.verifiedRun = r.ID
	}
	if m.verifiedRun != r.ID && e.highWaterDeleted(m) {
		m.verifiedRun = r.ID
	}
	switch {
	case m.verifiedRun == r.ID:
	case sample.slot != "":
		e.clearMarkIfCaughtUp(ctx, r, m, sample)
	default:
		// Without a receiver the timeline may have been a guess.
		id, err := e.inst.IdentifySelf(ctx, r)
		if err != nil {
			return ""
		}
		if sample.history, err = e.cachedHistory(m, r, id.End); err != nil || sample.history.Holds(m.mark.Mark) {
			m.verifiedRun = r.ID
		}
	}
	if m.verifiedRun != r.ID {
		return e.describeBehind(m.mark, sample.own)
	}
	e.advanceHighWater(m, sample)
	return ""
}

// advanceHighWater raises the mark and saves it periodically.
func (e *Engine) advanceHighWater(m *highWaterState, sample standbySample) {
	if !strings.HasPrefix(sample.slot, pgconf.ReceiverPrefix) || sample.replayed == 0 {
		return
	}
	next := highWater{Receiver: sample.slot, SystemID: sample.systemID, Mark: sample.history.Mark(sample.replayed)}
	if !m.mark.isOf(next.Receiver, next.SystemID) || !sample.history.Holds(m.mark.Mark) || next.At > m.mark.At {
		m.mark = next
	}
	if m.mark != m.written && !m.writing && clock.Now().Sub(m.at) >= highWaterInterval {
		m.at, m.writing = clock.Now(), e.goBackground(e.saveHighWater)
	}
}

// saveHighWater saves the mark atomically, without fsync. A host crash may lose this protection, but no decision
// depends on it.
func (e *Engine) saveHighWater() {
	m := &e.highWater
	m.file.Lock()
	defer m.file.Unlock()
	m.mu.Lock()
	want, have := m.mark, m.written
	m.mu.Unlock()
	var err error
	if want != have && want != (highWater{}) {
		err = writeJSON(e.cfg.StateFile, want)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	reported := m.failed
	m.writing, m.failed = false, err != nil
	if err == nil {
		m.written = want
	}
	if err == nil || reported {
		return
	}
	e.log.Warn("could not save the mirror's high-water mark; a restored older disk may go unnoticed",
		slog.Any("error", err))
}

func writeJSON(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return safefile.Replace(name, append(text, '\n'), false)
}

// clearHighWater is called after a clone or rewind, and when the instance leaves its pair.
func (e *Engine) clearHighWater() {
	if e.cfg.StateFile == "" {
		return
	}
	m := &e.highWater
	m.file.Lock()
	defer m.file.Unlock()
	m.mu.Lock()
	m.loaded, m.mark, m.written, m.target = true, highWater{}, highWater{}, catchUpTarget{}
	m.mu.Unlock()
	if err := os.Remove(e.cfg.StateFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.Warn("could not remove the mirror's high-water mark", slog.Any("error", err))
	}
}

// highWaterDeleted drops the mark if its file was deleted, which is how an operator accepts older data.
func (e *Engine) highWaterDeleted(m *highWaterState) bool {
	if _, err := os.Stat(e.cfg.StateFile); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	m.mark, m.written = highWater{}, highWater{}
	return true
}

// clearMarkIfCaughtUp drops the mark once a mirror that lacks it has caught up with the primary.
func (e *Engine) clearMarkIfCaughtUp(ctx context.Context, r *postmaster.Run, m *highWaterState, sample standbySample) {
	const sql = "select latest_end_lsn from pg_stat_wal_receiver where latest_end_lsn is not null"
	rows, err := e.observeConn.Query(ctx, r, sql)
	if err != nil || len(rows) == 0 {
		return
	}
	primary, err := pgwal.ParseLSN(rows[0].Text(0))
	if err != nil || !m.target.addSample(r.ID, sample.own, primary, clock.Now()) {
		return
	}
	e.log.WarnContext(ctx, "the mirror has caught up with a primary whose WAL lacks the mirror's high-water mark",
		slog.String("once_had", m.mark.String()), slog.String("has", sample.own.String()))
	m.mark, m.verifiedRun = highWater{}, r.ID
}

// cachedHistory returns a running standby's timeline history up to end.
func (e *Engine) cachedHistory(m *highWaterState, r *postmaster.Run, end pgwal.Point) (pgwal.History, error) {
	if m.run == r.ID && m.history != nil && m.history.End().Timeline == end.Timeline {
		m.history[len(m.history)-1].End = end.At
		return m.history, nil
	}
	log, err := e.readHistory(end)
	if err == nil {
		m.run, m.history = r.ID, log
	}
	return log, err
}

// readHistory reads the data directory's timeline history up to end.
func (e *Engine) readHistory(end pgwal.Point) (pgwal.History, error) {
	if end.Timeline <= 1 {
		return pgwal.ParseHistory("", end)
	}
	text, err := os.ReadFile(e.inst.Path("pg_wal/" + pgwal.HistoryName(end.Timeline)))
	if err != nil {
		return nil, fmt.Errorf("read the timeline history: %w", err)
	}
	return pgwal.ParseHistory(string(text), end)
}

// describeBehind explains why data that stops at end must not be promoted.
func (e *Engine) describeBehind(m highWater, end pgwal.Point) string {
	return fmt.Sprintf("this mirror had replayed WAL up to %v, which its data, ending at %v, does not contain: an "+
		"older disk or snapshot was restored, or WAL replay has not finished; acknowledged commits would be lost; let "+
		"it replicate from the primary or, if this is the best remaining copy, delete %s", m, end, e.cfg.StateFile)
}

// stoppedBehind returns why a stopped instance must not be promoted, or "". The end of its WAL is unknown before
// replay, so it objects only if the mark is beyond the last segment.
func (e *Engine) stoppedBehind(c pgwal.Control) string {
	if e.cfg.StateFile == "" {
		return ""
	}
	m := &e.highWater
	m.mu.Lock()
	defer m.mu.Unlock()
	m.load(e.cfg.StateFile)
	if !m.mark.isOf(e.currentReceiver(), c.SystemID) || c.Least().At >= m.mark.At {
		return ""
	}
	most, err := e.walUpperBound(c)
	if err != nil || most.At >= m.mark.At || e.highWaterDeleted(m) {
		return ""
	}
	return e.describeBehind(m.mark, most)
}

// walUpperBound returns the end of the last segment in pg_wal. PostgreSQL keeps the current segment, and creates or
// recycles files only for later WAL.
func (e *Engine) walUpperBound(c pgwal.Control) (pgwal.Point, error) {
	names, err := os.ReadDir(e.inst.Path("pg_wal"))
	if err != nil {
		return pgwal.Point{}, fmt.Errorf("find the end of the WAL: %w", err)
	}
	end := c.Least()
	perLog := uint64(1) << 32 / c.SegmentSize
	for _, entry := range names {
		name, partial := strings.CutSuffix(entry.Name(), ".partial")
		if len(name) != 24 {
			continue
		}
		high, errHigh := strconv.ParseUint(name[8:16], 16, 32)
		low, errLow := strconv.ParseUint(name[16:], 16, 32)
		if errHigh != nil || errLow != nil || partial {
			continue
		}
		end.At = max(end.At, pgwal.LSN((high*perLog+low+1)*c.SegmentSize))
	}
	return end, nil
}

// checkHighWater refuses to promote a standby that is behind its high-water mark. It first lets the standby replay its
// local WAL, which a promotion would wait for anyway.
func (e *Engine) checkHighWater(ctx context.Context, r *postmaster.Run) error {
	if e.cfg.StateFile == "" {
		return nil
	}
	for {
		why, replayed, err := e.compareHighWater(ctx, r, e.actionConn.Bind(r))
		if err != nil || why == "" {
			return err
		}
		if replayed {
			return fmt.Errorf("%w: %s", engine.ErrNoData, why)
		}
		if clock.Sleep(ctx, replayPollInterval) != nil {
			return fmt.Errorf("wait for the standby to replay its WAL: %w", context.Cause(ctx))
		}
	}
}

// replayPollInterval is how often replay progress is checked. Each check opens a connection.
const replayPollInterval = 20 * time.Millisecond

// replayedSQL reports whether a standby has replayed all local WAL, which is when it starts to wait for more.
const replayedSQL = `select exists (select from pg_stat_activity where backend_type = 'startup'
	and wait_event in ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval'))`

func (e *Engine) compareHighWater(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) (why string, replayed bool, err error) {
	m := &e.highWater
	receiver := e.currentReceiver()
	m.mu.Lock()
	m.load(e.cfg.StateFile)
	mark, fine := m.mark, m.verifiedRun == r.ID
	m.mu.Unlock()
	if fine || mark.At == 0 {
		return "", false, nil
	}
	// Check this before the position, so that WAL replayed in between is included.
	rows, err := ask(ctx, replayedSQL)
	if err != nil {
		return "", false, err
	}
	id, err := e.inst.IdentifySelf(ctx, r)
	if sqlconn.CodeOf(err) != "" {
		// The server rejects the replication connection because of pg_hba.conf, a password or max_wal_senders. An unknown
		// result must not keep the last copy of the data from being promoted.
		e.log.WarnContext(ctx, "could not check the mirror's high-water mark", slog.Any("error", err))
		return "", false, nil
	}
	if err != nil {
		return "", false, err
	}
	if !mark.isOf(receiver, id.SystemID) {
		return "", false, nil
	}
	log, err := e.readHistory(id.End)
	if err != nil {
		e.log.WarnContext(ctx, "could not check the mirror's high-water mark", slog.Any("error", err))
		return "", false, nil
	}
	if log.Holds(mark.Mark) {
		return "", false, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.highWaterDeleted(m) {
		return "", false, nil
	}
	return e.describeBehind(mark, id.End), rows[0].Bool(0), nil
}
