//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// With mirror_sync disk, the server syncs the relay log after each event; it cannot sync once for a transaction. That
// is slower than a primary whose commits do not wait. A mirror that is behind such a primary therefore stops syncing,
// and resumes when it is asked for an acknowledgment.
//
// The pair must not be armed in between. The mirror sets a flag in its server before it asks whether commits wait, and
// clears the flag once everything is on disk again. The primary makes commits wait before it reads the flag. So either
// the mirror sees that commits wait and goes on syncing, or the primary sees the flag and holds back the position that
// it reports for the mirror.

const (
	// catchUpCheckInterval is the time between two checks of a mirror that syncs. Any other is checked in every poll.
	catchUpCheckInterval = time.Second
	// behindDelay is how long a mirror may take to receive what the primary has, before it counts as behind.
	behindDelay = 100 * time.Millisecond
)

// catchUp is a mirror's state for those changes.
type catchUp struct {
	rounds background.Poller[error]

	mu     sync.Mutex // held while a standby's durability changes; guards what follows
	run    string
	readTo string // the receiver's position at the last round
	acks   uint64 // how many acknowledgments it had sent
}

// observeCatchUp starts the next round on a mirror that acknowledges commits from its disk, and reports a failure.
func (e *Engine) observeCatchUp(
	ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus, settings sqlconn.RelaySettings, state *engine.State,
) {
	interval := catchUpCheckInterval
	if settings.CatchingUp {
		interval = 0
	}
	err, _ := e.relay.catchUp.rounds.Latest(ctx, background.Check[error]{
		Subject: r.ID, Interval: interval, Timeout: syncTimeout, Start: e.tasks.Until(r.Gone),
		Run: func(ctx context.Context) error { return e.adaptRelaySync(ctx, r, at) },
	})
	if err != nil && settings.CatchingUp {
		warn(state, warning.CheckFailed.With(
			"the pair cannot be armed until the mirror has synced its relay log: "+engine.OneLine(err.Error()), ""))
	}
}

// adaptRelaySync begins or ends a catch-up. It contacts the primary only if no commit has waited since the last round.
func (e *Engine) adaptRelaySync(ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus) error {
	c := &e.relay.catchUp
	c.mu.Lock()
	defer c.mu.Unlock()
	settings, errSettings := e.checkConn.RelaySettings(ctx)
	acks, errAcks := e.checkConn.SentAcknowledgments(ctx)
	if err := errors.Join(errSettings, errAcks); err != nil || !settings.Mirror {
		return err
	}
	acknowledged := c.run == r.ID && acks != c.acks
	received := at.ReadTo != c.readTo
	c.run = r.ID
	c.readTo = at.ReadTo
	c.acks = acks
	switch {
	case settings.CatchingUp && acknowledged:
		return e.inst.WithSession(ctx, e.endCatchUp)
	case !settings.CatchingUp && !settings.SyncsAll: // After a reboot, nothing would show that commits may be missing.
		e.log.WarnContext(ctx, "restoring sync_relay_log, which mirror_sync: disk requires")
		return e.checkConn.ExecAll(ctx, "set global sync_relay_log = "+conf.SyncRelayLog(SyncDisk))
	case !settings.CatchingUp && received && !acknowledged:
		return e.beginCatchUpIfBehind(ctx, r, at)
	}
	return nil
}

// beginCatchUpIfBehind stops syncing the relay log if the mirror lags and no commit waits for it.
func (e *Engine) beginCatchUpIfBehind(ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus) error {
	primary, err := e.logInAtPrimary(ctx, at)
	if err != nil {
		return err
	}
	defer primary.Close()
	end, alone, err := queryCommitsAlone(ctx, primary)
	if err != nil || !alone {
		return err
	}
	if err := clock.Sleep(ctx, behindDelay); err != nil {
		return err
	}
	if at, err = e.checkConn.ReplicaStatus(ctx); err != nil || at.Received.Covers(end) {
		return err
	}
	return e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		if err := s.SetCatchingUp(ctx, true); err != nil {
			return err
		}
		if _, alone, err := queryCommitsAlone(ctx, primary); err != nil || !alone {
			return errors.Join(err, s.SetCatchingUp(ctx, false))
		}
		return e.relaxRelaySync(ctx, r, s)
	})
}

// queryCommitsAlone returns a primary's position, and whether it commits without waiting. A read-only server does not:
// it may be the restarted primary of an armed pair, whose commits will wait from the first one on.
func queryCommitsAlone(ctx context.Context, primary *sqlconn.Session) (end binlog.Position, alone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, instance.PartnerTimeout))
	defer cancel()
	// A promotion makes commits wait before it allows writes, so the order of the two queries matters.
	role, err := primary.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
	if err != nil || role["closed"] != "0" {
		return nil, false, err
	}
	found, err := primary.QueryRow(ctx,
		"select @@global.rpl_semi_sync_master_enabled as held, @@global.gtid_binlog_pos as position")
	if err != nil {
		return nil, false, err
	}
	end, err = binlog.ParsePosition(found["position"])
	return end, found["held"] == "0", err
}

func (e *Engine) relaxRelaySync(ctx context.Context, r *process.Run, s *sqlconn.Session) error {
	boot, err := process.BootID()
	if err != nil {
		return err
	}
	isStandby := false
	err = e.inst.UpdateMeta(func(n *instance.Meta) {
		// A promotion that begins later clears the record. On a primary it would outlast a reboot.
		isStandby = !e.promoting.Load() && e.promoted.Load() != r
		if isStandby {
			n.Boot = boot
			n.CatchingUp = true
		}
	})
	if err != nil || !isStandby {
		return err
	}
	e.log.InfoContext(ctx, "the mirror is behind, and does not sync its relay log until commits wait for it")
	return s.ExecAll(ctx, "set global sync_relay_log = "+conf.SyncRelayLog(SyncMemory))
}

func (e *Engine) endCatchUp(ctx context.Context, s *sqlconn.Session) error {
	if err := e.syncEveryWrite(ctx, s); err != nil {
		return err
	}
	e.log.InfoContext(ctx, "commits wait for the mirror, which syncs its relay log again")
	return nil
}

// pendingSync is a primary's open question, from when its commits begin to wait, whether the mirror is in a catch-up.
// The mirror cannot begin one while they wait, so one answer settles it.
type pendingSync struct {
	settled atomic.Bool
	first   uint64 // the first position that was reported with waiting commits; used only by Observe
}

// limitPosition keeps the mirror's position below the first one until the question is settled. The pair is not armed
// before the mirror has reached that position (rule R8).
func (p *pendingSync) limitPosition(state *engine.State) {
	if p == nil || p.settled.Load() || state.Commits != engine.CommitsHeld {
		return
	}
	p.first = cmp.Or(p.first, state.Position.Offset, 1)
	if state.Mirror.Flushed.Offset >= p.first {
		state.Mirror.Flushed.Offset = p.first - 1
		state.Mirror.Receiving = true // It is not silent.
	}
}

// confirmMirrorSync settles that question if the mirror is not in a catch-up.
func (e *Engine) confirmMirrorSync(ctx context.Context, mirror *sqlconn.Session, address string) error {
	pending := e.currentProof().pendingSync
	if pending == nil || pending.settled.Load() {
		return nil
	}
	if current := e.currentMirror().Address; current != "" && current != address {
		return nil // The session belongs to a former mirror.
	}
	catchingUp, err := mirror.IsCatchingUp(ctx)
	if err != nil {
		return fmt.Errorf("ask whether the mirror syncs its relay log: %w", err)
	}
	pending.settled.Store(!catchingUp)
	return nil
}
