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
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// While the primary needs a lease, its mirror has every acknowledged commit and may be promoted. That is no longer true
// if the mirror's disk is replaced by an older one or a snapshot. The data directory cannot reveal this, so the
// mirror's high-water mark is stored outside it. The pair's mark (rule R27) also covers a whole machine that is
// reverted, but needs a witness that supports it.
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
	// target tracks the catch-up of a standby whose WAL lacks the mark.
	target catchUpTarget

	// lossAccepted is set when an operator deletes the file while it blocks a promotion. It lasts until the copy streams
	// again, or until it has run as a primary and exited.
	lossAccepted atomic.Bool
	primary      *postmaster.Run // used only by the current observation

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

// loadHighWaterLocked reads the file once. After a damaged one the mark is unknown, and only the pair's mark applies.
func (e *Engine) loadHighWaterLocked() {
	m := &e.highWater
	if m.loaded {
		return
	}
	text, err := os.ReadFile(e.cfg.StateFile)
	if err == nil {
		err = json.Unmarshal(text, &m.mark)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.mark = highWater{}
		e.log.Warn("the mirror's high-water mark is unknown", slog.String("file", e.cfg.StateFile), slog.Any("error", err))
	}
	m.loaded = true
	m.written = m.mark
}

// expireAcceptance ends an accepted loss with the primary that it has allowed. r is the current server, or nil.
func (m *highWaterState) expireAcceptance(r *postmaster.Run) {
	if m.primary != nil && m.primary != r {
		m.primary = nil
		m.lossAccepted.Store(false)
	}
}

// highWaterLSN returns the mark's LSN, or 0.
func (e *Engine) highWaterLSN() pgwal.LSN {
	e.highWater.mu.Lock()
	defer e.highWater.mu.Unlock()
	e.loadHighWaterLocked()
	return e.highWater.mark.At
}

// behindHighWater returns why a copy whose WAL stops at end must not be promoted, or "".
func (e *Engine) behindHighWater(end pgwal.End) string {
	receiver := e.currentReceiver()
	e.highWater.mu.Lock()
	defer e.highWater.mu.Unlock()
	return e.behindHighWaterLocked(receiver, end)
}

func (e *Engine) behindHighWaterLocked(receiver string, end pgwal.End) string {
	m := &e.highWater
	e.loadHighWaterLocked()
	if end.History == nil || !m.mark.isOf(receiver, end.SystemID) || end.History.Holds(m.mark.Mark) {
		return ""
	}
	if _, err := os.Stat(e.cfg.StateFile); errors.Is(err, fs.ErrNotExist) {
		m.lossAccepted.Store(m.written != highWater{}) // A file that was never saved was not deleted.
		m.mark = highWater{}
		m.written = highWater{}
		return ""
	}
	return fmt.Sprintf("this mirror had replayed WAL up to %v, which its data, ending at %v, does not contain: an "+
		"older disk or snapshot was restored, or WAL replay has not finished; acknowledged commits would be lost; let "+
		"it replicate from the primary or, if this is the best remaining copy, delete %s",
		m.mark, end.History.End(), e.cfg.StateFile)
}

// standbySample is one observation of a running standby.
type standbySample struct {
	pgwal.End
	replayed pgwal.LSN
	// slot is its replication slot, and primary the end of the primary's WAL. Both are zero if it is not streaming.
	slot    string
	primary pgwal.LSN
}

// observeHighWater returns why a running standby must not be promoted, or "", and advances the high-water mark.
func (e *Engine) observeHighWater(ctx context.Context, sample standbySample) string {
	if e.cfg.StateFile == "" || sample.History == nil {
		return ""
	}
	m := &e.highWater
	own := sample.History.End()
	m.mu.Lock()
	defer m.mu.Unlock()
	if why := e.behindHighWaterLocked(cmp.Or(e.currentReceiver(), sample.slot), sample.End); why != "" {
		if sample.primary == 0 || !m.target.addSample(sample.Run, own, sample.primary, clock.Now()) {
			return why
		}
		e.log.WarnContext(ctx, "the mirror has caught up with a primary whose WAL lacks the mirror's high-water mark",
			slog.String("once_had", m.mark.String()), slog.String("has", own.String()))
		m.mark = highWater{}
	}
	if sample.primary != 0 {
		m.lossAccepted.Store(false) // It has a primary again.
	}
	e.advanceHighWater(ctx, m, sample)
	return ""
}

// advanceHighWater raises the mark and saves it periodically.
func (e *Engine) advanceHighWater(ctx context.Context, m *highWaterState, sample standbySample) {
	if !strings.HasPrefix(sample.slot, pgconf.ReceiverPrefix) || sample.replayed == 0 {
		return
	}
	next := highWater{Receiver: sample.slot, SystemID: sample.SystemID, Mark: sample.History.Mark(sample.replayed)}
	if !m.mark.isOf(next.Receiver, next.SystemID) || !sample.History.Holds(m.mark.Mark) || next.At > m.mark.At {
		m.mark = next
	}
	if m.mark != m.written && !m.writing && clock.Now().Sub(m.at) >= highWaterInterval {
		m.at, m.writing = clock.Now(), e.tasks.Go(ctx, nil, func(context.Context) { e.saveHighWater() })
	}
}

// saveHighWater saves the mark durably.
func (e *Engine) saveHighWater() {
	m := &e.highWater
	m.file.Lock()
	defer m.file.Unlock()
	m.mu.Lock()
	want := m.mark
	have := m.written
	m.mu.Unlock()
	var err error
	if want != have && want != (highWater{}) {
		err = writeJSON(e.cfg.StateFile, want)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	reported := m.failed
	m.writing = false
	m.failed = err != nil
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
	return filesys.Replace(name, append(text, '\n'), true)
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
	m.loaded = true
	m.mark = highWater{}
	m.written = highWater{}
	m.target = catchUpTarget{}
	m.mu.Unlock()
	m.lossAccepted.Store(false)
	err := cmp.Or(os.Remove(e.cfg.StateFile), filesys.SyncDir(filepath.Dir(e.cfg.StateFile)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.Warn("could not remove the mirror's high-water mark", slog.Any("error", err))
	}
}
