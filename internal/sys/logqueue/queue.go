// Package logqueue keeps a daemon running when its log does not: the reader has stopped or gone, or the disk is full or
// hangs. Every line goes into one bounded queue, and a goroutine writes it out.
//
// # Guarantees
//
//   - Logging never fails, and never blocks for more than errorWaitTimeout.
//   - Lines are written in order, each with one call of Write.
//   - A full queue drops its oldest lines, so the lines before an exit are the last to go.
//   - Every lost line is counted, and the log states their number as soon as it accepts a line again.
//   - Other lines never displace audit lines; see [Audit].
//
// A process that is killed, or panics on a goroutine that defers no [Queue.Flush], loses the lines that are still
// queued. With a working log, those are the lines of the last microseconds that follow the last error.
package logqueue

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// maxQueuedBytes limits each class of lines. It holds the events of a site's loss in a fleet of 4,000 hosts.
	maxQueuedBytes = 4 << 20
	// lastLinesBytes is how much Flush keeps of a backlog that cannot be written in time.
	lastLinesBytes = 4 << 10
	// retryInterval is how often a failing log is tried while nothing is logged.
	retryInterval = time.Second
	// stallTimeout is how long the log must have accepted nothing before that is reported, and how long an overflow
	// is reported. It keeps a brief delay from raising a warning, and a slow reader's warning from flapping.
	stallTimeout = 5 * time.Second
	// blockedTimeout is how long a write takes before onBlocked is called.
	blockedTimeout = 250 * time.Millisecond
)

// class selects the limit that a line counts against.
type class int

const (
	ordinary class = iota
	audit
	classes
)

type line struct {
	text  []byte
	class class
}

// Queue is a writer that does not block. It is safe for concurrent use, and runs a goroutine only while it has lines
// to write.
type Queue struct {
	out        io.Writer
	isStderr   bool               // out is the standard error of the process
	onBlocked  func(blocked bool) // called with mu held; may be nil
	errorWaits *rate.Limiter

	mu         sync.Mutex
	format     string // of the line that reports a loss
	lines      []line
	size       [classes]int  // of lines, in bytes
	idle       chan struct{} // closed when the writing goroutine ends; nil: none runs
	dropped    uint64
	reported   uint64    // the part of dropped that the log has stated
	overflowed time.Time // when lines were last dropped for lack of room
	since      time.Time // start of the first write since the last successful one; zero: there is none
	err        error     // of the last write
	torn       bool      // the log ends with a part of a line
	blocked    bool      // the last argument of onBlocked
	retry      *time.Timer
}

// New returns a queue that writes to out. If that is [os.Stderr], the queue also keeps the other writers of the process
// from blocking on it.
func New(out io.Writer) *Queue {
	q := &Queue{out: out, isStderr: out == os.Stderr, errorWaits: rate.NewLimiter(errorWaitsPerSecond, errorWaitBurst)}
	if q.isStderr {
		q.out, q.onBlocked = guardStderr()
	}
	return q
}

// Write queues p as one line. It always succeeds.
func (q *Queue) Write(p []byte) (int, error) { return classWriter{q, ordinary}.Write(p) }

type classWriter struct {
	queue *Queue
	class class
}

func (w classWriter) Write(p []byte) (int, error) {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size[w.class]+len(p) > maxQueuedBytes {
		// Make room for many lines, or a slow reader would get a report of a loss before each.
		q.dropOldestLocked(w.class, maxQueuedBytes*3/4)
		q.overflowed = clock.Now()
	}
	q.lines = append(q.lines, line{bytes.Clone(p), w.class})
	q.size[w.class] += len(p)
	q.startWritingLocked()
	return len(p), nil
}

// dropOldestLocked reduces a class to at most keep bytes, but never drops the newest line.
func (q *Queue) dropOldestLocked(c class, keep int) {
	q.lines = slices.DeleteFunc(q.lines, func(l line) bool {
		if l.class != c || q.size[c] <= max(keep, len(l.text)) {
			return false
		}
		q.size[c] -= len(l.text)
		q.dropped++
		return true
	})
}

func (q *Queue) startWritingLocked() {
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.writeLines()
	}
}

// writeLines runs until the queue is empty.
func (q *Queue) writeLines() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.reportLossLocked(); len(q.lines) > 0; q.reportLossLocked() {
		next := q.lines[0]
		q.lines[0], q.lines = line{}, q.lines[1:]
		q.size[next.class] -= len(next.text)
		if !q.writeLocked(next.text) {
			q.dropped++
		}
	}
	close(q.idle)
	q.idle = nil
	q.lines = nil
	if q.reported < q.dropped && q.retry == nil {
		q.retry = time.AfterFunc(retryInterval, q.retryReport)
	}
}

// retryReport notices that the log works again, even if the program has nothing to log.
func (q *Queue) retryReport() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.retry = nil
	q.startWritingLocked()
}

// reportLossLocked writes how many lines were lost since the last report, if any.
func (q *Queue) reportLossLocked() {
	dropped := q.dropped
	if dropped == q.reported {
		return
	}
	var text bytes.Buffer
	slog.New(NewHandler(&text, "", q.format)).Warn("log lines were dropped, because the log did not accept them",
		"lines", dropped-q.reported)
	if q.writeLocked(text.Bytes()) {
		q.reported = dropped
	}
}

// writeLocked writes one line and reports whether that succeeded. It releases mu during the write.
func (q *Queue) writeLocked(text []byte) bool {
	if q.torn {
		text = append([]byte{'\n'}, text...)
	}
	if q.since.IsZero() {
		q.since = clock.Now()
	}
	if q.onBlocked != nil {
		defer time.AfterFunc(blockedTimeout, q.checkBlocked).Stop()
	}
	q.mu.Unlock()
	n, err := q.out.Write(text)
	q.mu.Lock()
	if n > 0 {
		q.torn = err != nil && text[n-1] != '\n'
	}
	q.err = err
	if err == nil {
		q.since = time.Time{}
		q.setBlockedLocked(false)
	}
	return err == nil
}

func (q *Queue) checkBlocked() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.setBlockedLocked(q.stalledForLocked() >= blockedTimeout)
}

func (q *Queue) setBlockedLocked(blocked bool) {
	if blocked != q.blocked {
		q.blocked = blocked
		q.onBlocked(blocked)
	}
}

// stalledForLocked returns how long the log has accepted nothing although there was a line for it.
func (q *Queue) stalledForLocked() time.Duration {
	if q.since.IsZero() {
		return 0
	}
	return clock.Since(q.since)
}

// Flush waits until the queue is empty, for at most timeout. The time for which the log has been stalled already counts
// against the timeout. If the log is too slow for the whole backlog, Flush drops all but its end, which explains an
// exit.
func (q *Queue) Flush(timeout time.Duration) {
	q.mu.Lock()
	timeout -= q.stalledForLocked()
	q.mu.Unlock()
	if timeout <= 0 || q.waitUntilEmpty(timeout/2) {
		return
	}
	q.mu.Lock()
	q.dropOldestLocked(ordinary, lastLinesBytes)
	q.mu.Unlock()
	q.waitUntilEmpty(timeout / 2)
}

func (q *Queue) waitUntilEmpty(timeout time.Duration) bool {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle == nil {
		return true
	}
	select {
	case <-idle:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Flushing returns a writer that flushes after each write, for a program's last message.
func (q *Queue) Flushing(timeout time.Duration) io.Writer { return flushingWriter{q, timeout} }

type flushingWriter struct {
	queue   *Queue
	timeout time.Duration
}

func (w flushingWriter) Write(p []byte) (int, error) {
	defer w.queue.Flush(w.timeout)
	return w.queue.Write(p)
}

// Dropped returns the number of lines that were lost. A nil queue has lost none.
func (q *Queue) Dropped() uint64 {
	if q == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Remedy is what an operator should do about [Queue.Trouble].
const Remedy = "check the program that reads the log, usually systemd-journald, and its disk; failover is not affected"

// Trouble completes the sentence "the log ..." while lines are held up or lost. It returns "" otherwise, and for a
// nil queue.
func (q *Queue) Trouble() string {
	if q == nil {
		return ""
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	stalled := q.stalledForLocked() >= stallTimeout
	switch {
	case stalled && q.err != nil:
		return fmt.Sprintf("cannot be written, so its lines are dropped: %v", q.err)
	case stalled:
		return "is not being read, so its lines are queued and then dropped"
	case !q.overflowed.IsZero() && clock.Since(q.overflowed) < stallTimeout:
		return "is read too slowly, so some of its lines are dropped"
	}
	return ""
}
