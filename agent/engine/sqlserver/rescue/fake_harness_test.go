package rescue

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

func startInstance(t *testing.T, name, role string) *sqlservertest.Instance {
	return sqlservertest.Start(t, sqlservertest.Options{
		Name: name, EndpointRole: role, Ping: 20 * time.Millisecond, Second: 40 * time.Millisecond,
	})
}

// actionLog records the actions that an engine reported.
type actionLog struct {
	mu   sync.Mutex
	acts []engine.Action
}

func (d *actionLog) recordAction(act engine.Action) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.acts = append(d.acts, act)
}

// statements returns the statements that succeeded.
func (d *actionLog) statements() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var all []string
	for _, act := range d.acts {
		if act.Err == nil && strings.HasPrefix(act.What, "ALTER") {
			all = append(all, strings.TrimPrefix(act.What, "ALTER DATABASE "))
		}
	}
	return all
}

func (d *actionLog) has(what string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.acts, func(act engine.Action) bool {
		return strings.Contains(fmt.Sprint(act.What, "|", act.Detail, "|", act.Err), what)
	})
}

// awaitStatements waits until an agent has reported exactly these statements.
func (d *actionLog) awaitStatements(t *testing.T, want ...string) {
	t.Helper()
	sqlservertest.Eventually(t, "statements "+strings.Join(want, "; "), func() (bool, string) {
		got := d.statements()
		return slices.Equal(got, want), strings.Join(got, "; ")
	})
}

// sentToEach waits until each database has received these statements, in order. Databases may interleave: one may
// lose its witness slightly later, and a refused statement (1426: not all are connected yet) is retried or found
// to have worked.
func (d *actionLog) sentToEach(t *testing.T, want ...string) {
	t.Helper()
	byDatabase := func(all []string) []string {
		slices.SortStableFunc(all, func(a, b string) int {
			return strings.Compare(strings.SplitAfter(a, "]")[0], strings.SplitAfter(b, "]")[0])
		})
		return slices.Compact(all)
	}
	want = byDatabase(want)
	sqlservertest.Eventually(t, "statements "+strings.Join(want, "; "), func() (bool, string) {
		d.mu.Lock()
		defer d.mu.Unlock()
		var got []string
		for _, act := range d.acts {
			if strings.HasPrefix(act.What, "ALTER") {
				got = append(got, strings.TrimPrefix(act.What, "ALTER DATABASE "))
			}
		}
		got = byDatabase(got)
		return slices.Equal(got, want), strings.Join(got, "; ")
	})
}

// testAgent runs the engine on one host, as an agent does.
type testAgent struct {
	*actionLog
	engine *Engine
	stop   func()
}

// startAgent starts an engine for an instance, with its state in dir.
func startAgent(t *testing.T, on *sqlservertest.Instance, dir string, change func(*sqlserver.Config)) *testAgent {
	t.Helper()
	password := filepath.Join(dir, "password")
	if err := os.WriteFile(password, []byte("fake\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := sqlserver.Default()
	cfg.Listen, cfg.User, cfg.PasswordFile = on.Address(), "sa", password
	cfg.StateFile = filepath.Join(dir, on.Name()+".sqlserver")
	cfg.Rescue.Patience, cfg.Rescue.ReturnAfter = time.Second, 3*time.Second
	if change != nil {
		change(&cfg)
	}
	e, err := New(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	e.settle = 2 * time.Second
	c := &testAgent{actionLog: &actionLog{}, engine: e}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.Care(ctx, c.recordAction)
	}()
	c.stop = sync.OnceFunc(func() {
		cancel()
		<-done
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(c.stop)
	return c
}

func withSpares(all ...*sqlservertest.Instance) func(*sqlserver.Config) {
	return func(cfg *sqlserver.Config) {
		for _, s := range all {
			cfg.Rescue.Spares = append(cfg.Rescue.Spares, s.Endpoint())
		}
	}
}

// awaitWitness waits until every database of an instance has this witness, "" for none, connected.
func awaitWitness(t *testing.T, on *sqlservertest.Instance, witness string) {
	t.Helper()
	sqlservertest.Eventually(t, fmt.Sprintf("the witness on %s is %q", on.Name(), witness), func() (bool, string) {
		for _, m := range on.Model().Mirroring() {
			if !strings.EqualFold(m.Witness, witness) || witness != "" && m.WitnessStateDesc != "CONNECTED" {
				return false, fmt.Sprintf("%s: %q %s", m.Database, m.Witness, m.WitnessStateDesc)
			}
		}
		return len(on.Model().Mirroring()) > 0, "nothing is mirrored"
	})
}

func inState(t *testing.T, on *sqlservertest.Instance, role, state string) {
	t.Helper()
	sqlservertest.Eventually(t, on.Name()+" is "+role+" "+state, func() (bool, string) {
		for _, m := range on.Model().Mirroring() {
			if m.RoleDesc != role || m.Desc != state {
				return false, m.Database + " is " + m.RoleDesc + " " + m.Desc
			}
		}
		return true, ""
	})
}

// writeRows commits a row in each database, or returns the error.
func writeRows(t *testing.T, on *sqlservertest.Instance, databases ...string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for _, database := range databases {
		if _, err := on.DB(t, database).ExecContext(ctx, "INSERT INTO t VALUES (N'x')"); err != nil {
			return fmt.Errorf("%s: %w", database, err)
		}
	}
	return nil
}
