package leader

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// throttleRetryDelay is how soon rate-limited heartbeats are retried.
	throttleRetryDelay = pair.Instant(25 * time.Millisecond)
	// sweepInterval is how often idle hosts are forgotten.
	sweepInterval = pair.Instant(10 * time.Second)
	// maxSleepInterval limits how long the loop sleeps: Go timers do not count suspend, but the term's clock does.
	maxSleepInterval = pair.Instant(time.Second)
	// heartbeatQueueSize fits two sessions for each of 50,000 hosts.
	heartbeatQueueSize = 100_000
	// callQueueSize bounds queued admin calls and session closures.
	callQueueSize = 1024
	// maxAdminCalls bounds the admin calls that wait for confirmation.
	maxAdminCalls = 10_000
	// batchSize is how many queue items one loop iteration handles.
	batchSize = 256
	// unknownOutcomeTimeout is how long a term may continue with a change whose outcome is unknown. Raft ends a term when
	// it loses track of an entry, so only a serious fault reaches this limit.
	unknownOutcomeTimeout = pair.Instant(5 * time.Second)
)

// Term is the leader's state during one Raft term. The loop in run owns it; other goroutines use its channels.
type Term struct {
	Options
	number pair.Term
	ctx    context.Context
	done   chan struct{} // closed when the term is closed

	arrivals    chan *session // sessions whose heartbeat is not in the queue yet, each at most once
	calls       chan func()
	outcomes    chan proposalOutcome
	ledgerWatch *ledger.Watch
	work        sync.WaitGroup // proposals and fencing commands
	steps       *atomic.Uint64 // see Runner.Steps

	// The loop owns all fields below.

	// now is the latest clock reading. It is taken after the events being handled have arrived, so that no lease
	// is counted from before its request (rule R1).
	now         pair.Instant
	pairs       map[pair.ID]*pairState
	names       map[string]*pairState
	hosts       map[pair.HostID]*host
	claims      map[instanceKey]string // pair that has, or is about to have, an instance
	throttled   []*session             // deferred by the rate limit
	reporter    *host                  // whose heartbeat is being handled; nil: none
	reportEvent pair.ReportReceived    // reused for each report, to avoid an allocation
	queue       *admission.Queue[*session, *pairState]
	// pairedHosts counts the hosts that are in a pair. It follows from the ledger, so a new leader knows the report
	// interval that its predecessor has named.
	pairedHosts        int
	nextOverloadLog    pair.Instant
	timers             timerHeap
	waiting            []*pendingRequest
	oldestMark         uint64 // lower bound of the marks in waiting; saves a scan in every iteration
	answerAwaitsChange bool   // a confirmed request waits for a change; see waitsForChange
	urgentMark         uint64 // mark of the latest urgent request
	hurriedMark        uint64 // urgentMark at the last call of Log.Hurry
	// adminCalls counts the admin calls in waiting.
	adminCalls int
	// allPairs caches the snapshot of all pairs during one confirmation round.
	allPairs []PairSnapshot
	// creating holds the calls that wait for a new pair, by its name.
	creating    map[string]*adminCall
	campaigns   campaigns
	schedule    admission.Schedule
	sick        *admission.SickHosts
	clusters    clusters
	markLog     markLog
	swept       pair.Instant
	lastSession uint64 // numbers the sessions
	lastToken   uint64 // numbers the admin requests
}

// instanceKey is a database instance on a host; it belongs to one pair at most.
type instanceKey struct {
	host     pair.HostID
	instance string
}

func newTerm(ctx context.Context, options Options, number pair.Term, steps *atomic.Uint64) *Term {
	t := &Term{
		Options: options, number: number, ctx: ctx, steps: steps, done: make(chan struct{}),
		arrivals: make(chan *session, heartbeatQueueSize),
		calls:    make(chan func(), callQueueSize), outcomes: make(chan proposalOutcome),
		pairs: make(map[pair.ID]*pairState), names: make(map[string]*pairState),
		hosts: make(map[pair.HostID]*host), claims: make(map[instanceKey]string),
		queue:     admission.NewQueue[*session, *pairState](options.ChangesAtOnce),
		creating:  make(map[string]*adminCall),
		campaigns: campaigns{watches: make(map[string]campaign.Watch), proposed: make(map[string]pair.HostID)},
		markLog:   markLog{urgent: make(map[pair.ID]*pairState)},
		clusters:  clusters{byID: make(map[pair.ID]*clusterState), byName: make(map[string]*clusterState)},
	}
	// Watch before reading, so that no change is missed.
	t.ledgerWatch = options.Ledger.Watch(ctx)
	records := options.Ledger.Pairs()
	// R4: this instant is after the barrier of the term was applied.
	t.updateNow()
	interval := timing.ReportInterval(countHosts(records))
	for _, r := range records {
		ps := t.newPairState(r, interval)
		t.addPair(ps)
		t.scheduleTimer(ps)
	}
	t.loadClusters()
	t.loadPauseTimes()
	t.schedule = admission.NewSchedule(t.now)
	t.sick = admission.NewSickHosts()
	return t
}

func countHosts(records []pair.Record) int {
	hosts := make(map[pair.HostID]bool)
	for i := range records {
		for _, m := range records[i].Hosts() {
			hosts[m.Host] = true
		}
	}
	return len(hosts)
}

func (t *Term) reportInterval() time.Duration { return timing.ReportInterval(t.pairedHosts) }

// Done is closed when the term has ended.
func (t *Term) Done() <-chan struct{} { return t.done }

// updateNow reads the clock. That is a system call, so it is done once per batch of events.
func (t *Term) updateNow() { t.now = t.Clock() }

func (t *Term) run() error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	ready := make(chan struct{})
	close(ready)
	var wakes pair.Instant // when the timer is due; zero: it is not set
	for {
		t.steps.Add(1)
		// Get the channel before calling Confirmed, so that no confirmation is missed.
		confirmed := t.confirmChanged()
		if !t.answerConfirmed() {
			return nil
		}
		// An early timer is harmless, so it is not reset for every heartbeat.
		if next := t.nextWakeup(); wakes == 0 || next < wakes {
			t.updateNow()
			timer.Reset(next.Sub(t.now))
			wakes = next
		}
		// New heartbeats wait until the queue is drained, so that its lowest priority cannot starve.
		arrivals := t.arrivals
		queued := chan struct{}(nil)
		if t.queue.Ready() {
			arrivals = nil
			queued = ready
		}
		select {
		case <-t.ctx.Done():
			return nil
		case c, ok := <-t.ledgerWatch.Changes():
			if !ok {
				if err := t.handleWatchEnd(); err != nil || t.ctx.Err() != nil {
					return err
				}
				continue
			}
			doBatch(c, t.ledgerWatch.Changes(), t.applyChange)
		case s := <-arrivals:
			t.enqueueArrivals(s)
			t.runQueue()
		case <-queued:
			t.runQueue()
		case call := <-t.calls:
			doBatch(call, t.calls, t.runCall)
		case out := <-t.outcomes:
			doBatch(out, t.outcomes, t.handleOutcome)
		case <-confirmed:
		case <-timer.C:
			wakes = 0
			if err := t.tick(); err != nil {
				return err
			}
		}
	}
}

// doBatch handles one item and a batch of those queued behind it. Under load each loop iteration handles hundreds
// of heartbeats, so a channel served one item at a time would never catch up.
func doBatch[T any](first T, more <-chan T, do func(T)) {
	do(first)
	for range 4 * batchSize { // one heartbeat can cause changes of several pairs
		select {
		case next, ok := <-more:
			if !ok {
				return
			}
			do(next)
		default:
			return
		}
	}
}

func (t *Term) runCall(f func()) {
	t.steps.Add(1)
	t.updateNow()
	f()
}

// confirmChanged returns nil while no request waits, so that Raft traffic does not wake the loop.
func (t *Term) confirmChanged() <-chan struct{} {
	if len(t.waiting) == 0 {
		return nil
	}
	return t.Log.ConfirmChanged()
}

// handleWatchEnd handles the end of the ledger watch. If the watch only fell behind, the term resyncs and continues.
func (t *Term) handleWatchEnd() error {
	switch err := t.ledgerWatch.Err(); {
	case errors.Is(err, ledger.ErrLagged):
		t.resyncLedger()
		return nil
	case !errors.Is(err, context.Canceled) && t.ctx.Err() == nil:
		return fmt.Errorf("watch the ledger: %w", err)
	}
	return nil
}

// close waits for the term's goroutines. The term's context is canceled, so no new ones start.
func (t *Term) close() {
	t.work.Wait()
	close(t.done)
}

// postToLoop queues a function for the loop, blocking while the queue is full. It returns false if the term or ctx ends
// first.
func (t *Term) postToLoop(ctx context.Context, call func()) bool {
	select {
	case t.calls <- call:
		return true
	case <-t.ctx.Done():
	case <-ctx.Done():
	}
	return false
}
