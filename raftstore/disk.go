package raftstore

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// disk monitors raft's calls to the log and stable stores, and terminates the node when its storage can no longer
// be trusted. Raft's own handling is not enough: heartbeats do not touch the disk, so a leader with a hung disk
// would lead forever and commit nothing.
//
//   - A call that does not return within the limit is a fault.
//   - A failed log write is not acknowledged, and raft retries it. It becomes a fault when no write has succeeded
//     for the whole limit.
//   - A failed log write after truncating the log's tail is an immediate fault, because raft's cached last index
//     is then wrong (the TODO in raft.appendEntries, v1.8.0).
//   - A failed write of the term or the vote is an immediate fault. Raft would panic for the term.
//   - A failed read is an immediate fault: data is missing or corrupt, and raft would panic. This includes I/O
//     errors on mapped pages.
//   - A decreasing term is an immediate fault: see transport.SetHeartbeatHandler.
//
// The group continues without the node, which rereads its disk when it restarts. Snapshots are not monitored:
// they are written in the background, and a failed snapshot is merely missing.
type disk struct {
	limit time.Duration
	fault func(error)
	now   func() time.Time

	mu        sync.Mutex
	failing   *time.Timer // runs from the first failed write until one succeeds
	truncated bool        // the tail was truncated, and nothing written since
	closed    bool
}

func newDisk(limit time.Duration, fault func(error)) *disk {
	return &disk{limit: limit, fault: fault, now: clock.Now}
}

// steps is the number of intervals in which the limit is measured.
const steps = 8

// timeCall enforces the limit on one call. The timers run on separate goroutines, because the call may never
// return.
func (d *disk) timeCall(what string, f func() error) error {
	var returned atomic.Bool
	first := d.scheduleStallCheck(what, &returned, steps)
	err := recoverDamage(f)
	returned.Store(true)
	first.Stop()
	return err
}

// scheduleStallCheck counts down the remaining steps of a call's timeout. A step that fires late does not count:
// the process was paused or starved of CPU, which is no disk fault. Exiting then would only add load to the other
// nodes.
func (d *disk) scheduleStallCheck(what string, returned *atomic.Bool, left int) *time.Timer {
	step := d.limit / steps
	due := d.now().Add(step)
	return time.AfterFunc(step, func() {
		switch {
		case returned.Load():
		case d.now().Sub(due) > step/4:
			d.scheduleStallCheck(what, returned, left)
		case left > 1:
			d.scheduleStallCheck(what, returned, left-1)
		default:
			d.reportFault(fmt.Errorf("the disk hangs: %s has not returned for %v", what, d.limit))
		}
	})
}

func (d *disk) reportFault(err error) {
	d.mu.Lock()
	closed := d.closed
	d.mu.Unlock()
	if !closed {
		d.fault(withRemedy(err))
	}
}

// read runs a read-only call. A missing entry or key is not a fault.
func (d *disk) read(what string, f func() error) error {
	err := d.timeCall(what, f)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) && !isNotFound(err) {
		d.reportFault(fmt.Errorf("%s: %w", what, err))
	}
	return err
}

// isNotFound detects a missing key by the error text, as raft does. There is no sentinel error.
func isNotFound(err error) bool { return err.Error() == "not found" }

// write runs a call that raft retries on failure.
func (d *disk) write(what string, f func() error) error {
	err := d.timeCall(what, f)
	if errors.Is(err, ErrDamaged) || errors.Is(err, errReplaced) {
		// bbolt was interrupted in mid-write, or has another file, so further writes might be inconsistent with earlier ones.
		d.reportFault(fmt.Errorf("%s: %w", what, err))
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil && d.failing != nil:
		d.failing.Stop()
		d.failing = nil
	case err != nil && d.failing == nil:
		d.failing = time.AfterFunc(d.limit, func() {
			d.reportFault(fmt.Errorf("nothing could be written for %v: %s: %w", d.limit, what, err))
		})
	}
	return err
}

// mustSucceed runs a call whose failure is an immediate fault.
func (d *disk) mustSucceed(what string, f func() error) error {
	err := d.timeCall(what, f)
	if err != nil {
		d.reportFault(fmt.Errorf("%s: %w", what, err))
	}
	return err
}

func (d *disk) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	if d.failing != nil {
		d.failing.Stop()
	}
}

// watchedLog is a log store whose calls are monitored for disk faults.
type watchedLog struct {
	log raft.LogStore
	*disk
}

func (l watchedLog) FirstIndex() (i uint64, err error) {
	err = l.read("find the first log entry", func() error { i, err = l.log.FirstIndex(); return err })
	return i, err
}

func (l watchedLog) LastIndex() (i uint64, err error) {
	err = l.read("find the last log entry", func() error { i, err = l.log.LastIndex(); return err })
	return i, err
}

func (l watchedLog) GetLog(index uint64, entry *raft.Log) error {
	return l.read("read a log entry", func() error { return l.log.GetLog(index, entry) })
}

func (l watchedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l watchedLog) StoreLogs(entries []*raft.Log) error {
	err := l.write("write log entries", func() error { return l.log.StoreLogs(entries) })
	l.mu.Lock()
	truncated := l.truncated
	l.truncated = truncated && err != nil
	l.mu.Unlock()
	if truncated && err != nil {
		l.reportFault(fmt.Errorf("write log entries after truncation: %w", err))
	}
	return err
}

// deleteBatchSize limits how many entries one call deletes from the head of the log. Deleting reads uncached
// entries, and thousands of them would exceed the limit even on a healthy disk.
const deleteBatchSize = 512

func (l watchedLog) DeleteRange(first, last uint64) error {
	end, err := l.LastIndex()
	if err != nil {
		return err
	}
	for last < end && first+deleteBatchSize <= last { // a crash at any point leaves no gap
		next := first + deleteBatchSize
		if err := l.write("delete log entries", func() error { return l.log.DeleteRange(first, next-1) }); err != nil {
			return err
		}
		first = next
	}
	err = l.write("delete log entries", func() error { return l.log.DeleteRange(first, last) })
	if err == nil && last >= end {
		l.mu.Lock()
		l.truncated = true
		l.mu.Unlock()
	}
	return err
}
