// Package clientconfig renders the configuration of a pair's clients: PgBouncer, HAProxy and database drivers.
//
// The package is pure. It prints no credentials and no TLS settings. Names end up in several languages, so one that
// would need quoting in any of them is refused.
package clientconfig

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The engines whose clients can be configured.
const (
	Postgres = "postgres"
	MariaDB  = "mariadb"
)

// Pair is what clients need to know about a pair.
type Pair struct {
	Engine, Database     string
	Lease, MirrorTimeout time.Duration
	Hosts                []Host    // all that may become the primary
	VIP                  Address   // zero unless all hosts have the same
	Poolers              []Address // the PgBouncers, if clients use any
}

// Behind returns the pair as its clients see it through a TCP load balancer: as one gate, which may be lost like any.
func (p Pair) Behind(balancer Address) Pair {
	p.VIP = Address{}
	p.Hosts = []Host{{Database: balancer, Gate: balancer}}
	return p
}

// Host is one database host. An address is zero if it is unknown or does not exist.
type Host struct {
	Name, Instance       string
	Database, Gate, HTTP Address
}

// Address is a TCP endpoint.
type Address struct {
	Host string
	Port int
}

// String returns HOST:PORT, with an IPv6 address in brackets.
func (a Address) String() string { return fmt.Sprintf("%s:%d", a.formatHost(), a.Port) }

func (a Address) formatHost() string {
	if strings.Contains(a.Host, ":") {
		return "[" + a.Host + "]"
	}
	return a.Host
}

// Route is how clients find the primary.
type Route string

// The routes.
const (
	ViaBest  Route = "" // the first of the following that the pair has and the client can use
	ViaVIP   Route = "vip"
	ViaGates Route = "gates"
	ViaHosts Route = "hosts" // the driver tries each database
)

// Timeouts are a client's timeouts, in seconds.
type Timeouts struct {
	Connect int // for each address
	TCP     int // for a host that acknowledges no packet
	Read    int // for an answer, in drivers that have no TCP timeout
	Queue   int // for a query that waits in PgBouncer
}

// TimeoutsFor derives timeouts from a pair's timing. A client gains nothing by giving up on a host before its lease has
// expired. Profiles with short leases get a floor, below which a few lost packets would end healthy sessions.
func TimeoutsFor(lease, mirrorTimeout time.Duration) Timeouts {
	const connect, minTCP, minRead, promotion = 2, 3, 5, 12
	seconds := func(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }
	tcp := max(minTCP, seconds(lease))
	return Timeouts{Connect: connect, TCP: tcp, Read: max(minRead, seconds(lease+mirrorTimeout)), Queue: tcp + promotion}
}

// resolveRoute returns the route and its addresses.
func (p Pair) resolveRoute(route Route) (Route, []Address, error) {
	var gates, databases []Address
	for _, h := range p.Hosts {
		gates = append(gates, h.Gate)
		databases = append(databases, h.Database)
	}
	hasVIP := p.VIP != Address{}
	hasGates := !slices.Contains(gates, Address{})
	switch {
	case hasVIP && (route == ViaBest || route == ViaVIP):
		return ViaVIP, []Address{p.VIP}, checkAddresses(p.VIP)
	case hasGates && (route == ViaBest || route == ViaGates):
		return ViaGates, gates, checkAddresses(gates...)
	case route == ViaBest || route == ViaHosts:
		return ViaHosts, databases, checkAddresses(databases...)
	case route == ViaVIP:
		return "", nil, errors.New("the hosts have no virtual IP and port in common; set vip.addresses on all of them")
	case route == ViaGates:
		return "", nil, errors.New("not every host reports a gate; set gate.listen on all of them")
	}
	return "", nil, fmt.Errorf("%q is not a route; use vip, gates or hosts", route)
}

func needsRouting(client string) error {
	return fmt.Errorf("%s cannot tell which host is the primary; use a virtual IP (vip.addresses) or the gates "+
		"(gate.listen)", client)
}

func checkAddresses(list ...Address) error {
	if len(list) == 0 || slices.Contains(list, Address{}) {
		return errors.New("a host's address is unknown; start its agent")
	}
	for _, a := range list {
		if !isPlain(strings.ReplaceAll(a.Host, ":", "")) || a.Port < 1 || a.Port > 65535 {
			return fmt.Errorf("%q is not a host name or IP address with a port", a)
		}
	}
	return nil
}

func checkName(what, name string) error {
	if !isPlain(name) {
		return fmt.Errorf("the %s name %q would need quoting; use letters, digits and _.- and edit the result", what, name)
	}
	return nil
}

func isPlain(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-") == ""
}

// joinAddresses returns three comma-separated lists: the hosts, the ports, and both as HOST:PORT.
func joinAddresses(list []Address) (hosts, ports, both string) {
	var h, p, b []string
	for _, a := range list {
		h = append(h, a.Host)
		p = append(p, fmt.Sprint(a.Port))
		b = append(b, a.String())
	}
	return strings.Join(h, ","), strings.Join(p, ","), strings.Join(b, ",")
}
