package routing

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/protocol"
)

func atSecond(n uint64) lease.Instant { return lease.Instant(time.Duration(n) * time.Second) }

// newRouter returns a router without gate and addresses, whose loop accepts every event.
func newRouter(t *testing.T, c config.Instance, eng engine.Engine) *Router {
	r := New(t.Context(), Options{
		Host: "db1", Config: c, Engine: eng, Log: slog.New(slog.DiscardHandler),
		PausedPath: filepath.Join(t.TempDir(), "held"), Post: func(lease.Event) {},
		PostAndWait: func(context.Context, lease.Event) error { return nil },
	})
	r.vip.Keeper = vip.Open(t.Context(), vip.Options{})
	t.Cleanup(r.pools.Close)
	return r
}

// stateOf returns the state of a host in an epoch. Its partner is the other one of db1 and db2.
func stateOf(self string, epoch protocol.Epoch, primary string) *lease.State {
	partner := lease.Peer{Host: map[string]string{"db1": "db2", "db2": "db1"}[self]}
	return &lease.State{Self: self, File: lease.File{Pair: "p", Epoch: epoch, Primary: primary, Peer: partner}}
}

func TestTopologyHasOnlyReportsOfItsEpoch(t *testing.T) {
	eng := &replicator{}
	hosts, file := newTopology("db1", eng), lease.File{Epoch: 1, Hosts: &lease.Roster{{Peer: lease.Peer{Host: "db3"}}}}
	hosts.setFile(file)
	hosts.recordMessage("db3", lease.PartnerMessage{Epoch: 1})
	file.Epoch++
	if hosts.setFile(file); eng.topology.Hosts[0].Reported != nil {
		t.Error("a report has outlived its epoch")
	}
	hosts.recordMessage("db3", lease.PartnerMessage{Epoch: 2})
	if hosts.recordMessage("db3", lease.PartnerMessage{Epoch: 1}); eng.topology.Hosts[0].Reported == nil {
		t.Error("a delayed message has replaced a newer one")
	}
}

// replicator keeps the last topology that it was given.
type replicator struct {
	engine.Engine
	topology engine.Topology
}

func (e *replicator) SetTopology(t engine.Topology) { e.topology = t }
