package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/view/clientconfig"
	"github.com/witnessd/witnessd/test/lab"
)

// The routes, by their names in the tables.
const (
	viaPooler      = "PgBouncer, VIP"
	viaPoolerGates = "PgBouncer, gates"
	viaVIP         = "VIP, default settings"
	viaGates       = "gates"
	viaHosts       = "multi-host"
	viaHAProxy     = "HAProxy"
	viaBalancer    = "balancer, gates"
)

var routeNames = []string{viaPooler, viaPoolerGates, viaVIP, viaGates, viaHosts, viaHAProxy, viaBalancer}

// route is a way from the applications to the primary.
type route struct {
	name  string
	pair  clientconfig.Pair
	via   clientconfig.Route
	first clientconfig.Address // that applications connect to
}

func (r route) isPooled() bool { return len(r.pair.Poolers) > 0 }

func (r route) hasOneAddress() bool { return r.name != viaGates && r.name != viaHosts }

// formatSettings returns what witnessctl prints for a driver or, on the route viaVIP, nothing but the address.
func (r route) formatSettings(driver string) (string, error) {
	if r.name != viaVIP {
		return clientconfig.Driver(r.pair, driver, r.via)
	}
	url := fmt.Sprintf("://%s/%s", r.first, r.pair.Database)
	return map[string]string{
		"postgres libpq":         "postgresql" + url,
		"postgres jdbc":          "jdbc:postgresql" + url,
		"postgres sqlalchemy":    "postgresql" + url,
		"postgres node-postgres": fmt.Sprintf(`{"host": %q, "database": %q}`, r.first.Host, r.pair.Database),
		"postgres pgx": fmt.Sprintf(`import ("context"; "github.com/jackc/pgx/v5")
			func connect(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, %q) }`, "postgresql"+url),
		"mariadb jdbc":       "jdbc:mariadb" + url,
		"mariadb sqlalchemy": "mysql" + url,
	}[r.pair.Engine+" "+driver], nil
}

func parseAddress(text string) clientconfig.Address {
	a, err := netip.ParseAddrPort(text)
	if err != nil {
		return clientconfig.Address{} // the host has no gate
	}
	return clientconfig.Address{Host: a.Addr().String(), Port: int(a.Port())}
}

func (l *appLab) startRoutes(ctx context.Context) error {
	profile := findProfile(l.profile)
	p := clientconfig.Pair{
		Engine: l.Spec.Engine, Database: l.database, Lease: profile.Lease, MirrorTimeout: profile.MirrorTimeout,
	}
	for _, h := range l.Pair.Hosts {
		p.Hosts = append(p.Hosts, clientconfig.Host{
			Name: h.Name, Instance: "db",
			Database: parseAddress(h.Database), Gate: parseAddress(h.Gate), HTTP: parseAddress(h.HTTP),
		})
	}
	if l.Spec.Routed {
		return l.startBalancer(ctx, p)
	}
	if err := l.startHAProxy(ctx, p); err != nil || l.Spec.Unmanaged {
		return err
	}
	p.VIP = clientconfig.Address{Host: lab.VirtualAddress, Port: p.Hosts[0].Database.Port}
	l.routes = append(l.routes, route{viaVIP, p, clientconfig.ViaVIP, p.VIP},
		route{viaGates, p, clientconfig.ViaGates, p.Hosts[0].Gate})
	if p.Engine != postgres {
		return nil
	}
	l.routes = append(l.routes, route{viaHosts, p, clientconfig.ViaHosts, p.Hosts[0].Database})
	return l.startPoolers(ctx, p)
}

func findProfile(name string) timing.Profile {
	all := timing.Profiles()
	return all[slices.IndexFunc(all, func(p timing.Profile) bool { return p.Name == name })]
}

func (l *appLab) startHAProxy(ctx context.Context, p clientconfig.Pair) error {
	config, errConfig := l.formatHAProxy(p)
	machine, err := l.NewMachine("haproxy")
	if err := errors.Join(err, errConfig, os.WriteFile(l.path("haproxy.cfg"), []byte(config), 0o644)); err != nil {
		return err
	}
	p.VIP = clientconfig.Address{Host: machine.Address().String(), Port: 5000} // to a driver, they are alike
	l.routes = append(l.routes, route{viaHAProxy, p, clientconfig.ViaVIP, p.VIP})
	return lab.StartService(ctx, machine, l.path("haproxy.log"), "haproxy", "-f", l.path("haproxy.cfg"))
}

func (l *appLab) formatHAProxy(p clientconfig.Pair) (string, error) {
	if l.Spec.Unmanaged {
		text, err := os.ReadFile(testdata + "patroni-haproxy.cfg")
		return os.Expand(string(text), func(host string) string { return l.Host(host).Database }), err
	}
	return clientconfig.HAProxy(p, deploy.HAProxyConfig)
}

// startPoolers starts one PgBouncer in front of the VIP and one in front of the gates, and tells the agents.
func (l *appLab) startPoolers(ctx context.Context, p clientconfig.Pair) error {
	paths := strings.NewReplacer("/etc/pgbouncer", l.Dir(), "/etc/witnessd", l.Dir(),
		"[pgbouncer]\n", "[pgbouncer]\nunix_socket_dir =\n") // the machines share /tmp
	users := fmt.Appendf(nil, "%q %q\n\"witness\" %[2]q\n", l.user, l.password)
	if err := errors.Join(os.WriteFile(l.path("userlist.txt"), users, 0o644),
		os.WriteFile(l.path("pgbouncer.pass"), []byte("*:*:*:witness:"+l.password+"\n"), 0o600)); err != nil {
		return err
	}
	for _, r := range []route{
		{name: viaPooler, pair: p, via: clientconfig.ViaVIP}, {name: viaPoolerGates, pair: p, via: clientconfig.ViaGates},
	} {
		name := "pool-" + string(r.via)
		machine, err := l.NewMachine(name)
		if err != nil {
			return err
		}
		r.first = clientconfig.Address{Host: machine.Address().String(), Port: 6432}
		r.pair.Poolers, p.Poolers = []clientconfig.Address{r.first}, append(p.Poolers, r.first)
		l.routes = append(l.routes, r)
		config, err := clientconfig.PgBouncer(r.pair, r.via)
		path := l.path(name + ".ini")
		if err := errors.Join(err, os.WriteFile(path, []byte(paths.Replace(config)), 0o644),
			lab.StartService(ctx, machine, l.path(name+".log"), "pgbouncer", "-u", "nobody", path)); err != nil {
			return err
		}
	}
	for _, h := range l.Pair.Hosts {
		if err := h.AddInstanceKeys(paths.Replace(clientconfig.AgentKeys(p))); err != nil {
			return err
		}
		h.RestartAgent()
	}
	return nil
}
