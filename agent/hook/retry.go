package hook

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The backoff between two attempts at a primary hook. Clients may be locked out meanwhile, so the cap is low.
const (
	minRetryDelay = time.Second
	maxRetryDelay = 10 * time.Second
)

// errSuperseded is the cause with which a retry is canceled.
var errSuperseded = errors.New("terminated because the role is changing")

// progress tracks the commands of an instance's latest Primary event until each has succeeded. Guarded by Runner.mu.
type progress struct {
	owed    []owedCommand // in the order in which they run next
	delay   time.Duration
	retryAt time.Time

	epoch  uint64             // of the latest retry
	cancel context.CancelFunc // terminates that retry
}

// owedCommand is a command that has not succeeded yet.
type owedCommand struct {
	hook    Hook
	failure Result // of its latest attempt; zero before the first has ended
}

func newProgress(hooks []Hook) *progress {
	p := &progress{cancel: func() {}}
	for _, h := range hooks {
		p.owed = append(p.owed, owedCommand{hook: h})
	}
	return p
}

// recordResult takes the result of the first owed command, and reports whether it is worth an event in the pair's
// history. Repeated failures are not, because they would displace the other events.
func (p *progress) recordResult(result Result, canceled bool) (isNews bool) {
	first := p.owed[0]
	switch {
	case result.OK:
		p.owed = p.owed[1:]
		return true
	case canceled:
		return false
	}
	p.owed = append(p.owed[1:], owedCommand{hook: first.hook, failure: result})
	p.delay = min(max(2*p.delay, minRetryDelay), maxRetryDelay)
	p.retryAt = clock.Now().Add(p.delay)
	return first.failure == Result{}
}

// Retry starts one command of a Primary event that has not succeeded yet, if its backoff is over and no other command
// of the instance is running. It reports whether all have succeeded, and otherwise returns the latest failure of one,
// which is zero while none has failed. If this runner has not run the event, all of its commands are owed.
//
// The runner starts no retry by itself, because after a freeze of the agent its timer could fire before the caller has
// noticed that another host is the primary. So call Retry regularly, and only while the instance accepts writes in
// event.Epoch. A retry is terminated by a later epoch, by any other event of the instance, and by [Runner.StopRetry].
func (r *Runner) Retry(event Event) (failure Result, done bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queueLocked(event.Instance, event.PairID)
	if q.progress == nil {
		q.progress = newProgress(r.matchHooks(event))
	}
	p := q.progress
	if len(p.owed) == 0 {
		return Result{}, true
	}
	if p.epoch != event.Epoch {
		p.cancel()
	}
	if !r.closed && !q.busy && !clock.Now().Before(p.retryAt) {
		p.cancel() // releases the context of the previous retry
		ctx, cancel := context.WithCancelCause(r.closing)
		p.epoch, p.cancel = event.Epoch, func() { cancel(errSuperseded) }
		r.enqueueLocked(q, job{ctx: ctx, event: event, hooks: []Hook{p.owed[0].hook}, progress: p})
	}
	return p.owed[len(p.owed)-1].failure, false
}

// StopRetry terminates the command that [Runner.Retry] has started for an instance, if it is still running.
func (r *Runner) StopRetry(instance string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if q := r.instances[instance]; q != nil && q.progress != nil {
		q.progress.cancel()
	}
}
