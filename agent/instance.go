package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/pooler"
	"github.com/witnessd/witnessd/agent/state"
)

// fenceTimeout bounds fencing. It is less than the smallest safety margin (guard) that a policy allows.
const fenceTimeout = 190 * time.Millisecond

// instance is one database instance and its pair. The loop owns its fields unless noted otherwise.
type instance struct {
	name     string
	config   config.Instance
	engine   engine.Engine
	fence    *fence.Fence
	kernel   kernelRules
	barred   *barredHosts
	router   gateRouter
	vip      virtualIPs          // goroutine-safe
	pools    *pooler.Poolers     // goroutine-safe
	extend   *leaseExtender      // goroutine-safe
	reach    *partnerProbe       // goroutine-safe
	shared   *settingsSync       // goroutine-safe
	former   *formerMirror       // goroutine-safe
	units    *packageUnits       // goroutine-safe
	disk     *stateDisk          // goroutine-safe
	saved    *divergenceReporter // goroutine-safe
	examiner examiner            // goroutine-safe
	file     state.EpochFile
	writer   epochWriter // of file
	mark     state.MarkFile
	log      *slog.Logger
	post     func(name string, ev hold.Event) // sends an event to the loop; goroutine-safe
	// postAndWait is like post, but returns after the loop has handled the event.
	postAndWait func(ctx context.Context, name string, ev hold.Event) error
	// askPassword fetches the replication password from a partner's agent; see [engine.Peer].
	askPassword func(ctx context.Context, host, pair string) (string, error)

	// closing is set from the start of fencing until the next lease, so that no endpoint, gate or partner routes
	// clients here meanwhile.
	closing atomic.Bool
	stage   atomic.Int32 // of the planned handover in progress

	cut           atomic.Pointer[link.SessionsCut] // by the last handover; nil if unknown
	pausesPoolers bool                             // see announcePause

	state     hold.State
	peer      partnerStatus
	topology  topology
	replay    replayLag
	withhold  withholding
	resume    resumption
	accepting bool       // acceptsClients in the previous loop iteration
	begun     hold.Epoch // the latest epoch seen by resumePoolers
	managed   bool       // a pair is known for this instance
	lastSeen  hold.Observation
	answered  hold.Instant // when the latest heartbeat was sent whose answer had the record of its pair
	systemID  string       // last one seen, for the announcement
	others    []string     // further pair ids that name this instance (R16)

	cameUp    atomic.Int64   // hold.Instant of the last successful promote or follow; 0: none
	ops       chan operation // the next operation; only the loop sends
	ended     sync.WaitGroup
	marked    hold.Mark // the mark file's content
	unmarked  bool      // the mark could not be written last time
	cancelOp  context.CancelFunc
	stopSteps func()
	step      stepText
	checks    checkOrder
	beats     chan struct{} // triggers a health check with each heartbeat
	mayIdle   atomic.Bool   // health checks may slow down; see minChecksPerTimeout
	lease     atomic.Int64  // the pair's lease duration, for withTimeouts
	lag       lagMeter
	unpaired  atomic.Bool   // the engine keeps no connection, see engine.PairAware
	paired    chan struct{} // triggers a health check when the instance joins a pair

	warnings  hostWarnings
	risks     riskFilter
	hooks     hookNotifier
	drill     drillParticipant
	stopOrder stopOrder
	upgrade   upgradeCheck

	wantsExclusiveGate bool // cached, because every loop iteration needs it
}

// openInstance reads the files and starts the instance's goroutines.
func (a *Agent) openInstance(ctx context.Context, c config.Instance, eng engine.Engine) (*instance, error) {
	name := c.Name
	i := &instance{
		name: name, config: c, engine: eng, log: a.log.With("instance", name), post: a.postEvent, postAndWait: a.postAndWait,
		file: a.store.Epoch(name), mark: a.store.Mark(name),
		ops: make(chan operation, 1), beats: make(chan struct{}, 1), paired: make(chan struct{}, 1),
		extend: newExtender(eng, a.clock, a.log.With("instance", name)),
		pools:  pooler.New(ctx, c.PgBouncer, a.store.Held(name), a.log.With("instance", name)),
		shared: newSettingsSync(eng, a.log.With("instance", name), func() { a.post(nudge{}) }),
		askPassword: func(ctx context.Context, host, pair string) (string, error) {
			return a.partners.Password(ctx, host, pair)
		},
	}
	a.initComponents(i)
	i.wantsExclusiveGate = c.Spec().WantsExclusiveGate
	file, known, err := i.file.Load()
	if err != nil {
		return nil, err
	}
	if c.Watched() && known && file.Epoch > 0 {
		return nil, fmt.Errorf("the witness manages failover for this instance's pair %s, but engine %s only monitors: "+
			"remove the pair, or choose another engine", file.Name, c.Engine)
	}
	i.topology.setFile(file)
	i.barred = a.loadBarredHosts(name, file)
	if known {
		a.restoreInstance(ctx, i, file)
	}
	if aware, ok := eng.(engine.PairAware); ok && known && file.Epoch == 0 {
		aware.SetPaired(false) // The pair is still forming, so the engine must behave as it did before the restart.
	}
	i.setManaged(known)
	i.vip.openAddresses(ctx, c, &i.state, i.managed)
	i.fence = fence.New(ctx, a.clock, a.newAlarm(), fenceTimeout, i.stopNow, func(why string, err error) {
		if err != nil {
			i.log.ErrorContext(ctx, "could not fence the database", "error", err)
		}
		i.post(name, hold.Fenced{Why: why})
	})
	ctx, i.stopSteps = context.WithCancel(ctx)
	i.ended.Go(func() { i.runHealthChecks(ctx, a.clock) })
	i.ended.Go(func() { i.runOperations(ctx, a.clock) })
	i.ended.Go(func() { i.extend.run(ctx) })
	i.ended.Go(func() { i.reach.run(ctx) })
	i.ended.Go(func() { i.shared.run(ctx) })
	i.ended.Go(func() { i.drill.Run(ctx) })
	i.ended.Go(func() { i.former.run(ctx) })
	i.ended.Go(func() { i.units.run(ctx) })
	if care, ok := eng.(engine.Caretaker); ok {
		i.ended.Go(func() { care.Care(ctx, func(act engine.Action) { a.post(rescueStep{name: name, act: act}) }) })
	}
	return i, nil
}

// restoreInstance continues with the state that the previous agent process left.
func (a *Agent) restoreInstance(ctx context.Context, i *instance, file hold.File) {
	mark, now := i.mark.Load(), a.clock()
	i.state, i.managed = hold.New(a.config.Host, file, true, mark, now), true
	i.state.Incarnation = a.incarnation
	if i.mark.WasStopped() {
		i.state = i.state.Stopped()
	}
	if i.mark.WasAnswered() {
		i.state = i.state.Answered()
	}
	i.lease.Store(int64(file.Timing.Lease))
	i.begun, i.marked = file.Epoch, mark
	i.resume = newResumption(&i.state, now)
	i.file.Reserve()
	i.hooks.restoreState(file, mark, now)
	i.saved.restore(file.Pair)
	a.updateKernelRules(ctx, i)
}

// initComponents gives the instance's components their dependencies. None refers back to the agent or the instance.
func (a *Agent) initComponents(i *instance) {
	reportNow := func() { a.post(nudge{}) }
	silence := a.store.Silence(i.name)
	i.drill = drillParticipant{
		Part: drill.NewPart(i.engine, i.log, reportNow), host: a.config.Host, engine: i.engine, log: i.log,
		silenceFile: silence, silence: silence.Load(),
	}
	i.writer = epochWriter{write: i.file.Save, spawn: i.ended.Go, changed: reportNow}
	i.reach = newPartnerProbe(i.engine, a.opts.Dial, i.askPassword, reportNow)
	i.former = newFormerMirror(i.engine, a.store.Retired(i.name), i.log)
	i.units = newPackageUnits(i.engine, i.log)
	i.topology = newTopology(a.config.Host, i.engine)
	i.router = gateRouter{dns: a.names}
	i.vip = virtualIPs{log: i.log, clock: a.clock, newAlarm: a.newAlarm, changed: reportNow}
	i.kernel = kernelRules{name: i.name, table: a.config.Fence.Table, log: i.log, fence: a.currentKernel()}
	i.hooks = a.newHookNotifier(i)
	i.saved = &divergenceReporter{
		instance: i.name, runner: a.hooks, file: a.store.Unconfirmed(i.name), log: i.log, spawn: i.ended.Go,
	}
	i.disk = &stateDisk{
		dir: a.config.StateDir, checkSave: i.file.CheckSave, checkSync: i.file.CheckSync, spawn: i.ended.Go,
		clock: a.clock,
	}
	i.warnings = hostWarnings{log: i.log, reach: i.reach, certificate: a.cert, stateDisk: i.disk}
	i.upgrade = upgradeCheck{engine: i.engine, spawn: i.ended.Go, changed: reportNow}
	i.stopOrder = stopOrder{engine: i.engine, log: i.log, spawn: a.background.Go}
}

// pairFile returns the state of the instance's pair, or nil if it is in none.
func (i *instance) pairFile() *hold.File {
	if !i.managed {
		return nil
	}
	return &i.state.File
}

// close is called after the loop has exited.
func (i *instance) close() {
	i.stopSteps()
	i.upgrade.stop()
	if i.cancelOp != nil {
		i.cancelOp() // an exit with ErrUnsafe must not wait for a clone that takes hours
	}
	i.ended.Wait()
	i.fence.Close()
	i.vip.closeAddresses()
	i.pools.Close()
	if err := i.engine.Close(); err != nil {
		i.log.Warn("could not close the engine", "error", err)
	}
}

// joinPair starts managing the instance for a pair that the witness has announced.
func (i *instance) joinPair(host, incarnation, pair, name string, now hold.Instant) {
	i.state = hold.New(host, hold.File{Pair: pair, Name: name}, false, hold.Mark{}, now)
	i.state.Incarnation = incarnation
	i.setManaged(true)
}

// setManaged records whether the instance is in a pair, and notifies an [engine.PairAware] engine.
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
func (i *instance) writeMark(ctx context.Context, r hold.Renew) error {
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
		i.log.ErrorContext(ctx, "could not save the lease expiry; an agent restart will stop the database", "error", err)
	}
	return nil
}

// recordObservation saves the health check results that are reported even without a pair.
func (i *instance) recordObservation(e hold.Observation) {
	i.lastSeen, i.warnings.healthError = e, ""
	i.former.observe(e)
	i.shared.observe(e)
	if e.SystemID != "" {
		i.systemID = e.SystemID
	}
}

// reachTarget returns the partner's database if it accepts writes, or if it is this host's attached mirror. A
// mirror is probed only by an [engine.Prober], because other engines' mirrors may not accept connections.
func (i *instance) reachTarget(st hold.Status, now hold.Instant) reachTarget {
	f := i.state.File
	_, probes := i.engine.(engine.Prober)
	switch {
	case !i.managed:
	case f.Primary == f.Peer.Host && i.peer.serving && now.Sub(i.peer.at) <= f.Timing.Lease:
		return reachTarget{pair: f.Pair, peer: f.Peer, timing: f.Timing, primary: true}
	case probes && st.Serving && st.Engine.MirrorAttached:
		return reachTarget{pair: f.Pair, peer: f.Peer, timing: f.Timing}
	}
	return reachTarget{}
}
