//go:build linux

package mariadb

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// TestCloneWithKiller checks that a clone outlasts a job that kills its request, before and after the stream has begun,
// and that the cause is named if the job kills the session of mariadb-backup.
func TestCloneWithKiller(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) { c.Rejoin.CloneRate = "20M" })
	a.becomePrimary(b)
	a.mustRelease()
	a.awaitDeferred()
	killer := a.openClient("")
	// follow polls the primary only after the first kill, so that its engine misses the first request.
	follow := func(chosen func(sqlconn.Row) bool) error {
		ctx, cancel := context.WithTimeout(t.Context(), eventTimeout)
		var job sync.WaitGroup
		defer job.Wait()
		defer cancel()
		job.Go(func() {
			for polling := false; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				if polling {
					_, _ = a.Observe(ctx)
				}
				all, _ := killer.ProcessList(ctx)
				for _, found := range all {
					request := strings.Contains(found["info"], "witness clone {")
					if request && (!polling || len(a.backups.listTransfers()) > 0) || chosen(found) {
						polling = killer.Kill(ctx, found["id"]) == nil || polling
					}
				}
			}
		})
		return b.Follow(ctx, a.asPeer(), func(engine.Progress) {})
	}
	err := follow(func(r sqlconn.Row) bool {
		idle := r["command"] == "Sleep" && r["user"] == a.cfg.User && !a.isAgent(a.lastRun(), r)
		return idle && len(a.backups.listTransfers()) > 0
	})
	if err == nil || !strings.Contains(err.Error(), "its session was killed") {
		t.Errorf("with a killer of idle sessions: got %v, want the cause", err)
	}
	check(t, follow(func(sqlconn.Row) bool { return false }))
}

// TestSenderOutlastsSilentConnection checks that a request is not lost with the first connection to its receiver.
func TestSenderOutlastsSilentConnection(t *testing.T) {
	t.Parallel()
	certificate, fingerprint, err := backup.NewCertificate()
	check(t, err)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	var receiver sync.WaitGroup
	defer receiver.Wait()
	defer listener.Close()
	receiver.Go(func() {
		silent, err := listener.Accept()
		if err != nil {
			return
		}
		defer silent.Close()
		if conn, err := listener.Accept(); err == nil {
			config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS13}
			_, _ = tls.Server(conn, config).HandshakeContext(t.Context()), conn.Close()
		}
	})
	conn, err := connectReceiver(t.Context(), backup.Request{Address: listener.Addr().String(), Certificate: fingerprint})
	check(t, err)
	check(t, conn.NetConn().Close())
}
