//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The server reports semi-synchronous replication as on even without a mirror, so the engine verifies it with a
// probe commit. That commit must either be seen waiting, or complete and be counted as acknowledged by the mirror.

// proof holds the server's counters from the moment that commits were verified to wait. If a counter has grown since,
// a commit completed without the mirror: its wait was killed, or semi-synchronous replication was disabled.
type proof struct {
	run    string
	alone  sqlconn.AsyncCounters
	mirror conf.Accounts // all other mirrors were excluded
	// abandoned is true if the engine has ended the wait of its own commit.
	abandoned bool
	// baseline is the position since which commits have been held with the mirror attached; 0: not set.
	baseline uint64
	// pendingSync is shared by the copies of one proof.
	pendingSync *pendingSync
}

// HoldCommits makes the primary hold commits for the peer.
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	e.setPeer(peer)
	return e.turn.Call(ctx, "hold commits", func(ctx context.Context) error {
		r, err := e.findServer()
		if err != nil {
			return err
		}
		if r == nil {
			return errors.New("the server is not running")
		}
		if err := e.enforceSettings(ctx, r); err != nil {
			return err
		}
		return e.enableSemiSync(ctx, r, false)
	})
}

// holdTimeout bounds the probe commit, allowing for a busy disk.
const holdTimeout = 10 * time.Second

var errNotHeld = errors.New("a commit was neither seen to wait nor confirmed by the mirror")

// errLocked means that no commit can be tried now, because a backup or another session holds a lock.
var errLocked = errors.New("a backup or another session holds a lock that blocks commits")

// enableSemiSync enables semi-synchronous replication and verifies that commits wait. With failIfLocked, it does not
// wait for a lock.
func (e *Engine) enableSemiSync(ctx context.Context, r *process.Run, failIfLocked bool) error {
	e.afterRelease.Stop(ctx)
	// Enable it first, so that no commit completes unreplicated even if the check below fails.
	if err := e.adminConn.ExecAll(ctx, "set global rpl_semi_sync_master_enabled = on"); err != nil {
		return err
	}
	mirror := e.accounts()
	if err := e.updateAccounts(ctx, r, e.adminConn, admitNobody); err != nil {
		return fmt.Errorf("%w: %w", errFormerMirror, err)
	}
	if err := e.checkReceivers(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, holdTimeout, errNotHeld)
	defer cancel()
	for {
		before, err := e.adminConn.SemiSyncStatus(ctx)
		if err != nil {
			return err
		}
		done, earlier := e.probe.startCommit(ctx, e, r)
		held, err := e.watchProbe(ctx, r, before, done, failIfLocked)
		if err != nil {
			return fmt.Errorf("verify that commits wait for the mirror: %w", err)
		}
		if held {
			e.recordProof(r, before, mirror)
			return nil
		}
		if !earlier { // An earlier probe may have been acknowledged before the counters were read.
			return fmt.Errorf("verify that commits wait for the mirror: %w", errNotHeld)
		}
	}
}

// watchProbe reports whether the probe commit was seen waiting, or completed with the mirror's acknowledgment.
func (e *Engine) watchProbe(
	ctx context.Context, r *process.Run, before sqlconn.SemiSyncStatus, done <-chan error, failIfLocked bool,
) (bool, error) {
	for {
		all, err := e.adminConn.ProcessList(ctx)
		if waits := slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror); err != nil || waits {
			return waits, err
		}
		if failIfLocked && slices.ContainsFunc(all, func(s sqlconn.Row) bool {
			return s.IsOneOf(r, e.probeConn) && s.WaitsForLock()
		}) {
			return false, errLocked
		}
		select {
		case err := <-done:
			if err != nil {
				return false, err
			}
			after, err := e.adminConn.SemiSyncStatus(ctx)
			return after.Acknowledged > before.Acknowledged && after.Async == before.Async, err
		default:
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return false, err
		}
	}
}

func (e *Engine) recordProof(r *process.Run, seen sqlconn.SemiSyncStatus, mirror conf.Accounts) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.proof = proof{run: r.ID, alone: seen.Async, mirror: mirror, pendingSync: &pendingSync{}}
}

func (e *Engine) currentProof() proof {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.proof
}

// trackCatchUp reports whether the mirror has every acknowledged commit. Held commits alone do not prove that, because
// the mirror may lack those from before it attached. After a failed poll it may have rebooted and lost some.
// proved was read before the position. If the proof has changed since, the position may omit unreplicated commits.
func (e *Engine) trackCatchUp(proved proof, state *engine.State) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.proof.pendingSync.limitPosition(state)
	if e.proof != proved || state.Commits != engine.CommitsHeld || !state.Mirror.Attached {
		e.proof.baseline = 0
		return false
	}
	e.proof.baseline = cmp.Or(e.proof.baseline, state.Position.Offset)
	return state.Mirror.Flushed.Offset >= e.proof.baseline
}

// probe tracks the probe commit. It is left waiting until the mirror connects or commits are released, because
// killing it would commit it.
type probe struct{ underway atomic.Pointer[chan error] }

// recordConfirmed records that the mirror has all earlier commits, provided that it acknowledged the completed probe.
func (e *Engine) recordConfirmed(ctx context.Context, r *process.Run) error {
	status, err := e.probeConn.SemiSyncStatus(ctx)
	if err != nil {
		return err
	}
	proved := e.currentProof()
	if proved.abandoned || (proved.run != "" && (proved.run != r.ID || proved.alone != status.Async)) {
		return nil
	}
	found, err := e.probeConn.QueryRow(ctx, "select @@global.rpl_semi_sync_master_enabled as held")
	if err != nil || found["held"] != "1" {
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.Alone = false })
}

const holdMark = "/* witness: are commits held */ "

// startCommit starts a probe commit, or returns an earlier one that is still waiting.
func (p *probe) startCommit(ctx context.Context, e *Engine, r *process.Run) (done chan error, earlier bool) {
	if last := p.underway.Load(); last != nil {
		return *last, true
	}
	done = make(chan error, 1)
	p.underway.Store(&done)
	if !e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		err := e.probeConn.TouchRow(ctx, sqlconn.RowHeld, holdMark)
		if err == nil {
			err = e.recordConfirmed(ctx, r)
		}
		p.underway.Store(nil)
		done <- err
	}) {
		p.underway.Store(nil)
		done <- errors.New("the engine is closed")
	}
	return done, false
}

// hasWaitingCommit reports whether any commit waits for the mirror. The engine's probe may be queued behind a client's
// commit.
func (e *Engine) hasWaitingCommit(ctx context.Context) (bool, error) {
	all, err := e.adminConn.ProcessList(ctx)
	return slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror), err
}

// errForeignReplica means that another replica could acknowledge commits instead of the mirror.
var errForeignReplica = errors.New("another replica could acknowledge commits instead of the mirror")

// errFormerMirror means that the replication accounts could not be restricted to the mirror.
var errFormerMirror = errors.New("a former mirror could still acknowledge commits")

// checkReceivers fails if acknowledgments may come from another replica. The server accepts them from any
// semi-synchronous replica, even one that has received nothing.
func (e *Engine) checkReceivers(ctx context.Context) error {
	why, err := e.adminConn.FindForeign(ctx, e.accounts())
	if why != "" {
		return fmt.Errorf("%w: %s", errForeignReplica, why)
	}
	return err
}
