package watchdog

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// pingInterval is how often the agent sends its time to the watchdog process, which echoes it.
	pingInterval = 500 * time.Millisecond
	// maxMissedPings is after how many unanswered pings the process is replaced. A count, unlike a timeout, does not
	// run out while the whole host is paused.
	maxMissedPings = 6
	// stableAnswers is after how many answers a process counts as working, if its predecessor has failed.
	stableAnswers = 3
	// restartDelay is the pause after a process that has ended before that.
	restartDelay = time.Second
)

// Process is a started watchdog process, which calls [ReadConfig] and then [Guard].
type Process struct {
	// Config is the text of the agent's configuration. The file may have been edited since the agent has read it.
	Config []byte
	Input  io.WriteCloser
	Output io.ReadCloser
	Kill   func()
}

// StartFunc starts a watchdog process.
type StartFunc func() (Process, error)

// Status is the state of the watchdog process. It is zero while a process starts, and while none is required.
type Status struct {
	Running bool  // it answers
	Err     error // why it does not work
}

// Keeper keeps the agent's watchdog process running while one is required. It is safe for concurrent use.
type Keeper struct {
	start StartFunc
	clock func() lease.Instant
	log   *slog.Logger

	required atomic.Bool
	changed  chan struct{} // signals a change of required
	status   atomic.Pointer[Status]
}

// NewKeeper starts nothing yet.
func NewKeeper(start StartFunc, clock func() lease.Instant, log *slog.Logger) *Keeper {
	k := &Keeper{start: start, clock: clock, log: log, changed: make(chan struct{}, 1)}
	k.status.Store(&Status{})
	return k
}

// SetRequired has the process started or killed. It does not wait.
func (k *Keeper) SetRequired(required bool) {
	if k.required.Swap(required) == required {
		return
	}
	select {
	case k.changed <- struct{}{}:
	default:
	}
}

// Status returns the latest state.
func (k *Keeper) Status() Status { return *k.status.Load() }

// Run returns when ctx is canceled, which the process takes for the agent's exit. The agent must not renew a lease
// after that, or the process would take the renewal for a new agent's, and exit.
func (k *Keeper) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if !k.required.Load() {
			k.status.Store(&Status{})
			select {
			case <-k.changed:
			case <-ctx.Done():
			}
			continue
		}
		answers, err := k.runProcess(ctx)
		switch {
		case err == nil:
		case answers >= stableAnswers:
			k.status.Store(&Status{})
			k.log.WarnContext(ctx, "replacing the watchdog process", "error", err)
		default:
			if former := k.status.Swap(&Status{Err: err}); former.Err == nil {
				k.log.ErrorContext(ctx, "the watchdog process does not work; retrying", "error", err)
			}
			_ = clock.Sleep(ctx, restartDelay) // the loop checks ctx
		}
	}
}

// runProcess runs one process until it fails, is no longer required, or ctx is canceled. It returns the number of
// answered pings, and an error only in the first case.
func (k *Keeper) runProcess(ctx context.Context) (answers int, err error) {
	p, err := k.start()
	if err != nil {
		return 0, err
	}
	pings := make(chan struct{}, 1)
	echoes := make(chan struct{})
	done := make(chan struct{})
	var transfers sync.WaitGroup
	transfers.Go(func() { k.sendPings(p, pings) })
	transfers.Go(func() { readEchoes(p.Output, echoes, done) })
	pings <- struct{}{}

	answers, err = k.monitor(ctx, pings, echoes)
	if ctx.Err() == nil {
		p.Kill() // before its input ends, or it would fence as for a dead agent
	}
	close(pings)
	close(done)
	_ = p.Input.Close()
	_ = p.Output.Close()
	transfers.Wait()
	return answers, err
}

func (k *Keeper) monitor(ctx context.Context, pings chan<- struct{}, echoes <-chan struct{}) (answers int, err error) {
	ticker := time.NewTicker(pingInterval)
	defer ticker.Stop()
	for missed := 0; missed < maxMissedPings; {
		select {
		case <-ctx.Done():
			return answers, nil
		case <-k.changed:
			if !k.required.Load() {
				return answers, nil
			}
		case <-ticker.C:
			missed++
			select {
			case pings <- struct{}{}:
			default: // the process does not read
			}
		case _, open := <-echoes:
			if !open {
				return answers, errors.New("the watchdog process has exited; see the agent's log")
			}
			missed = 0
			answers++
			if answers >= stableAnswers || k.Status().Err == nil {
				k.status.Store(&Status{Running: true})
			}
		}
	}
	return answers, errors.New("the watchdog process does not respond")
}

// sendPings ignores write errors, because the missing answers reveal them.
func (k *Keeper) sendPings(p Process, pings <-chan struct{}) {
	_, _ = fmt.Fprintf(p.Input, "%q\n", p.Config)
	for range pings {
		_, _ = fmt.Fprintln(p.Input, int64(k.clock()))
	}
}

// readEchoes closes echoes when the output ends.
func readEchoes(output io.Reader, echoes chan<- struct{}, done <-chan struct{}) {
	defer close(echoes)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		select {
		case echoes <- struct{}{}:
		case <-done:
			return
		}
	}
}
