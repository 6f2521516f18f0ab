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

// Run is one run of a server: its process, from the start to the end.
type Run struct {
	*Handle
	// Asked is set before the agent ends the run itself: then its end is no news.
	Asked atomic.Bool
	// Gone is closed when the process has ended. Ending says how, if this agent is its parent; Stopped, that it was shut
	// down in order.
	Gone    chan struct{}
	Ending  string
	Stopped bool

	child *os.Process // nil for a process that an earlier agent or somebody else started
}

// NewRun takes hold of a living server.
func NewRun(pid int, child *os.Process) (*Run, error) {
	handle, err := Take(pid)
	if err != nil {
		return nil, err
	}
	return &Run{Handle: handle, Gone: make(chan struct{}), child: child}, nil
}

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

// Watcher tells of the ends of runs. It is made by [NewWatcher].
type Watcher struct {
	// Exits are the ends that nobody asked for.
	Exits chan engine.Exit

	quit     int // an eventfd that ends the watchers
	watchers sync.WaitGroup
	mu       sync.Mutex // makes the news of an end and the end itself one step
	closed   bool
}

// exitQueue is how many unread ends are kept: an agent reads each before it starts the server again.
const exitQueue = 4

// NewWatcher is one that watches nothing yet.
func NewWatcher() (*Watcher, error) {
	quit, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("watch for the end of servers: %w", err)
	}
	return &Watcher{Exits: make(chan engine.Exit, exitQueue), quit: quit}, nil
}

// Watch begins to watch a run. When its process has ended, inspect says how, and whether somebody stopped it in order;
// only then the end is told. It is not asked about an end that the agent has asked for. after is called when every end
// was told.
func (w *Watcher) Watch(r *Run, inspect func(how string) (ending string, stopped bool), after func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	w.watchers.Go(func() {
		defer r.Release() //nolint:errcheck // Only read from.
		ended := false
		_ = Urgently(func() error {
			if ended = r.Await(w.quit); !ended {
				return nil
			}
			how := "the server's process ended"
			if r.child != nil {
				// Reaps the child; it has ended, so this does not wait.
				if state, err := r.child.Wait(); err == nil {
					how += " (" + state.String() + ")"
				}
			}
			r.Ending = how
			if !r.Asked.Load() {
				r.Ending, r.Stopped = inspect(how)
			}
			w.end(r)
			return nil
		})
		if ended {
			after()
		}
	})
}

// end makes a run one that has ended, and tells it if nobody asked for it. Both are one step for whoever looks at the
// runs: the news can be read before anybody is told that no server runs.
func (w *Watcher) end(r *Run) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer close(r.Gone)
	if !r.Asked.Load() {
		engine.Deliver(w.Exits, engine.Exit{Run: r.ID, Reason: r.Ending, Stopped: r.Stopped})
	}
}

// Ended says whether a run is over, and can be told.
func (w *Watcher) Ended(r *Run) bool {
	w.mu.Lock() // After end, if that has begun.
	defer w.mu.Unlock()
	return !r.Alive()
}

// endPatience is how long a look waits for a process that is about to end.
const endPatience = 100 * time.Millisecond

// Over says whether a run is over, for a look at it. While one ends by itself it is not over before the news of it can
// be read: what /proc shows, by serves, may be ahead of it.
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
	case <-time.After(endPatience):
		return false // It takes its time to leave its memory, or its disk hangs.
	}
}

// Close ends the watch, and leaves the servers as they are.
func (w *Watcher) Close() error {
	w.mu.Lock()
	first := !w.closed
	w.closed = true
	w.mu.Unlock()
	if !first {
		return nil
	}
	_, err := unix.Write(w.quit, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // A number, in either byte order.
	if err != nil {
		return fmt.Errorf("end the watch for the end of servers: %w", err)
	}
	w.watchers.Wait()
	return errors.Join(err, unix.Close(w.quit))
}
