package witnessd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/metrics"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/peercheck"
	"github.com/witnessd/witnessd/witnessd/rpc"
	"github.com/witnessd/witnessd/witnessd/webhook"
)

// Options replace a node's dependencies on its machine. All are optional.
type Options struct {
	Log     *slog.Logger
	Version string
	// OnFault is called if this node cannot continue: its disk hangs or fails, its files were replaced, its state
	// contradicts the leader's, it stays stuck, or it can neither decide nor transfer the leadership. It should exit
	// immediately, without waiting for the disk. The default panics.
	OnFault func(error)
	// OnProgress is called from one goroutine, about once a second or more often, while the running node is not stuck.
	// It suits a supervisor's watchdog, and must not block.
	OnProgress func()

	// The network: listeners that replace those of the configuration, and how to reach another node's API.
	Stream  raftstore.StreamLayer
	API     net.Listener
	HTTP    net.Listener
	DialAPI func(ctx context.Context, address string) (net.Conn, error)
	// Identity replaces the configured TLS files.
	Identity *identity.Keeper
	// MachineNames returns the host names and IP addresses of this machine; see [LookupMachineNames]. If it is nil, the
	// node is known only by its name and advertised addresses.
	MachineNames func(context.Context) []string

	// Webhooks is the transport for webhooks; nil uses the real network.
	Webhooks http.RoundTripper

	// The disk and the clocks.
	Stores *raftstore.Stores
	Clock  func() pair.Instant
	Wall   func() int64
}

func (o *Options) setDefaults() {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.OnFault == nil {
		o.OnFault = func(err error) { panic(err) }
	}
	if o.OnProgress == nil {
		o.OnProgress = func() {}
	}
	if o.Clock == nil {
		o.Clock = clock.Boot[pair.Instant]
	}
	if o.Wall == nil {
		o.Wall = func() int64 { return clock.Now().UnixMilli() }
	}
}

// Node is one running node of the witness.
type Node struct {
	config  Config
	log     *slog.Logger
	onFault func(error)
	wall    func() int64 // Unix milliseconds
	// identity holds this node's certificate; nil with --insecure.
	identity *identity.Keeper
	signer   *signer // nil: this node signs no certificates

	// commitLatency is the latency of this node's last commit as the leader, in nanoseconds.
	commitLatency atomic.Int64

	levelLock chan struct{} // see lockFormatLevel

	lookupNames  func(context.Context) []string // nil: none are reported
	machineNames atomic.Pointer[[]string]

	ledger   *ledger.Ledger
	store    *raftstore.Store
	opened   atomic.Pointer[raftstore.Store] // store, for goroutines that start before it is set
	runner   *leader.Runner
	journal  *journal
	webhooks *webhook.Sender
	rpc      *rpc.Server
	registry *prometheus.Registry
	backups  *backups
	probe    nodeProbe
	names    peerNames
	problems problemSources

	health     health
	freeSpace  freeSpace
	deliveries sync.WaitGroup // of webhooks; they may outlast their term
	peerChecks *peercheck.Checker

	api  net.Listener
	http net.Listener // nil: not served
	web  *http.Server // metrics and health checks
	// console is nil unless http.console is set.
	console *readOnlyConsole
}

// New opens a node: its disk and its listeners. It serves nothing before Run.
func New(c Config, o Options) (*Node, error) {
	o.setDefaults()
	n := &Node{
		config: c, log: o.Log, onFault: o.OnFault, ledger: ledger.New(), registry: prometheus.NewRegistry(),
		api: o.API, http: o.HTTP, wall: o.Wall, lookupNames: o.MachineNames, levelLock: make(chan struct{}, 1),
	}
	n.health.onProgress = o.OnProgress
	n.problems.add(n.healthProblems)
	if err := n.openIdentity(&o); err != nil {
		return nil, err
	}
	n.openResolver(&o)
	recorder := metrics.New()
	if err := n.openListeners(&o, recorder); err != nil {
		return nil, errors.Join(err, n.closeListeners())
	}
	if err := n.openComponents(o, recorder); err != nil {
		return nil, errors.Join(err, n.closeListeners())
	}
	return n, nil
}

func (n *Node) openListeners(o *Options, m *metrics.Recorder) (err error) {
	if n.api == nil {
		n.api, err = n.names.listen(n.config.API.Listen)
		if err != nil {
			return fmt.Errorf("listen for agents and clients: %w", err)
		}
	}
	// Open no real port if the caller supplies the network.
	if n.http == nil && o.API == nil && n.config.HTTP.Listen != "" {
		n.http, err = n.names.listen(n.config.HTTP.Listen)
		if err != nil {
			return fmt.Errorf("listen for metrics: %w", err)
		}
	}
	if o.Stream == nil {
		o.Stream, err = n.names.listenRaft(n.config.Raft.Listen, n.config.Raft.Advertise)
		if err != nil {
			return err
		}
	}
	if n.identity != nil {
		o.Stream = newRaftListener(o.Stream, n, m.TurnedAway)
	}
	return nil
}

func (n *Node) closeListeners() error {
	n.names.Close()
	var err error
	for _, l := range []net.Listener{n.api, n.http} {
		if l != nil {
			err = errors.Join(err, l.Close())
		}
	}
	return err
}

func (n *Node) openComponents(o Options, recorder *metrics.Recorder) (err error) {
	n.journal, err = newJournal(n.log, n.registry)
	if err != nil {
		return fmt.Errorf("prepare the journal: %w", err)
	}
	founders, notFounding := n.config.chooseFounders()
	n.store, err = raftstore.Open(raftstore.Options{
		ID: n.config.Node, Dir: n.config.DataDir, Stream: o.Stream, Machine: n.ledger, Logger: n.log,
		Bootstrap: founders, Timing: raftProfiles()[n.config.Raft.Profile], OnFault: n.onFault, Stores: o.Stores,
		Insecure: n.config.Insecure, NewMachine: func() raftstore.Machine { return ledger.New() },
		CheckAPI: func(ctx context.Context, node string) error { return n.rpc.CheckAPI(ctx, node) },
	})
	if err != nil {
		return fmt.Errorf("open the replicated log in %s: %w", n.config.DataDir, err)
	}
	if notFounding != nil && n.store.Status().Empty {
		n.logNotFounding(notFounding)
	}
	n.opened.Store(n.store)
	n.problems.add(n.store.Problems)
	n.backups = n.newBackups(o)
	n.probe = nodeProbe{n.identity, o.DialAPI}
	n.openPeerChecks(o.Stream)
	n.runner = leader.New(leader.Options{
		Log: leaderLog{n.store, o.Clock, func(after time.Duration) {
			n.commitLatency.Store(int64(after))
			recorder.Committed(after)
		}}, Ledger: n.ledger, Clock: o.Clock, Wall: o.Wall,
		NewID: newID, Fence: n.config.Fencing.newRunner(n.log), Observer: recorder, Logger: n.log,
		ChangesAtOnce: changesAtOnce(n.config.Raft.Profile), Nodes: func() []pair.Node { return n.rpc.Nodes() },
		CheckNodes: func(ctx context.Context) *pair.Refusal { return n.rpc.CheckNodes(ctx) },
		TrustsWall: func() bool { return n.peerChecks.Clock().Trusted },
	})
	n.webhooks, err = n.newWebhooks(o)
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	signs, err := n.openCA(o.Wall)
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	n.rpc = rpc.New(rpc.Options{
		Node: n.config.Node, Version: o.Version, Place: n.config.Place.Texts(), Leading: n.currentTerm,
		Group: group{n}, Ledger: n.ledger,
		Known: n.config.configuredNodes(), Dial: o.DialAPI, Identity: n.identity, Authority: signs,
		TurnedAway: recorder.TurnedAway, Wall: o.Wall, Uptime: startStopwatch(), Log: n.log,
	})
	n.console, err = n.newConsole(o)
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	n.web = n.httpServer(recorder)
	n.registry.MustRegister(metrics.Problems(n.problems.list))
	return recorder.Register(n.registry, n.metricSources())
}

func (n *Node) newWebhooks(o Options) (*webhook.Sender, error) {
	var hooks []webhook.Hook
	for _, h := range n.config.Webhooks {
		hooks = append(hooks, webhook.Hook(h))
	}
	return webhook.New(webhook.Options{
		Hooks: hooks, Ledger: n.ledger, Transport: o.Webhooks, Registry: n.registry, Log: n.log,
		Propose: func(ctx context.Context, entry []byte) error {
			_, err := n.store.Propose(ctx, entry)
			return err
		},
		Now: func() time.Time { return time.UnixMilli(o.Wall()) },
	})
}

// configuredNodes returns the nodes listed in the configuration.
func (c Config) configuredNodes() []ledger.Node {
	var all []ledger.Node
	for _, n := range c.Nodes {
		all = append(all, ledger.Node{ID: n.ID, RaftAddress: n.Raft, APIAddress: n.API})
	}
	return all
}

// newID returns a random UUID. Ids must be unique without coordination, across nodes and restores.
func newID() pair.ID { return pair.ID(uuid.NewV4().String()) }

// transferTimeout limits how long a node waits for a leadership transfer.
const transferTimeout = 3 * time.Second

// Run serves until ctx ends, transfers the leadership if this node has it, and returns after a full shutdown.
func (n *Node) Run(ctx context.Context) error {
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var parts sync.WaitGroup
	failed := make(chan error, 3)
	run := func(what string, part func() error) {
		parts.Go(func() {
			if err := part(); err != nil {
				failed <- fmt.Errorf("%s: %w", what, err)
			}
		})
	}
	defer n.names.Close()
	parts.Go(func() { n.trackNames(work) })
	n.startMachineTracking(work, &parts)
	run("lead", func() error {
		if err := n.store.Lead(work, n.runLeader); !errors.Is(err, raftstore.ErrClosed) && work.Err() == nil {
			return err
		}
		return nil
	})
	run("serve agents and clients", func() error { return n.rpc.Serve(work, n.api) })
	if n.http != nil {
		run("serve metrics", func() error {
			if err := n.web.Serve(n.http); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		})
	}
	parts.Go(func() { n.store.Supervise(work) })
	parts.Go(func() { n.watchProgress(work) })
	parts.Go(func() { n.freeSpace.track(work, n.config.DataDir) })
	parts.Go(func() { n.checkPeers(work) })
	parts.Go(func() { n.keepSamples(work) })
	parts.Go(func() { n.backups.run(work) })
	parts.Go(func() { n.stopIfDuplicate(work, n.probe) })
	if n.console != nil {
		parts.Go(func() { n.console.Run(work) })
	}
	n.logIdentity(ctx)
	if n.identity != nil {
		var others []func(context.Context)
		if n.signer != nil {
			others = append(others, n.signer.reload)
		}
		parts.Go(func() { n.identity.Keep(work, tlsReloadInterval, others...) })
	}
	n.log.InfoContext(ctx, "node started", "node", n.config.Node,
		"api", n.api.Addr().String(), "data_dir", n.config.DataDir)
	var err error
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	n.transferLeadership(work)
	n.rpc.Stop()
	err = errors.Join(err, n.web.Close())
	stop()
	err = errors.Join(err, n.store.Close())
	parts.Wait()
	n.deliveries.Wait()
	if n.console != nil {
		err = errors.Join(err, n.console.api.Close())
	}
	n.log.InfoContext(ctx, "node stopped", "node", n.config.Node)
	return err
}

// transferLeadership transfers the leadership before shutdown, which avoids waiting for an election timeout.
func (n *Node) transferLeadership(ctx context.Context) {
	if n.store.State() != raftstore.Leader || len(n.store.Servers()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := n.store.TransferLeadership(ctx, ""); err != nil && !errors.Is(err, raftstore.ErrNotLeader) {
		n.log.WarnContext(ctx, "leadership transfer failed", "error", err)
	}
}

// startStopwatch returns a function that reports the time since this call.
func startStopwatch() func() time.Duration {
	start := clock.Now()
	return func() time.Duration { return clock.Since(start) }
}
