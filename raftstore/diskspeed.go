package raftstore

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// slowSyncTime is the time of a sync from which the first election may time out: it waits for four.
	slowSyncTime = 100 * time.Millisecond
	// tooSlowSyncTime is the time from which a node may exit during an election. A write takes two syncs, or three if
	// the file grows, and must return within the stall limit.
	tooSlowSyncTime = 500 * time.Millisecond

	// hungSyncTimeout is how long one sync may be outstanding before it counts without further measurements.
	hungSyncTimeout = 5 * time.Second

	// A level is reached when all but one of the last syncWindow measurements reach it, and left when at most one
	// does. So a single slow sync raises nothing, and a disk near a threshold does not flap.
	syncWindow = 5
)

type diskLevel int

const (
	diskFast diskLevel = iota
	diskSlow
	diskTooSlow
)

func levelOf(syncTime time.Duration, err error) diskLevel {
	switch {
	case err != nil || syncTime >= tooSlowSyncTime:
		return diskTooSlow
	case syncTime >= slowSyncTime:
		return diskSlow
	default:
		return diskFast
	}
}

// diskSpeed judges the measurements of a disk.
type diskSpeed struct {
	mu      sync.Mutex
	began   time.Time             // of the measurement in progress; zero: there is none
	samples [syncWindow]diskLevel // the newest first
	level   diskLevel
	err     error // of the last measurement that was too slow
}

// measure times one sync. It returns whether that sync was fast, and whether the disk's level has changed.
func (d *diskSpeed) measure(sync func() error) (fast, changed bool) {
	began := clock.Now()
	d.mu.Lock()
	d.began = began
	d.mu.Unlock()
	err := sync()
	sample := levelOf(clock.Since(began), err)

	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.level
	if sample == diskTooSlow {
		d.err = err
	}
	d.began = time.Time{}
	copy(d.samples[1:], d.samples[:])
	d.samples[0] = sample
	sorted := slices.Sorted(slices.Values(d.samples[:]))
	d.level = min(max(d.level, sorted[1]), sorted[syncWindow-2])
	return sample == diskFast, d.level != before
}

func (d *diskSpeed) problems() []protocol.NodeProblem {
	const remedy = "move its data directory to a faster disk, or other I/O off that disk: see docs/reference/sizing.md"
	tooSlow := protocol.ProblemKind{Code: "disk_too_slow", Unreliable: true}
	d.mu.Lock()
	defer d.mu.Unlock()
	var p protocol.NodeProblem
	switch {
	case !d.began.IsZero() && clock.Since(d.began) >= hungSyncTimeout:
		p = tooSlow.With(fmt.Sprintf("has waited over %v for its disk, and may exit in an election", hungSyncTimeout), remedy)
	case d.level == diskTooSlow && d.err != nil:
		p = protocol.ProblemKind{Code: "disk_failing", Unreliable: true}.With(
			"cannot write to its data directory, and would exit in an election: "+d.err.Error(),
			"check that disk's free space, permissions and health")
	case d.level == diskTooSlow:
		p = tooSlow.With(fmt.Sprintf("needs over %v for an fsync, and may exit in an election", tooSlowSyncTime), remedy)
	case d.level == diskSlow:
		p = protocol.ProblemKind{Code: "disk_slow"}.With(
			fmt.Sprintf("needs over %v for an fsync, which delays elections and failovers by seconds", slowSyncTime), remedy)
	default:
		return nil
	}
	return []protocol.NodeProblem{p}
}
