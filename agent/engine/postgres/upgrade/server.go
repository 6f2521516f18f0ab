//go:build linux

package upgrade

import (
	"context"
	"errors"
	"net/netip"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Server is the engine for one major version. Its paths, and what it caches about its database, never change.
type Server interface {
	engine.Engine
	engine.CatalogReader
	engine.CertificateProvider
	engine.Comparer
	engine.DirLister
	engine.Driller
	engine.LocalDataLister
	engine.OpenLoginLister
	engine.PairAware
	engine.PasswordProvider
	engine.Placer
	engine.Prober
	engine.ProgressReader
	engine.Recloner
	engine.Replicator
	engine.Retirer
	engine.SessionLister
	engine.Sharer
	engine.UnitOverrider
	ListenAddresses() []netip.Addr
	Checkpoint(ctx context.Context, peer engine.Peer) error
	FinishTransactions(ctx context.Context, timeout time.Duration) (busy int, err error)
}

// OpenFunc opens a Server for the version that the instance has now. All of them must share one Exits channel.
type OpenFunc func() (Server, *instance.Instance, error)

var errPending = errors.New("a major upgrade is pending; finish it with witnessctl pair upgrade NAME --continue " +
	"or --rollback")

// unlessPending makes a call that needs the data directory.
func (e *Engine) unlessPending(call func(Server) error) error {
	s := e.state.Load()
	if s.pending.Pending() {
		return errPending
	}
	return call(s.server)
}

func (e *Engine) server() Server { return e.state.Load().server }

// Promote fails while an upgrade is pending.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	return e.unlessPending(func(s Server) error { return s.Promote(ctx, peer) })
}

// Follow fails while an upgrade is pending.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return e.unlessPending(func(s Server) error { return s.Follow(ctx, peer, progress) })
}

// Reclone fails while an upgrade is pending.
func (e *Engine) Reclone(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return e.unlessPending(func(s Server) error { return s.Reclone(ctx, peer, progress) })
}

// LetGo first reverts a pending upgrade, which would otherwise stay pending forever.
func (e *Engine) LetGo(ctx context.Context) error {
	if err := e.RevertUpgrade(ctx); err != nil {
		return err
	}
	return e.server().LetGo(ctx)
}

// SetPaired also applies to later versions.
func (e *Engine) SetPaired(paired bool) {
	e.finisher.enabled.Store(paired)
	e.setInput("paired", func(s Server) { s.SetPaired(paired) })
}

// SetTopology also applies to later versions.
func (e *Engine) SetTopology(t engine.Topology) {
	e.setInput("topology", func(s Server) { s.SetTopology(t) })
}

// Compare also applies to later versions.
func (e *Engine) Compare(p engine.Partner) { e.setInput("partner", func(s Server) { s.Compare(p) }) }

func (e *Engine) setInput(name string, set func(Server)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.inputs[name] = set
	set(e.server())
}

// OverrideUnits also removes the drop-ins from the units of the version before an upgrade.
func (e *Engine) OverrideUnits(ctx context.Context, paired bool) (err error) {
	s := e.state.Load()
	if s.committed.To != 0 {
		former := instance.UpgradeRecord{
			To: s.committed.From, DataDir: instance.DirOfVersion(s.inst.Cfg.DataDir, strconv.Itoa(s.committed.From)),
		}
		if in := (&instance.Instance{Cfg: former.Relocate(s.inst.Cfg)}); !filesys.Exists(in.AdminFile()) {
			err = in.OverrideUnits(ctx, false)
		}
	}
	return errors.Join(err, s.server.OverrideUnits(ctx, paired))
}

// Sharing returns a handle that moves to the new version with the instance.
func (e *Engine) Sharing() engine.Sharing {
	s := e.server()
	return &sharing{Sharing: s.Sharing(), engine: e, server: s}
}

type sharing struct {
	engine.Sharing
	engine *Engine
	server Server
}

// current returns the handle of the version that the instance has now.
func (s *sharing) current() engine.Sharing {
	if current := s.engine.server(); current != s.server {
		s.Close()
		s.server, s.Sharing = current, current.Sharing()
	}
	return s.Sharing
}

func (s *sharing) Apply(ctx context.Context, want *engine.Shared) (engine.SharedState, error) {
	return s.current().Apply(ctx, want)
}

func (s *sharing) Check(ctx context.Context, order protocol.SettingsOrder) (protocol.SettingsResult, error) {
	checker, ok := s.current().(engine.SettingsChecker)
	if !ok {
		return protocol.SettingsResult{}, errors.ErrUnsupported
	}
	return checker.Check(ctx, order)
}

// Kind implements [engine.Engine].
func (e *Engine) Kind() string { return e.server().Kind() }

// Address implements [engine.Engine].
func (e *Engine) Address() string { return e.server().Address() }

// ListenAddresses returns the server's addresses for the fence.
func (e *Engine) ListenAddresses() []netip.Addr { return e.server().ListenAddresses() }

// Exits implements [engine.Engine].
func (e *Engine) Exits() <-chan engine.Exit { return e.server().Exits() }

// HoldCommits implements [engine.Engine].
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	return e.server().HoldCommits(ctx, peer)
}

// ReleaseCommits implements [engine.Engine].
func (e *Engine) ReleaseCommits(ctx context.Context) error { return e.server().ReleaseCommits(ctx) }

// Checkpoint writes the dirty buffers of a primary that is about to hand over.
func (e *Engine) Checkpoint(ctx context.Context, peer engine.Peer) error {
	return e.server().Checkpoint(ctx, peer)
}

// HandOver implements [engine.Engine].
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	return e.server().HandOver(ctx, peer)
}

// Stop implements [engine.Engine].
func (e *Engine) Stop(ctx context.Context) error { return e.server().Stop(ctx) }

// Fence implements [engine.Engine].
func (e *Engine) Fence(ctx context.Context) error { return e.server().Fence(ctx) }

// Description implements [engine.Comparer].
func (e *Engine) Description() []byte { return e.server().Description() }

// OpenDrill implements [engine.Driller].
func (e *Engine) OpenDrill(ctx context.Context, drill string) error {
	return e.server().OpenDrill(ctx, drill)
}

// DrillAt implements [engine.Driller].
func (e *Engine) DrillAt(address, drill string) engine.DrillTable {
	return e.server().DrillAt(address, drill)
}

// Password implements [engine.PasswordProvider].
func (e *Engine) Password(partner string) string { return e.server().Password(partner) }

// ListDirs implements [engine.DirLister].
func (e *Engine) ListDirs(ctx context.Context) engine.Dirs { return e.server().ListDirs(ctx) }

// ListLocalData implements [engine.LocalDataLister].
func (e *Engine) ListLocalData(ctx context.Context, q engine.LocalDataQuery) (engine.LocalData, error) {
	return e.server().ListLocalData(ctx, q)
}

// Placement implements [engine.Placer].
func (e *Engine) Placement() (engine.Placement, bool) { return e.server().Placement() }

// ProbePartner implements [engine.Prober].
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	return e.server().ProbePartner(ctx, peer)
}

// ReadCatalog implements [engine.CatalogReader].
func (e *Engine) ReadCatalog(ctx context.Context, request []byte) ([]byte, error) {
	return e.server().ReadCatalog(ctx, request)
}

// ReadProgress implements [engine.ProgressReader].
func (e *Engine) ReadProgress(ctx context.Context) (hosthealth.Progress, error) {
	return e.server().ReadProgress(ctx)
}

// ListSessions implements [engine.SessionLister].
func (e *Engine) ListSessions(ctx context.Context) ([]engine.ClientSession, error) {
	return e.server().ListSessions(ctx)
}

// FinishTransactions lets running transactions finish before a handover stops the server.
func (e *Engine) FinishTransactions(ctx context.Context, timeout time.Duration) (busy int, err error) {
	return e.server().FinishTransactions(ctx, timeout)
}

// Retire implements [engine.Retirer].
func (e *Engine) Retire(ctx context.Context, peer engine.Peer) (stopped bool, err error) {
	return e.server().Retire(ctx, peer)
}
