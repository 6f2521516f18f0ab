package health

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// stateSyncInterval is the time between two test writes to the state disk.
	stateSyncInterval = 2 * time.Second
	// stateSyncTimeout is how long one may take before the pair is not ready.
	stateSyncTimeout = 4 * time.Second
)

// stateDisk checks the step that every emergency path has in common: saving the epoch file (rule R7). A dry run finds
// errors. It may not get past the page cache, so a synced test write finds a disk that hangs.
type stateDisk struct {
	dir       string
	checkSave func() (full bool, err error)
	checkSync func()
	spawn     func(func()) // starts a goroutine that the instance waits for on close
	clock     func() lease.Instant
	dryRun    supervisor.Monitor

	mu      sync.Mutex
	write   engine.Trial
	checked time.Time
	syncs   timing.Peak[lease.Instant] // how long the test writes took
}

// readWorstSync returns the duration of the slowest recent test write, finished or not.
func (d *stateDisk) readWorstSync(now lease.Instant) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	worst, _ := d.syncs.Read(now)
	return max(worst, d.write.Stall())
}

// readStall returns how long the test write has been pending; see [lease.Observation].
func (d *stateDisk) readStall() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.write.Stall()
}

// pollWarnings starts the checks that are due, and returns their latest results without waiting.
func (d *stateDisk) pollWarnings(ctx context.Context) []lease.Warning {
	d.advanceTestWrite()
	spawn := func(ctx context.Context, round func(context.Context)) bool {
		d.spawn(func() { round(context.WithoutCancel(ctx)) })
		return true
	}
	list := d.dryRun.Warnings(ctx, "", spawn, d.runDryRun)
	stalled := d.readStall()
	stale := len(list) > 0 && list[len(list)-1].Code == warning.ChecksStale.Code
	if (stale && stalled > 0) || stalled > engine.ScaleTimeout(ctx, stateSyncTimeout) {
		return []lease.Warning{warning.StateDirHung.With(
			"the disk of state_dir ("+d.dir+") hangs or is very slow, so this host can neither take over nor commit without "+
				"its mirror",
			"repair or thaw that file system")}
	}
	return list
}

func (d *stateDisk) advanceTestWrite() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := clock.Now()
	d.write.Wait(now.Sub(d.checked), now.Sub(d.write.Ended) >= stateSyncInterval, func() bool {
		d.spawn(func() {
			began := d.clock()
			d.checkSync()
			ended := d.clock()
			d.mu.Lock()
			defer d.mu.Unlock()
			d.syncs.Add(ended, ended.Sub(began))
			d.write.End(clock.Now(), "")
		})
		return true
	})
	d.checked = now
}

func (d *stateDisk) runDryRun(context.Context) []lease.Warning {
	switch full, err := d.checkSave(); {
	case err != nil:
		return []lease.Warning{warning.StateDirUnwritable.With(
			fmt.Sprintf("a role change would fail to save the epoch file in state_dir: %v", err),
			"free some space there, or fix the directory's permissions or mount")}
	case full:
		return []lease.Warning{warning.StateDirFull.With(
			"the file system of state_dir is full; the epoch file is saved in space that was reserved for it",
			"free some space there")}
	}
	return nil
}
