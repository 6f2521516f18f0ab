package availability

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/microsoft/go-mssqldb/msdsn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// separate is a data replica in a process of its own.
type separate struct {
	t        *testing.T
	engine   *Engine
	cfg      sqlserver.Config
	endpoint string
}

func startReal(t *testing.T, name string, third *sqlservertest.Instance) *separate {
	t.Helper()
	r := &separate{t: t, cfg: sqlserver.Default(), endpoint: testenv.AddressFor(t)}
	r.cfg.Listen, r.cfg.User, r.cfg.PasswordEnv = testenv.AddressFor(t), "sa", "FAKE_PASSWORD"
	r.cfg.ConfigurationReplica = third.Address()
	r.cfg.Group, r.cfg.StateFile = groupName, filepath.Join(t.TempDir(), "state")
	r.cfg.Service = service.Config{Command: []string{
		sqlservertest.Build(t), "--name", name, "--dir", t.TempDir(), "--listen", r.cfg.Listen, "--endpoint", r.endpoint,
		"--ping", "50ms", "--second", "200ms",
	}}
	e, err := New(r.cfg, slog.New(slog.DiscardHandler))
	must(t, err)
	r.engine = e
	must(t, e.Process.Start(t.Context()))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := e.Process.Kill(ctx); err != nil {
			t.Error(err)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	sqlservertest.Eventually(t, name+" accepts logins", func() (bool, string) {
		_, err := e.Client.Server(t.Context())
		return err == nil, "no login"
	})
	return r
}

func (r *separate) asPeer() engine.Peer { return engine.Peer{Host: "other", Address: r.cfg.Listen} }

func (r *separate) execSQL(database string, statements ...string) error {
	r.t.Helper()
	host, port, err := net.SplitHostPort(r.cfg.Listen)
	must(r.t, err)
	number, err := net.LookupPort("tcp", port)
	must(r.t, err)
	db := sqlservertest.OpenDB(msdsn.Config{
		Host: host, Port: uint64(number), User: "sa", Password: "fake", Database: database,
		Encryption: msdsn.EncryptionDisabled, DialTimeout: 2 * time.Second, Protocols: []string{"tcp"}, DisableRetry: true,
	})
	defer db.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second)
	defer cancel()
	for _, s := range statements {
		if _, err := db.ExecContext(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (r *separate) waitUntil(what string, holds func(engine.State) bool) {
	r.t.Helper()
	sqlservertest.Eventually(r.t, what, func() (bool, string) {
		s, err := r.engine.Observe(r.t.Context())
		if err != nil {
			return false, err.Error()
		}
		return holds(s), s.NotPromotable
	})
}

func (r *separate) pid() int {
	r.t.Helper()
	p, err := r.engine.Process.Look(r.t.Context())
	must(r.t, err)
	return p.PID
}

// Uses real processes: one is killed with SIGKILL, the other is frozen when it is fenced.
func TestProcesses(t *testing.T) {
	t.Parallel()
	third := layout{}.startHosts(t, "SQL3", "WITNESS")
	a, b := startReal(t, "SQL1", third), startReal(t, "SQL2", third)
	on := func(r *separate, name string) string {
		return "N'" + name + "' WITH (ENDPOINT_URL = N'TCP://" + r.endpoint + "', AVAILABILITY_MODE = SYNCHRONOUS_COMMIT, " +
			"SEEDING_MODE = AUTOMATIC)"
	}
	must(t, a.execSQL("master", "CREATE DATABASE rtcxds", "CREATE TABLE rtcxds.dbo.t (v nvarchar(200))",
		"CREATE AVAILABILITY GROUP [lync] WITH (CLUSTER_TYPE = EXTERNAL) FOR DATABASE rtcxds REPLICA ON "+
			strings.Join([]string{on(a, "SQL1"), on(b, "SQL2")}, ", ")+
			", N'SQL3' WITH (ENDPOINT_URL = N'"+third.Endpoint()+"', AVAILABILITY_MODE = CONFIGURATION_ONLY)"))
	third.Exec(t, "ALTER AVAILABILITY GROUP [lync] JOIN WITH (CLUSTER_TYPE = EXTERNAL)")
	must(t, b.execSQL("master", "ALTER AVAILABILITY GROUP [lync] JOIN WITH (CLUSTER_TYPE = EXTERNAL)",
		"ALTER AVAILABILITY GROUP [lync] GRANT CREATE ANY DATABASE"))
	b.waitUntil("complete", func(s engine.State) bool { return s.Following && s.Promotable })
	must(t, a.engine.Promote(t.Context(), b.asPeer()))
	must(t, a.engine.HoldCommits(t.Context(), b.asPeer()))
	must(t, a.execSQL("rtcxds", "INSERT INTO t VALUES (N'1')"))

	must(t, unix.Kill(a.pid(), unix.SIGKILL))
	select {
	case <-a.engine.Exits():
	case <-time.After(10 * time.Second):
		t.Fatal("the exit was not reported")
	}
	b.waitUntil("without a primary", func(s engine.State) bool { return !s.Following })
	must(t, b.engine.Promote(t.Context(), a.asPeer()))
	must(t, b.engine.ReleaseCommits(t.Context()))
	must(t, b.execSQL("rtcxds", "INSERT INTO t VALUES (N'2')"))
	must(t, a.engine.Follow(t.Context(), b.asPeer(), nil)) // starts the process
	b.waitUntil("the mirror is back", func(s engine.State) bool { return s.Mirror.Attached })
	must(t, b.engine.HoldCommits(t.Context(), a.asPeer()))

	a.waitUntil("complete", func(s engine.State) bool { return s.Following && s.Promotable })
	testenv.Freeze(t, b.pid())
	begun := clock.Now()
	ctx, cancel := context.WithTimeout(t.Context(), budget)
	defer cancel()
	must(t, b.engine.Fence(ctx))
	t.Logf("fencing a frozen process took %v", clock.Since(begun))
	if p, err := b.engine.Process.Look(t.Context()); err != nil || p.Running {
		t.Fatalf("a fenced process: %+v, %v", p, err)
	}
	a.waitUntil("without a primary", func(s engine.State) bool { return !s.Following })
	must(t, a.engine.Promote(t.Context(), b.asPeer()))
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
}
