package gate

import (
	"context"
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// Route is the destination of clients.
type Route struct {
	// Local means that this host accepts writes, until Until on the boot-time clock, or indefinitely if Endless is
	// set.
	Local   bool
	Until   lease.Instant
	Endless bool
	// Partner is the partner's gate (host:port) while the partner is primary and reports that it accepts writes,
	// and otherwise empty. Local takes precedence.
	Partner string
	// PartnerHosts are the addresses from which the partner's gate may connect.
	PartnerHosts []netip.Addr
	// Draining keeps the established connections, but routes no new client.
	Draining bool
}

// goal is the part of a route whose change ends connections.
type goal struct {
	local   bool
	partner string
}

func (r Route) goal() goal {
	if r.Local {
		return goal{local: true}
	}
	return goal{partner: r.Partner}
}

func (r Route) expiresAt() int64 {
	switch {
	case !r.Local || r.Endless:
		return endless
	case r.Until == endless: // an instant must not be mistaken for the sentinel
		return endless - 1
	}
	return int64(r.Until)
}

// Sentinel values of activeRoute.until.
const (
	endless = math.MaxInt64
	over    = math.MinInt64
)

// activeRoute is a route in use. Every connection belongs to one and ends with it. Renewals extend it, but once
// expired it stays expired, and the next lease gets a new activeRoute.
type activeRoute struct {
	goal

	until atomic.Int64  // the expiry instant, or a sentinel
	done  chan struct{} // closed when the route ends
	// withheld is nil while data may go to every client.
	withheld atomic.Pointer[withholding]
}

func newActiveRoute(r Route) *activeRoute {
	w := &activeRoute{goal: r.goal(), done: make(chan struct{})}
	w.until.Store(r.expiresAt())
	return w
}

// isOpen reports whether bytes may pass now.
func (w *activeRoute) isOpen(clock func() lease.Instant) bool {
	until := w.until.Load()
	return until == endless || int64(clock()) < until
}

// renew changes the expiry, unless the route has expired: its connections must not revive. earlier reports that
// the expiry moved back.
func (w *activeRoute) renew(until int64, clock func() lease.Instant) (ok, earlier bool) {
	for {
		old := w.until.Load()
		if old != endless && int64(clock()) >= old {
			return false, false
		}
		if w.until.CompareAndSwap(old, until) {
			return true, until < old
		}
	}
}

// close ends the route now. After it returns, only transfers that have already checked the route can start.
func (w *activeRoute) close() {
	if w.until.Swap(over) != over {
		close(w.done)
	}
}

// closeIfExpired closes the route if it has expired.
func (w *activeRoute) closeIfExpired(now lease.Instant) bool {
	until := w.until.Load()
	if until == endless || int64(now) < until {
		return false
	}
	if until != over && w.until.CompareAndSwap(until, over) {
		close(w.done)
	}
	return w.until.Load() == over
}

// Destinations of a relay, as indexes.
const (
	toLocal = iota
	toPartner
)

func (w *activeRoute) destination() int {
	if w.local {
		return toLocal
	}
	return toPartner
}

func (w *activeRoute) metricLabel() string {
	if w.local {
		return localName
	}
	return partnerName
}

// Route sets the destination for clients, without blocking. Once it returns, connections of an ended route
// forward no more data, and they are reset shortly after. A renewal, which changes only the expiry, is cheap.
func (g *Gate) Route(r Route) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.active != nil && r.goal() == g.active.goal && (r.Draining || !g.route.Draining) {
		if ok, earlier := g.active.renew(r.expiresAt(), g.o.Clock); ok {
			if earlier {
				g.wakeWatcher()
			}
			g.route.Draining = r.Draining
			if !slices.Equal(r.PartnerHosts, g.route.PartnerHosts) {
				g.route.PartnerHosts = slices.Clone(r.PartnerHosts)
			}
			return
		}
	}
	var w *activeRoute
	if r.goal() != (goal{}) {
		w = newActiveRoute(r)
	}
	g.route = r
	g.route.PartnerHosts = slices.Clone(r.PartnerHosts)
	g.switchRouteLocked(w)
}

// switchRouteLocked replaces the active route. It does not wait until the old connections are cut.
func (g *Gate) switchRouteLocked(w *activeRoute) {
	old := g.active
	if old == nil && w == nil {
		return
	}
	g.active = w
	if old != nil {
		old.close()
		for _, c := range g.carriers {
			c.cutRoute(old)
		}
	}
	close(g.changed)
	g.changed = make(chan struct{})
	g.wakeWatcher()
}

// currentRoute returns a client's route, and a channel that is closed when it changes. A client from the
// partner's gate may be routed only to the local database.
func (g *Gate) currentRoute(fromGate bool) (*activeRoute, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.active
	if w != nil && (g.route.Draining || (fromGate && !w.local) || !w.isOpen(g.o.Clock)) {
		w = nil
	}
	return w, g.changed
}

// isPartner reports whether the partner's gate may connect from an address.
func (g *Gate) isPartner(a netip.Addr) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Contains(g.route.PartnerHosts, a)
}

// maxSleep bounds a sleep, because Go's timers do not count suspend and the boot-time clock does.
const maxSleep = 100 * time.Millisecond

// watchExpiry is the gate's own timer: it cuts the connections to the local database when the lease ends without a
// renewal, whatever the rest of the agent does.
func (g *Gate) watchExpiry(ctx context.Context) {
	timer := time.NewTimer(maxSleep)
	defer timer.Stop()
	for {
		timer.Reset(g.expireRoute(ctx))
		select {
		case <-timer.C:
		case <-g.wake:
		case <-ctx.Done():
			return
		}
	}
}

// expireRoute closes an expired route and returns the delay until the next check.
func (g *Gate) expireRoute(ctx context.Context) time.Duration {
	g.mu.Lock()
	w := g.active
	if w == nil {
		g.mu.Unlock()
		return maxSleep
	}
	now := g.o.Clock()
	if !w.closeIfExpired(now) {
		g.mu.Unlock()
		if until := w.until.Load(); until != endless && until != over {
			return min(max(lease.Instant(until).Sub(now), 0), maxSleep)
		}
		return maxSleep
	}
	g.switchRouteLocked(nil)
	g.mu.Unlock()
	g.o.Logger.WarnContext(ctx, "write lease expired: the gate has cut the connections to the database",
		"instance", g.o.Instance)
	return maxSleep
}

func (g *Gate) wakeWatcher() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}
