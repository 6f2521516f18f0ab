package arbiter

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The errors that callers tell apart, with errors.Is. A rule that says no is a *pair.Refusal instead.
var (
	// ErrNotLeading means that this node does not lead, or that its term ended before the answer was sure.
	// Nothing was changed.
	ErrNotLeading = errors.New("this node does not lead")
	// ErrBusy means that too many questions are waiting. Nothing was changed.
	ErrBusy = errors.New("too many questions are waiting")
	// ErrNotProposed is what a Log wraps around the reason why an entry certainly is not in the log.
	ErrNotProposed = errors.New("the entry was not proposed")
	// ErrOutcomeUnknown means that a change was proposed and that it may or may not come to pass.
	ErrOutcomeUnknown = errors.New("it is not known whether the change was accepted")
	// ErrUnknownPair means that no pair has this name or id.
	ErrUnknownPair = errors.New("no such pair")
)

// Log is the replicated log, as the arbiter uses it.
type Log interface {
	// Propose returns the ledger's result once the entry is applied on this node. An error that does not
	// wrap ErrNotProposed means that the outcome is unknown.
	Propose(ctx context.Context, entry []byte) (any, error)
	// Mark, Confirmed and ConfirmChanged are those of raftstore: a question that took its mark when it
	// arrived may be answered once Confirmed has reached the mark. That leading is false is final.
	Mark() uint64
	Confirmed(term uint64) (mark uint64, leading bool)
	ConfirmChanged() <-chan struct{}
	// Hurry has the next confirmation begin now, and does not wait for it.
	Hurry()
}

// Observer is told what happens, for metrics. Its methods are called by several goroutines and must not block.
type Observer interface {
	// HeartbeatTaken or HeartbeatDropped is called for each heartbeat that reaches this leader. It is dropped when a
	// newer one of the same session comes before it was heard.
	HeartbeatTaken()
	HeartbeatDropped()
	// Answered is called for each answer, with the time since the heartbeat's receipt.
	Answered(after time.Duration)
	// Proposed is called for each proposal when its outcome is known: applied, refused, dropped or unknown.
	Proposed(outcome string)
	// PutOff is called with "exposure" or "failover" when such a change has to wait for a slot.
	PutOff(kind string)
}

// Options say what an arbiter works with. All but Nodes, ChangesAtOnce, Fence, Observer and Logger are needed.
type Options struct {
	Log    Log
	Ledger *ledger.Ledger
	// Clock is this node's clock; it must count the time in which the machine is suspended (rule R1).
	Clock func() pair.Instant
	// Wall is the wall clock in milliseconds, for the history only.
	Wall func() int64
	// NewID makes an id that was never given to a pair before.
	NewID func() pair.ID
	// Nodes returns the nodes of the witness without blocking, for the safety check of a drain.
	Nodes func() []pair.Node
	// ChangesAtOnce is for how many pairs a change may be under way before others wait in the queue; 0: any number.
	ChangesAtOnce int
	// Fence cuts a host off its clients and returns nil only if that is certain (rule R14). Nil: no fencing
	// command is configured.
	Fence    func(ctx context.Context, host pair.HostID, p pair.Procedure) error
	Observer Observer
	Logger   *slog.Logger
}

// Arbiter decides for at most one term at a time.
type Arbiter struct {
	options Options

	mu      sync.Mutex
	term    *Term         // nil while this node does not lead
	changed chan struct{} // closed when term changes
}

// New returns an arbiter that does not lead.
func New(o Options) *Arbiter {
	if o.Observer == nil {
		o.Observer = blind{}
	}
	o.ChangesAtOnce = cmp.Or(o.ChangesAtOnce, math.MaxInt)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Arbiter{options: o, changed: make(chan struct{})}
}

// Serve decides until ctx ends or leadership is found to be lost; then it returns nil. It must be called after a
// barrier of the term was applied to the ledger, and never twice at once. With an error this node still leads
// but nobody decides: the caller should give the leadership away.
func (a *Arbiter) Serve(ctx context.Context, number pair.Term) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := begin(ctx, a.options, number)
	a.set(t)
	a.options.Logger.InfoContext(ctx, "term begun", "term", uint64(number), "pairs", len(t.pairs))
	err := t.run()
	a.set(nil)
	cancel()
	t.close()
	a.options.Logger.InfoContext(ctx, "term ended", "term", uint64(number))
	return err
}

func (a *Arbiter) set(t *Term) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.term = t
	close(a.changed)
	a.changed = make(chan struct{})
}

// Term returns the term that this node leads, or nil, and a channel that is closed when that changes.
func (a *Arbiter) Term() (*Term, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.term, a.changed
}

// blind is the observer of those who need none.
type blind struct{}

func (blind) HeartbeatTaken()        {}
func (blind) HeartbeatDropped()      {}
func (blind) Answered(time.Duration) {}
func (blind) Proposed(string)        {}
func (blind) PutOff(string)          {}
