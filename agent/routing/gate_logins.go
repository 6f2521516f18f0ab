package routing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/routing/gate"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	loginCheckInterval    = 2 * time.Second
	maxLoginCheckInterval = 30 * time.Second
	loginCheckTimeout     = 10 * time.Second
	// loginRetryInterval applies while a client waits for the first result.
	loginRetryInterval = 25 * time.Millisecond
	// loginCheckIdleFactor lengthens the interval to a multiple of the query's time, which grows with the accounts.
	loginCheckIdleFactor = 20
)

// loginGuard keeps the gate from lending a client a login that only this host's address has. It also polls a standby,
// so that the result is there before a failover. It is safe for concurrent use.
type loginGuard struct {
	database   engine.OpenLoginLister
	advertised func() []netip.Addr
	// checkedPath names a file that exists while no open login matches an address of this host. It carries that result to
	// the next agent process, whose own login the database may refuse while it accepts clients.
	checkedPath string
	wasChecked  bool // that file existed when this process began to watch; used only by watchLogins
	// listSources returns this host's addresses; see [listSources].
	listSources func(ctx context.Context, withNames bool, previous sourceSet) (sourceSet, error)

	result  atomic.Pointer[openLogins] // of the last check that succeeded; nil before the first
	known   chan struct{}              // closed when result is set
	wanted  chan struct{}              // a client waits for the first result
	failure atomic.Pointer[error]      // of the last check that failed
	refused atomic.Pointer[connection] // the last client that was refused
	waited  atomic.Bool                // a client has waited for the first result in vain
}

// connection is a client, and the address from which the gate would connect for it.
type connection struct{ source, client netip.Addr }

// openLogins is the result of one check.
type openLogins struct {
	logins  []engine.OpenLogin
	sources sourceSet
}

// findLent returns the first login that a connection would lend, or nil.
func (o *openLogins) findLent(c connection) *engine.OpenLogin {
	source := o.sources[c.source]
	source.Address = c.source
	i := slices.IndexFunc(o.logins, func(l engine.OpenLogin) bool { return l.IsLent(source, c.client) })
	if i < 0 {
		return nil
	}
	return &o.logins[i]
}

// findMatching returns the first login that may work from one of the sources, or nil.
func (o *openLogins) findMatching() *engine.OpenLogin {
	for i, login := range o.logins {
		for _, source := range o.sources {
			if login.MayMatch(source) {
				return &o.logins[i]
			}
		}
	}
	return nil
}

func newLoginGuard(database engine.OpenLoginLister, advertised func() []netip.Addr, checkedPath string) *loginGuard {
	return &loginGuard{
		database: database, advertised: advertised, checkedPath: checkedPath, listSources: listSources,
		known: make(chan struct{}), wanted: make(chan struct{}, 1),
	}
}

// watchLogins polls the database until ctx ends. A failed check leaves the previous result in force, also
// that of the previous agent process.
func (g *loginGuard) watchLogins(ctx context.Context) {
	g.wasChecked = g.hasCheckedFile()
	for ctx.Err() == nil {
		took, err := g.updateLogins(ctx)
		if err != nil {
			g.failure.Store(&err)
		}
		if g.result.Load() == nil && g.wasChecked {
			g.setResult(&openLogins{})
		}
		interval := min(max(loginCheckInterval, loginCheckIdleFactor*took), maxLoginCheckInterval)
		if g.result.Load() != nil {
			_ = clock.Sleep(ctx, interval)
			continue
		}
		_ = clock.Sleep(ctx, loginRetryInterval)
		select {
		case <-g.wanted:
		case <-time.After(interval):
		case <-ctx.Done():
		}
	}
}

// updateLogins runs one check. If that succeeds, it returns how long the database took.
func (g *loginGuard) updateLogins(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, loginCheckTimeout)
	defer cancel()
	began := clock.Now()
	logins, err := g.database.ListOpenLogins(ctx)
	if errors.Is(err, engine.ErrRulesNotLoaded) && g.wasChecked {
		err = nil // The previous process has checked the rules that were loaded then.
	}
	if err != nil {
		return 0, err
	}
	took := clock.Since(began)
	var previous sourceSet
	if last := g.result.Load(); last != nil {
		previous = last.sources
	}
	withNames := slices.ContainsFunc(logins, func(l engine.OpenLogin) bool { return l.ByName })
	sources, err := g.listSources(ctx, withNames, previous)
	if err != nil {
		return 0, err
	}
	result := &openLogins{logins: logins, sources: sources}
	g.setResult(result)
	// The next check repeats a change of the file that fails.
	if result.findMatching() != nil {
		_ = os.Remove(g.checkedPath)
	} else if !g.hasCheckedFile() {
		_ = filesys.Replace(g.checkedPath, nil, false)
	}
	return took, nil
}

func (g *loginGuard) setResult(result *openLogins) {
	if g.result.Swap(result) == nil {
		close(g.known)
	}
}

func (g *loginGuard) hasCheckedFile() bool {
	_, err := os.Stat(g.checkedPath)
	return err == nil
}

// checkSource implements [gate.Options.CheckSource]. It blocks only until the first result.
func (g *loginGuard) checkSource(ctx context.Context, source, client netip.Addr) error {
	if err := g.awaitResult(ctx); err != nil {
		return err
	}
	c := connection{source: source, client: client}
	login := g.result.Load().findLent(c)
	if login == nil {
		return nil
	}
	g.refused.Store(&c)
	return fmt.Errorf("%w: %s", gate.ErrLendsLogin, login.Name)
}

func (g *loginGuard) awaitResult(ctx context.Context) error {
	for g.result.Load() == nil {
		select {
		case g.wanted <- struct{}{}:
		default:
		}
		select {
		case <-g.known:
		case <-time.After(loginRetryInterval):
		case <-ctx.Done():
			g.waited.Store(true)
			cause := ctx.Err()
			if failure := g.failure.Load(); failure != nil {
				cause = errors.Join(cause, *failure)
			}
			return fmt.Errorf("find out which logins need no password: %w", cause)
		}
	}
	return nil
}

// checkLogins warns while the last refused client would be refused again. The neighbors of the advertised address stand
// in for future clients, so that a standby warns before it becomes the primary.
func (g *loginGuard) checkLogins() []warning.Finding {
	if g == nil {
		return nil
	}
	result := g.result.Load()
	failure := g.failure.Load()
	// A server that is only starting is no reason to warn before a client has waited.
	isLasting := failure != nil && (g.waited.Load() || errors.Is(*failure, engine.ErrRulesNotLoaded))
	if result == nil && isLasting {
		return []warning.Finding{{Certain: true, Warning: warning.GateRefusesClients.With(
			"the gates refuse remote clients, because the agent cannot find out which logins need no password: "+
				engine.OneLine((*failure).Error()), "fix that cause; witness-agent doctor tests the agent's login")}}
	}
	if result == nil || len(result.logins) == 0 {
		return nil
	}
	var connections []connection
	if last := g.refused.Load(); last != nil {
		connections = append(connections, *last)
	}
	for _, source := range g.advertised() {
		if _, isOwn := result.sources[source]; isOwn {
			connections = append(connections, connection{source, source.Prev()}, connection{source, source.Next()})
		}
	}
	for _, c := range connections {
		if login := result.findLent(c); login != nil {
			text := fmt.Sprintf("the gate connects from %s, where %s needs no password; while this host is the primary, "+
				"the gates refuse every user, even with a password, from addresses that lack this login", c.source, login.Name)
			return []warning.Finding{{Certain: true, Warning: warning.GateRefusesClients.With(text, login.Remedy)}}
		}
	}
	return nil
}

// FindOpenLogin returns a login that would make a gate on this host refuse clients, or nil. It needs no running agent.
func FindOpenLogin(
	ctx context.Context, database engine.OpenLoginLister, advertised []netip.Addr,
) (*engine.OpenLogin, error) {
	logins, err := database.ListOpenLogins(ctx)
	if err != nil {
		return nil, err
	}
	sources, err := listSources(ctx, true, nil)
	if err != nil {
		return nil, err
	}
	// Behind a NAT, the gate connects from whichever address a client has reached.
	if slices.ContainsFunc(advertised, func(a netip.Addr) bool { return sources[a].Address.IsValid() }) {
		maps.DeleteFunc(sources, func(a netip.Addr, _ engine.Source) bool { return !slices.Contains(advertised, a) })
	}
	return (&openLogins{logins: logins, sources: sources}).findMatching(), nil
}
