//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

// Run is one server process, from start to exit.
type Run struct {
	*Handle
	// Asked is set before the agent stops the process, so that the exit is not reported.
	Asked atomic.Bool
	// Gone is closed when the process has exited. Ending describes the exit, with the status if this agent is the
	// parent. Stopped is true after a clean shutdown.
	Gone    chan struct{}
	Ending  string
	Stopped bool
	// ExitStatus is set before the exit is inspected, for example to "signal: killed". It is "" for an adopted process.
	ExitStatus string

	child atomic.Pointer[os.Process] // nil for an adopted process
}

// NewRun opens a handle for a running server.
func NewRun(pid int, child *os.Process) (*Run, error) {
	handle, err := Open(pid)
	if err != nil {
		return nil, err
	}
	r := &Run{Handle: handle, Gone: make(chan struct{})}
	r.SetChild(child)
	return r, nil
}

// SetChild records that this agent started the process, so that the watcher reaps it.
func (r *Run) SetChild(child *os.Process) { r.child.Store(child) }

// Alive is true until the process has ended.
func (r *Run) Alive() bool {
	select {
	case <-r.Gone:
		return false
	default:
		return true
	}
}

// Send signals the server, if it is still there.
func (r *Run) Send(signal unix.Signal) error {
	if err := r.Signal(signal); err != nil && r.Alive() {
		return err
	}
	return nil
}

// Watcher reports the exits of runs. Use [NewWatcher] to create one.
type Watcher struct {
	// Exits delivers unexpected exits.
	Exits chan engine.Exit

	quit     int // an eventfd that stops the goroutines
	watchers sync.WaitGroup
	mu       sync.Mutex // makes delivering an exit and closing Gone atomic
	closed   bool
}

// exitQueue is the number of unread exits to buffer. The agent reads each exit before it restarts the server.
const exitQueue = 4

// NewWatcher returns a Watcher without runs.
func NewWatcher() (*Watcher, error) {
	quit, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the process watcher: %w", err)
	}
	return &Watcher{Exits: make(chan engine.Exit, exitQueue), quit: quit}, nil
}

// Watch starts watching a run. Before an unexpected exit is reported, inspect returns its description and whether
// it was a clean shutdown. after is called last, for expected exits too.
func (w *Watcher) Watch(r *Run, inspect func(how string) (ending string, stopped bool), after func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	w.watchers.Go(func() {
		defer r.Release() //nolint:errcheck // Only read from.
		ended := false
		_ = WithRealtimePriority(func() error {
			if ended = r.Await(w.quit); !ended {
				return nil
			}
			how := "the server's process ended"
			if child := r.child.Load(); child != nil {
				// Reaps the child; it has ended, so this does not wait.
				if state, err := child.Wait(); err == nil {
					r.ExitStatus = state.String()
					how += " (" + r.ExitStatus + ")"
				}
			}
			r.Ending = how
			if !r.Asked.Load() {
				r.Ending, r.Stopped = inspect(how)
			}
			w.markExited(r)
			return nil
		})
		if ended {
			after()
		}
	})
}

// markExited closes Gone and reports an unexpected exit. It does both under mu, so that the exit can be read
// before any caller sees the server as stopped.
func (w *Watcher) markExited(r *Run) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer close(r.Gone)
	if !r.Asked.Load() {
		engine.Deliver(w.Exits, engine.Exit{Run: r.ID, Reason: r.Ending, Stopped: r.Stopped})
	}
}

// Ended reports whether a run has exited. An unexpected exit is then already in Exits.
func (w *Watcher) Ended(r *Run) bool {
	w.mu.Lock() // Wait for a concurrent markExited.
	defer w.mu.Unlock()
	return !r.Alive()
}

// exitWaitTimeout is how long a health check waits for an exiting process.
const exitWaitTimeout = 100 * time.Millisecond

// Over reports whether a health check should treat a run as stopped. serves comes from /proc, which may be ahead
// of the watcher, so an unexpected exit counts only once it can be read from Exits.
func (w *Watcher) Over(r *Run, serves bool) bool {
	if ended := w.Ended(r); ended || serves {
		return ended
	}
	if r.Asked.Load() {
		return true
	}
	select {
	case <-r.Gone:
		return true
	case <-time.After(exitWaitTimeout):
		return false // The process is still freeing memory, or its disk hangs.
	}
}

// Close stops watching and leaves the servers running.
func (w *Watcher) Close() error {
	w.mu.Lock()
	first := !w.closed
	w.closed = true
	w.mu.Unlock()
	if !first {
		return nil
	}
	_, err := unix.Write(w.quit, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // Nonzero in either byte order.
	if err != nil {
		return fmt.Errorf("stop the process watcher: %w", err)
	}
	w.watchers.Wait()
	return errors.Join(err, unix.Close(w.quit))
}
