//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

var (
	_ Server          = (*Engine)(nil)
	_ engine.Upgrader = (*Engine)(nil)
)

// Engine forwards calls to the Server of the current version, and opens another when an upgrade is committed.
type Engine struct {
	configured instance.Config
	open       OpenFunc
	state      atomic.Pointer[snapshot]

	upgrading sync.Mutex // held by whatever changes the files of an upgrade, or state
	finisher  finisher

	mu      sync.Mutex              // guards what follows; never held while waiting
	inputs  map[string]func(Server) // the last call of each setter
	servers []Server                // former ones stay open, because calls may still be in progress
}

// snapshot is the instance's version and its upgrade records. It is immutable.
type snapshot struct {
	server             Server
	inst               *instance.Instance
	committed, pending instance.UpgradeRecord
}

// isUpgradedTo reports whether an upgrade to the version is committed, and no older backup was restored since.
func (s *snapshot) isUpgradedTo(version uint32) bool {
	to := s.committed.To
	return !s.pending.Pending() && to == int(version) && cmp.Or(instance.MajorOf(s.inst.Major()), to) == to
}

// isConvertedTo reports whether the data is converted, and no interrupted revert has begun to delete the result.
func (s *snapshot) isConvertedTo(version uint32) bool {
	if s.pending.Phase != instance.UpgradeConverted || s.pending.To != int(version) {
		return false
	}
	j := newJob(s.inst, s.pending)
	return pgwal.DataClosed(j.stagingDir()) || instance.MajorOf(j.next.Major()) == j.To
}

// New opens the configured instance. It changes nothing, because another process may be upgrading the instance.
func New(configured instance.Config, open OpenFunc) (engine.Engine, error) {
	e := &Engine{configured: configured, open: open, inputs: map[string]func(Server){}}
	e.state.Store(&snapshot{})
	if err := e.reloadLocked(); err != nil {
		return nil, err
	}
	return e, nil
}

// reloadLocked reads the records, and opens a new Server if another upgrade is committed.
func (e *Engine) reloadLocked() (err error) {
	before := e.state.Load()
	s := *before
	s.committed, s.pending, err = instance.ReadUpgrades(e.configured)
	if err != nil {
		return err
	}
	if s.server != nil && s.committed.To == before.committed.To {
		if s != *before {
			e.state.Store(&s)
		}
		return nil
	}
	s.server, s.inst, err = e.open()
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, set := range e.inputs {
		set(s.server)
	}
	e.servers = append(e.servers, s.server)
	e.state.Store(&s)
	return nil
}

// Close releases the resources of all versions.
func (e *Engine) Close() (err error) {
	e.finisher.stop()
	for _, s := range e.servers {
		err = errors.Join(err, s.Close())
	}
	return err
}

// Observe reports a stopped instance while an upgrade is pending.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	s := e.state.Load()
	if s.pending.Pending() {
		state := engine.State{Data: engine.DataPresent, UpgradePending: true}
		state.NotPromotable = fmt.Sprintf("an upgrade to PostgreSQL %d is pending", s.pending.To)
		return state, nil
	}
	state, err := s.server.Observe(ctx)
	// The records may be on a file system that was mounted after the agent's start.
	if err == nil && state.Data == engine.DataEmpty && e.upgrading.TryLock() {
		err = e.reloadLocked()
		e.upgrading.Unlock()
	}
	if e.state.Load() != s {
		return e.Observe(ctx) // The directories may have moved during the health check.
	}
	if err == nil && s.committed.Phase == instance.UpgradeCommitted {
		e.observeUnfinished(ctx, s, &state)
	}
	return state, err
}

// runStep runs one step of an upgrade with the records as they are on disk.
func (e *Engine) runStep(doing string, step func(*snapshot) error) error {
	e.upgrading.Lock()
	defer e.upgrading.Unlock()
	err := e.reloadLocked()
	if err == nil {
		err = errors.Join(step(e.state.Load()), e.reloadLocked())
	}
	if err != nil {
		return fmt.Errorf("%s: %w", doing, err)
	}
	return nil
}

// CheckUpgrade implements [engine.Upgrader].
func (e *Engine) CheckUpgrade(ctx context.Context, u engine.Upgrade) error {
	return e.runStep("check the upgrade", func(s *snapshot) error {
		if s.pending.Pending() {
			return errPending
		}
		j, err := planJob(e.configured, s.inst, int(u.Version))
		if err != nil {
			return err
		}
		if err = j.check(ctx, u.Primary); err == nil && !u.DryRun {
			err = j.recordDetached(ctx)
		}
		if err != nil || u.DryRun || !u.Primary {
			return errors.Join(err, j.removeWorkDir(ctx))
		}
		return nil
	})
}

// ConvertData implements [engine.Upgrader]. After a crash it starts again with a new cluster.
func (e *Engine) ConvertData(ctx context.Context, version uint32) error {
	return e.runStep("convert the data", func(s *snapshot) error {
		if s.isUpgradedTo(version) || s.isConvertedTo(version) {
			return nil
		}
		if err := s.revertPending(ctx); err != nil {
			return err
		}
		j, err := planJob(e.configured, s.inst, int(version))
		if err != nil {
			return err
		}
		if err := j.ensureNewCluster(ctx); err != nil {
			return err
		}
		j.checkpoint(ctx)
		if err := e.beginLocked(ctx, j); err != nil {
			return err
		}
		return j.convert(ctx)
	})
}

// revertPending undoes an interrupted attempt.
func (s *snapshot) revertPending(ctx context.Context) error {
	if !s.pending.Pending() {
		return nil
	}
	return newJob(s.inst, s.pending).revert(ctx)
}

// beginLocked stops the server, makes the upgrade pending and moves the old data directory out of reach.
func (e *Engine) beginLocked(ctx context.Context, j *job) error {
	if err := e.server().Stop(ctx); err != nil {
		return err
	}
	j.Unarchived = len(glob(j.old.Cfg.DataDir, "pg_wal/archive_status/*.ready")) > 0
	return runAll(
		j.makeDirs,
		func() error { return j.saveRecord(instance.UpgradeBegun) },
		e.reloadLocked,
		j.asOwner(func() error { return move(j.old.Cfg.DataDir, j.savedDir()) }),
	)
}

// CommitUpgrade implements [engine.Upgrader].
func (e *Engine) CommitUpgrade(ctx context.Context, version uint32) error {
	return e.runStep("commit the upgrade", func(s *snapshot) error {
		if s.isUpgradedTo(version) {
			return nil
		}
		if !s.isConvertedTo(version) {
			return fmt.Errorf("the data has not been converted to PostgreSQL %d", version)
		}
		j := newJob(s.inst, s.pending)
		return runAll(
			j.findBinaries,
			j.asOwner(j.installConfig),
			j.asOwner(j.installData),
			func() error { return j.verifyConfig(ctx) },
			func() error { return j.commit(ctx) },
		)
	})
}

// RevertUpgrade implements [engine.Upgrader].
func (e *Engine) RevertUpgrade(ctx context.Context) error {
	return e.runStep("revert the upgrade", func(s *snapshot) error {
		if !s.pending.Pending() {
			return nil
		}
		j := newJob(s.inst, s.pending)
		if err := j.revert(ctx); err != nil {
			return err
		}
		return j.removeWorkDir(ctx)
	})
}

// FollowUpgrade implements [engine.Upgrader].
func (e *Engine) FollowUpgrade(
	ctx context.Context, version uint32, peer engine.Peer, progress func(engine.Progress),
) error {
	err := e.runStep("upgrade the standby", func(s *snapshot) error {
		if s.isUpgradedTo(version) || (!s.pending.Pending() && instance.MajorOf(s.inst.Major()) == int(version)) {
			return nil
		}
		if err := checkUpgradedPrimary(ctx, s.inst, peer, int(version)); err != nil {
			return err
		}
		if err := s.revertPending(ctx); err != nil {
			return err
		}
		j, err := planStandbyJob(e.configured, s.inst, int(version))
		if err != nil {
			return err
		}
		return runAll(
			j.checkCloneAllowed,
			j.makeDirs,
			j.saveOwnFiles,
			func() error { return e.beginLocked(ctx, j) },
			j.asOwner(j.installConfig),
			func() error { return j.commit(ctx) },
		)
	})
	if err != nil {
		return err
	}
	return e.Follow(ctx, peer, progress)
}

// runAll runs steps until one fails.
func runAll(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
