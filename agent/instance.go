package agent

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/fencing"
	"github.com/witnessd/witnessd/agent/health"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/operations"
	"github.com/witnessd/witnessd/agent/routing"
	"github.com/witnessd/witnessd/agent/routing/pooler"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/agent/upkeep"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// instance is one database instance and its pair. The loop owns its fields unless noted otherwise.
type instance struct {
	name   string
	config config.Instance
	engine engine.Engine
	log    *slog.Logger

	state    lease.State
	managed  bool          // a pair is known for this instance
	answered lease.Instant // when the latest heartbeat was sent whose answer had the record of its pair
	others   []string      // further pair ids that name this instance (R16)

	poolers    []string          // host:port of PgBouncer's consoles
	unresolved []warning.Finding // see reviewNames

	file     state.EpochFile
	writer   epochWriter // of file
	mark     state.MarkFile
	marked   lease.Mark // the mark file's content
	unmarked bool       // the mark could not be written last time

	unmanaged unmanagedRecord

	fence      *fence.Fence // calls stopNow when the lease expires; safe for concurrent use
	fences     *fencing.Instance
	routes     *routing.Router
	health     *health.Monitor
	operations *operations.Runner
	upkeep     *upkeep.Instance

	stop    context.CancelFunc // ends the goroutines of the parts above
	writing sync.WaitGroup     // the writer's goroutines
}

// openInstance reads the files and starts the instance's goroutines.
func (a *Agent) openInstance(ctx context.Context, c config.Instance, eng engine.Engine) (*instance, error) {
	i := &instance{
		name: c.Name, config: c, engine: eng, log: a.log.With("instance", c.Name),
		file: a.store.Epoch(c.Name), mark: a.store.Mark(c.Name), unmanaged: loadUnmanagedRecord(a.store.Unmanaged(c.Name)),
	}
	for _, console := range c.PgBouncer.Consoles {
		i.poolers = append(i.poolers, pooler.ConsoleAddress(console))
	}
	file, known, err := i.file.Load()
	if err != nil {
		return nil, err
	}
	if c.Watched() && known && file.Epoch > 0 {
		return nil, fmt.Errorf("the witness manages failover for this instance's pair %s, but engine %s only monitors: "+
			"remove the pair, or choose another engine", file.Name, c.Engine)
	}
	a.connectParts(ctx, i, file)
	i.routes.SetFile(file)
	if known {
		a.restoreInstance(ctx, i, file)
	}
	if aware, ok := eng.(engine.PairAware); ok {
		switch {
		case known && file.Epoch == 0:
			aware.SetPaired(false) // The pair is still forming, so the engine must behave as it did before the restart.
		case !known && i.upkeep.HasLeftPair():
			aware.SetPaired(true) // The removal is repeated, because the engine may not have saved it before the restart.
		}
	}
	i.setManaged(known)
	i.routes.OpenAddresses(ctx, &i.state)
	i.fence = fence.New(ctx, a.clock, a.newAlarm(), fenceTimeout, i.stopNow, func(why string, err error) {
		if err != nil {
			i.log.ErrorContext(ctx, "could not fence the database", "error", err)
		}
		a.post(instanceEvent{i.name, lease.Fenced{Why: why}})
	})
	ctx, i.stop = context.WithCancel(ctx)
	i.health.Start(ctx)
	i.operations.Start(ctx)
	i.fences.Start(ctx)
	i.upkeep.Start(ctx)
	return i, nil
}

// connectParts creates the parts of an instance, and gives each what it needs of the agent and of the others.
func (a *Agent) connectParts(ctx context.Context, i *instance, file lease.File) {
	reportNow := func() { a.post(nudge{}) }
	post := func(ev lease.Event) { a.post(instanceEvent{i.name, ev}) }
	password := func(ctx context.Context, host, pair string) (string, error) {
		return a.partners.Password(ctx, host, pair)
	}
	certificate := func(ctx context.Context, host, pair string) ([]byte, error) {
		return a.partners.ServerCertificate(ctx, host, pair)
	}
	unroutedPath := ""
	if len(a.config.Hooks) > 0 {
		unroutedPath = filepath.Join(a.config.RunDir, i.name+agentfile.Unrouted)
	}
	i.writer = epochWriter{write: i.file.Save, spawn: i.writing.Go, changed: reportNow}
	i.routes = routing.New(ctx, routing.Options{
		Host: a.config.Host, Config: i.config, Engine: i.engine, Names: a.names, Clock: a.clock, NewAlarm: a.newAlarm,
		Log: i.log, Started: a.started, Hooks: a.hooks, UnroutedPath: unroutedPath, PausedPath: a.store.Held(i.name),
		AddressPath:     a.store.VirtualIPs(i.name),
		GateCheckedPath: filepath.Join(a.config.RunDir, i.name+agentfile.GateChecked),
		Post:            post, OnChange: reportNow,
		PostAndWait: func(ctx context.Context, ev lease.Event) error { return a.postAndWait(ctx, i.name, ev) },
	})
	i.fences = a.fences.NewInstance(fencing.InstanceOptions{
		Config: i.config, Engine: i.engine, Log: i.log,
		SetGateAnswers: i.routes.SetGateAnswers, SetGateSessions: i.routes.SetGateSessions,
		HasLeft:    func(ctx context.Context, address, pair string) bool { return a.partners.HasLeft(ctx, address, pair) },
		OnDeparted: func(d state.Departed) { a.post(departureOver{i.name, d}) },
	}, file)
	i.health = health.New(health.Options{
		Engine: i.engine, Clock: a.clock, Log: i.log, Certificate: a.cert, StateDir: a.config.StateDir, File: i.file,
		Limits: a.config.Sick, Dial: a.opts.Dial, Password: password, Post: post, OnChange: reportNow,
		ServerCertificate: certificate,
	})
	i.operations = operations.New(operations.Options{
		Host: a.config.Host, Instance: i.name, Engine: i.engine, Observer: i.health, Store: a.store, Clock: a.clock,
		Log: i.log, Results: a.hooks, Password: password, Post: post, OnChange: reportNow,
		ServerCertificate: certificate,
		ReadCatalog: func(ctx context.Context, host, pair string, request []byte) ([]byte, error) {
			return a.partners.ReadCatalog(ctx, host, pair, request)
		},
		WithinLease: func(ctx context.Context, call func(context.Context) error) error { return i.fence.Within(ctx, call) },
		OnRescue:    func(act engine.Action) { a.post(rescueStep{i.name, act}) },
	})
	i.upkeep = upkeep.New(upkeep.Options{
		Host: a.config.Host, Instance: i.name, Engine: i.engine, Store: a.store, Log: i.log, OnChange: reportNow,
		AcceptedDifferences: i.config.AcceptedDifferences,
	})
}

// restoreInstance continues with the state that the previous agent process left.
func (a *Agent) restoreInstance(ctx context.Context, i *instance, file lease.File) {
	mark := i.mark.Load()
	now := a.clock()
	i.state = lease.New(a.config.Host, file, true, mark, now)
	i.marked = mark
	i.state.Incarnation = a.incarnation
	if i.mark.WasStopped() {
		i.state = i.state.Stopped()
	}
	if i.mark.WasAnswered() {
		i.state = i.state.Answered()
	}
	i.health.SetLease(file.Timing.Lease)
	i.file.Reserve()
	i.routes.Restore(&i.state, mark, now)
	i.operations.RestoreResults(file.Pair)
	i.fences.UpdateRules(ctx, &i.state)
}

// close is called after the loop has exited.
func (i *instance) close() {
	i.stop()
	i.operations.Close()
	i.health.Wait()
	i.fences.Wait()
	i.upkeep.Wait()
	i.writing.Wait()
	i.fence.Close()
	i.routes.Close()
	if err := i.engine.Close(); err != nil {
		i.log.Warn("could not close the engine", "error", err)
	}
}

// joinPair starts managing the instance for a pair that the witness has announced.
func (i *instance) joinPair(host, incarnation, pair, name string, now lease.Instant) {
	i.state = lease.New(host, lease.File{Pair: pair, Name: name}, false, lease.Mark{}, now)
	i.state.Incarnation = incarnation
	i.setManaged(true)
}

// setManaged records whether the instance is in a pair.
func (i *instance) setManaged(managed bool) {
	i.managed = managed
	i.upkeep.SetPaired(managed)
	i.health.SetPaired(managed)
}

// isStarting reports whether the agent has yet to find out what its database is doing. A primary keeps accepting
// writes through the agent's restart, but is reported as serving only after a health check and a new lease.
func (i *instance) isStarting() bool {
	unchecked := i.health.LastSeen().Began == 0 && i.health.LastError() == ""
	unconfirmedPrimary := i.routes.IsResuming() && i.state.File.Primary == i.state.Self
	return i.managed && (unchecked || unconfirmedPrimary)
}

// knowsLag reports whether a standby has compared its position with the primary's.
func (i *instance) knowsLag() bool {
	seen := i.health.LastSeen()
	return i.health.ReplayedUntil(&i.state.File, seen, seen.Following) != 0
}
