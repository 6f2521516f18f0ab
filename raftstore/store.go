package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Options configure a Store.
type Options struct {
	ID      string      // names this node in the group; a directory is refused under any other name
	Dir     string      // exclusive to this node; created if missing
	Stream  StreamLayer // owned by the store: closed by Close, or when Open fails
	Machine Machine     // must be empty; Open restores the newest snapshot into it

	// NewMachine returns another empty machine, with which the node writes a backup before it drops committed entries:
	// see dropped.go. If it is nil, or if Stores is set, the node reports a fault instead of dropping them.
	NewMachine func() Machine

	// Insecure means that Stream is unauthenticated. The directory records the mode and cannot be opened in the
	// other.
	Insecure bool

	Logger *slog.Logger

	// Bootstrap lists the initial members of a new group, including this node. Each may be started with the same
	// list any number of times: the group is founded once all of them are running and empty. Any other node
	// without state waits, without a vote, until a leader admits it: see AddServer and Supervise.
	// A list of one founds a group whenever the directory is empty, so pass it only once.
	Bootstrap []Server

	// CheckAPI returns nil if this node reaches the service that the named node offers to clients. A node whose
	// service cannot be reached is not handed the leadership, and does not keep it. Nil: there is no such service.
	CheckAPI func(ctx context.Context, node string) error

	Timing       Timing // zero: DefaultTiming
	TrailingLogs uint64 // entries retained after a snapshot, for lagging nodes; zero: 10240

	// OnFault is called at most once, when the disk hangs or fails (disk.go), the files are gone (monitor.go),
	// or the state must be discarded (dropped.go). It should exit the process with its own message and exit code,
	// without calling Close, which would wait for the same disk. If it returns, raft panics, hangs, or keeps retrying
	// a failed write. If OnFault is nil, a fault panics.
	OnFault    func(error)
	StallLimit time.Duration // timeout of a disk call; zero: 2 s

	Stores *Stores // instead of files in Dir, for tests
}

const defaultStallLimit = 2 * time.Second

func (o *Options) completeAndValidate() error {
	if o.Timing == (Timing{}) {
		o.Timing = DefaultTiming()
	}
	o.StallLimit = cmp.Or(o.StallLimit, defaultStallLimit)
	if o.OnFault == nil {
		o.OnFault = func(err error) { panic(err) }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	switch {
	case o.ID == "":
		return errors.New("the node needs a name")
	case o.Machine == nil, o.Stream == nil:
		return errors.New("the node needs a machine and a stream layer")
	case o.Dir == "" && o.Stores == nil:
		return errors.New("the node needs a data directory")
	}
	if err := o.Timing.Validate(); err != nil {
		return err
	}
	self := slices.IndexFunc(o.Bootstrap, func(s Server) bool { return s.ID == o.ID })
	switch address := o.Stream.Addr().String(); {
	case len(o.Bootstrap) == 0:
		return nil
	case self < 0:
		return fmt.Errorf("node %q is not among the first members of the group", o.ID)
	case o.Bootstrap[self].Address != address:
		return fmt.Errorf("node %q advertises %s, and is %s among the first members of the group",
			o.ID, address, o.Bootstrap[self].Address)
	}
	for i, a := range o.Bootstrap {
		if slices.ContainsFunc(o.Bootstrap[:i], func(b Server) bool { return a.ID == b.ID || a.Address == b.Address }) {
			return fmt.Errorf("duplicate name or address among the first members of the group: %s at %s", a.ID, a.Address)
		}
	}
	return nil
}

// Store is one node's part of the replicated log. Its methods may be called from any goroutine.
type Store struct {
	id      raft.ServerID
	timing  Timing
	raft    *raft.Raft
	fsm     *fsm
	log     raft.LogStore
	disk    *disk
	stores  *Stores
	network *transport
	peers   *contacts
	confirm *confirmations
	stall   time.Duration

	monitor *monitor // nil with Options.Stores

	identity *identityStore
	*membership

	mu         sync.Mutex
	leadership *leadership    // nil while this node does not lead
	requests   sync.WaitGroup // goroutines that wait for raft; none is added once closed is set
	closed     bool

	leaderships broadcast     // signals a change of leadership or its term
	leaders     broadcast     // signals a change of the known leader
	closing     chan struct{} // closed when Close begins
	watcher     sync.WaitGroup
	closeOnce   sync.Once
	closeErr    error
}

// membership holds the state of membership changes and leadership transfers.
type membership struct {
	checkAPI func(ctx context.Context, node string) error
	changing chan struct{}         // see lockMembers
	adding   map[raft.ServerID]int // calls of AddServer in progress, by node. Guarded by Store.mu
}

// Open starts this node. It returns before there is a leader.
func Open(o Options) (*Store, error) {
	if o.Stream == nil {
		return nil, errors.New("the node needs a stream layer")
	}
	layer := newStreams(o.Stream)
	s, err := open(o, layer)
	if err != nil {
		return nil, errors.Join(err, layer.Close())
	}
	return s, nil
}

func open(o Options, layer *streams) (*Store, error) {
	if err := o.completeAndValidate(); err != nil {
		return nil, err
	}
	logger := newRaftLog(o.Logger)
	stores := o.Stores
	if stores == nil {
		if err := checkFormat(o.Dir, o.Insecure); err != nil {
			return nil, err
		}
		var err error
		if stores, err = openStores(o.Dir, logger); err != nil {
			return nil, err
		}
	}
	var storage identityStorage = identityFile{o.Dir}
	if o.Stores != nil {
		storage = identityKey{stores.Stable}
	}
	identity, err := openIdentity(storage, stores, o.ID)
	if err != nil {
		return nil, errors.Join(err, stores.Close())
	}
	if err := discardDiverged(o.Dir, stores, identity); err != nil {
		return nil, errors.Join(fmt.Errorf("discard the diverged log: %w", withRemedy(err)), stores.Close())
	}
	s := &Store{
		id:      raft.ServerID(o.ID),
		timing:  o.Timing,
		stores:  stores,
		peers:   &contacts{log: o.Logger, peers: make(map[raft.ServerID]contact)},
		confirm: &confirmations{},
		stall:   o.StallLimit,
		closing: make(chan struct{}),

		identity:   identity,
		membership: &membership{checkAPI: o.CheckAPI, changing: make(chan struct{}, 1), adding: map[raft.ServerID]int{}},
	}
	s.fsm = &fsm{machine: o.Machine, members: &s.confirm.changed}
	var once sync.Once
	s.disk = newDisk(o.StallLimit, func(err error) {
		once.Do(func() {
			if errors.Is(err, errReplaced) && s.monitor != nil {
				err = errors.Join(err, s.monitor.prepareRestart())
			}
			o.OnFault(err)
		})
	})
	s.network = newTransport(identity, raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:          layer,
		Logger:          logger,
		MaxPool:         maxConns,
		MaxRPCsInFlight: 1, // no pipeline
		Timeout:         o.Timing.RPC,
	}), s.confirm, s.peers, o.Timing)
	if err := s.start(o, logger); err != nil {
		return nil, errors.Join(err, s.network.Close(), stores.Close())
	}
	return s, nil
}

func (s *Store) start(o Options, logger hclog.Logger) error {
	config := raft.DefaultConfig()
	config.LocalID = s.id
	config.Logger = logger
	config.HeartbeatTimeout = o.Timing.Heartbeat
	config.ElectionTimeout = o.Timing.Election
	if s.identity.get().catchingUp() {
		config.HeartbeatTimeout = noElectionTimeout
		config.ElectionTimeout = noElectionTimeout
	}
	config.LeaderLeaseTimeout = o.Timing.LeaderLease
	config.CommitTimeout = o.Timing.Commit
	config.MaxAppendEntries = 512
	config.BatchApplyCh = true
	config.NoLegacyTelemetry = true
	config.ShutdownOnRemove = false // a removed node keeps reporting its state
	config.TrailingLogs = cmp.Or(o.TrailingLogs, config.TrailingLogs)

	cache, err := raft.NewLogCache(config.MaxAppendEntries, watchedLog{log: s.stores.Log, disk: s.disk})
	if err != nil {
		return err
	}
	s.log = cache
	s.identity.storage = watchedIdentity{s.identity.storage, s.disk}
	stable := newWatchedStable(s.stores.Stable, s.disk)
	stable.ownVote, stable.voted, s.network.stable = s.network.ownVote, s.network.recordVote, stable
	s.network.commits = s.newCommitGuard(o)
	// Raft panics on missing entries, for example when it falls back to an older snapshot because the machine
	// rejects the newest.
	err = recoverDamage(func() (err error) {
		s.raft, err = raft.NewRaft(config, s.fsm, s.log, stable, s.stores.Snapshots, s.network)
		return err
	})
	if err != nil && s.fsm.restoreErr != nil {
		return fmt.Errorf("start raft: %w (%w)", err, s.fsm.restoreErr)
	}
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	s.network.commits.advanceToSnapshot(s.raft, nil)
	s.network.raft.Store(s.raft)
	s.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if news, ok := o.Data.(raft.LeaderObservation); ok {
			if news.LeaderID != "" {
				s.network.resetBackoff()
			}
			s.leaders.wakeAll()
		}
		return false
	}))
	s.watcher.Go(func() { s.watchLeadership(s.raft.LeaderCh()) })
	if stable, ok := s.stores.Stable.(boltStable); ok {
		s.startMonitor(o, stable.bolt)
	}
	if len(o.Bootstrap) > 0 && s.identity.get().Empty {
		s.startFounding(o.Bootstrap)
	}
	return nil
}

// startFounding calls runFounding until the store is closed.
func (s *Store) startFounding(first []Server) {
	ctx, cancel := context.WithCancel(context.Background()) //nolint:forbidigo // it lives as long as the store
	s.watcher.Go(func() {
		<-s.closing
		cancel()
	})
	s.requests.Go(func() { s.runFounding(ctx, first) })
}

// Close stops this node and waits for its goroutines. To avoid a period without a leader, call TransferLeadership
// first.
func (s *Store) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Store) close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	close(s.closing)
	s.watcher.Wait()

	// Wait for pending requests first, because raft may abandon them after shutdown. On a hung disk they never
	// finish, and leaking goroutines is better than blocking.
	answered := make(chan struct{})
	go func() {
		s.requests.Wait()
		close(answered)
	}()
	select {
	case <-answered:
	case <-time.After(s.stall):
	}

	stopped := s.raft.Shutdown()
	err := s.network.Close() // aborts the RPCs that raft is waiting for
	err = errors.Join(err, stopped.Error())
	s.disk.close()
	return errors.Join(err, s.stores.Close())
}
