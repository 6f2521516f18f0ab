package hook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// errStopping is the cause with which Close cancels the commands.
var errStopping = errors.New("terminated because the agent is stopping")

// Hook is one command and when it runs.
type Hook struct {
	On        []Name        `yaml:"on"`        // empty: all events
	Instances []string      `yaml:"instances"` // that run it; empty: all
	Command   []string      `yaml:"command"`   // the program, by its absolute path, and its arguments; no shell
	Timeout   time.Duration `yaml:"timeout"`   // after which it and all its children are killed; 0: DefaultTimeout
}

// DefaultTimeout applies to hooks without a timeout.
const DefaultTimeout = 30 * time.Second

// queueLimit bounds the queued events of one instance. If roles change faster than hooks run, the oldest events
// are dropped.
const queueLimit = 16

// keptLimit bounds the unconfirmed results of one instance.
const keptLimit = 64

// Event is a change of an instance's role. Its fields become the command's environment.
type Event struct {
	Change
	Pair, PairID            string
	Host, Instance, Partner string
	Engine                  string
	Epoch                   uint64
	Reason                  string
}

// Result is the outcome of one command.
type Result struct {
	Sequence uint64 // increases with each command of this runner; in event order within an instance
	Event    Name
	Epoch    uint64
	Instance string
	PairID   string
	Command  string // its program
	OK       bool   // exit status 0 within the timeout
	Detail   string // the exit status and the tail of the output
	Took     time.Duration
	Priority bool // if too many results are unconfirmed, others are dropped first
}

// Options configure a Runner.
type Options struct {
	Hooks []Hook
	// Environ looks up the variables that commands inherit. Production uses os.LookupEnv.
	Environ func(name string) (string, bool)
	Logger  *slog.Logger
	// OnDone is called for each finished or dropped command, on a runner goroutine or by Run. It must not block,
	// and may be nil.
	OnDone func(Result)
}

// Runner runs hooks. Its methods may be called from any goroutine, and none but Close waits for a command.
type Runner struct {
	options Options
	closing context.Context // cancellation terminates running commands
	close   context.CancelFunc
	after   func(time.Duration) <-chan time.Time // time.After, replaced in tests
	running sync.WaitGroup

	mu        sync.Mutex
	closed    bool
	sequence  uint64
	dropped   uint64
	instances map[string]*queue
}

// queue is one instance's events. Guarded by Runner.mu.
type queue struct {
	waiting []job
	busy    bool     // a goroutine is draining it
	running uint64   // sequence of the running command; 0: none
	pair    string   // pair ID of the newest event
	kept    []Result // not confirmed, oldest first

	progress *progress // nil until a Primary event is run or retried
}

// job is an event with the commands that it runs, and the sequence of the first of them.
type job struct {
	ctx      context.Context // its cancellation terminates the commands
	event    Event
	hooks    []Hook
	sequence uint64
	ended    chan struct{} // nil without a waiter
	progress *progress     // nil unless the event is Primary
}

func (j job) signalDone() {
	if j.ended != nil {
		close(j.ended)
	}
}

// New creates a runner. Only Close stops it; canceling ctx does not.
func New(ctx context.Context, options Options) *Runner {
	r := &Runner{options: options, after: time.After, instances: map[string]*queue{}}
	if r.options.Logger == nil {
		r.options.Logger = slog.New(slog.DiscardHandler)
	}
	setCloseOnExec()
	closing, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	r.closing, r.close = closing, func() { cancel(errStopping) }
	return r
}

// Run queues the hooks that match the event, after those of the instance's earlier events. It does not block.
func (r *Runner) Run(event Event) { r.submitEvent(event, nil) }

// Await is like Run, but waits until the hooks finish or ctx ends. In the latter case the hooks keep running.
func (r *Runner) Await(ctx context.Context, event Event) {
	ended := make(chan struct{})
	if !r.submitEvent(event, ended) {
		return
	}
	select {
	case <-ended:
	case <-ctx.Done():
	case <-r.closing.Done():
	}
}

// submitEvent queues the matching hooks and reports whether there are any. ended, if not nil, is closed after the
// last one.
func (r *Runner) submitEvent(event Event, ended chan struct{}) bool {
	next := job{ctx: r.closing, event: event, hooks: r.matchHooks(event), ended: ended}
	var dropped job
	r.mu.Lock()
	q := r.queueLocked(event.Instance, event.PairID)
	if q.progress != nil {
		q.progress.cancel() // a retry must not delay this event's hooks, nor undo them
	}
	if event.Name == Primary {
		q.progress = newProgress(next.hooks)
		next.progress = q.progress
	}
	queued := len(next.hooks) > 0 && !r.closed
	if queued {
		dropped = r.enqueueLocked(q, next)
	}
	r.mu.Unlock()
	for k, h := range dropped.hooks {
		detail := fmt.Sprintf("not run: %d later events are already queued", queueLimit)
		r.finishCommand(dropped, h, Result{Sequence: dropped.sequence + uint64(k), Detail: detail})
	}
	dropped.signalDone()
	return queued
}

// enqueueLocked queues a job. It returns the one dropped to make room, or else the zero job.
func (r *Runner) enqueueLocked(q *queue, next job) (dropped job) {
	next.sequence = r.sequence + 1
	q.waiting = append(q.waiting, next)
	r.sequence += uint64(len(next.hooks))
	if len(q.waiting) > queueLimit {
		// Drop the oldest event: later ones supersede it.
		dropped = q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		r.dropped++
	}
	if !q.busy {
		q.busy = true
		r.running.Go(func() { r.drainQueue(q) })
	}
	return dropped
}

func (r *Runner) matchHooks(event Event) (hooks []Hook) {
	for _, h := range r.options.Hooks {
		if h.matchesEvent(event) {
			hooks = append(hooks, h)
		}
	}
	return hooks
}

func (h Hook) matchesEvent(e Event) bool {
	return ((len(h.On) == 0 && e.Name != Releasing) || slices.Contains(h.On, e.Name)) &&
		(len(h.Instances) == 0 || slices.Contains(h.Instances, e.Instance))
}

func (h Hook) effectiveTimeout() time.Duration {
	if h.Timeout > 0 {
		return h.Timeout
	}
	return DefaultTimeout
}

// drainQueue runs an instance's commands one after the other until none is left.
func (r *Runner) drainQueue(q *queue) {
	for {
		r.mu.Lock()
		if len(q.waiting) == 0 {
			q.busy = false
			r.mu.Unlock()
			return
		}
		j := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		r.mu.Unlock()
		for k, h := range j.hooks {
			if j.ctx.Err() != nil {
				break
			}
			sequence := j.sequence + uint64(k)
			r.setRunning(q, sequence)
			began := clock.Now()
			result := r.run(j.ctx, h, buildEnv(j.event, sequence, r.options.Environ))
			result.Sequence = sequence
			result.Took = clock.Since(began)
			r.setRunning(q, 0)
			r.finishCommand(j, h, result)
		}
		j.signalDone()
	}
}

func (r *Runner) setRunning(q *queue, sequence uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.running = sequence
}

// finishCommand completes, stores and reports a result.
func (r *Runner) finishCommand(j job, h Hook, result Result) {
	event := j.event
	result.Event = event.Name
	result.Epoch = event.Epoch
	result.Instance = event.Instance
	result.PairID = event.PairID
	result.Command = h.Command[0]
	log := r.options.Logger.With("instance", result.Instance, "event", string(result.Event), "epoch", result.Epoch,
		"command", result.Command, "sequence", result.Sequence, "took", result.Took.Round(time.Millisecond))
	if result.OK {
		log.InfoContext(r.closing, "hook done", "detail", result.Detail)
	} else {
		log.ErrorContext(r.closing, "hook failed", "detail", result.Detail)
	}
	r.mu.Lock()
	isNews := j.progress == nil || j.progress.recordResult(result, j.ctx.Err() != nil)
	r.mu.Unlock()
	if isNews {
		r.storeResult(result)
	}
	if r.options.OnDone != nil {
		r.options.OnDone(result)
	}
}

func (r *Runner) storeResult(result Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.instances[result.Instance]
	if result.PairID != q.pair {
		return
	}
	q.kept = append(q.kept, result)
	slices.SortFunc(q.kept, func(a, b Result) int { return cmp.Compare(a.Sequence, b.Sequence) })
	if len(q.kept) > keptLimit {
		oldest := max(0, slices.IndexFunc(q.kept, func(k Result) bool { return !k.Priority }))
		q.kept = slices.Delete(q.kept, oldest, oldest+1)
	}
}

// Record stores the result of an action without a command, so that Unconfirmed returns it. result.Sequence is
// ignored.
func (r *Runner) Record(result Result) {
	r.mu.Lock()
	r.queueLocked(result.Instance, result.PairID)
	r.sequence++
	result.Sequence = r.sequence
	closed := r.closed
	r.mu.Unlock()
	if closed {
		return
	}
	r.storeResult(result)
	if r.options.OnDone != nil {
		r.options.OnDone(result)
	}
}

// queueLocked returns an instance's queue. The caller holds mu.
func (r *Runner) queueLocked(instance, pair string) *queue {
	q := r.instances[instance]
	if q == nil {
		q = &queue{}
		r.instances[instance] = q
	}
	if q.pair != pair {
		// Results of a removed pair are never confirmed.
		q.pair = pair
		q.kept = nil
	}
	return q
}

// Unconfirmed returns up to most of an instance's oldest unconfirmed results. Confirmation is cumulative, so
// results of dropped events are withheld until the running command has finished.
func (r *Runner) Unconfirmed(instance string, most int) []Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.instances[instance]
	if q == nil {
		return nil
	}
	var list []Result
	for _, k := range q.kept {
		if len(list) < most && (q.running == 0 || k.Sequence < q.running) {
			list = append(list, k)
		}
	}
	return list
}

// Confirm discards an instance's results up to a sequence number.
func (r *Runner) Confirm(instance string, sequence uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if q := r.instances[instance]; q != nil {
		q.kept = slices.DeleteFunc(q.kept, func(k Result) bool { return k.Sequence <= sequence })
	}
}

// Dropped returns how many events were dropped from full queues.
func (r *Runner) Dropped() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.dropped
}

// Close drops queued events, terminates running commands as on a timeout, and waits for them.
func (r *Runner) Close() {
	r.mu.Lock()
	r.closed = true
	lost := 0
	for _, q := range r.instances {
		lost += len(q.waiting)
		q.waiting = nil
	}
	r.mu.Unlock()
	if lost > 0 {
		r.options.Logger.WarnContext(r.closing, "hooks not run: the agent is stopping", "events", lost)
	}
	r.close()
	r.running.Wait()
}
