package arbiter

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/reporting"
	"github.com/witnessd/witnessd/internal/workqueue"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// lateGap is how soon those who were heard too often get their turn.
	lateGap = pair.Instant(25 * time.Millisecond)
	// sweepEvery is how often the term looks for what it may forget.
	sweepEvery = pair.Instant(10 * time.Second)
	// longestRest is for how long the term does nothing at most: timers do not count suspend, and its clock does.
	longestRest = pair.Instant(time.Second)
	// beatRoom is how many sessions can wait to be queued: two each of 50,000 hosts.
	beatRoom = 100_000
	// callRoom bounds what operators and sessions that end can pile up.
	callRoom = 1024
	// inquiryRoom bounds the questions of operators that wait for their confirmation.
	inquiryRoom = 10_000
	// burst is how many heartbeats are heard in one go.
	burst = 256
	// doubtLimit is how long a term may go on with a change whose outcome is unknown. Raft ends a term whose
	// entries it loses track of, so this is never reached unless something is badly wrong.
	doubtLimit = pair.Instant(5 * time.Second)
)

// Term is the work of one term of this leader: the loop below owns all of it, and the rest of the program sends to it.
type Term struct {
	Options
	number pair.Term
	ctx    context.Context
	done   chan struct{} // closed when the term is closed

	arrivals chan *session // with a heartbeat that is not in the queue yet, each once
	calls    chan func()
	outcomes chan outcome
	watch    *ledger.Watch
	work     sync.WaitGroup // proposals and fencing commands

	// All below belongs to the loop.

	// now is the time as it was read last: after whatever the loop is at work on had happened, so that no lease is
	// counted from before its request came (rule R1).
	now      pair.Instant
	pairs    map[pair.ID]*pairState
	names    map[string]*pairState
	hosts    map[pair.HostID]*host
	claims   map[place]string // pair that has, or is about to have, an instance
	late     []*session       // in line too, see take
	reporter *host            // whose heartbeat is being handled; nil: none
	said     pair.Heard       // what its pair is being told
	queue    *workqueue.Queue[*session, *pairState]
	// pairedHosts counts the hosts that are in a pair. It follows from the ledger, so a new leader knows the report
	// interval that its predecessor has named.
	pairedHosts     int
	nextOverloadLog pair.Instant
	// appointments say when pairs are to be looked at.
	appointments appointments
	waiting      []*question
	oldest       uint64 // no mark of theirs is below it: the loop comes by more often than confirmations do
	held         bool   // one of them waits for a change, see early
	urgentMark   uint64 // of the latest urgent one
	hurriedMark  uint64 // urgentMark at the last call of Log.Hurry
	// inquiries is how many of them are operators'.
	inquiries int
	// overview is all pairs, gathered once for all who ask for them in one round of answers.
	overview []Live
	// creating holds those who wait for a new pair of that name.
	creating  map[string]*inquiry
	campaigns campaigns
	swept     pair.Instant
	joined    uint64 // counts the sessions, in order
	asked     uint64 // counts what operators asked
}

// place is a database instance on a host; it belongs to one pair at most.
type place struct {
	host     pair.HostID
	instance string
}

func begin(ctx context.Context, options Options, number pair.Term) *Term {
	t := &Term{
		Options: options, number: number, ctx: ctx, done: make(chan struct{}),
		arrivals: make(chan *session, beatRoom),
		calls:    make(chan func(), callRoom), outcomes: make(chan outcome),
		pairs: make(map[pair.ID]*pairState), names: make(map[string]*pairState),
		hosts: make(map[pair.HostID]*host), claims: make(map[place]string),
		queue:     workqueue.New[*session, *pairState](options.ChangesAtOnce),
		creating:  make(map[string]*inquiry),
		campaigns: campaigns{watches: make(map[string]campaign.Watch), proposed: make(map[string]bool)},
	}
	// Watch first and read after it, so that no change falls between.
	t.watch = options.Ledger.Watch(ctx)
	records := options.Ledger.Pairs()
	// R4: this instant is after the barrier of the term was applied.
	t.read()
	interval := reporting.Interval(countHosts(records))
	for _, r := range records {
		ps := t.newPairState(r, interval)
		t.enter(ps)
		t.appoint(ps)
	}
	return t
}

func countHosts(records []pair.Record) int {
	hosts := make(map[pair.HostID]bool)
	for i := range records {
		hosts[records[i].Members[0].Host], hosts[records[i].Members[1].Host] = true, true
	}
	return len(hosts)
}

func (t *Term) reportInterval() time.Duration { return reporting.Interval(t.pairedHosts) }

// Done is closed when the term has ended.
func (t *Term) Done() <-chan struct{} { return t.done }

// read looks at the clock. That is a system call, so it is done once for all that has happened until then.
func (t *Term) read() { t.now = t.Clock() }

func (t *Term) run() error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	ready := make(chan struct{})
	close(ready)
	var wakes pair.Instant // when the timer is due; zero: it is not set
	for {
		// Taken before Confirmed is asked, so that no confirmation is missed in between.
		confirmed := t.confirmChanged()
		if !t.confirm() {
			return nil
		}
		// A timer that is due too early does no harm, and is not set anew for every heartbeat.
		if next := t.next(); wakes == 0 || next < wakes {
			t.read()
			timer.Reset(next.Sub(t.now))
			wakes = next
		}
		// New heartbeats wait until the queue has been worked off, so that its lowest priority cannot starve.
		arrivals, queued := t.arrivals, chan struct{}(nil)
		if t.queue.Ready() {
			arrivals, queued = nil, ready
		}
		select {
		case <-t.ctx.Done():
			return nil
		case c, ok := <-t.watch.Changes():
			if !ok {
				if err := t.lost(); err != nil || t.ctx.Err() != nil {
					return err
				}
				continue
			}
			doBatch(c, t.watch.Changes(), t.follow)
		case s := <-arrivals:
			t.enqueueArrivals(s)
			t.runQueue()
		case <-queued:
			t.runQueue()
		case call := <-t.calls:
			doBatch(call, t.calls, t.call)
		case out := <-t.outcomes:
			doBatch(out, t.outcomes, t.settle)
		case <-confirmed:
		case <-timer.C:
			wakes = 0
			if err := t.tick(); err != nil {
				return err
			}
		}
	}
}

// doBatch does one piece of work, and more of its kind that is waiting. Under load hundreds of heartbeats are heard in
// every turn, so work that is done one piece a turn would fall behind for good.
func doBatch[T any](first T, more <-chan T, do func(T)) {
	do(first)
	for range 4 * burst { // one heartbeat can cause changes of several pairs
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

func (t *Term) call(f func()) {
	t.read()
	f()
}

// confirmChanged is nil while nothing waits, so that the log's every message does not wake the term.
func (t *Term) confirmChanged() <-chan struct{} {
	if len(t.waiting) == 0 {
		return nil
	}
	return t.Log.ConfirmChanged()
}

// lost is called when the ledger's changes have ended. If that is only because there were too many at once, the term
// goes on.
func (t *Term) lost() error {
	switch err := t.watch.Err(); {
	case errors.Is(err, ledger.ErrLagged):
		t.readAnew()
		return nil
	case !errors.Is(err, context.Canceled) && t.ctx.Err() == nil:
		return fmt.Errorf("follow the ledger: %w", err)
	}
	return nil
}

// close ends what the loop has left behind. The context of the term has ended, so nobody can add to it.
func (t *Term) close() {
	t.work.Wait()
	close(t.done)
}

// send hands work to the loop and waits for room; false if the term or ctx ends first.
func (t *Term) send(ctx context.Context, call func()) bool {
	select {
	case t.calls <- call:
		return true
	case <-t.ctx.Done():
	case <-ctx.Done():
	}
	return false
}
