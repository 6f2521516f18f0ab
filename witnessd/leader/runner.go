package leader

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Errors for use with errors.Is. A request that violates a rule fails with a *pair.Refusal instead.
var (
	// ErrNotLeading means that this node is not the leader, or that its term ended before the request was
	// confirmed. Nothing was changed.
	ErrNotLeading = errors.New("this node is not the leader")
	// ErrBusy means that too many requests are queued. Nothing was changed.
	ErrBusy = errors.New("too many requests are queued")
	// ErrNotProposed is wrapped by a Log's error if the entry is certainly not in the log.
	ErrNotProposed = errors.New("the entry was not proposed")
	// ErrOutcomeUnknown means that a change was proposed and may or may not be committed.
	ErrOutcomeUnknown = errors.New("the change may or may not have been applied")
	// ErrUnknownPair means that no pair has this name or id.
	ErrUnknownPair = errors.New("no such pair")
)

// Log is the replicated log, as the leader uses it.
type Log interface {
	// Propose returns the ledger's result once the entry is applied on this node. An error that does not
	// wrap ErrNotProposed means that the outcome is unknown.
	Propose(ctx context.Context, entry []byte) (any, error)
	// Mark, Confirmed and ConfirmChanged are as in raftstore: a request takes a mark on arrival, and may be
	// answered once Confirmed has reached that mark. Once leading is false, it stays false for that term.
	Mark() uint64
	Confirmed(term uint64) (mark uint64, leading bool)
	ConfirmChanged() <-chan struct{}
	// Hurry starts the next confirmation round now, without waiting for it.
	Hurry()
}

// Observer receives events for metrics. Its methods are called concurrently and must not block.
type Observer interface {
	// HeartbeatTaken or HeartbeatDropped is called for each heartbeat that reaches this leader. A heartbeat is
	// dropped if a newer one of the same session arrives before it is handled.
	HeartbeatTaken()
	HeartbeatDropped()
	// Answered is called for each answer, with the time since the heartbeat's receipt.
	Answered(after time.Duration)
	// Proposed is called for each proposal when its outcome is known: applied, refused, dropped or unknown.
	Proposed(outcome string)
	// PutOff is called with "exposure" or "failover" when such a change has to wait for a slot.
	PutOff(kind string)
}

// Options configure a Runner. Nodes, CheckNodes, ChangesAtOnce, Fence, Observer and Logger are optional.
type Options struct {
	Log    Log
	Ledger *ledger.Ledger
	// Clock is this node's clock; it must count the time in which the machine is suspended (rule R1).
	Clock func() pair.Instant
	// Wall is the wall clock in milliseconds, for the history and for schedules.
	Wall func() int64
	// TrustsWall reports, without waiting, whether scheduled operations may start or expire by Wall. Nil: always.
	TrustsWall func() bool
	// NewID returns a pair id that has never been used.
	NewID func() pair.ID
	// Nodes returns the nodes of the witness without blocking, for the safety check of a drain.
	Nodes func() []pair.Node
	// CheckNodes probes the nodes before a weekly drill or a failback, and returns nil if all are healthy.
	CheckNodes func(context.Context) *pair.Refusal
	// ChangesAtOnce limits how many pairs can have a change in flight; the others are queued. 0 means no limit.
	ChangesAtOnce int
	// Fence cuts a host off its clients and returns nil only if that is certain (rule R14). Nil: no fencing
	// command is configured.
	Fence    func(ctx context.Context, host pair.HostID, p pair.Procedure) error
	Observer Observer
	Logger   *slog.Logger
}

// Runner decides for at most one term at a time.
type Runner struct {
	options Options
	steps   atomic.Uint64

	mu      sync.Mutex
	term    *Term         // nil while this node does not lead
	changed chan struct{} // closed when term changes
}

// New returns a Runner that does not lead.
func New(o Options) *Runner {
	if o.Observer == nil {
		o.Observer = nopObserver{}
	}
	o.ChangesAtOnce = cmp.Or(o.ChangesAtOnce, math.MaxInt)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Runner{options: o, changed: make(chan struct{})}
}

// Serve runs one term, and returns nil when ctx ends or the leadership is lost. It must be called after the
// term's barrier was applied to the ledger, and never concurrently. After an error this node still leads but
// makes no decisions, so the caller should transfer the leadership.
func (a *Runner) Serve(ctx context.Context, number pair.Term) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := newTerm(ctx, a.options, number, &a.steps)
	a.setTerm(t)
	a.options.Logger.InfoContext(ctx, "leader term started", "term", uint64(number), "pairs", len(t.pairs))
	err := t.run()
	a.setTerm(nil)
	cancel()
	t.close()
	a.options.Logger.InfoContext(ctx, "leader term ended", "term", uint64(number))
	return err
}

func (a *Runner) setTerm(t *Term) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.term = t
	close(a.changed)
	a.changed = make(chan struct{})
}

// Term returns the term that this node leads, or nil, and a channel that is closed when that changes.
func (a *Runner) Term() (*Term, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.term, a.changed
}

// Steps counts the work of the loops of all terms. While a term runs, it rises at least once a second, however busy or
// idle the loop is, unless the loop is stuck.
func (a *Runner) Steps() uint64 { return a.steps.Load() }

// nopObserver is the default Observer.
type nopObserver struct{}

func (nopObserver) HeartbeatTaken()        {}
func (nopObserver) HeartbeatDropped()      {}
func (nopObserver) Answered(time.Duration) {}
func (nopObserver) Proposed(string)        {}
func (nopObserver) PutOff(string)          {}
