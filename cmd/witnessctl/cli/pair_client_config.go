package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/clientconfig"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// clientOptions are the arguments and flags of pair client-config.
type clientOptions struct {
	client, database, via, balancer string
	poolers                         []string
}

func (r *runner) pairClientConfig() *cobra.Command {
	var o clientOptions
	cmd := &cobra.Command{
		Use: "client-config NAME CLIENT", Short: "print settings for PgBouncer, HAProxy or a driver",
		Long: `Print a client's configuration, with the pair's addresses and with timeouts that fit its timing. Add
credentials and TLS settings yourself. Print it again after changing the pair's hosts or profile. CLIENT is:

  pgbouncer       pgbouncer.ini, and the keys for the agents; needs --pooler
  haproxy         haproxy.cfg
  libpq           a connection string, also for psql and psycopg
  pgx             a Go function
  node-postgres   the options of a Pool
  jdbc            a URL, for PostgreSQL or MariaDB
  sqlalchemy      a URL, for psycopg2 or mysqlclient
  mysqlclient     a Python call, for MariaDB Connector/C

With --pooler, a driver connects to that PgBouncer instead of the pair.`,
		Example: `  witnessctl pair client-config sales pgbouncer --pooler app1:6432
  witnessctl pair client-config sales jdbc --pooler localhost:6432
  witnessctl pair client-config sales libpq --database orders --via hosts`,
		Args: exactArgs("NAME", "CLIENT"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		o.client = args[1]
		if err := o.validate(); err != nil {
			return err
		}
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		text, err := o.render(a.GetPair())
		if err != nil {
			return fmt.Errorf("configure %s for pair %s: %w", o.client, a.GetPair().GetName(), err)
		}
		return r.printValue(map[string]string{"client": o.client, "configuration": text},
			func(view.View) string { return strings.TrimSuffix(text, "\n") + "\n" })
	})
	cmd.Flags().StringVar(&o.database, "database", "", "the database's `name` (default: the pair's name)")
	cmd.Flags().StringVar(&o.via, "via", "", "the `route`: vip, gates or hosts (default: the first that the pair has)")
	cmd.Flags().StringSliceVar(&o.poolers, "pooler", nil, "`host:port` of a PgBouncer; repeatable")
	cmd.Flags().StringVar(&o.balancer, "balancer", "", "`host:port` of a load balancer in front of the pair")
	return cmd
}

func (o clientOptions) validate() error {
	isDriver := slices.Contains(clientconfig.Drivers(clientconfig.Postgres), o.client) ||
		slices.Contains(clientconfig.Drivers(clientconfig.MariaDB), o.client)
	switch {
	case !isDriver && o.client != "pgbouncer" && o.client != "haproxy":
		return cmdline.UsageErrorf("%q is not a known client", o.client)
	case !slices.Contains([]string{"", "vip", "gates", "hosts"}, o.via):
		return cmdline.UsageErrorf("--via is vip, gates or hosts, not %q", o.via)
	case o.client == "pgbouncer" && len(o.poolers) == 0:
		return cmdline.UsageErrorf("pgbouncer needs --pooler HOST:PORT, the address at which the agents reach it")
	case o.client == "haproxy" && (len(o.poolers) > 0 || o.via != "" || o.database != ""):
		return cmdline.UsageErrorf("--pooler, --via and --database do not apply to haproxy")
	case o.balancer != "" && (o.client == "haproxy" || o.via != "" || (isDriver && len(o.poolers) > 0)):
		return cmdline.UsageErrorf("--balancer does not apply to haproxy, with --via, or to a driver with --pooler")
	case o.balancer != "" && parseClientAddress(o.balancer, "").Host == "":
		return cmdline.UsageErrorf("--balancer %q is not HOST:PORT", o.balancer)
	case isDriver && len(o.poolers) > 0 && o.via != "":
		return cmdline.UsageErrorf("a driver takes either --pooler or --via")
	}
	for _, text := range o.poolers {
		if parseClientAddress(text, "").Host == "" {
			return cmdline.UsageErrorf("--pooler %q is not HOST:PORT", text)
		}
	}
	return nil
}

func (o clientOptions) render(pair *witnessv1.Pair) (string, error) {
	p, err := describeForClients(pair)
	if err != nil {
		return "", err
	}
	p.Database = cmp.Or(o.database, pair.GetName())
	for _, text := range o.poolers {
		p.Poolers = append(p.Poolers, parseClientAddress(text, ""))
	}
	if o.balancer != "" {
		for _, h := range p.Hosts {
			if h.Gate.Host == "" {
				return "", fmt.Errorf("%s has no gate, and a balancer must not lead to the database's port; set gate.listen "+
					"(docs/guides/cloud.md)", h.Name)
			}
		}
		p = p.Behind(parseClientAddress(o.balancer, ""))
	}
	switch o.client {
	case "pgbouncer":
		return clientconfig.PgBouncer(p, clientconfig.Route(o.via))
	case "haproxy":
		return clientconfig.HAProxy(p, deploy.HAProxyConfig)
	}
	return clientconfig.Driver(p, o.client, clientconfig.Route(o.via))
}

// describeForClients collects the addresses of all hosts that may become the primary. It needs a report from each, or
// the choice of the route would depend on which hosts are up.
func describeForClients(pair *witnessv1.Pair) (clientconfig.Pair, error) {
	p := clientconfig.Pair{
		Lease: pair.GetPolicy().GetLease().AsDuration(), MirrorTimeout: pair.GetPolicy().GetMirrorTimeout().AsDuration(),
	}
	states := map[string]*witnessv1.HostState{}
	for _, state := range view.AllHosts(pair) {
		states[state.GetHost()] = state
	}
	var vips []clientconfig.Address // those that all hosts so far have
	for _, m := range view.AllMembers(pair) {
		if view.FindReplica(pair, m.GetHost()).GetReplica().GetDelay().AsDuration() > 0 {
			continue
		}
		state := states[m.GetHost()]
		if state.GetReport() == nil {
			return p, fmt.Errorf("%s has not reported its addresses; start its agent", m.GetHost())
		}
		h := describeHostForClients(m, state)
		var own []clientconfig.Address
		for _, a := range state.GetReport().GetAddresses() {
			vip := clientconfig.Address{Host: a.GetAddress(), Port: h.Database.Port}
			if len(p.Hosts) == 0 || slices.Contains(vips, vip) {
				own = append(own, vip)
			}
		}
		p.Engine = cmp.Or(p.Engine, m.GetEngine())
		p.Hosts = append(p.Hosts, h)
		vips = own
	}
	p.VIP = cmp.Or(vips...)
	return p, nil
}

func describeHostForClients(m *witnessv1.Member, state *witnessv1.HostState) clientconfig.Host {
	h := clientconfig.Host{Name: m.GetHost(), Instance: m.GetInstance()}
	h.Database = parseClientAddress(m.GetServiceAddress(), "")
	h.Gate = parseClientAddress(state.GetReport().GetGateAddress(), h.Database.Host)
	isLocal := func(a clientconfig.Address) bool { return a.Host == "localhost" || net.ParseIP(a.Host).IsLoopback() }
	if a := parseClientAddress(state.GetAgent().GetHttpAddress(), h.Database.Host); !isLocal(a) || isLocal(h.Database) {
		h.HTTP = a
	}
	if state.GetReport().GetFenceLevel() == "gate" { // The database's own port would bypass the fence.
		h.Database = h.Gate
	}
	return h
}

// parseClientAddress parses HOST:PORT, and replaces a wildcard by defaultHost. It returns zero for invalid text.
func parseClientAddress(text, defaultHost string) clientconfig.Address {
	host, portText, _ := net.SplitHostPort(text) // After an error, the port is empty.
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return clientconfig.Address{}
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = defaultHost
	}
	return clientconfig.Address{Host: host, Port: int(port)}
}
