//go:build linux

package postgres

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// setLocalRules replaces the local pg_hba.conf rules and reloads the server.
func (h *host) setLocalRules(rules string) {
	h.t.Helper()
	name := filepath.Join(h.Engine.cfg.DataDir, "pg_hba.conf")
	text, err := os.ReadFile(name)
	check(h.t, err)
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "local") {
			rules += line
		}
	}
	check(h.t, os.WriteFile(name, []byte(rules), 0o600))
	h.mustExec("select pg_reload_conf()")
}

// execAs runs a statement as another role, or in another database.
func (h *host) execAs(role, database, sql string) {
	h.t.Helper()
	address, port, err := net.SplitHostPort(h.cfg.Listen)
	check(h.t, err)
	conn, err := pgconn.Connect(timeoutContext(h.t, eventTimeout), sqlconn.DSN(map[string]string{
		"host": address, "port": port, "user": role, "dbname": database, "sslmode": "disable",
	}))
	check(h.t, err)
	(&client{h.t, conn}).mustExec(sql)
	check(h.t, conn.Close(timeoutContext(h.t, eventTimeout)))
}

// tryLogin tries to log in as a new start of the agent would.
func (h *host) tryLogin() error {
	r, err := h.currentRun()
	check(h.t, err)
	conn, err := h.inst.DialLocal(timeoutContext(h.t, eventTimeout), r, sqlconn.AgentName, nil)
	if err == nil {
		sqlconn.CloseConn(h.t.Context(), conn)
	}
	return err
}

// TestLoginRefused locks the agent out in each possible way. The error must show that the server is running and
// name the fix. If a legitimate fallback exists, the agent uses it.
func TestLoginRefused(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	a.mustExec("create role boss superuser login")
	for _, c := range []struct {
		what    string
		do      func()
		wantErr string // "" if the login still succeeds
		undo    func()
	}{
		{
			"password required", func() { a.setLocalRules("local all all scram-sha-256\n") }, "first line of pg_hba.conf",
			func() { a.setLocalRules("local all all trust\n") },
		},
		{
			"no rule", func() { a.setLocalRules("local all boss trust\n") }, "first line of pg_hba.conf",
			func() { a.setLocalRules("local all all trust\n") },
		},
		{
			"role may not log in", func() { a.mustExec("alter role postgres nologin") }, "ALTER ROLE postgres LOGIN",
			func() { a.execAs("boss", "postgres", "alter role postgres login") },
		},
		{
			"role renamed", func() { a.execAs("boss", "postgres", "alter role postgres rename to chief") }, "must exist",
			func() { a.execAs("boss", "postgres", "alter role chief rename to postgres") },
		},
		{
			"role has connection limit 0", func() { a.mustExec("alter role postgres connection limit 0") }, "",
			func() { a.mustExec("alter role postgres connection limit -1") },
		},
		{
			"database is closed",
			func() { a.execAs("postgres", "template1", "alter database postgres allow_connections false") },
			"recreate the database",
			func() { a.execAs("postgres", "template1", "alter database postgres allow_connections true") },
		},
	} {
		t.Run(c.what, func(t *testing.T) {
			c.do()
			err := a.tryLogin()
			refused := errors.Is(err, sqlconn.ErrRefused) && strings.Contains(err.Error(), c.wantErr)
			if c.wantErr == "" && err != nil || c.wantErr != "" && !refused {
				t.Errorf("login: %v; expected: %s", err, c.wantErr)
			}
			c.undo()
			check(t, a.tryLogin())
		})
	}

	t.Run("falls back to another database", func(t *testing.T) {
		a.mustExec("create database sales")
		a.execAs("postgres", "sales", "drop database postgres with (force)")
		check(t, a.tryLogin())
		if got := a.observeState(); got.Role != engine.RolePrimary {
			t.Errorf("%+v", got)
		}
		a.execAs("postgres", "sales", "create database postgres")
		check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	})
}

// TestRefusedAgentActs checks that an agent that is restarted while locked out can still release commits, hand
// over and stop.
func TestRefusedAgentActs(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	a.mustExec("insert into t values (1)")
	eventually(t, "the engine has its connections", func() error {
		a.observeState()
		r, err := a.currentRun()
		if err == nil && !a.warningConn.IsOpen(r) {
			err = errors.New("not yet")
		}
		return err
	})
	a.setLocalRules("local all all reject\n")
	a.health.expireLogin()
	a.awaitState("warns", func(s engine.State) bool {
		// Naming the line needs an existing connection, which may be lost on a busy machine.
		r, _ := a.currentRun()
		return strings.Contains(warningText(s), "first line of pg_hba.conf") &&
			(strings.Contains(warningText(s), "asks for reject") || !a.warningConn.IsOpen(r))
	})
	check(t, a.Engine.Close())
	a.openEngine()
	thaw := b.freezeReceiver()
	waits, watch := a.newClient(), a.newClient()
	ended := make(chan error, 1)
	go func() { ended <- waits.exec("insert into t values (2)", eventTimeout) }()
	eventually(t, "a commit waits", func() error {
		if watch.queryValue("select count(*) from pg_stat_activity where wait_event = 'SyncRep'") == "0" {
			return errors.New("none")
		}
		return nil
	})
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-ended)
	thaw()
	done, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	if err != nil || !done.MirrorHasEverything {
		t.Errorf("%+v %v", done, err)
	}
	b.becomePrimary(a)
	if n := b.queryValue("select count(*) from t"); n != "2" {
		t.Errorf("%s rows", n)
	}
}
