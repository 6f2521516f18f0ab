package mirroring

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// defaultLease is assumed until the agent supplies the pair's longest lease.
	defaultLease = 3 * time.Second
	// fenceTime is the longest time from lease expiry until clients are cut off, including the safety margin.
	fenceTime = 500 * time.Millisecond

	exitNotSaved = "cannot save the primary's state at exit; if the agent restarts now, the databases must be " +
		"resumed manually"
)

// Engine drives the mirrored databases of one instance.
type Engine struct {
	*sqlserver.Instance
	memory *sqlserver.Memory[stored]

	promotePlan  *supervisor.Plan[*promotion]
	releasePlan  *supervisor.Plan[snapshot]
	handoverPlan *supervisor.Plan[*handover]
	readiness    sqlserver.Readiness
	unpaired     atomic.Bool // see SetPaired

	endpoint sync.Mutex // held while changing the mirroring endpoint
	pollMu   sync.Mutex // serializes recordSnapshot and guards positions

	mu                sync.Mutex                // never held while blocking, because Fence needs it
	last              pollSummary               // of the newest poll
	begun             instanceStart             // of the running process
	held              string                    // the run in which HoldCommits has succeeded
	handed            string                    // the run in which HandOver left no writable database here
	joining           bool                      // Follow is running
	peer              engine.Peer               // as the agent last described it
	positions         sqlserver.PositionHistory // guarded by pollMu
	maxProofAge       time.Duration             // maxProofAge, except in tests
	fenceCheckTimeout time.Duration             // fenceCheckTimeout, except in tests
}

// instanceStart is the start time that the instance reported for a process run.
type instanceStart struct{ run, started string }

var (
	_ engine.Engine    = (*Engine)(nil)
	_ engine.Prober    = (*Engine)(nil)
	_ engine.PairAware = (*Engine)(nil)
)

// New creates an engine and adopts the instance if it is running.
func New(cfg sqlserver.Config, logger *slog.Logger) (*Engine, error) {
	i, err := sqlserver.OpenInstance(cfg, sqlserver.ModeMirroring, logger)
	if err != nil {
		return nil, err
	}
	return Open(i)
}

// Open creates an engine that owns the instance. The instance is closed even if Open fails.
func Open(i *sqlserver.Instance) (*Engine, error) {
	m, err := sqlserver.OpenMemory[stored](i.Config.StateFile)
	if err != nil {
		return nil, errors.Join(err, i.Close(func() error { return nil }))
	}
	e := &Engine{Instance: i, memory: m, maxProofAge: maxProofAge, fenceCheckTimeout: fenceCheckTimeout}
	e.promotePlan, e.releasePlan, e.handoverPlan = e.newPromotePlan(), e.newReleasePlan(), e.newHandoverPlan()
	e.Watch(e.recordExit, func() {
		if err := e.memory.Save(); err != nil {
			e.Log.Error(exitNotSaved, "error", err)
		}
	})
	return e, nil
}

// Kind names the engine.
func (e *Engine) Kind() string { return "sqlserver-mirroring" }

// Close releases the engine's resources and leaves the instance running.
func (e *Engine) Close() error { return e.Instance.Close(e.memory.Save) }

// recordExit marks all databases as closed after a process exit, and records whether the mirror may lack
// acknowledged commits. It does not save the state file.
//
// A host suspend makes the last poll appear more recent than it is. That is safe, because the sessions cannot
// change while the host sleeps.
func (e *Engine) recordExit(run string) {
	at := clock.Now()
	e.mu.Lock()
	last := e.last
	maxAge := e.maxProofAge
	if run != "" && last.run != run {
		last = pollSummary{}
	}
	e.last = pollSummary{}
	e.held = ""
	e.handed = ""
	e.mu.Unlock()
	var recorded *exitRecord
	e.memory.Set(func(m *stored) {
		if len(m.Opened) == 0 {
			return // no client had access, so the record of an earlier exit still holds
		}
		end := newExitRecord(last, at.Sub(last.began), maxAge)
		if last.began.IsZero() {
			end.Sequences = map[string]int32{}
			for guid, o := range m.Opened {
				end.Sequences[guid] = o.Sequence
			}
		}
		m.Ended = &end
		m.Opened = nil
		recorded = &end
	})
	if recorded != nil {
		e.Log.Info("the primary's process exited", "run", run, "nothing_lost", recorded.Proven, "why", recorded.Why)
	}
}

// longestLease returns the pair's longest lease, as supplied by the agent.
func (e *Engine) longestLease() time.Duration {
	if l := e.memory.Read().Lease; l > 0 {
		return l
	}
	return defaultLease
}

// knownPeer returns the partner that the latest call named; the zero value before the first.
func (e *Engine) knownPeer() engine.Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.peer
}

// notePeer records the partner for the readiness checks, and the longest lease, on which the loss bound depends.
func (e *Engine) notePeer(peer engine.Peer) {
	e.mu.Lock()
	e.peer = engine.Peer{Host: peer.Host, Address: peer.Address}
	e.mu.Unlock()
	if peer.Lease > 0 {
		e.memory.Set(func(m *stored) { m.Lease = peer.Lease })
	}
}
