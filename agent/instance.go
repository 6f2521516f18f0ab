package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/gate"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/internal/emergency"
	"github.com/witnessd/witnessd/agent/memory"
	"github.com/witnessd/witnessd/agent/pooler"
	"github.com/witnessd/witnessd/agent/vip"
)

// fenceTimeout bounds fencing. It is less than the smallest safety margin (guard) that a policy allows.
const fenceBudget = 190 * time.Millisecond

// instance is one database instance and its pair. The loop owns its fields unless noted otherwise.
type instance struct {
	name   string
	config config.Instance
	engine engine.Engine
	fence  *fence.Fence
	kernel kernelGuard
	gate   *gate.Gate       // nil if none; goroutine-safe
	vip    *vip.Keeper      // goroutine-safe
	pools  *pooler.Poolers  // goroutine-safe
	extend *extender        // goroutine-safe
	reach  *reach           // goroutine-safe
	own    *certificate.Own // of the host
	shared *sharing         // goroutine-safe
	drill  *drill.Part      // goroutine-safe
	former *formerMirror    // goroutine-safe
	units  *packageUnits    // goroutine-safe
	file   memory.EpochFile
	mark   memory.MarkFile
	log    *slog.Logger
	post   func(name string, ev hold.Event) // from any goroutine into the loop
	// postAndWait is like post, but returns after the loop has handled the event.
	settle func(ctx context.Context, name string, ev hold.Event) error
	// askPassword asks a partner's agent; see [engine.Peer].
	askPassword func(ctx context.Context, host, pair string) (string, error)

	// closing is set from the start of fencing until the next lease, so that no endpoint, gate or partner routes
	// clients here meanwhile.
	closing atomic.Bool
	stage   atomic.Int32 // of the planned release under way

	state    hold.State
	peer     peerWord
	took     bool       // acceptsClients in the previous loop iteration
	begun    hold.Epoch // the latest epoch seen by resumePoolers
	hooked   hook.State // what the hooks were told
	endedBy  string     // reason for the latest fencing
	managed  bool       // a pair is known for this instance
	lastSeen hold.Look
	systemID string   // last one seen, for the announcement
	others   []string // further pair ids that name this instance (R16)

	cameUp    atomic.Int64   // hold.Instant of the last successful promote or follow; 0: none
	ops       chan operation // the next operation; only the loop sends
	ended     sync.WaitGroup
	marked    hold.Mark // what the mark file holds
	unmarked  bool      // the mark could not be written last time
	cancelOp  context.CancelFunc
	stopSteps func()
	step      stepText
	looks     lookOrder
	beats     chan struct{} // triggers a health check with each heartbeat
	mayRest   atomic.Bool   // health checks may slow down; see minChecksPerTimeout
	lacking   lacking
	unpaired  atomic.Bool   // the engine keeps no connection, see engine.PairAware
	paired    chan struct{} // triggers a health check when the instance joins a pair

	warnings hostWarnings
	stateDir emergency.Monitor // checks that the epoch file can be saved

	silence     memory.Silence // the last one that a drill has asked for
	silenceFile memory.SilenceFile
}

// openInstance reads the files and starts the instance's goroutines.
func (a *Agent) openInstance(ctx context.Context, c config.Instance, eng engine.Engine) (*instance, error) {
	name := c.Name
	i := &instance{
		name: name, config: c, engine: eng, log: a.log.With("instance", name), post: a.postEvent, settle: a.settle,
		file: a.memory.Epoch(name), mark: a.memory.Mark(name),
		ops: make(chan operation, 1), beats: make(chan struct{}, 1), paired: make(chan struct{}, 1),
		extend: newExtender(eng, a.clock, a.log.With("instance", name)),
		reach:  a.newReach(eng), own: a.own,
		pools:  pooler.New(ctx, c.PgBouncer, a.memory.Held(name), a.log.With("instance", name)),
		shared: newSharing(eng, a.log.With("instance", name), func() { a.post(nudge{}) }),
		askPassword: func(ctx context.Context, host, pair string) (string, error) {
			return a.partners.Password(ctx, host, pair)
		},
	}
	i.drill = drill.NewPart(eng, i.log, func() { a.post(nudge{}) })
	i.former, i.units = newFormerMirror(eng, a.memory.Retired(name), i.log), newPackageUnits(eng, i.log)
	i.silenceFile = a.memory.Silence(name)
	i.silence = i.silenceFile.Load()
	i.kernel.fence = a.kernel
	file, known, err := i.file.Load()
	if err != nil {
		return nil, err
	}
	if c.Watched() && known && file.Epoch > 0 {
		return nil, fmt.Errorf("the witness decides about pair %s of this instance, and engine %s only watches: remove the "+
			"pair, or choose another engine", file.Name, c.Engine)
	}
	now := a.clock()
	if known {
		mark := i.mark.Load()
		i.state, i.managed = hold.New(a.config.Host, file, true, mark, now), true
		i.state.Incarnation = a.incarnation
		if i.mark.WasStopped() {
			i.state = i.state.Stopped()
		}
		i.begun, i.marked = file.Epoch, mark
		i.file.Reserve()
		i.foundHooks(file, mark, now)
		a.guardKernel(ctx, i)
	}
	if aware, ok := eng.(engine.PairAware); ok && known && file.Epoch == 0 {
		aware.SetPaired(false) // The pair is still forming, so the engine goes the same way as before the restart.
	}
	i.setManaged(known)
	a.openAddresses(ctx, i)
	i.fence = fence.New(ctx, a.clock, a.alarm(), fenceBudget, i.stopNow, func(why string, err error) {
		if err != nil {
			i.log.ErrorContext(ctx, "fence could not end service", "error", err)
		}
		i.post(name, hold.Fenced{Why: why})
	})
	ctx, i.stopSteps = context.WithCancel(ctx)
	i.ended.Go(func() { i.probe(ctx, a.clock) })
	i.ended.Go(func() { i.operate(ctx, a.clock) })
	i.ended.Go(func() { i.extend.run(ctx) })
	i.ended.Go(func() { i.reach.run(ctx) })
	i.ended.Go(func() { i.shared.run(ctx) })
	i.ended.Go(func() { i.drill.Run(ctx) })
	i.ended.Go(func() { i.former.run(ctx) })
	i.ended.Go(func() { i.units.run(ctx) })
	if care, ok := eng.(engine.Caretaker); ok {
		i.ended.Go(func() { care.Care(ctx, func(act engine.Act) { a.post(acted{name: name, act: act}) }) })
	}
	return i, nil
}

// close is called when the loop has ended.
func (i *instance) close() {
	i.stopSteps()
	if i.cancelOp != nil {
		i.cancelOp() // an exit with ErrUnsafe must not wait for a clone that takes hours
	}
	i.ended.Wait()
	i.fence.Close()
	i.vip.Close()
	i.pools.Close()
	if err := i.engine.Close(); err != nil {
		i.log.Warn("close engine", "error", err)
	}
}

// joinPair starts managing the instance for a pair that the witness has announced.
func (i *instance) adopt(host, incarnation, pair, name string, now hold.Instant) {
	i.state = hold.New(host, hold.File{Pair: pair, Name: name}, false, hold.Mark{}, now)
	i.state.Incarnation = incarnation
	i.setManaged(true)
}

// setManaged notes whether the instance is in a pair, and tells an engine that must know.
func (i *instance) setManaged(managed bool) {
	i.managed = managed
	i.former.setPaired(managed)
	i.units.setPaired(managed)
	aware, ok := i.engine.(engine.PairAware)
	if !ok {
		return
	}
	aware.SetPaired(managed)
	if i.unpaired.Swap(!managed) && managed {
		select {
		case i.paired <- struct{}{}:
		default:
		}
	}
}

// writeMark saves the lease expiry. A full or read-only run_dir must not cause an outage: a missing mark, or one
// that expires before the lease, only makes the next agent process more conservative.
func (i *instance) remember(ctx context.Context, r hold.Renew) error {
	err := i.mark.Write(r)
	if err == nil {
		i.marked, i.unmarked = hold.Mark(r), false
		return nil
	}
	switch failed := i.mark.Clear(); {
	case failed == nil:
		i.marked = hold.Mark{}
	case i.marked.Epoch == r.Epoch && !r.Endless && (i.marked.Endless || i.marked.Until > r.Until):
		return errors.Join(err, failed)
	}
	if !i.unmarked {
		i.unmarked = true
		i.log.ErrorContext(ctx, "the next start of this agent will have to stop the database", "error", err)
	}
	return nil
}

// recordObservation saves the health check results that are reported even without a pair.
func (i *instance) observed(e hold.Look) {
	i.lastSeen, i.warnings.healthError = e, ""
	i.former.observe(e)
	i.shared.observe(e)
	if e.SystemID != "" {
		i.systemID = e.SystemID
	}
}
