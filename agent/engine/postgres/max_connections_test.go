//go:build linux

package postgres

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// exhaustConnections opens connections as user until the server refuses more, and keeps trying until the test
// ends.
func (h *host) exhaustConnections(user string) {
	h.t.Helper()
	address, port, err := net.SplitHostPort(h.cfg.Listen)
	check(h.t, err)
	url := sqlconn.DSN(map[string]string{
		"host": address, "port": port, "user": user, "dbname": "postgres", "sslmode": "disable", "connect_timeout": "60",
	})
	ctx, cancel := context.WithCancel(context.Background())
	full, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		var taken []*pgconn.PgConn
		for signaled := false; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			conn, err := pgconn.Connect(ctx, url)
			if err == nil {
				taken = append(taken, conn)
			} else if !signaled && sqlconn.HasCode(err, sqlconn.CodeTooMany) {
				signaled = true
				close(full)
			}
		}
		for _, conn := range taken {
			_ = conn.Conn().Close()
		}
	}()
	h.t.Cleanup(func() { cancel(); <-ended })
	select {
	case <-full:
	case <-time.After(eventTimeout):
		h.t.Fatal("the connection limit was never reached")
	}
}

// TestConnectionsExhausted checks that the engine works when clients use every connection, even if the agent or the
// server restarts meanwhile.
func TestConnectionsExhausted(t *testing.T) {
	startLongTest(t)
	for _, user := range []string{"ordinary", "postgres"} {
		t.Run(user, func(t *testing.T) {
			t.Parallel()
			// A low limit is exhausted in the same way as a large server's.
			a, b := newPair(t, func(c *Config) { c.Settings = map[string]string{"max_connections": "30"} })
			a.mustExec("create role ordinary login")
			a.observeState()
			a.exhaustConnections(user)
			well := func() {
				t.Helper()
				if got := a.observeState(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsHeld {
					t.Fatalf("%+v", got)
				}
			}
			well()
			a.awaitState("warns", func(s engine.State) bool { return strings.Contains(warningText(s), "are refused") })

			a.crashServer()
			a.becomePrimary(b)
			well()
			b.becomeMirror(a)
			a.awaitState("mirror is back", func(s engine.State) bool { return s.Mirror.Attached && s.Stalled == 0 })

			check(t, a.Engine.Close())
			a.openEngine()
			a.becomePrimary(b) // The hold is verified again, with or without a restart.
			well()
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
			well()
		})
	}
}
