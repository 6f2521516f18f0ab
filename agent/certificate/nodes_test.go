package certificate_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// An agent keeps a CA that its node needs, and drops it once the node is renewed, though its session is older than that.
func TestOldCADroppedAfterNodeRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := identitytest.New(t, "house")
		next, n1 := old.Successor(), identity.Identity{Kind: identity.Node, Name: "n1"}
		nodeFiles := old.Files(n1, time.Hour)
		hostFiles := next.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, time.Hour)
		identitytest.Trust(nodeFiles, old, next)
		identitytest.Trust(hostFiles, old, next)
		node, host := identitytest.Open(t, nodeFiles, identity.Node), identitytest.Open(t, hostFiles, identity.Host)
		var work sync.WaitGroup
		defer work.Wait()
		dial := func(context.Context, string) (net.Conn, error) {
			client, server := net.Pipe()
			work.Go(func() {
				if c, _, err := node.Server(server, time.Second, identity.Only(identity.Host), identity.HTTP2); err == nil {
					_, _ = io.Copy(io.Discard, c)
					_ = server.Close()
				}
			})
			return client, nil
		}
		raw, _ := dial(t.Context(), "n1")
		defer raw.Close()
		if _, err := host.Client(raw, time.Second, identity.Only(identity.Node), identity.HTTP2); err != nil {
			t.Fatal(err)
		}
		own := &certificate.Own{Identity: host, Log: slog.New(slog.DiscardHandler), Dial: dial,
			Nodes: func() []string { return []string{"n1"} }}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		work.Go(func() { own.Keep(ctx) })

		identitytest.Trust(hostFiles, next)
		if time.Sleep(time.Minute); own.Warning() == "" {
			t.Error("no warning of a CA file that trusts no node")
		}
		next.Replace(nodeFiles, n1, time.Hour)
		node.Reload(ctx)
		if time.Sleep(time.Minute); own.Warning() != "" || string(host.Authorities()) != string(next.CertPEM()) {
			t.Errorf("the old CA is still trusted: %s", own.Warning())
		}
	})
}
