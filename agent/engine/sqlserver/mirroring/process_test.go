//go:build linux

package mirroring

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/microsoft/go-mssqldb/msdsn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// remote is an instance as a process of its own, with its engine.
type remote struct {
	name, listen, endpoint string
	service                service.Service
	engine                 *Engine
}

// newRemote creates an engine for an instance that does not run yet.
func newRemote(t *testing.T, name string, databases ...string) *remote {
	t.Helper()
	r := &remote{name: name, listen: testenv.AddressFor(t), endpoint: testenv.AddressFor(t)}
	cfg := sqlserver.Default()
	cfg.Listen, cfg.User, cfg.PasswordEnv, cfg.Encrypt = r.listen, "sa", "FAKE_PASSWORD", "disable"
	cfg.Databases, cfg.StateFile = databases, filepath.Join(t.TempDir(), name+".sqlserver")
	dir := t.TempDir()
	cfg.Service = service.Config{Command: []string{
		sqlservertest.Build(t), "--dir", dir, "--name", name, "--listen", r.listen, "--endpoint", r.endpoint,
		"--ping", ping.String(), "--second", second.String(),
	}, Output: filepath.Join(dir, "output")}
	e, err := New(cfg, slog.New(slog.NewTextHandler(t.Output(), nil)).With("host", name))
	if err != nil {
		t.Fatal(err)
	}
	e.setMaxProofAge(time.Minute) // a busy machine polls rarely, and the sessions do not change here
	r.engine, r.service = e, e.Process
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := errors.Join(e.Process.Kill(ctx), e.Close()); err != nil {
			t.Error(err)
		}
	})
	return r
}

// openDB opens a client's connection pool.
func (r *remote) openDB(t *testing.T, database string) *sql.DB {
	t.Helper()
	host, portText, err := net.SplitHostPort(r.listen)
	if err != nil {
		t.Fatal(err)
	}
	port, err := net.LookupPort("tcp", portText)
	if err != nil {
		t.Fatal(err)
	}
	db := sqlservertest.OpenDB(msdsn.Config{
		Host: host, Port: uint64(port), User: "sa", Password: "fake", Database: database,
		Encryption: msdsn.EncryptionDisabled, DialTimeout: time.Second, Protocols: []string{"tcp"}, DisableRetry: true,
	})
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func (r *remote) execSQL(t *testing.T, statement string) {
	t.Helper()
	db := r.openDB(t, "master")
	sqlservertest.Eventually(t, r.name+": "+statement, func() (bool, string) {
		_, err := db.ExecContext(t.Context(), statement)
		return err == nil, fmt.Sprint(err)
	})
}

func (r *remote) waitUntil(t *testing.T, what string, is func(engine.State) bool) {
	t.Helper()
	sqlservertest.Eventually(t, r.name+" "+what, func() (bool, string) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, err := r.engine.Observe(ctx)
		return err == nil && is(s), fmt.Sprintf("%+v %v", s, err)
	})
}

// startRemotes starts two processes with mirrored databases, and holds commits.
func startRemotes(t *testing.T, databases ...string) (a, b *remote) {
	t.Helper()
	a, b = newRemote(t, "a", databases...), newRemote(t, "b", databases...)
	for _, r := range []*remote{a, b} {
		if err := r.service.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range databases {
		a.execSQL(t, "CREATE DATABASE ["+name+"]")
		a.execSQL(t, "CREATE TABLE ["+name+"].dbo.t (v nvarchar(200))")
		b.execSQL(t, "ALTER DATABASE ["+name+"] SET PARTNER = N'TCP://"+a.endpoint+"'")
		a.execSQL(t, "ALTER DATABASE ["+name+"] SET PARTNER = N'TCP://"+b.endpoint+"'")
	}
	b.waitUntil(t, "can be promoted", func(s engine.State) bool { return s.Promotable })
	if err := errors.Join(a.engine.Promote(t.Context(), peerOf(b)), b.engine.Follow(t.Context(), peerOf(a), nil),
		a.engine.HoldCommits(t.Context(), peerOf(b))); err != nil {
		t.Fatal(err)
	}
	return a, b
}

func peerOf(r *remote) engine.Peer {
	return engine.Peer{Pair: "lync", Host: r.name, Address: r.listen, Lease: lease}
}

func TestThePrimarysProcessIsKilled(t *testing.T) {
	t.Parallel()
	a, b := startRemotes(t, "one", "two")
	c := &client{db: a.openDB(t, "one")}
	stop := c.startLoad(t)
	c.awaitRows(t, 20)
	a.waitUntil(t, "holds commits", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
	p, err := a.service.Look(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	process, err := os.FindProcess(p.PID)
	if err != nil {
		t.Fatal(err)
	}
	if err := process.Kill(); err != nil {
		t.Fatal(err)
	}
	select {
	case exit := <-a.engine.Exits():
		if exit.Run != p.Run {
			t.Errorf("got the exit of %s, want %s", exit.Run, p.Run)
		}
	case <-time.After(5 * time.Second):
		t.Fatal("the process exit was not reported")
	}
	stop()
	b.waitUntil(t, "has lost its partner", func(s engine.State) bool { return !s.Following && s.Promotable })
	if err := b.engine.Promote(t.Context(), peerOf(a)); err != nil {
		t.Fatal(err)
	}
	lostRows(t, c, b, "one")
	if err := a.engine.Follow(t.Context(), peerOf(b), nil); err != nil {
		t.Fatal(err)
	}
	if err := b.engine.HoldCommits(t.Context(), peerOf(a)); err != nil {
		t.Fatal(err)
	}
	lostRows(t, c, b, "one")
}

// lostRows returns the acknowledged rows that a host lacks.
func lostRows(t *testing.T, c *client, on *remote, database string) {
	t.Helper()
	rows, err := on.openDB(t, database).QueryContext(t.Context(), "SELECT v FROM t")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	there := map[string]bool{}
	for rows.Next() {
		var v string
		if err := rows.Scan(&v); err != nil {
			t.Fatal(err)
		}
		there[v] = true
	}
	for _, v := range c.acked {
		if !there[v] {
			t.Errorf("%s of %d was acknowledged and is lost", v, len(c.acked))
		}
	}
}

func TestFenceWhileSomethingElseRuns(t *testing.T) {
	t.Parallel()
	a, b := startRemotes(t, "one", "two")
	// Follow keeps running while a former principal cannot reach its partner.
	if err := a.engine.Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.waitUntil(t, "has lost its partner", func(s engine.State) bool { return !s.Following })
	if err := b.engine.Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	followed := make(chan error, 1)
	go func() { followed <- b.engine.Follow(t.Context(), peerOf(a), nil) }()
	b.waitUntil(t, "runs", func(s engine.State) bool { return s.Running })
	p, err := b.service.Look(t.Context())
	if err != nil || !p.Running {
		t.Fatal(p, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // this test does not limit how long a kill takes
	defer cancel()
	begun := time.Now()
	if err := b.engine.Fence(ctx); err != nil {
		t.Fatalf("after %v: %v", time.Since(begun), err)
	}
	took := time.Since(begun)
	t.Logf("fence: %v", took)
	if p, err := b.service.Look(t.Context()); err != nil || p.Running {
		t.Errorf("after its fence has returned the process is seen as %+v, %v", p, err)
	}
	if err := <-followed; !errors.Is(err, engine.ErrFenced) {
		t.Errorf("Follow returned %v, want %v", err, engine.ErrFenced)
	}
}

func TestFenceRefusesANewCall(t *testing.T) {
	t.Parallel()
	_, b := startArmedPair(t, "one")
	var followed error
	b.service.afterKill = func() { followed = b.engine.Follow(t.Context(), b.asPeer(), nil) }
	b.mustCall(t, "fence")
	wantFenced(t, b.service, followed)
}

func TestFenceKillsAStartThatIsUnderWay(t *testing.T) {
	t.Parallel()
	for _, endsDuringKill := range []bool{false, true} {
		_, b := startArmedPair(t, "one")
		b.mustCall(t, "fence")
		inside, resume, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
		b.service.starting = func() {
			close(inside)
			<-resume
		}
		b.service.afterKill = sync.OnceFunc(func() {
			close(resume)
			if endsDuringKill {
				<-ended
			}
		})
		var followed error
		go func() {
			defer close(ended)
			followed = b.engine.Follow(t.Context(), b.asPeer(), nil)
		}()
		<-inside
		b.mustCall(t, "fence")
		<-ended
		wantFenced(t, b.service, followed)
	}
}

func wantFenced(t *testing.T, process *inProcess, followed error) {
	t.Helper()
	if p, _ := process.Look(t.Context()); p.Running {
		t.Error("the process started during the fence is still running")
	}
	if !errors.Is(followed, engine.ErrFenced) {
		t.Errorf("Follow returned %v, want %v", followed, engine.ErrFenced)
	}
}

func TestPollTimesOutWhenServerHangs(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one")
	a.instance.Knobs().HangClients(true)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	begun := time.Now()
	s, err := a.engine.Observe(ctx)
	if took := time.Since(begun); took > 3*time.Second {
		t.Errorf("the poll took %v", took)
	}
	if !errors.Is(err, engine.ErrHung) {
		t.Errorf("a hanging server is seen as %+v, %v", s, err)
	}
	// The fence works without the server's cooperation.
	begun = time.Now()
	a.mustCall(t, "fence")
	if took := time.Since(begun); took > 2*time.Second {
		t.Errorf("the fence of a hanging server took %v", took)
	}
}

func TestPollFollowsTheProfile(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one")
	a.instance.Knobs().HangClients(true)
	time.AfterFunc(2500*time.Millisecond, func() { a.instance.Knobs().HangClients(false) })
	if _, err := a.engine.Observe(engine.WithLease(t.Context(), 12*time.Second)); err != nil {
		t.Error(err)
	}
}
