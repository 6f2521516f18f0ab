package availability

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// Engine drives the local replicas of a pair's availability groups.
type Engine struct {
	*sqlserver.Instance
	urgent *sqlserver.Client // keeps a fence from queuing behind a slow statement
	memory *sqlserver.Memory[stored]
	lease  *writeLease
	third  *thirdReplica

	promotePlan, releasePlan, handoverPlan *supervisor.Plan[*task]
	readiness                              sqlserver.Readiness

	unpaired atomic.Bool
	// promoted is true from the beginning of Promote until a fence, a handover, a stop or the end of the process.
	promoted atomic.Bool
	// failoverPending is true while a failover to this replica may still complete, regardless of the current role:
	// SQL Server responds before the role changes, and may execute a statement that timed out.
	failoverPending atomic.Bool
	// countRefused is true if the server allows no required count beside a configuration-only replica.
	countRefused atomic.Bool
	restarted    bool // Follow has restarted the instance, and has not succeeded since

	mu          sync.Mutex // never held while blocking, because Fence needs it
	upstream    string     // the address of the primary that Follow was last given
	last        snapshot   // the newest snapshot
	configuring time.Time  // start of the pending configuration change, or zero

	pollMu       sync.Mutex // serializes recordSnapshot and guards the fields below
	positions    sqlserver.PositionHistory
	lastPosition uint64 // the position of the newest snapshot as primary
}

var (
	_ engine.Engine     = (*Engine)(nil)
	_ engine.TimedFence = (*Engine)(nil)
	_ engine.LeaseAware = (*Engine)(nil)
	_ engine.PairAware  = (*Engine)(nil)
)

// New creates an engine and adopts the instance if it is running.
func New(cfg sqlserver.Config, logger *slog.Logger) (*Engine, error) {
	i, err := sqlserver.OpenInstance(cfg, sqlserver.ModeAvailability, logger)
	if err != nil {
		return nil, err
	}
	return Open(i)
}

// Open creates an engine that owns the instance and closes it.
func Open(i *sqlserver.Instance) (*Engine, error) {
	m, err := sqlserver.OpenMemory[stored](i.Config.StateFile)
	if err != nil {
		return nil, errors.Join(err, i.Close(func() error { return nil }))
	}
	e := &Engine{
		Instance: i, memory: m, urgent: sqlserver.NewClient(i.Config, i.Client.Address()),
		lease: newWriteLease(i.Config, i.Client.Address()), third: &thirdReplica{cfg: i.Config, log: i.Log},
	}
	e.promotePlan, e.releasePlan, e.handoverPlan = e.newPromotePlan(), e.newReleasePlan(), e.newHandoverPlan()
	e.Watch(func(string) { e.processEnded() }, func() {})
	return e, nil
}

// Kind names the engine.
func (e *Engine) Kind() string { return "sqlserver-ag" }

// SetPaired sets whether the instance is in a pair. Outside a pair the engine only renews the write lease, which
// would otherwise expire while a new group is seeded.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	e.Client.KeepConnections(paired)
	e.lease.client.KeepConnections(paired)
	if !paired {
		e.lease.keepUnmanaged()
	}
}

// Close releases the engine's resources and leaves the instance running.
func (e *Engine) Close() error {
	e.endTerm()
	return e.Instance.Close(func() error { return errors.Join(e.urgent.Close(), e.lease.client.Close(), e.memory.Save()) })
}

// endTerm records that this replica may no longer accept writes.
func (e *Engine) endTerm() {
	e.promoted.Store(false)
	e.lease.stop()
}

// processEnded resets the per-process state.
func (e *Engine) processEnded() {
	if !e.unpaired.Load() {
		e.endTerm()
	}
	e.failoverPending.Store(false)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = snapshot{}
}
