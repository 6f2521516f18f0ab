//go:build linux

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// finishRetryInterval is the time between attempts to finish an upgrade.
const finishRetryInterval = 30 * time.Second

// finisher runs the work that follows a commit in the background, one attempt at a time.
type finisher struct {
	workers sync.WaitGroup
	// enabled is set in the agent of a paired instance. A process that only observes or fences must change nothing, and
	// the drop-ins of a removed pair must not come back.
	enabled atomic.Bool

	mu      sync.Mutex
	cancel  context.CancelFunc // not nil during an attempt
	retryAt time.Time
	err     error // of the last attempt
}

// start begins an attempt if one is due, and returns the last attempt's error.
func (f *finisher) start(ctx context.Context, attempt func(context.Context) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cancel != nil || (f.err != nil && clock.Now().Before(f.retryAt)) {
		return f.err
	}
	ctx, f.cancel = context.WithCancel(context.WithoutCancel(ctx))
	f.workers.Go(func() {
		err := attempt(ctx)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.cancel()
		f.cancel, f.err, f.retryAt = nil, err, clock.Now().Add(finishRetryInterval)
	})
	return f.err
}

func (f *finisher) stop() {
	f.mu.Lock()
	if f.cancel != nil {
		f.cancel()
	}
	f.mu.Unlock()
	f.workers.Wait()
}

// observeUnfinished finishes a committed upgrade once the new version is in service, and warns until that is done.
func (e *Engine) observeUnfinished(ctx context.Context, s *snapshot, state *engine.State) {
	primary := state.Commits == engine.CommitsAlone || state.Mirror.Attached
	if !e.finisher.enabled.Load() || (!primary && !state.Following) {
		return
	}
	w := warning.UpgradeUnfinished.With(
		"planner statistics are being rebuilt after the upgrade, so queries may be slow", "wait")
	systemID := state.SystemID
	attempt := func(ctx context.Context) error { return e.finish(ctx, s, primary, systemID) }
	if err := e.finisher.start(ctx, attempt); err != nil {
		w = warning.UpgradeUnfinished.If(true).With("could not finish the upgrade: "+engine.OneLine(err.Error()),
			"fix the cause; the agent retries")
	} else if !primary {
		return
	}
	state.Warnings = append(slices.Clip(state.Warnings), w)
}

// finish moves the systemd drop-ins, rebuilds a primary's statistics and deletes what the upgrade has left.
func (e *Engine) finish(ctx context.Context, s *snapshot, primary bool, systemID string) error {
	j := newJob(s.inst, s.committed)
	err := e.OverrideUnits(ctx, true)
	if primary {
		err = errors.Join(err, j.analyze(ctx))
	}
	if err != nil {
		return err
	}
	return e.runStep("clean up", func(s *snapshot) error {
		if s.committed != j.UpgradeRecord {
			return nil // An earlier attempt has just succeeded.
		}
		return runAll(j.asOwner(j.removeOldCluster), j.asOwner(func() error { return j.recordSuccessor(systemID) }),
			func() error { return j.saveRecord(instance.UpgradeFinished) })
	})
}

// analyze creates rough statistics first. From PostgreSQL 18 on, pg_upgrade keeps most of them, but not
// the row counters of autovacuum, which only a full pass restores.
func (j *job) analyze(ctx context.Context) error {
	in := j.next
	args := []string{
		"--all", "--no-password", "--host=" + in.Cfg.SocketDir, "--port=" + in.ListenPort(),
		"--username=" + in.Cfg.Superuser, fmt.Sprint("--jobs=", min(max(1, runtime.NumCPU()/2), maxJobs)),
		"--maintenance-db=" + sqlconn.DSN(map[string]string{
			"dbname": in.Cfg.Database, "options": "-c synchronous_commit=local -c " + strings.Join(noTimeouts(j.To), " -c "),
		}),
	}
	passes := [][]string{{"--analyze-in-stages"}}
	if j.To >= 18 {
		passes = [][]string{{"--analyze-in-stages", "--missing-stats-only"}, {"--analyze-only"}}
	}
	for _, pass := range passes {
		if _, err := in.Output(ctx, "vacuumdb", append(pass, args...)...); err != nil {
			return err
		}
	}
	return nil
}

// removeOldCluster deletes a converted cluster: it is unusable, and its links would keep dropped tables on the disk.
// A standby's old data still has its pg_control and is intact, so only an operator deletes it.
func (j *job) removeOldCluster() error {
	switch {
	case filesys.Exists(filepath.Join(j.savedDir(), "global/pg_control")):
	case j.Unarchived:
		j.old.Log.Warn("the old version has unarchived WAL; archive it if needed, then run witness-agent cleanup-upgrade",
			slog.String("dir", j.savedDir()))
	default:
		if err := removeCluster(j.savedDir(), j.From); err != nil {
			return err
		}
	}
	return removeAll(j.workDir(), j.socketDir())
}
