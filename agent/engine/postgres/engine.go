//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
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

var _ engine.Engine = (*Engine)(nil)

// Engine drives one PostgreSQL instance.
type Engine struct {
	cfg  Config
	log  *slog.Logger
	bin  string // PostgreSQL's programs, as chosen at the start; programs() has those of today
	user owner.User

	watcher  *process.Watcher
	turn     *turn.Turn     // held by the one call that may change the instance
	looking  *session       // Observe's connection
	acting   *session       // the connection of the call that holds the turn
	noticing *session       // the connection that looks for warnings
	writing  *session       // the connection of health's writes
	checking *session       // the connection of the readiness checks
	closing  chan struct{}  // closed by Close
	errands  sync.WaitGroup // work in the background
	looks    turn.Looks     // of Observe

	promotePlan, releasePlan, handoverPlan *plan
	monitor                                emergency.Monitor

	unpaired atomic.Bool // see SetPaired

	// adopting is held while a server becomes the current run, so that Observe does not adopt a server
	// that the engine is just starting.
	adopting sync.Mutex

	// gating is held for writing while LetGo takes the restart gate away, and for reading by all who put
	// it in place: Fence must find it whole after it has cut LetGo short, and must not wait for anybody
	// else.
	gating sync.RWMutex
	// filling is held while the gate's files are written, which a deferred step may do beside another call.
	filling sync.Mutex
	// trying is set while tryGate works at a server that somebody else runs: what wins over the agent there is told, and
	// not moved.
	trying atomic.Bool
	// archiving is how many files, one at least, the archiver has still to bring away while only that is left of a server
	// that has handed over; promoting counts the calls of Promote, for which it must not be waited.
	archiving atomic.Int64
	promoting atomic.Int32
	first     sync.Once // look of this agent's

	mu       sync.Mutex // guards what follows; never held while waiting
	closed   bool
	current  *run
	receiver string // the mirror's name, once a peer was named
	proof    holdProof
	step     string // what a long Follow is doing
	timeline knownTimeline
	checked  checkedConfig
	deferred map[*plan]deferredWork
	fits     string // the major version that bin is of

	control      control
	controlStamp string

	warned   kept
	known    knownSettings
	catching catchUp   // belongs to the look, of which there is one at a time
	serving  readiness // as catching
	applied  applied   // as catching
	taken    taken
	health   health

	traps      knownTraps
	remembered remembered

	compared comparison // with the partner's instance

	// These belong to the call that holds the turn.
	unsettled unsettled
	faults    faults
}

// New prepares to drive an instance. It changes nothing, on disk or in a running server: an agent that only
// observes must leave no trace.
func New(cfg Config, logger *slog.Logger) (*Engine, error) {
	e, err := build(cfg, logger)
	if err != nil {
		return nil, err
	}
	if err := e.checkVersion(); err != nil {
		return nil, err
	}
	if _, err := e.server(); err != nil {
		return nil, errors.Join(err, e.watcher.Close())
	}
	return e, nil
}

// build makes an engine that has not yet looked for a server.
func build(cfg Config, logger *slog.Logger) (*Engine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration of the postgres engine: %w", err)
	}
	user, err := owner.Lookup(cfg.OSUser, "PostgreSQL")
	if err != nil {
		return nil, err
	}
	if dir, err := copies.Resolve(cfg.DataDir); err == nil {
		cfg.DataDir = dir
	} else if missing := (&Engine{cfg: cfg}).unmounted(); missing == nil { // Else it may be there later.
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if cfg.Advertise == "" {
		cfg.Advertise = cfg.Listen
	}
	if cfg.LogFile == "" {
		cfg.LogFile = cfg.DataDir + ".log"
	}
	e := &Engine{
		cfg: cfg, log: logger, user: user,
		turn:    turn.New(),
		looks:   turn.NewLooks(),
		closing: make(chan struct{}),
	}
	e.looking, e.acting, e.noticing, e.writing = newSession(e), newSession(e), newSession(e), newSession(e)
	e.checking, e.deferred = newSession(e), map[*plan]deferredWork{}
	e.checking.inherits = "synchronous_commit" // It never commits.
	e.promotePlan, e.releasePlan, e.handoverPlan = e.newPromotePlan(), e.newReleasePlan(), e.newHandoverPlan()
	if e.bin, err = e.choosePrograms(); err != nil {
		return nil, err
	}
	if err := hasPrograms(e.bin); err != nil {
		return nil, err
	}
	e.watcher, err = process.NewWatcher()
	return e, err
}

// Kind names the engine.
func (e *Engine) Kind() string { return "postgres" }

// Address is where clients and the partner reach the instance.
func (e *Engine) Address() string { return e.cfg.Advertise }

// Exits tells of servers that ended without the agent's asking.
func (e *Engine) Exits() <-chan engine.Exit { return e.watcher.Exits }

// Close lets go of the instance and leaves it running as it is. The caller has ended its other calls.
func (e *Engine) Close() error {
	e.mu.Lock()
	first := !e.closed
	e.closed = true
	e.mu.Unlock()
	if first {
		e.turn.Close()
		close(e.closing)
		if err := e.watcher.Close(); err != nil {
			return err
		}
	}
	e.awaitBackground()
	//nolint:forbidigo // An interface without a context; each connection is given 100 ms to say goodbye.
	ctx := context.Background()
	for _, s := range e.sessions() {
		s.close(ctx)
	}
	return nil
}

func (e *Engine) sessions() []*session {
	return []*session{e.looking, e.acting, e.noticing, e.writing, e.checking}
}

// stateFile returns the name of one of the engine's files in the agent's state directory, or "" if it keeps none.
func (e *Engine) stateFile(extension string) string {
	if e.cfg.StateFile == "" {
		return ""
	}
	return strings.TrimSuffix(e.cfg.StateFile, filepath.Ext(e.cfg.StateFile)) + extension
}

// closePatience is how long Close waits for work in the background, which a hung disk may hold for ever.
const closePatience = time.Second

// awaitBackground waits for work in the background, but not for work that a disk holds.
func (e *Engine) awaitBackground() {
	ended := make(chan struct{})
	go func() { e.errands.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(closePatience):
		e.log.Warn("work in the background has not ended; a disk may hang")
	}
}

// background runs work on a goroutine of its own, unless the engine is closed.
func (e *Engine) background(work func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.errands.Go(work)
	return true
}

// whileRuns is a context for work in the background about run r: it ends with the run, with the engine, and
// after limit (0: never), but not with the call that began the work.
func (e *Engine) whileRuns(ctx context.Context, r *run, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	if limit > 0 {
		bounded, end := context.WithTimeout(ctx, limit)
		whole := cancel
		ctx, cancel = bounded, func() { end(); whole() }
	}
	watched := e.background(func() {
		select {
		case <-r.Gone:
		case <-e.closing:
		case <-ctx.Done():
		}
		cancel()
	})
	if !watched { // The engine is closed, and nobody else would end it.
		cancel()
	}
	return ctx, cancel
}

// call runs work as the only call that changes the instance, and ends it when Fence is called.
func (e *Engine) call(ctx context.Context, doing string, work func(context.Context) error) error {
	return e.turn.Call(ctx, doing, func(ctx context.Context) error {
		defer func() {
			e.mu.Lock()
			e.step = ""
			e.mu.Unlock()
			if e.unpaired.Load() {
				e.acting.disconnect(ctx)
			}
		}()
		return work(ctx)
	})
}

// named remembers the mirror's name, by which Observe finds its row.
func (e *Engine) named(peer engine.Peer) string {
	name := receiverName(peer.Pair, peer.Mirror)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.receiver = name
	return name
}

// currentReceiver returns the name of the mirror that was named last.
func (e *Engine) currentReceiver() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.receiver
}

// listenHost and listenPort are the two halves of the listen address, as PostgreSQL's settings want them.
func (e *Engine) listenHost() string {
	host, _, _ := net.SplitHostPort(e.cfg.Listen) // Validate has split it before.
	if host == "" {
		return "*"
	}
	return host
}

func (e *Engine) listenPort() string {
	_, port, _ := net.SplitHostPort(e.cfg.Listen)
	return port
}

// listenSettings say where the server listens. The agent gives them on the command line.
func (e *Engine) listenSettings() []setting {
	return []setting{
		{"listen_addresses", e.listenHost()},
		{"port", e.listenPort()},
		{"unix_socket_directories", e.cfg.SocketDir},
	}
}
