package operations

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/protocol"
)

// Observer checks the database. All its methods must be safe for concurrent use.
type Observer interface {
	Observe(ctx context.Context) (lease.Observation, error)
	ObserveStopped() lease.Observation
	WithTimeouts(ctx context.Context) context.Context
	SetStep(text string)
	NoteRoleChange()
	NoteResult(err error)
}

// Options are what the operations on one database depend on.
type Options struct {
	Host, Instance string
	Engine         engine.Engine
	Observer       Observer
	Store          state.Store
	Clock          func() lease.Instant
	Log            *slog.Logger
	// Results keeps what happened here until the witness has recorded it.
	Results *hook.Runner
	// WithinLease runs a call that must end with the write lease; see [fence.Fence.Within].
	WithinLease func(ctx context.Context, call func(context.Context) error) error
	// Password fetches the replication password from a partner's agent; see [engine.Peer].
	Password func(ctx context.Context, host, pair string) (string, error)
	// ReadCatalog passes a request to a partner's engine; see [engine.Peer].
	ReadCatalog func(ctx context.Context, host, pair string, request []byte) ([]byte, error)
	// ServerCertificate fetches the certificates of a partner's database from its agent; see [engine.Peer].
	ServerCertificate func(ctx context.Context, host, pair string) ([]byte, error)
	// Post sends an event to the loop.
	Post func(lease.Event)
	// OnRescue is called from the background with a step that the loop must pass to RecordRescue.
	OnRescue func(engine.Action)
	// OnChange is called from the background when there is something new to report.
	OnChange func()
}

// Runner carries out the orders for one database. Only the loop may call its methods.
type Runner struct {
	o       Options
	running sync.WaitGroup

	next     chan operation
	cancel   context.CancelFunc // of the latest operation; may be nil
	saved    *divergenceReporter
	examiner examiner
	upgrade  upgradeCheck
	drill    drillParticipant

	checkpoint atomic.Pointer[protocol.TaskCheckpoint] // of the running handover; may be nil
}

// New returns a runner that does nothing before Start.
func New(o Options) *Runner {
	r := &Runner{o: o, next: make(chan operation, 1)}
	r.saved = &divergenceReporter{
		instance: o.Instance, runner: o.Results, file: o.Store.Unconfirmed(o.Instance), log: o.Log, spawn: r.running.Go,
	}
	r.upgrade = upgradeCheck{engine: o.Engine, spawn: r.running.Go, changed: o.OnChange}
	silence := o.Store.Silence(o.Instance)
	r.drill = drillParticipant{
		Part: drill.NewPart(o.Engine, o.Log, o.OnChange), host: o.Host, engine: o.Engine, log: o.Log,
		silenceFile: silence, silence: silence.Load(),
	}
	return r
}

// Start accepts orders until ctx is canceled.
func (r *Runner) Start(ctx context.Context) {
	r.running.Go(func() { r.runOperations(ctx) })
	r.running.Go(func() { r.drill.Run(ctx) })
	if care, ok := r.o.Engine.(engine.Caretaker); ok {
		r.running.Go(func() { care.Care(ctx, r.o.OnRescue) })
	}
}

// Close cancels what is running, because an exit must not wait for a clone that takes hours. Cancel the context
// of Start first: Close waits for every goroutine.
func (r *Runner) Close() {
	r.upgrade.stop()
	if r.cancel != nil {
		r.cancel()
	}
	r.running.Wait()
}
