package doctor

import (
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// startHealthServer starts a health server on loopback, like a node's or an agent's. A nil Keeper means --insecure.
func startHealthServer(
	t *testing.T, who *identity.Keeper, accept identity.Accept, status healthv1.HealthCheckResponse_ServingStatus,
	services ...string,
) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener, credentials := identitytest.WrapListener(l, who, accept)
	server, healthy, ended := grpc.NewServer(credentials), health.NewServer(), make(chan struct{})
	for _, service := range append(services, "") {
		healthy.SetServingStatus(service, status)
	}
	healthv1.RegisterHealthServer(server, healthy)
	go func() {
		defer close(ended)
		_ = server.Serve(listener)
	}()
	t.Cleanup(func() {
		server.Stop()
		<-ended
	})
	return l.Addr().String()
}

// TestDoctorGreetsOthers: an open port does not prove that the peer accepts this host.
func TestDoctorGreetsOthers(t *testing.T) {
	const up, leaderless = healthv1.HealthCheckResponse_SERVING, healthv1.HealthCheckResponse_NOT_SERVING
	house := identitytest.New(t, "house")
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	good, former := house.Files(db1, time.Hour), identitytest.New(t, "house").Files(db1, time.Hour)
	identitytest.Trust(former, house)
	n1, hosts := house.Keeper(identity.Node, "n1"), identity.Only(identity.Host)
	down, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = down.Close()
	for _, tt := range []struct {
		name          string
		files         identity.Files
		node, partner string
		want          Result
		detail, do    string
	}{
		{name: "healthy",
			files: good, node: startHealthServer(t, n1, nil, up), want: Good, detail: "accepts this host's certificate"},
		{
			name: "no leader", files: good, node: startHealthServer(t, n1, nil, leaderless), want: Weak, detail: "no leader",
			do: "witnessctl status",
		},
		{
			name: "a certificate of an old CA", files: former, node: startHealthServer(t, n1, nil, up), want: Bad,
			detail: "rejected this host's certificate", do: "witness-agent enroll",
		},
		{
			name: "a node with --insecure", files: good, node: startHealthServer(t, nil, nil, up), want: Bad,
			detail: "does not use TLS",
			do:     "without --insecure",
		},
		{
			name: "a node that is down", files: good, node: down.Addr().String(), want: Weak, detail: "dial tcp", do: "start it",
		},
		{
			name: "no certificate", files: identity.Files{Cert: "none"}, node: startHealthServer(t, n1, nil, up), want: Weak,
			detail: "without a certificate", do: "certificate",
		},
		{
			name: "the partner", files: good, partner: startHealthServer(t, house.Keeper(identity.Host, "db2"), hosts, up),
			want:   Good,
			detail: "accepts this host's certificate",
		},
		{
			name: "another host at the partner's address", files: good,
			partner: startHealthServer(t, house.Keeper(identity.Host, "db3"), hosts, up), want: Bad, detail: "the peer is host db3",
			do: "address",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := config.Config{StateDir: t.TempDir(), TLS: tt.files, Instances: []config.Instance{{Name: "main"}}}
			h := host{config: c, store: state.In(c.StateDir, c.StateDir)}
			if tt.node != "" {
				h.config.Witness.Endpoints = []string{tt.node}
			}
			if tt.partner != "" {
				file := lease.File{Pair: "p-1", Name: "sales", Peer: lease.Peer{Host: "db2", LinkAddress: tt.partner}}
				if err := h.store.Epoch("main").Save(file); err != nil {
					t.Fatal(err)
				}
			}
			found := h.checkPeers(t.Context())
			if len(found) != 1 || found[0].Result != tt.want || !strings.Contains(found[0].Detail, tt.detail) ||
				!strings.Contains(found[0].Do, tt.do) {
				t.Errorf("found %+v, want %s with %q, then %q", found, tt.want, tt.detail, tt.do)
			}
		})
	}
}
