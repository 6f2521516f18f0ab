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

// Engine drives one MariaDB instance.
type Engine struct {
	cfg     Config
	log     *slog.Logger
	user    owner.User
	watcher *process.Watcher
	turn    *turn.Turn // held by the one call that may change the instance

	acting   *session // the connection of the call that holds the turn
	looking  *session // Observe's
	proving  *session // of commits that may wait for the mirror
	writing  *session // of health's commits
	checking *session // of the readiness checks
	killing  *session // terminates clients while acting is blocked by them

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
	looks   turn.Looks    // of Observe
	closing chan struct{} // closed by Close
	errands sync.WaitGroup
	logFrom atomic.Int64 // where the log of the last start begins

	mu      sync.Mutex // guards what follows; never held while waiting
	closed  bool
	current *process.Run
	peer    engine.Peer
	proof   proof
	probe   probe
	step    string // what a long Follow is doing

	mirror     partnerLook
	ended      endedLog  // belongs to the look, of which there is one at a time
	backlog    backlog   // as ended
	confirming time.Time // as ended; see pollReplica
	dump       dumpWatch
	health     health
	storage    storageWatch
	lending    lending
	notices    notices
}

// New prepares to drive an instance. It changes nothing, on disk or in a running server.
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

// build makes an engine that has not yet looked for a server.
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

// keptSessions are the local sessions that stay open.
func (e *Engine) keptSessions() []*session {
	return []*session{e.acting, e.looking, e.proving, e.writing, e.checking, e.killing}
}

// SetPaired tells whether the instance belongs to a pair. Outside a pair each poll closes its connections.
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

// Exits tells of servers that ended without the agent's asking.
func (e *Engine) Exits() <-chan engine.Exit { return e.watcher.Exits }

func (c Config) port() string {
	_, port, _ := net.SplitHostPort(c.Listen) // Validate has split it before.
	return port
}

// closePatience is how long Close waits for work in the background, which a hung disk may hold for ever.
const closePatience = time.Second

// Close lets go of the instance and leaves it running as it is. The caller has ended its other calls.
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
		e.log.Warn("work in the background has not ended; a disk may hang")
	}
	return e.watcher.Close()
}

// background runs work on a goroutine of its own, unless the engine is closed. Its context ends with run r, unless
// that is nil, with the engine, and not with the call that began the work.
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

// named remembers the peer, whose server Observe asks how far it has come.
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
