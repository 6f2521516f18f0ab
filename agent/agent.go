package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/fencing"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/httpapi"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/agent/operations"
	"github.com/witnessd/witnessd/agent/quorum"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/agent/upkeep"
	"github.com/witnessd/witnessd/agent/watchdog"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/resolver"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// Options holds the dependencies that whole-system tests replace. The zero value is for production.
type Options struct {
	Clock   func() lease.Instant // the host's boot-time clock
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Listen  func(address string) (net.Listener, error)
	Engines map[string]engine.Engine // by instance name; overrides the configured engines
	Lookup  func(ctx context.Context, host string) ([]netip.Addr, error)
	Kernel  func(ctx context.Context, o fence.KernelOptions) (kernelFence, error)
	// KernelLog opens the records of /dev/kmsg from now on. If it is nil and Clock is set, none are read.
	KernelLog func() (io.ReadCloser, error)
	// Identity overrides the certificate files named in the configuration.
	Identity *identity.Keeper
	Version  string
	Logger   *slog.Logger
	// StartGuard provides the watchdog process. If it is nil, there is none.
	StartGuard watchdog.StartFunc
	// Control makes the agent listen for [BreakGlass].
	Control bool
}

// Agent is one host's agent. Create it with New and call Run once.
type Agent struct {
	config      config.Config
	opts        Options
	clock       func() lease.Instant
	log         *slog.Logger
	store       state.Store
	id          string // permanent ID of the state directory
	start       string // identifies this agent process
	incarnation string // identifies this boot of this machine
	started     lease.Instant
	isCopy      bool     // see markCopy; owned by the loop
	place       []string // the host's topology labels
	prefetches  bool     // reviewNames has a resolver that knows the hosts' names

	fences   *fencing.Host
	names    *resolver.Resolver
	sockets  *systemd.Sockets
	hooks    *hook.Runner
	programs *operations.Programs
	watchdog *watchdog.Watchdog
	cert     *certificate.Own

	instances  []*instance
	witness    *link.Witness
	partners   *partner.Partners
	events     chan event
	stopped    chan struct{} // closed when the loop has exited
	failed     chan error    // receives the error of an essential background task
	background sync.WaitGroup

	cluster        atomic.Pointer[quorum.Server] // nil unless the host is a cluster node
	clusterChanged chan struct{}                 // its report has changed

	// Owned by the loop.
	shutdownBy     lease.Instant              // deadline of the host's shutdown; 0 if none has begun
	stalls         timing.Peak[lease.Instant] // how long an iteration was late or blocked
	nextNameReview lease.Instant

	heartbeat heartbeatState // owned by the loop
	peers     map[string]*partnerRequests
	status    atomic.Pointer[httpapi.Snapshot]
	metrics   *httpapi.Metrics
	reg       *prometheus.Registry
}

// ErrUnsafe means that the agent could not persist its safety state and has fenced its databases.
var ErrUnsafe = errors.New("agent cannot persist its safety state")

// New prepares an agent: directories, identity and engines. Nothing is started yet.
func New(c config.Config, opts Options) (*Agent, error) {
	a := &Agent{
		config: c, opts: opts, clock: opts.Clock, log: opts.Logger, store: state.In(c.StateDir, c.RunDir),
		start: rand.Text(), place: c.Place.Texts(), events: make(chan event, 1024),
		stopped: make(chan struct{}), failed: make(chan error, 1), peers: map[string]*partnerRequests{},
		reg: prometheus.NewRegistry(), clusterChanged: make(chan struct{}, 1),
	}
	if a.clock == nil {
		a.clock = clock.Boot[lease.Instant]
	}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	if opts.Kernel == nil {
		a.opts.Kernel = func(ctx context.Context, o fence.KernelOptions) (kernelFence, error) {
			return fence.OpenKernel(ctx, o)
		}
	}
	a.metrics = httpapi.NewMetrics(a.reg)
	var err error
	a.cert, err = certificate.Open(c, opts.Identity, a.log)
	if err != nil {
		return nil, err
	}
	a.reg.MustRegister(a.cert.Gauges()...)
	for _, dir := range []string{c.StateDir, c.RunDir} {
		if err := filesys.MkdirAll(dir); err != nil {
			return nil, fmt.Errorf("create directory %s: %w", dir, err)
		}
	}
	a.id, err = a.store.AgentID()
	if err != nil {
		return nil, err
	}
	a.incarnation, err = a.store.Incarnation()
	if err != nil {
		return nil, err
	}
	if err := state.CheckBoot(); err != nil {
		a.log.Warn("cannot identify this boot, so each restart of the agent counts as a reboot and stops a primary",
			"error", err)
	}
	a.started, a.isCopy = a.clock(), a.store.IsCopyOf(c.Host)
	return a, nil
}

// newAlarm returns a timer on the agent's clock. A test clock has no kernel timer, so it is polled.
func (a *Agent) newAlarm() clock.Alarm[lease.Instant] {
	if a.opts.Clock != nil {
		return clock.Polling(a.clock)
	}
	return clock.NewAlarm[lease.Instant]()
}

// Run runs the agent until ctx is canceled, and then returns nil. Databases keep running, so that the next agent
// process can take over within the lease. Run also returns nil after ShutDown. ErrUnsafe means that safety state
// could not be persisted and the databases were fenced. ErrReverted also leaves them fenced.
func (a *Agent) Run(ctx context.Context) (err error) {
	lock, err := a.store.Lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	ctx = a.openResolver(ctx)
	defer a.names.Close()
	store := systemd.OpenStore() // before openWatchdog and any child process
	a.openSockets(store)
	defer func() { a.sockets.Close(err == nil) }()
	// First to start and last to stop, because corosync-qdevice waits for only one echo interval.
	if err := a.openCluster(ctx, store); err != nil {
		return err
	}
	defer a.closeCluster(ctx)
	ctx, cancel := context.WithCancel(ctx)
	a.openWatchdog(ctx)
	a.fences = a.newFences()
	defer a.fences.Wait()
	defer a.background.Wait()
	defer cancel()
	a.hooks = openHooks(ctx, a.config.Hooks, a.log, a.events)
	defer closeHooks(a.hooks, a.log)
	a.programs = operations.OpenPrograms(ctx, a.config, filepath.Join(a.config.StateDir, agentfile.Program), a.log,
		func() { a.post(nudge{}) })
	defer a.programs.Close()
	// This precedes every health check and database start: from here on, clients connect only under a write lease.
	if err := a.fences.OpenKernel(ctx); err != nil {
		return err
	}
	defer a.fences.CloseKernel()
	if err := a.openInstances(ctx); err != nil {
		a.closeInstances()
		return err
	}
	defer a.closeInstances()
	a.dropKernel(ctx)
	if err := a.openGates(ctx); err != nil {
		return err
	}
	var listener net.Listener
	if !a.config.ClusterOnly() {
		if listener, err = a.opts.Listen(a.config.Link.Listen); err != nil {
			return fmt.Errorf("listen for partners on %s: %w", a.config.Link.Listen, err)
		}
	}
	a.startSessions(ctx, listener)
	if err := a.serveHTTP(ctx); err != nil {
		return err
	}
	a.fences.StartGuard(ctx)
	if a.opts.Control {
		control := controlServer{runDir: a.config.RunDir, log: a.log, post: a.post, spawn: a.background.Go}
		a.background.Go(func() { control.serveControl(ctx) })
	}
	a.background.Go(func() { a.watchVMGeneration(ctx) })
	if manager, ok := systemd.Find(); ok && !a.config.ClusterOnly() {
		a.background.Go(func() { manager.SeparateDatabases(ctx, a.log) })
	}
	a.warnIfInsecure(ctx)
	a.background.Go(func() { a.cert.Keep(ctx) })
	a.keepListeners(ctx)
	a.logStartup(ctx)
	a.watchdog.Ready(ctx)
	return a.loop(ctx)
}

func (a *Agent) newFences() *fencing.Host {
	return fencing.NewHost(fencing.Options{
		Config: a.config, Store: a.store, Names: a.names, Watchdog: a.watchdog, Clock: a.clock, NewAlarm: a.newAlarm,
		Log: a.log, StartGuard: a.opts.StartGuard, OnRetryEnded: func() { a.post(timerFired{}) },
		OpenKernel: func(ctx context.Context, o fence.KernelOptions) (fencing.Kernel, error) { return a.opts.Kernel(ctx, o) },
	})
}

func (a *Agent) openInstances(ctx context.Context) error {
	for _, c := range a.config.Instances {
		eng := a.opts.Engines[c.Name]
		if eng == nil {
			var err error
			if eng, err = a.config.Open(c, a.log); err != nil {
				return fmt.Errorf("instance %s: %w", c.Name, err)
			}
		}
		i, err := a.openInstance(ctx, c, eng)
		if err != nil {
			return fmt.Errorf("instance %s: %w", c.Name, err)
		}
		a.instances = append(a.instances, i)
	}
	return nil
}

// openWatchdog must come before any child of the agent is started: see watchdog.Open.
func (a *Agent) openWatchdog(ctx context.Context) {
	w, err := watchdog.Open(watchdog.Options{Device: a.config.Fence.WatchdogDevice, Logger: a.log})
	if err != nil {
		a.log.ErrorContext(ctx, "watchdog is not active", "error", err)
	}
	a.watchdog = w
}

// warnIfInsecure logs a warning if other users or hosts can control this agent.
func (a *Agent) warnIfInsecure(ctx context.Context) {
	if err := identity.CheckNotWritable(a.config.File); err != nil {
		a.log.WarnContext(ctx, "other users can modify the configuration and so control this agent", "error", err)
	}
	if a.config.Insecure {
		a.log.WarnContext(ctx, "INSECURE: started with --insecure, so anyone who can reach a port of this agent or of "+
			"the witness can impersonate any identity, and stop or fail over databases")
	}
}

// logStartup logs the agent's start and each instance's fence level.
func (a *Agent) logStartup(ctx context.Context) {
	a.log.InfoContext(ctx, "agent started", "host", a.config.Host, "instances", len(a.instances), "start", a.start)
	for _, i := range a.instances {
		level, note := i.fences.Level(&i.state)
		i.log.InfoContext(ctx, "fence level", "fence", string(level), "note", note)
	}
}

func (a *Agent) closeInstances() {
	for _, i := range a.instances {
		i.close()
	}
}

// startSessions starts the sessions. Their callbacks run on gRPC's goroutines and only post events.
func (a *Agent) startSessions(ctx context.Context, listener net.Listener) {
	a.witness = link.NewWitness(link.WitnessOptions{
		Host: a.config.Host, AgentID: a.id, Start: a.start, Incarnation: a.incarnation, Version: a.opts.Version,
		HTTPAddress: a.config.HTTP.Listen, Endpoints: a.config.Witness.Endpoints, Dial: a.opts.Dial,
		Logger: a.log, Identity: a.cert.Identity, NodesFile: link.KnownNodesFile(a.config.StateDir),
		ClusterNode: a.config.Cluster != nil,
		OnAnswer:    func(answer link.Answer) { a.post(witnessAnswer{answer}) },
		OnNudge:     func() { a.post(nudge{}) },
		OnState:     func(s link.SessionState) { a.post(sessionState{s}) },
	})
	a.cert.Nodes = a.witness.Endpoints
	a.cert.Dial = a.opts.Dial
	var compared []*upkeep.Instance
	var clients []vip.ClientTracker
	for _, i := range a.instances {
		compared = append(compared, i.upkeep)
		if tracker := i.routes.ClientTracker(); tracker != nil {
			clients = append(clients, tracker)
		}
	}
	compare := upkeep.NewComparer(a.config.Host, compared)
	a.partners = partner.NewPartners(partner.Options{
		Host: a.config.Host, Start: a.start, Dial: a.opts.Dial, Logger: a.log, Identity: a.cert.Identity,
		OnAnswer: func(partner string, seq uint64, says []lease.PartnerMessage) {
			a.post(partnerAnswer{partner: partner, seq: seq, says: says})
		},
		OnHighest: func(partner string, sequence uint64) { a.post(partnerHighest{partner, sequence}) },
		OnAsk:     a.postPartnerRequest, OnTurnedAway: a.metrics.CountRejection, OnState: a.logPartnerState,
		OnStranger: func(partner string) { a.post(notPartner{partner}) }, OnDescribe: compare.DescribeInstance,
		OnPassword: compare.ReplicationPassword, OnOpen: func(partner string) { a.post(linkOpened{partner}) },
		OnReadCatalog: compare.ReadCatalog, OnServerCertificate: compare.ServerCertificate, Clients: clients,
	})
	a.partners.SetPeers(a.partnerAddresses()) // accept a partner that connects before the first heartbeat
	a.background.Go(func() { a.exitOnError(ctx, "witness sessions", a.witness.Run(ctx)) })
	a.background.Go(func() { a.exitOnError(ctx, "partner links", a.partners.Run(ctx)) })
	if listener != nil {
		a.background.Go(func() { a.exitOnError(ctx, "partner listener", a.partners.Serve(ctx, listener)) })
	}
	a.background.Go(func() { compare.Run(ctx, a.partners) })
}

// exitOnError stops the agent when an essential background task fails. A restart may help, whereas an agent that
// kept running without its sessions would wrongly appear healthy.
func (a *Agent) exitOnError(ctx context.Context, what string, err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	a.log.ErrorContext(ctx, "background task failed", "what", what, "error", err)
	select {
	case a.failed <- fmt.Errorf("%s: %w", what, err):
	default:
	}
}
