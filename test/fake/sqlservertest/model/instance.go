package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Instance is a running instance.
type Instance struct {
	options Options
	started time.Time
	knobs   *Knobs
	catalog *MasterStore
	dead    chan struct{} // closed by Crash and Close
	buried  chan struct{} // closed when the loop has exited and released its resources

	mutex   sync.Mutex // guards mailbox and ended, and advertise outside the loop
	mailbox []func()
	ended   bool
	mail    chan struct{}

	sockets sync.Mutex
	open    map[net.Conn]string // every connection; with a peer's name, one that is parked; nil after the end

	// The fields below are owned by the loop.
	bound     string // address of the endpoint
	advertise string // the address that peers use
	listener  net.Listener
	stopped   bool // the endpoint, by ALTER ENDPOINT
	links     map[string]*link
	dialing   map[string]bool
	pinged    time.Time
	databases []*database
	closed    map[*database]bool // by ALTER DATABASE SET OFFLINE
	nextID    int32
	sessions  []*session
	watched   []*watch
	groups    *groups
}

// Open starts an instance from its data directory.
func Open(o Options) (*Instance, error) {
	o = withDefaults(o)
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the directory of instance %s: %w", o.Name, err)
	}
	i := &Instance{
		options: o, started: clock.Now(), knobs: newKnobs(), dead: make(chan struct{}), buried: make(chan struct{}),
		mail: make(chan struct{}, 1), closed: map[*database]bool{},
		open: map[net.Conn]string{}, links: map[string]*link{}, dialing: map[string]bool{}, nextID: firstUserID,
	}
	i.knobs.wake = func() { i.post(func() {}) }
	i.knobs.reset = func(peer string) {
		i.post(func() {
			if l := i.links[peer]; l != nil {
				i.closeLink(l)
			}
		})
	}
	if err := i.openCatalog(); err != nil {
		return nil, err
	}
	if err := i.loadState(); err != nil {
		return nil, err
	}
	i.groups = newGroups(i)
	if err := i.openEndpoint(i.catalog.State().Endpoint); err != nil {
		i.closeFiles()
		return nil, err
	}
	i.startSessions()
	go i.loop()
	go i.runTicker()
	return i, nil
}

// firstUserID follows master, tempdb, model and msdb.
const firstUserID = 5

func withDefaults(o Options) Options {
	if o.Ping == 0 {
		o.Ping = time.Second
	}
	if o.Second == 0 {
		o.Second = time.Second
	}
	if o.EndpointRole == "" {
		o.EndpointRole = "ALL"
	}
	o.Host = cmp.Or(o.Host, "127.0.0.1")
	o.Edition = cmp.Or(o.Edition, "Developer")
	o.Version = cmp.Or(o.Version, "16.0.4185.3")
	o.Platform = cmp.Or(o.Platform, "Linux")
	return o
}

// Options returns the instance's options, with defaults filled in.
func (i *Instance) Options() Options { return i.options }

// post queues f to run on the loop goroutine.
func (i *Instance) post(f func()) {
	i.mutex.Lock()
	i.mailbox = append(i.mailbox, f)
	i.mutex.Unlock()
	select {
	case i.mail <- struct{}{}:
	default:
	}
}

// runInLoop runs f on the loop goroutine and waits for it. It returns false if the instance has stopped.
func (i *Instance) runInLoop(f func()) bool {
	done := make(chan struct{})
	i.post(func() { f(); close(done) })
	select {
	case <-done:
		return true
	case <-i.dead:
	}
	<-i.buried // f may be running until then
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// runUntil is runInLoop with cancellation. After a cancellation f may still run and change the variables that it
// captured.
func (i *Instance) runUntil(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	i.post(func() { done <- f() })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-i.dead:
		return errDown()
	}
}

// retryInLoop runs f in the loop until it finishes. After limit it returns late.
func (i *Instance) retryInLoop(ctx context.Context, limit time.Duration, late error, f func() (bool, error)) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		err := i.runUntil(ctx, func() error {
			finished, err := f()
			if err == nil && !finished {
				return errUnfinished
			}
			return err
		})
		if !errors.Is(err, errUnfinished) {
			return err
		}
		select {
		case <-time.After(awaitPause):
		case <-timer.C:
			return late
		case <-ctx.Done():
			return ctx.Err()
		case <-i.dead:
			return errDown()
		}
	}
}

// errUnfinished makes retryInLoop try again.
var errUnfinished = errors.New("not finished")

const awaitPause = 2 * time.Millisecond

// loop owns the instance.
func (i *Instance) loop() {
	for {
		hung, changed := i.knobs.isHung()
		if hung {
			select {
			case <-changed:
			case <-i.dead:
				i.closeResources()
				return
			}
			continue
		}
		i.mutex.Lock()
		var next func()
		if len(i.mailbox) > 0 {
			next, i.mailbox = i.mailbox[0], i.mailbox[1:]
		}
		i.mutex.Unlock()
		select {
		case <-i.dead:
			i.closeResources()
			return
		default:
		}
		if next != nil {
			next()
			continue
		}
		select {
		case <-i.mail:
		case <-i.dead:
		}
	}
}

// runTicker posts a tick every half ping interval, one at a time.
func (i *Instance) runTicker() {
	ticker := time.NewTicker(i.options.Ping / 2)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if !i.runInLoop(func() { i.tick(clock.Now()) }) {
				return
			}
		case <-i.dead:
			return
		}
	}
}

func (i *Instance) tick(at time.Time) {
	i.tickLinks(at)
	i.tickMirroring()
	i.groups.tick(at)
}

// closeResources closes the loop's resources after it exits.
func (i *Instance) closeResources() {
	if i.listener != nil {
		_ = i.listener.Close()
	}
	i.dropAll()
	for _, l := range i.links {
		close(l.closed)
	}
	i.closeFiles()
	close(i.buried)
}

func (i *Instance) closeFiles() {
	for _, d := range i.databases {
		_ = d.file.Close()
	}
}

// Crash simulates kill -9 and waits until the directory and ports can be reused.
func (i *Instance) Crash() {
	i.mutex.Lock()
	first := !i.ended
	i.ended = true
	i.mutex.Unlock()
	if first {
		close(i.dead)
	}
	<-i.buried
}

// Close stops the instance. Acknowledged commits are already on disk, so it is the same as Crash.
func (i *Instance) Close() error {
	i.Crash()
	return nil
}

// Ended returns a channel that is closed when the instance has stopped.
func (i *Instance) Ended() <-chan struct{} { return i.dead }

// Started returns when the instance started, by its own clock.
func (i *Instance) Started() time.Time { return i.started }

// Name returns @@SERVERNAME.
func (i *Instance) Name() string { return i.options.Name }

// Knobs returns the fault injection controls.
func (i *Instance) Knobs() *Knobs { return i.knobs }
