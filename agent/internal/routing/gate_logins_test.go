package routing

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/gate"
)

// openDatabase reports its logins, and is down while it has nil.
type openDatabase struct {
	logins atomic.Pointer[[]engine.OpenLogin]
}

func (d *openDatabase) ListOpenLogins(context.Context) ([]engine.OpenLogin, error) {
	if logins := d.logins.Load(); logins != nil {
		return *logins, nil
	}
	return nil, errors.New("the server is down")
}

func TestLoginGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, client := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("192.0.2.7")
		database := &openDatabase{}
		g := newLoginGuard(database, func() []netip.Addr { return []netip.Addr{source} })
		g.listSources = func(context.Context, bool, sourceSet) (sourceSet, error) {
			return sourceSet{source: {Address: source}}, nil
		}
		go g.watchLogins(t.Context())
		connect := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return g.checkSource(ctx, source, client)
		}
		if err := connect(time.Second); err == nil || !strings.Contains(err.Error(), "the server is down") {
			t.Errorf("before the first result: %v", err)
		}
		time.Sleep(time.Second)
		database.logins.Store(&[]engine.OpenLogin{})
		if err := connect(2 * loginRetryInterval); err != nil {
			t.Errorf("the client has waited for the next regular check: %v", err)
		}

		database.logins.Store(&[]engine.OpenLogin{{
			Name: "the rule", IsLent: func(engine.Source, netip.Addr) bool { return true },
		}})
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
