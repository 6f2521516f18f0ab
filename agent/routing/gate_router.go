package routing

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/routing/gate"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// gateRouter points one instance's gate at the host that accepts writes. It does nothing if no gate was opened. The
// loop owns it, except that the fence's goroutines call clearRoute.
type gateRouter struct {
	dns     *resolver.Resolver
	proxy   *gate.Gate // nil if none
	address string     // where the partner's gate connects; empty if none
	partner string     // the gate to which clients were last routed; empty if none

	database    engine.OpenLoginLister // nil if the engine has no such logins
	logins      *loginGuard            // nil if the gate lends no address
	checkedPath string                 // see loginGuard

	keepSessions func(*os.File) error // nil if sessions end with the process
	formerHosts  []netip.Addr         // the other hosts' gates, as the previous agent process knew them
}

// routeInput is the state that determines a gate's destination.
type routeInput struct {
	local, partner           bool          // which host accepts new clients
	servesFor                time.Duration // time left on the local write lease; negative if none is needed
	partnerLink, partnerGate string        // the partner's addresses
	others                   []string      // further addresses whose hosts' gates may connect
	unpaired                 bool          // the instance is in no pair
}

// openGate creates the instance's gate. The caller runs its Serve method.
func (r *gateRouter) openGate(
	c config.Instance, clock func() lease.Instant, log *slog.Logger, reg prometheus.Registerer,
) *gate.Gate {
	r.address = c.Gate.Reachable()
	options := gate.Options{
		Instance: c.Name, Allow: c.Gate.Networks(), MaxConnections: c.Gate.MaxConnections, Wait: c.Gate.Wait,
		ProxyProtocol: c.Gate.ProxyProtocol, Database: dialAddress(c.Listen()), Clock: clock,
		Logger: log, Registerer: reg, KeepSessions: r.keepSessions,
	}
	if spec := c.Spec(); spec.LoginsByAddress {
		host, _ := resolver.SplitHostPort(cmp.Or(spec.Advertise, spec.Listen))
		options.HostAddresses = func() []netip.Addr { return r.dns.Addresses(host) }
		if r.database != nil && !c.Gate.ProxyProtocol {
			r.logins = newLoginGuard(r.database, options.HostAddresses, r.checkedPath)
			options.CheckSource = r.logins.checkSource
		}
	}
	r.proxy = gate.New(options)
	return r.proxy
}

// updateRoute sets the gate's destination.
func (r *gateRouter) updateRoute(in routeInput, now lease.Instant) {
	if r.proxy == nil {
		return
	}
	route := gate.Route{}
	if in.local {
		route.Local, route.Endless, route.Until = true, in.servesFor < 0, now.Add(in.servesFor)
	}
	var hosts []string
	for _, address := range append([]string{in.partnerLink, in.partnerGate}, in.others...) {
		host, _ := resolver.SplitHostPort(address)
		hosts = append(hosts, host)
	}
	route.PartnerHosts = append(r.dns.Addresses(hosts...), r.formerHosts...)
	switch {
	case in.partner:
		route.Partner = in.partnerGate
	case in.unpaired:
		// The clients of a replaced mirror may finish. The primary's gate cuts them when its lease ends.
		route.Partner = r.partner
		route.Draining = true
	}
	r.partner = route.Partner
	r.proxy.Route(route)
}

// clearRoute removes the gate's destination, which closes its connections asynchronously.
func (r *gateRouter) clearRoute() {
	if r.proxy != nil {
		r.proxy.Route(gate.Route{})
	}
}

// countSessions returns the number of clients that are connected to the gate.
func (r *gateRouter) countSessions() uint32 {
	if r.proxy == nil {
		return 0
	}
	return uint32(r.proxy.CountClients())
}

// dialAddress converts a listen address to an address to connect to.
func dialAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return listen
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || host == "*" || (err == nil && ip.IsUnspecified() && ip.Is4()):
		return net.JoinHostPort("127.0.0.1", port)
	case err == nil && ip.IsUnspecified():
		return net.JoinHostPort("::1", port)
	}
	return listen
}
