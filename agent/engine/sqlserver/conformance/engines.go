package conformance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/availability"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/mirroring"
)

const (
	// observeInterval is how often the engines are polled. They collect the evidence for a failover while polled.
	observeInterval = 200 * time.Millisecond
	// agentLease is the default lease of a pair.
	agentLease = 3 * time.Second
)

// host is an instance with its engine. The checks take the agent's part, and call the engine in the agent's order.
type host struct {
	engine  engine.Engine
	process *process
}

// openEngines starts an engine for each partner, until the check ends. login adjusts the configuration, if not nil.
func (r *run) openEngines(login func(*sqlserver.Config)) step {
	return func(ctx context.Context) error {
		r.hosts = map[*server]*host{}
		for _, s := range []*server{r.a, r.b} {
			config, err := r.engineConfig(s, login)
			if err != nil {
				return err
			}
			h := &host{process: &process{run: r, server: s, exits: make(chan engine.Exit, 1)}}
			instance := sqlserver.NewInstance(config, h.process, slog.New(slog.DiscardHandler))
			if r.fixture == mirroredDatabases {
				h.engine, err = mirroring.Open(instance)
			} else {
				h.engine, err = availability.Open(instance)
			}
			if err != nil {
				return fmt.Errorf("open the engine for %s: %w", s.name, err)
			}
			r.hosts[s] = h
			stop := runEvery(context.WithoutCancel(ctx), observeInterval, func(ctx context.Context) {
				h.engine.Observe(ctx) //nolint:errcheck // steps that need the state observe it themselves
			})
			r.afterCheck = append(r.afterCheck, func() error {
				r.renewer.Store(nil)
				stop()
				return h.engine.Close()
			})
		}
		return nil
	}
}

func (r *run) engineConfig(s *server, login func(*sqlserver.Config)) (sqlserver.Config, error) {
	config := r.adminConfig(s.Address)
	if login != nil {
		login(&config)
	}
	if r.fixture == mirroredDatabases {
		config.Databases = r.databases
	} else {
		config.Groups = r.groups
		config.ConfigurationReplica = r.c.Address
	}
	if r.fixture == leasedGroups {
		config.WriteLease = writeLease
	}
	dir, err := os.MkdirTemp(r.dir, "engine")
	config.StateFile = filepath.Join(dir, "state.json")
	return config, err
}

// peerOf describes the partner of s to the engine of s.
func (r *run) peerOf(s *server) engine.Peer {
	partner := r.partnerOf(s)
	return engine.Peer{Pair: "conformance", Host: partner.name, Address: partner.Address, Lease: agentLease}
}

// callEngine repeats a call of an engine, as the agent does, until it succeeds or asks for an operator.
func (r *run) callEngine(what string, s *server, method func(context.Context, engine.Engine) error) step {
	return func(ctx context.Context) error {
		return r.retry(ctx, what+" "+s.name, func(ctx context.Context) error {
			err := method(ctx, r.hosts[s].engine)
			if errors.Is(err, sqlserver.ErrHuman) {
				return finalError{err}
			}
			return err
		})
	}
}

// extendOn has the engine of s renew the write leases from now on.
func (r *run) extendOn(s *server) step {
	return func(ctx context.Context) error {
		if fence, ok := r.hosts[s].engine.(engine.TimedFence); ok {
			// The engine keeps a margin and rounds down, so this asks for exactly the group's lease.
			extend := func(ctx context.Context) error { return fence.Extend(ctx, writeLease+time.Second) }
			r.renewer.Store(&extend)
			r.renewLeases(ctx)
		}
		return nil
	}
}

func (r *run) promote(s *server) step { return r.promoteWith(s, r.peerOf(s)) }

func (r *run) promoteWith(s *server, peer engine.Peer) step {
	return r.all(r.extendOn(s),
		r.callEngine("promote", s, func(ctx context.Context, e engine.Engine) error { return e.Promote(ctx, peer) }))
}

func (r *run) follow(s *server) step {
	return r.callEngine("rejoin", s, func(ctx context.Context, e engine.Engine) error {
		return e.Follow(ctx, r.peerOf(s), func(engine.Progress) {})
	})
}

// holdCommits makes commits on the primary wait for the mirror, and waits until both engines report a pair that can
// fail over.
func (r *run) holdCommits(primary *server) step {
	return r.all(
		r.callEngine("hold commits on", primary, func(ctx context.Context, e engine.Engine) error {
			return e.HoldCommits(ctx, r.peerOf(primary))
		}),
		r.awaitEngineState(primary, "a primary with held commits", func(s engine.State) bool {
			return s.Role == engine.RolePrimary && s.Commits == engine.CommitsHeld && s.Mirror.Attached
		}),
		r.awaitEngineState(r.partnerOf(primary), "a promotable mirror", func(s engine.State) bool {
			return s.Role == engine.RoleMirror && s.Following && s.Promotable
		}))
}

func (r *run) releaseCommits(s *server) step {
	return r.all(
		r.callEngine("release commits on", s, func(ctx context.Context, e engine.Engine) error {
			return e.ReleaseCommits(ctx)
		}),
		r.awaitEngineState(s, "a primary that commits alone", func(s engine.State) bool {
			return s.Commits == engine.CommitsAlone
		}))
}

// armPair opens the engines and makes the pair ready to fail over from a to b.
func (r *run) armPair(login func(*sqlserver.Config)) step {
	return r.all(r.openEngines(login), r.promote(r.a), r.follow(r.b), r.holdCommits(r.a))
}

func (r *run) awaitEngineState(s *server, what string, holds func(engine.State) bool) step {
	return r.await("wait for "+s.name+" to be "+what, func(ctx context.Context) error {
		state, err := r.hosts[s].engine.Observe(ctx)
		if err != nil || holds(state) {
			return err
		}
		return fmt.Errorf("the engine reports role %v, commits %v, following %t; %s", state.Role, state.Commits,
			state.Following, sqlserver.JoinParts(state.Refused, state.NotPromotable, state.Warning))
	})
}

func (r *run) handOver(s *server) step {
	return r.callEngine("hand over from", s, func(ctx context.Context, e engine.Engine) error {
		handover, err := e.HandOver(ctx, r.peerOf(s))
		if err == nil && !handover.MirrorHasEverything {
			return finalError{errors.New("the engine could not prove that the mirror has everything")}
		}
		return err
	})
}

// fence has the whole step's time, not the agent's 300 ms, because SHUTDOWN is much slower than killing a process.
func (r *run) fence(s *server) step {
	return r.all(r.stopRenewing, func(ctx context.Context) error { return r.hosts[s].engine.Fence(ctx) })
}

func (r *run) crash(s *server) step {
	return r.all(r.stopRenewing, func(ctx context.Context) error { return r.hosts[s].process.crash(ctx) })
}

// switchover moves an armed pair from a to b under load.
func (r *run) switchover() []step {
	return []step{
		r.startLoad(r.a),
		r.timed("writes resume after %v", r.all(r.handOver(r.a), r.promote(r.b), r.follow(r.a), r.acceptsWrites(r.b))),
		r.stopLoad, r.holdCommits(r.b), r.refusesWrites(r.a, "on the former primary"), r.hasEveryRow(r.b),
	}
}

// takeOver promotes b after a is gone, and lets it commit alone.
func (r *run) takeOver(peer engine.Peer) step {
	return r.all(r.timed("writes resume after %v",
		r.all(r.promoteWith(r.b, peer), r.releaseCommits(r.b), r.acceptsWrites(r.b))), r.hasEveryRow(r.b))
}
