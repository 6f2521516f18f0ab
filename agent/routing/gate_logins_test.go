package routing

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/routing/gate"
)

// openDatabase reports its logins, and is down while it has nil.
type openDatabase struct {
	logins atomic.Pointer[[]engine.OpenLogin]
	err    error // returned with the logins
}

func (d *openDatabase) ListOpenLogins(context.Context) ([]engine.OpenLogin, error) {
	if logins := d.logins.Load(); logins != nil {
		return *logins, d.err
	}
	return nil, errors.New("the server is down")
}

// newOpenLogin returns a login that is lent to every client, or to none.
func newOpenLogin(matches bool) engine.OpenLogin {
	return engine.OpenLogin{
		Name: "the rule", MayMatch: func(engine.Source) bool { return matches },
		IsLent: func(engine.Source, netip.Addr) bool { return matches },
	}
}

// startLoginGuard runs a guard until ctx ends. connect checks a remote client.
func startLoginGuard(
	ctx context.Context, database *openDatabase, path string,
) (g *loginGuard, connect func(timeout time.Duration) error) {
	source, client := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("192.0.2.7")
	g = newLoginGuard(database, func() []netip.Addr { return []netip.Addr{source} }, path)
	g.listSources = func(context.Context, bool, sourceSet) (sourceSet, error) {
		return sourceSet{source: {Address: source}}, nil
	}
	go g.watchLogins(ctx)
	return g, func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return g.checkSource(ctx, source, client)
	}
}

func TestRestartWhileTheAgentCannotLogIn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "checked")
	synctest.Test(t, func(t *testing.T) {
		for _, lends := range []bool{false, true, false} {
			database := &openDatabase{}
			database.logins.Store(&[]engine.OpenLogin{newOpenLogin(lends)})
			ctx, exit := context.WithCancel(t.Context())
			_, connect := startLoginGuard(ctx, database, path)
			if err := connect(time.Second); errors.Is(err, gate.ErrLendsLogin) != lends {
				t.Errorf("lends is %t, but the first process says %v", lends, err)
			}
			exit()
			synctest.Wait()

			database.logins.Store(nil)
			ctx, exit = context.WithCancel(t.Context())
			g, connect := startLoginGuard(ctx, database, path)
			if err, found := connect(time.Second), g.checkLogins(); (err != nil) != lends || (len(found) > 0) != lends {
				t.Errorf("lends is %t, but the next process says %v, and warns %v", lends, err, found)
			}
			exit()
			synctest.Wait()
		}
	})
}

func TestRulesThatAreNotLoaded(t *testing.T) {
	for _, c := range []struct{ wasChecked, lends, wantRefusal bool }{
		{false, false, true}, {true, false, false}, {true, true, true},
	} {
		path := filepath.Join(t.TempDir(), "checked")
		if c.wasChecked {
			if err := os.WriteFile(path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Test(t, func(t *testing.T) {
			database := &openDatabase{err: engine.ErrRulesNotLoaded}
			database.logins.Store(&[]engine.OpenLogin{newOpenLogin(c.lends)})
			g, connect := startLoginGuard(t.Context(), database, path)
			time.Sleep(2 * loginCheckInterval)
			found := g.checkLogins() // A standby must warn before it has clients.
			if err := connect(time.Second); (err != nil) != c.wantRefusal || (len(found) > 0) != c.wantRefusal {
				t.Errorf("%+v: the client gets %v, and the warnings are %v", c, err, found)
			}
			database.logins.Store(&[]engine.OpenLogin{})
			time.Sleep(2 * loginCheckInterval)
			if err := connect(time.Second); (err == nil) != c.wasChecked {
				t.Errorf("%+v: once the file has no such rule, the client gets %v", c, err)
			}
		})
	}
}

func TestLoginGuard(t *testing.T) {
	path := filepath.Join(t.TempDir(), "checked")
	synctest.Test(t, func(t *testing.T) {
		database := &openDatabase{}
		g, connect := startLoginGuard(t.Context(), database, path)
		if err := connect(time.Second); err == nil || !strings.Contains(err.Error(), "the server is down") {
			t.Errorf("before the first result: %v", err)
		}
		time.Sleep(time.Second)
		database.logins.Store(&[]engine.OpenLogin{})
		if err := connect(2 * loginRetryInterval); err != nil {
			t.Errorf("the client has waited for the next regular check: %v", err)
		}

		database.logins.Store(&[]engine.OpenLogin{newOpenLogin(true)})
		time.Sleep(2 * loginCheckInterval)
		if found := g.checkLogins(); len(found) != 1 || !strings.Contains(found[0].Warning.Text, "the rule") {
			t.Errorf("before any client is refused, the warnings are %v", found)
		}
		database.logins.Store(nil)
		time.Sleep(2 * loginCheckInterval)
		if err := connect(time.Second); !errors.Is(err, gate.ErrLendsLogin) {
			t.Errorf("after a failed check: %v", err)
		}

		database.logins.Store(&[]engine.OpenLogin{})
		time.Sleep(2 * loginCheckInterval)
		if err, found := connect(time.Second), g.checkLogins(); err != nil || len(found) > 0 {
			t.Errorf("after the remedy: %v, %v", err, found)
		}
	})
}
