//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/upgrade"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

var _ engine.Engine = (*Engine)(nil)

// Engine manages one PostgreSQL instance.
type Engine struct {
	inst    *instance.Instance
	checker *checks.Checker
	cfg     *Config // points into inst
	log     *slog.Logger
	user    dbuser.User

	watcher     *process.Watcher
	turn        *supervisor.OpLock // held by the one call that may change the instance
	observeConn *instance.Session  // Observe's connection
	actionConn  *instance.Session  // the connection of the call that holds the turn
	warningConn *instance.Session  // for warning checks
	writeConn   *instance.Session  // for test commits
	checkConn   *instance.Session  // for readiness checks
	tasks       background.Tasks
	polls       supervisor.HealthChecks // serializes Observe

	promotePlan, releasePlan, handoverPlan *plan
	afterPromote, afterRelease             background.Job // the deferred steps
	monitor                                supervisor.Monitor
	checkPause                             supervisor.Pause
	loginFiles                             *dbuser.LoginFiles

	unpaired atomic.Bool // see SetPaired

	// adopting is held while a server becomes the current run, so that Observe does not adopt a server that the engine is
	// starting.
	adopting sync.Mutex

	// gating is write-locked while LetGo removes the restart gate, and read-locked to install it. Fence must find the gate
	// complete after it interrupts LetGo, and must not wait for any other caller.
	gating sync.RWMutex
	// filling is held while the gate's files are written, which a deferred step may do beside another call.
	filling sync.Mutex
	// confirmingGate holds a token while Fence checks the restart gate.
	confirmingGate chan struct{}
	// trying is set while tryGate works on a server that the agent did not start. Settings that override the agent's are
	// then reported, and the include line is not moved.
	trying atomic.Bool
	// archiving is the number of unarchived files, at least 1, while only the archiver is left after a handover. promoting
	// counts the active calls of Promote, which must not wait for the archiver.
	archiving atomic.Int64
	promoting atomic.Int32
	first     sync.Once // runs at the first observation

	mu       sync.Mutex // guards what follows; never held while waiting
	current  *postmaster.Run
	receiver string // the mirror's name, once a peer is known
	proof    holdProof
	step     string // progress of a long Follow
	timeline knownTimeline
	checked  checkedConfig

	warnings     background.Poller[[]engine.Warning]
	known        knownSettings
	catchUpState catchUp      // used only by the current observation
	replay       replayState  // used only by the current observation
	applied      applyTracker // used only by the current observation
	walEnd       pgwal.EndTracker
	archived     archive.Timelines
	health       health

	// These are used only by the current round of warning checks.
	archiveKeeper archive.Keeper
	archiveQueue  archive.Queue
	quickScan     fileScan
	fullScan      fileScan

	checkCache  checkCache
	commitCheck atomic.Pointer[commitCheck]
	copyCheck   copyCheck
	highWater   highWaterState
	canceled    canceledWaits
	commitWait  recentWait             // used only by health checks
	commitRate  supervisor.CommitMeter // likewise

	subscriptions subscriptionState
	loadedRules   loadedRules

	drift    *drift.Detector // compares this instance with the partner's
	replicas *slots.Keeper

	// These belong to the call that holds the turn.
	earlyCrash earlyCrash
	incident   incident
	// startSettings tells a failed recovery that follows a change of the settings from one that does not.
	startSettings datadir.StartSettings
	applyDelay    time.Duration    // for the next start
	preload       []pgconf.Setting // overrides shared_preload_libraries in the next start
	isNewPrimary  bool             // the next start is that of a new pair's primary
}

// New returns an engine for an instance. It changes nothing on disk or in a running server, because an agent that
// only observes must leave no trace.
func New(cfg Config, logger *slog.Logger) (*Engine, error) {
	return openEngine(cfg, logger, nil)
}

// NewUpgradable is New for an engine that is also an [engine.Upgrader].
func NewUpgradable(cfg Config, logger *slog.Logger) (engine.Engine, error) {
	var exits chan engine.Exit
	return upgrade.New(cfg, func() (upgrade.Server, *instance.Instance, error) {
		e, err := openEngine(cfg, logger, exits)
		if err != nil {
			return nil, nil, err
		}
		exits = e.watcher.Exits
		return e, e.inst, nil
	})
}

// openEngine returns an engine that delivers exits to the given channel, or to a new one for nil.
func openEngine(cfg Config, logger *slog.Logger, exits chan engine.Exit) (*Engine, error) {
	e, err := newEngine(cfg, logger)
	if err != nil {
		return nil, err
	}
	e.watcher.Exits = cmp.Or(exits, e.watcher.Exits)
	if err := e.inst.CheckVersion(); err != nil {
		return nil, err
	}
	if _, err := e.currentRun(); err != nil {
		return nil, errors.Join(err, e.watcher.Close())
	}
	return e, nil
}

// newEngine returns an engine that has not yet searched for a running server.
func newEngine(cfg Config, logger *slog.Logger) (*Engine, error) {
	inst, err := instance.New(cfg, logger)
	if err != nil {
		return nil, err
	}
	e := &Engine{
		inst: inst, cfg: &inst.Cfg, log: logger, user: inst.User,
		checker: &checks.Checker{Instance: inst}, drift: drift.New(inst), replicas: slots.NewKeeper(inst),
		archived: archive.Timelines{Inst: inst},
		turn:     supervisor.NewOpLock(),
		polls:    supervisor.NewHealthChecks(),
	}
	e.observeConn = instance.NewSession(e.inst)
	e.actionConn = instance.NewSession(e.inst)
	e.warningConn = instance.NewSession(e.inst)
	e.writeConn = instance.NewSession(e.inst)
	e.archiveKeeper = archive.Keeper{Inst: inst, Pair: e.replicas, PartnerPushed: e.drift.PartnerPushed}
	e.drift.Pushed = func() pgwal.Point { return archive.ReadPushed(inst) }
	e.confirmingGate = make(chan struct{}, 1)
	e.checkConn = instance.NewSession(e.inst)
	e.checkConn.Inherits = "synchronous_commit" // It never commits.
	e.observeConn.Quiet = true
	e.warningConn.Quiet = true
	e.writeConn.Quiet = true
	e.checkConn.Quiet = true
	e.observeConn.LockTimeout = instance.PollLockTimeout
	e.writeConn.LockTimeout = instance.PollLockTimeout
	e.actionConn.LockTimeout = actionLockTimeout
	e.promotePlan, e.releasePlan, e.handoverPlan = e.newPromotePlan(), e.newReleasePlan(), e.newHandoverPlan()
	e.loginFiles = dbuser.NewLoginFiles(e.user, inst.ReceiverFiles()...)
	e.walEnd.Log = logger
	e.walEnd.Go = e.goCancelable
	e.canceled.File = inst.StateFile(agentfile.Canceled)
	e.canceled.DataDir = inst.Cfg.DataDir
	e.canceled.Boot = clock.BootID()
	e.earlyCrash = e.loadEarlyCrash()
	e.watcher, err = process.NewWatcher()
	return e, err
}

// Kind names the engine.
func (e *Engine) Kind() string { return "postgres" }

// Address returns where clients and the partner reach the instance.
func (e *Engine) Address() string { return e.cfg.Advertise }

// Exits delivers server exits that the agent did not request.
func (e *Engine) Exits() <-chan engine.Exit { return e.watcher.Exits }

// Close releases the engine's resources and leaves the server running. All other calls must have returned.
func (e *Engine) Close() error {
	//nolint:forbidigo // An interface without a context; each connection is given 100 ms to say goodbye.
	ctx := context.Background()
	e.tasks.Go(ctx, nil, func(context.Context) { e.logCountError(e.canceled.Suspend()) })
	if e.tasks.Close() {
		e.turn.Close()
		if err := e.watcher.Close(); err != nil {
			return err
		}
	}
	e.tasks.Wait(e.log)
	for _, s := range e.sessions() {
		s.Close(ctx)
	}
	return nil
}

func (e *Engine) sessions() []*instance.Session {
	return []*instance.Session{e.observeConn, e.actionConn, e.warningConn, e.writeConn, e.checkConn}
}

// goCancelable starts work that outlives ctx, and ends when it is canceled or the engine closes.
func (e *Engine) goCancelable(ctx context.Context, work func(context.Context)) context.CancelFunc {
	var job background.Job
	job.Start(ctx, e.tasks.Until(nil), work)
	return job.Cancel
}

// checkStarter starts periodic checks. It declines during a role change, and a later poll starts the check.
func (e *Engine) checkStarter(until <-chan struct{}) background.Starter {
	return func(ctx context.Context, check func(context.Context)) bool {
		return e.checkPause.Left() == 0 && e.tasks.Go(ctx, until, check)
	}
}

// runExclusive runs work as the only call that changes the instance. Fence cancels it.
func (e *Engine) runExclusive(ctx context.Context, doing string, work func(context.Context) error) error {
	return e.turn.Call(ctx, doing, func(ctx context.Context) error {
		defer func() {
			e.clearStep()
			if e.unpaired.Load() {
				e.actionConn.Disconnect(ctx)
			}
		}()
		return work(ctx)
	})
}

func (e *Engine) clearStep() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.step = ""
}

// setReceiver stores and returns the mirror's application_name, by which Observe finds its WAL sender.
func (e *Engine) setReceiver(peer engine.Peer) string {
	name := pgconf.ReceiverName(peer.Pair, peer.Mirror)
	e.replicas.SetPeer(peer)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.receiver = name
	return name
}

// currentReceiver returns the application_name of the most recent mirror.
func (e *Engine) currentReceiver() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.receiver
}

// logPrecision is the precision of durations in log messages.
const logPrecision = 100 * time.Microsecond
