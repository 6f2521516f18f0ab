package agent

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// saveAheadTimeout is how long the loop waits for a new revision to reach the disk before it continues without it.
const saveAheadTimeout = 30 * time.Millisecond

// epochWriter saves the epoch file. Every exposure and arming changes the file's revision, often because a disk is
// saturated. A sync can then outlast the lease, so the loop must keep renewing meanwhile. The loop owns the writer.
type epochWriter struct {
	write   func(lease.File) error
	spawn   func(func()) // starts a goroutine that the instance waits for on close
	changed func()       // called when a slow write has finished
	ahead   *epochWrite  // the latest write, if saveAhead started it
}

type epochWrite struct {
	file lease.File
	err  error
	done chan struct{} // closed once err is set
}

// save returns when the file is on disk.
func (w *epochWriter) save(file lease.File) error {
	if last := w.finish(); last != nil && last.file == file {
		return last.err
	}
	return w.write(file)
}

// finish waits for the write in the background, if there is one, and returns it.
func (w *epochWriter) finish() *epochWrite {
	last := w.ahead
	w.ahead = nil
	if last != nil {
		<-last.done
	}
	return last
}

// saveAhead writes the file in the background, and reports whether save would now return without waiting.
func (w *epochWriter) saveAhead(file lease.File) bool {
	if last := w.ahead; last != nil {
		select {
		case <-last.done:
			if last.file == file {
				return true
			}
		default:
			return false
		}
	}
	next := &epochWrite{file: file, done: make(chan struct{})}
	w.ahead = next
	w.spawn(func() {
		next.err = w.write(file)
		close(next.done)
	})
	select {
	case <-next.done:
		return true
	case <-time.After(saveAheadTimeout):
		w.spawn(func() { <-next.done; w.changed() })
		return false
	}
}

// dropFailure reports whether the write that saveAhead has finished failed. If so, the next call repeats it.
func (w *epochWriter) dropFailure() bool {
	failed := w.ahead.err != nil
	if failed {
		w.ahead = nil
	}
	return failed
}
