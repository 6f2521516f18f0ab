//go:build linux

package mariadb

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

var (
	_ engine.Engine    = (*Engine)(nil)
	_ engine.PairAware = (*Engine)(nil)
)

// pollInterval is the delay between two checks of a condition that no event signals.
const pollInterval = 2 * time.Millisecond

// Engine manages one MariaDB instance.
type Engine struct {
	cfg     Config
	log     *slog.Logger
	user    dbuser.User
	inst    *instance.Instance
	watcher *process.Watcher
	turn    *supervisor.OpLock // held by the one call that may change the instance

	adminConn  *sqlconn.Session // used by the call that holds the turn
	pollConn   *sqlconn.Session // used by Observe
	probeConn  *sqlconn.Session // for probe commits, which may wait for the mirror
	healthConn *sqlconn.Session // for health check commits
	checkConn  *sqlconn.Session // for readiness checks
	killConn   *sqlconn.Session // terminates clients that block adminConn

	promotePlan  *supervisor.Plan[*promotion]
	releasePlan  *supervisor.Plan[*process.Run]
	handoverPlan *supervisor.Plan[*handover]
	afterPromote background.Job
	afterRelease background.Job
	monitor      supervisor.Monitor
	loginFiles   *dbuser.LoginFiles
	allowed      sync.Map // statement of checkAllowed -> the connection on which it was tried
	settingsSeen runSettingsSeen
	unpaired     atomic.Bool
	pairing      pairingHistory
	promoting    atomic.Bool
	serverID     atomic.Pointer[serverID]
	lossAccepted atomic.Pointer[process.Run] // the run that an operator has had promoted although it lacks the mark
	promoted     atomic.Pointer[process.Run] // the run that this agent has made the primary; nil in any other role

	// wantsReconnect is true if a standby could protect its connection better. It then does not count as following, so
	// that the agent calls Follow.
	wantsReconnect atomic.Bool

	runMu      sync.Mutex              // held while a server becomes the current run
	serverIDMu sync.Mutex              // held while server_id is being set
	syncMu     sync.Mutex              // serializes syncStoppedFiles
	polls      supervisor.HealthChecks // serializes Observe
	tasks      background.Tasks
	logFrom    atomic.Int64 // offset in the server log at the last start
	addresses  atomic.Value // []netip.Addr; see ListenAddresses

	mu       sync.Mutex // guards what follows; never held while waiting
	current  *process.Run
	peer     engine.Peer
	topology engine.Topology
	proof    proof
	probe    probe
	step     string // what a long Follow is doing

	mirror            mirrorPoller
	logs              logScan
	synced            syncedHistory          // used only by Observe
	lastPosition      engine.Position        // used only by Observe
	backlog           backlog                // used only by Observe
	lastAcknowledging time.Time              // used only by Observe; see PollReplica
	lastSemiSync      sqlconn.SemiSyncStatus // used only by Observe
	commitRate        supervisor.CommitMeter // likewise
	definitionSync    definitionSync         // likewise
	relay             relayKeeper
	killed            killedWaits
	spaceWaits        spaceWaits
	refusal           refusal // used by the call that holds the turn
	startFailed       bool    // likewise; true if the agent's last start of the server has failed
	incident          incident
	copyCheck         copyCheck
	dump              dumpWatch
	health            health
	storage           background.Poller[error]
	stamps            background.Poller[struct{}]
	stampFailed       atomic.Bool
	backups           backupRequests
	admission         admission
	notices           notices
}

// New returns an engine for an instance. It changes nothing on disk or in a running server.
func New(cfg Config, logger *slog.Logger) (*Engine, error) {
	e, err := newEngine(cfg, logger)
	if err != nil {
		return nil, err
	}
	e.promotePlan, e.releasePlan, e.handoverPlan = e.newPromotePlan(), e.newReleasePlan(), e.newHandoverPlan()
	if _, err := e.findServer(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// newEngine returns an engine that has not yet searched for a running server.
func newEngine(cfg Config, logger *slog.Logger) (*Engine, error) {
	inst, err := instance.New(cfg)
	if err != nil {
		return nil, err
	}
	e := &Engine{
		cfg: inst.Config(), log: logger, user: inst.User(), inst: inst, turn: supervisor.NewOpLock(),
		polls: supervisor.NewHealthChecks(), incident: incident{now: clock.Now, idleStartTimeout: idleStartTimeout},
	}
	t := e.cfg.ReplicationTLS
	e.loginFiles = dbuser.NewLoginFiles(e.user, t.CA, t.Cert, t.Key)
	for _, s := range []**sqlconn.Session{
		&e.adminConn, &e.pollConn, &e.probeConn, &e.healthConn, &e.checkConn, &e.killConn,
	} {
		*s, err = e.inst.OpenLocal()
		if err != nil {
			return nil, err
		}
	}
	for _, s := range []*sqlconn.Session{e.pollConn, e.probeConn, e.healthConn, e.checkConn} {
		s.SetQuiet()
	}
	e.watcher, err = process.NewWatcher()
	return e, err
}

// keptSessions returns the local sessions that stay open.
func (e *Engine) keptSessions() []*sqlconn.Session {
	return []*sqlconn.Session{e.adminConn, e.pollConn, e.probeConn, e.healthConn, e.checkConn, e.killConn}
}

// SetPaired records whether the instance belongs to a pair. Outside a pair, each poll closes its connections.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	e.pairing.record(paired)
	if !paired {
		e.afterPromote.Cancel()
		e.afterRelease.Cancel()
		e.copyCheck.cancel()
	}
}

// Kind names the engine.
func (e *Engine) Kind() string { return "mariadb" }

// Address is where clients and the partner reach the instance.
func (e *Engine) Address() string { return e.cfg.Advertise }

// ListenAddresses returns the addresses of the present or last server, for the fence. It does not block.
func (e *Engine) ListenAddresses() []netip.Addr {
	addresses, _ := e.addresses.Load().([]netip.Addr)
	return addresses
}

// Exits delivers server exits that the agent did not request.
func (e *Engine) Exits() <-chan engine.Exit { return e.watcher.Exits }

// Close releases the engine's resources and leaves the server running. No other call may be in progress.
func (e *Engine) Close() error {
	if !e.tasks.Close() {
		return nil
	}
	e.turn.Close()
	for _, s := range e.keptSessions() {
		s.Close()
	}
	e.mirror.close()
	e.tasks.Wait(e.log)
	return e.watcher.Close()
}

// setPeer records the peer, whose replication position Observe polls.
func (e *Engine) setPeer(peer engine.Peer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.peer = peer
}

func (e *Engine) currentPeer() engine.Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.peer
}
