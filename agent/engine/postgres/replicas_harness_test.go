//go:build linux

package postgres

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/lease"
)

// group is a pair with replicas. It calls the engines as their agents would.
type group struct {
	t               *testing.T
	hosts           []*host
	primary, mirror *host
	change          []func(*Config)
	delays          map[*host]time.Duration
	diverged        map[*host][]engine.Divergence
}

// withSettings sets names to values on a host's server.
func withSettings(settings map[string]string) func(*Config) {
	return func(cfg *Config) { cfg.Settings = settings }
}

// newGroup returns primary a with an empty table t, its synchronous mirror b, and replica c.
func newGroup(t *testing.T, change ...func(*Config)) (g *group, a, b, c *host) {
	t.Helper()
	a, b = newHosts(t, change...)
	g = &group{
		t: t, hosts: []*host{a, b}, change: change,
		delays: map[*host]time.Duration{}, diverged: map[*host][]engine.Divergence{},
	}
	g.promote(a, b)
	g.follow(b, "clone") // while commits wait, as in a strict pair
	g.holdCommits()
	a.mustExec("create table t (n int)")
	return g, a, b, g.addReplica("c")
}

func (g *group) addReplica(name string) *host {
	g.t.Helper()
	h := newHost(g.t, filepath.Dir(g.primary.cfg.SocketDir), name, g.change...)
	g.hosts = append(g.hosts, h)
	g.follow(h, "clone")
	g.awaitSlots(h, slots.Keep)
	return h
}

// slot returns the name of the host's slot in a group.
func (h *host) slot() string { return pgconf.ReceiverName(h.asPeer().Pair, h.name+"=main") }

// peerOf returns the mirror for the primary, and the primary for all others.
func (g *group) peerOf(h *host) engine.Peer {
	peer, receiver := g.primary.asPeer(), h
	if h == g.primary {
		peer, receiver = g.mirror.asPeer(), g.mirror
	}
	peer.Mirror = receiver.name + "=main"
	return peer
}

// publish gives every host the topology, with the primary's report.
func (g *group) publish(report lease.Shown) {
	for _, self := range g.hosts {
		t := engine.Topology{Pair: self.asPeer().Pair, Self: self.name, Primary: g.primary.name, Mirror: g.mirror.name}
		for _, h := range g.hosts {
			entry := engine.Host{Peer: lease.Peer{Host: h.name, Instance: "main", ServiceAddress: h.Address()}}
			if h == g.primary {
				entry.Reported = &lease.Observation{Shown: report}
			}
			t.Hosts = append(t.Hosts, entry)
		}
		if len(g.hosts) == 2 {
			t = engine.Topology{}
		}
		self.SetTopology(t)
	}
}

// promote assigns the roles without asking the mirror. Commits wait afterwards.
func (g *group) promote(primary, mirror *host) {
	g.t.Helper()
	g.primary, g.mirror = primary, mirror
	g.publish(lease.Shown{})
	peer := g.peerOf(primary)
	peer.Alone = true
	check(g.t, primary.Promote(timeoutContext(g.t, eventTimeout), peer))
}

func (g *group) holdCommits() {
	g.t.Helper()
	check(g.t, g.primary.HoldCommits(timeoutContext(g.t, eventTimeout), g.peerOf(g.primary)))
}

func (g *group) releaseCommits() {
	g.t.Helper()
	check(g.t, g.primary.ReleaseCommits(timeoutContext(g.t, eventTimeout)))
}

// exchange makes a replica the mirror, and leaves commits released.
func (g *group) exchange(mirror *host) {
	g.t.Helper()
	g.mirror = mirror
	g.publish(lease.Shown{})
	peer := g.peerOf(g.primary)
	peer.Alone, peer.KeepReleased = true, true
	check(g.t, g.primary.Promote(timeoutContext(g.t, eventTimeout), peer))
}

func (g *group) upstreamOf(h *host) engine.Peer {
	peer := g.peerOf(h)
	peer.Async, peer.Delay, peer.Verify = h != g.mirror, g.delays[h], len(g.hosts) > 2
	peer.OnDiverged = func(d engine.Divergence) { g.diverged[h] = append(g.diverged[h], d) }
	return peer
}

// follow makes a host stream from the primary, and checks what that took: nothing, a start, a rewind or a clone.
func (g *group) follow(h *host, want string) {
	g.t.Helper()
	g.publish(lease.Shown{})
	g.primary.awaitState("ready for replicas", func(s engine.State) bool { return !s.ReplicasWait })
	took, run := "nothing", h.observeState().Run
	eventually(g.t, h.name+" follows "+g.primary.name, func() error {
		err := h.Follow(timeoutContext(g.t, eventTimeout), g.upstreamOf(h), func(p engine.Progress) {
			if p.Step == "rewind" || p.Step == "clone" {
				took = p.Step
			}
		})
		if err != nil {
			g.t.Log(err)
		}
		return err
	})
	if took == "nothing" && h.observeState().Run != run {
		took = "start"
	}
	if took != want {
		g.t.Fatalf("%s needed %s to follow %s, want %s", h.name, took, g.primary.name, want)
	}
}

// awaitValue polls the primary and the host until a query on the host returns want.
func (g *group) awaitValue(h *host, sql, want string) {
	g.t.Helper()
	eventually(g.t, h.name+": "+sql, func() error {
		g.publish(g.primary.observeState().Shown)
		state := h.observeState()
		if got := h.queryValue(sql); got != want {
			return fmt.Errorf("got %q, want %q; warnings: %s", got, want, warningText(state))
		}
		return nil
	})
}

func (g *group) awaitSlots(h *host, want ...string) {
	g.t.Helper()
	slices.Sort(want)
	g.awaitValue(h, "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots",
		strings.Join(want, " "))
}

// awaitCount waits until table t has that many rows on each host.
func (g *group) awaitCount(want string, hosts ...*host) {
	g.t.Helper()
	for _, h := range hosts {
		g.awaitValue(h, "select count(*) from t", want)
	}
}

// recycleWAL fills segments, and lets the primary and the mirror remove those that no slot retains.
func (g *group) recycleWAL(segments int) {
	g.t.Helper()
	for range segments {
		g.primary.mustExec(emitSQL + ", pg_switch_wal()")
	}
	g.primary.mustExec("checkpoint")
	end := g.primary.queryValue("select pg_current_wal_flush_lsn()")
	g.awaitValue(g.mirror, "select pg_last_wal_replay_lsn() >= '"+end+"'", "t")
	g.mirror.mustExec("checkpoint")
}

// wantSaved checks that the host has reported one divergence, with that many commits.
func (g *group) wantSaved(h *host, commits int64) engine.Divergence {
	g.t.Helper()
	all := g.diverged[h]
	if len(all) != 1 || all[0].Commits != commits || all[0].Bytes == 0 || !slices.Contains(h.savedDirs(), all[0].SavedIn) {
		g.t.Fatalf("%s reported %+v, want %d commits in one of %v", h.name, all, commits, h.savedDirs())
	}
	return all[0]
}

// disconnect makes a running standby stop streaming, as a broken network link would.
func (h *host) disconnect() {
	h.t.Helper()
	f := &follower{Engine: h.Engine, peer: engine.Peer{Async: true}}
	check(h.t, f.detach(timeoutContext(h.t, eventTimeout), mustRun(h.t, h)))
}

// reconnect points a standby's WAL receiver at the primary without any comparison.
func (g *group) reconnect(h *host) {
	g.t.Helper()
	ctx := timeoutContext(g.t, eventTimeout)
	conninfo, err := h.inst.ReceiverConninfo(ctx, g.primary.Address(), h.slot())
	check(g.t, err)
	s := pgconf.RunSettings{Commits: pgconf.HeldForNobody, Upstream: conninfo, Slot: h.slot()}
	check(g.t, h.applySettings(ctx, mustRun(g.t, h), s))
}
