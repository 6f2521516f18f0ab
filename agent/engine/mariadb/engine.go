//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/internal/turn"
	"github.com/witnessd/witnessd/agent/internal/emergency"
)

var (
	_ engine.Engine    = (*Engine)(nil)
	_ engine.PairAware = (*Engine)(nil)
)

// Engine manages one MariaDB instance.
type Engine struct {
	cfg     Config
	log     *slog.Logger
	user    owner.User
	watcher *process.Watcher
	turn    *turn.Turn // held by the one call that may change the instance

	acting   *session // used by the call that holds the turn
	looking  *session // used by Observe
	proving  *session // for probe commits, which may wait for the mirror
	writing  *session // for health check commits
	checking *session // for readiness checks
	killing  *session // terminates clients that block adminConn

	promotePlan  *emergency.Plan[*promotion]
	releasePlan  *emergency.Plan[*process.Run]
	handoverPlan *emergency.Plan[*handover]
	afterPromote deferredWork
	afterRelease deferredWork
	monitor      emergency.Monitor
	allowed      sync.Map // statement of checkAllowed -> the connection on which it was tried
	settingsSeen runSettingsSeen
	options      optionCache
	unpaired     atomic.Bool
	letGo        atomic.Bool // the gate and the note were removed, and checks must not bring them back

	gating  sync.Mutex    // held while the restart gate changes
	noting  sync.Mutex    // held while the note in the data directory changes
	finding sync.Mutex    // held while a server becomes the current run
	looks   turn.Looks    // serializes Observe
	closing chan struct{} // closed by Close
	errands sync.WaitGroup
	logFrom atomic.Int64 // offset in the server log at the last start

	mu      sync.Mutex // guards what follows; never held while waiting
	closed  bool
	current *process.Run
	peer    engine.Peer
	proof   proof
	probe   probe
	step    string // what a long Follow is doing

	mirror     partnerLook
	ended      endedLog  // used only by Observe
	backlog    backlog   // used only by Observe
	confirming time.Time // used only by Observe; see pollReplica
	dump       dumpWatch
	health     health
	storage    storageWatch
	lending    lending
	notices    notices
}

// New returns an engine for an instance. It changes nothing on disk or in a running server.
func New(cfg Config, logger *slog.Logger) (*Engine, error) {
	e, err := build(cfg, logger)
	if err != nil {
		return nil, err
	}
	e.promotePlan, e.releasePlan, e.handoverPlan = e.newPromotePlan(), e.newReleasePlan(), e.newHandoverPlan()
	if _, err := e.server(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// build returns an engine that has not yet searched for a running server.
func build(cfg Config, logger *slog.Logger) (*Engine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration of the mariadb engine: %w", err)
	}
	user, err := owner.Lookup(cfg.OSUser, "MariaDB")
	if err != nil {
		return nil, err
	}
	if cfg.DataDir, err = copies.Resolve(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if cfg.Advertise == "" {
		cfg.Advertise = cfg.Listen
	}
	if cfg.LogFile == "" {
		cfg.LogFile = cfg.DataDir + ".log"
	}
	e := &Engine{
		cfg: cfg, log: logger, user: user, turn: turn.New(),
		looks: turn.NewLooks(), closing: make(chan struct{}),
	}
	if _, err := e.program(serverProgram); err != nil {
		return nil, err
	}
	for _, s := range []**session{&e.acting, &e.looking, &e.proving, &e.writing, &e.checking, &e.killing} {
		if *s, err = e.local(); err != nil {
			return nil, err
		}
	}
	e.watcher, err = process.NewWatcher()
	return e, err
}

// keptSessions returns the local sessions that stay open.
func (e *Engine) keptSessions() []*session {
	return []*session{e.acting, e.looking, e.proving, e.writing, e.checking, e.killing}
}

// SetPaired records whether the instance belongs to a pair. Outside a pair, each poll closes its connections.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	if !paired {
		e.afterPromote.interrupt()
		e.afterRelease.interrupt()
	}
}

// Kind names the engine.
func (e *Engine) Kind() string { return "mariadb" }

// Address is where clients and the partner reach the instance.
func (e *Engine) Address() string { return e.cfg.Advertise }

// Exits delivers server exits that the agent did not request.
func (e *Engine) Exits() <-chan engine.Exit { return e.watcher.Exits }

func (c Config) port() string {
	_, port, _ := net.SplitHostPort(c.Listen) // Validate has split it before.
	return port
}

// closePatience bounds the wait for background work, which a hung disk may block forever.
const closePatience = time.Second

// Close releases the engine's resources and leaves the server running. No other call may be in progress.
func (e *Engine) Close() error {
	e.mu.Lock()
	first := !e.closed
	e.closed = true
	e.mu.Unlock()
	if !first {
		return nil
	}
	e.turn.Close()
	close(e.closing)
	for _, s := range e.keptSessions() {
		s.close()
	}
	e.mirror.close()
	ended := make(chan struct{})
	go func() { e.errands.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(closePatience):
		e.log.Warn("background work has not finished; a disk may be hung")
	}
	return e.watcher.Close()
}

// background runs work in a goroutine, or returns false if the engine is closed. The work outlives ctx. It is canceled
// when the engine closes or r, if not nil, exits.
func (e *Engine) background(ctx context.Context, r *process.Run, work func(context.Context)) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	e.errands.Go(func() {
		defer cancel()
		defer close(done)
		work(ctx)
	})
	var gone <-chan struct{}
	if r != nil {
		gone = r.Gone
	}
	go func() {
		select {
		case <-gone:
		case <-e.closing:
		case <-done:
		}
		cancel()
	}()
	return true
}

// named records the peer, whose replication position Observe polls.
func (e *Engine) named(peer engine.Peer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.peer = peer
}

func (e *Engine) partner() engine.Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.peer
}
