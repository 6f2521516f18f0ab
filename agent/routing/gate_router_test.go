package routing

import (
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

func listenLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// startRouter runs a gate in front of a database, and returns its address.
func startRouter(t *testing.T, running *sync.WaitGroup, database string) (*gateRouter, string) {
	t.Helper()
	c, l := config.Instance{Name: "main", Engine: config.EngineDemo}, listenLoopback(t)
	c.Demo.Listen, c.Gate.Wait, c.Gate.MaxConnections = database, 50*time.Millisecond, 10
	r := &gateRouter{dns: resolver.New(resolver.Options{})}
	t.Cleanup(r.dns.Close)
	g := r.openGate(c, clock.Boot[lease.Instant], slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	running.Go(func() { _ = g.Serve(t.Context(), l) })
	return r, l.Addr().String()
}

// dialEcho connects to an echo server. The result reports whether the connection works.
func dialEcho(t *testing.T, address string) func() bool {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return func() bool { return false }
	}
	t.Cleanup(func() { _ = conn.Close() })
	return func() bool {
		got := make([]byte, 4)
		_, _ = conn.Write([]byte("ping"))
		_, _ = io.ReadFull(conn, got)
		return string(got) == "ping"
	}
}

func TestGateKeepsClientsThroughAChangeOfMirror(t *testing.T) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	primary, primaryGate := startEchoRouter(t, &running)
	replica, replicaGate := startRouter(t, &running, "")
	file := lease.File{Epoch: 1, Primary: "db1", Peer: lease.Peer{Host: "db1"}}
	file.Hosts = &lease.Roster{{Peer: lease.Peer{Host: "db3", LinkAddress: replicaGate}}}
	hosts, peer := topology{self: "db1", file: file}, partnerStatus{epoch: 1, serving: true}
	primary.updateRoute(routeInput{local: true, servesFor: -1, others: hosts.listGateSources()}, 0)
	replica.updateRoute(routeInput{partner: peer.acceptsClients(&file), partnerGate: primaryGate}, 0)
	works := dialEcho(t, replicaGate)
	if !works() {
		t.Fatal("a replica's gate does not pass writers to the primary")
	}
	file.Epoch++
	if replica.updateRoute(routeInput{partner: peer.acceptsClients(&file), partnerGate: primaryGate}, 0); !works() {
		t.Fatal("cut by an epoch that this host learned of before the primary")
	}
	if replica.updateRoute(routeInput{unpaired: true}, 0); !works() {
		t.Fatal("cut when the host left the pair")
	}
	if dialEcho(t, replicaGate)() {
		t.Error("a host in no pair routes new clients")
	}
	if primary.clearRoute(); works() {
		t.Error("the connection has outlived the primary's lease")
	}
}

func TestRefusalDoesNotEndTheRoute(t *testing.T) {
	r, s := &Router{peer: partnerStatus{epoch: 1, serving: true}}, stateOf("db2", 1, "db1")
	r.RecordMessage(s, "db1", lease.PartnerMessage{Refused: "NO_EPOCH_FILE"}, 1)
	if !r.PartnerAcceptsClients(s) {
		t.Error("a replaced mirror cuts its clients")
	}
}
