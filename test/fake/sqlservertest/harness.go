package sqlservertest

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/microsoft/go-mssqldb/msdsn"

	"github.com/witnessd/witnessd/test/need"
)

// started counts instances, for their names.
var started atomic.Int64

// Start starts an instance in this process and stops it at cleanup.
func Start(t testing.TB, o Options) *Instance {
	t.Helper()
	need.Time(t) // the fake runs in real time
	if o.Name == "" {
		o.Name = fmt.Sprintf("sql%d", started.Add(1))
	}
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	i, err := Open(context.WithoutCancel(t.Context()), o)
	if err != nil {
		t.Fatalf("start the fake SQL Server %s: %v", o.Name, err)
	}
	t.Cleanup(i.Crash)
	return i
}

// Restart stops the instance if it is running, and starts it with the same directory and ports. Connections and
// knobs are reset.
func (i *Instance) Restart(t testing.TB) {
	t.Helper()
	if err := i.Again(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Again is Restart for goroutines that must not fail the test.
func (i *Instance) Again(ctx context.Context) error {
	i.Crash()
	next, err := startRun(context.WithoutCancel(ctx), i.currentRun().options)
	if err != nil {
		return fmt.Errorf("start the fake SQL Server %s again: %w", i.Name(), err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.now = next
	return nil
}

// DB opens a connection pool to a database with Microsoft's driver. It is closed at cleanup.
func (i *Instance) DB(t testing.TB, database string) *sql.DB {
	t.Helper()
	db := i.open(t, database)
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func (i *Instance) open(t testing.TB, database string) *sql.DB {
	t.Helper()
	r := i.currentRun()
	host, port, err := net.SplitHostPort(r.address())
	if err != nil {
		t.Fatal(err)
	}
	number, err := net.LookupPort("tcp", port)
	if err != nil {
		t.Fatal(err)
	}
	return OpenDB(msdsn.Config{
		Host: host, Port: uint64(number), User: r.user, Password: r.password, Database: database, AppName: "test",
		Encryption: msdsn.EncryptionDisabled, DialTimeout: 2 * time.Second, Protocols: []string{"tcp"}, DisableRetry: true,
	})
}

// Exec runs statements with a connection of their own, in the context of master.
func (i *Instance) Exec(t testing.TB, statements ...string) {
	t.Helper()
	db := i.open(t, "master")
	defer db.Close()
	for _, statement := range statements {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %s: %v", i.Name(), statement, err)
		}
	}
}

// waitTimeout bounds the waits of the harness.
const waitTimeout = 20 * time.Second

// Eventually waits until a condition holds. On timeout it fails the test with the last reported state.
func Eventually(t testing.TB, what string, holds func() (ok bool, now string)) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for {
		ok, now := holds()
		if ok {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: timed out after %v: %s", what, waitTimeout, now)
		}
		time.Sleep(15 * time.Millisecond)
	}
}

// Mirror creates databases on the principal, with a table t (v nvarchar) in each, and mirrors them; witness may
// be nil. It returns when all are SYNCHRONIZED. timeout is PARTNER TIMEOUT in seconds, 0 for SQL Server's default.
func Mirror(t testing.TB, databases []string, principal, mirror, witness *Instance, timeout int) {
	t.Helper()
	for _, name := range databases {
		principal.Exec(t, "CREATE DATABASE ["+name+"]", "CREATE TABLE ["+name+"].dbo.t (v nvarchar(200))")
		mirror.Exec(t, fmt.Sprintf("ALTER DATABASE [%s] SET PARTNER = N'%s'", name, principal.Endpoint()))
		principal.Exec(t, fmt.Sprintf("ALTER DATABASE [%s] SET PARTNER = N'%s'", name, mirror.Endpoint()))
		if timeout > 0 {
			principal.Exec(t, fmt.Sprintf("ALTER DATABASE [%s] SET PARTNER TIMEOUT %d", name, timeout))
		}
	}
	Synchronized(t, principal, databases...)
	Synchronized(t, mirror, databases...)
	if witness == nil {
		return
	}
	for _, name := range databases {
		principal.Exec(t, fmt.Sprintf("ALTER DATABASE [%s] SET WITNESS = N'%s'", name, witness.Endpoint()))
		Eventually(t, "witness of "+name, func() (bool, string) {
			for _, m := range principal.Model().Mirroring() {
				if strings.EqualFold(m.Database, name) {
					return m.WitnessStateDesc == "CONNECTED", m.WitnessStateDesc
				}
			}
			return false, "not mirrored"
		})
	}
}

// Synchronized waits until databases are SYNCHRONIZED, as the instance sees it.
func Synchronized(t testing.TB, i *Instance, databases ...string) {
	t.Helper()
	for _, name := range databases {
		Eventually(t, name+" is SYNCHRONIZED on "+i.Name(), func() (bool, string) {
			for _, m := range i.Model().Mirroring() {
				if strings.EqualFold(m.Database, name) {
					return m.Desc == "SYNCHRONIZED", fmt.Sprintf("%s, %s", m.RoleDesc, m.Desc)
				}
			}
			return false, "not mirrored"
		})
	}
}

const program = "github.com/witnessd/witnessd/test/fake/sqlservertest/fakesql"

// built is the program that the running tests share.
var built struct {
	sync.Mutex
	dir   string
	users int
}

// Build compiles fakesql and returns its path. The binary is removed when no running test uses it.
func Build(t testing.TB) string {
	t.Helper()
	need.Time(t)
	built.Lock()
	defer built.Unlock()
	if built.users == 0 {
		dir, err := os.MkdirTemp("", "fakesql") //nolint:usetesting // It may outlive this test.
		if err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("go", "build", "-ldflags=-s", "-o", dir, program).CombinedOutput(); err != nil {
			_ = os.RemoveAll(dir)
			t.Fatalf("build fakesql: %v\n%s", err, out)
		}
		built.dir = dir
	}
	built.users++
	t.Cleanup(func() {
		built.Lock()
		defer built.Unlock()
		if built.users--; built.users == 0 {
			_ = os.RemoveAll(built.dir)
		}
	})
	return filepath.Join(built.dir, "fakesql")
}
