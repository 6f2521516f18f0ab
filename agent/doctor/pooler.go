package doctor

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/routing/pooler"
	"github.com/witnessd/witnessd/internal/view/clientconfig"
)

const poolerRemedy = "use the settings from witnessctl pair client-config NAME pgbouncer"

// checkPoolers checks that this host can control the PgBouncers in front of an instance, and their settings.
func (h host) checkPoolers(ctx context.Context, i config.Instance) []Finding {
	var found []Finding
	for _, console := range i.PgBouncer.Consoles {
		found = append(found, h.checkPooler(ctx, i, console)...)
	}
	return found
}

func (h host) checkPooler(ctx context.Context, i config.Instance, console string) []Finding {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	address := pooler.ConsoleAddress(console)
	f := Finding{Check: "PgBouncer of " + i.Name, Result: Good, Detail: "answers at " + address}
	var settings pooler.Settings
	err := i.PgBouncer.Check(ctx, console)
	if err == nil {
		settings, err = pooler.ReadSettings(ctx, console, i.PgBouncer.Databases)
	}
	if err != nil {
		effect := "disconnects its clients"
		if i.PgBouncer.Drain {
			effect = "fails"
		}
		return []Finding{f.withWarning(engine.OneLine(err.Error()), "let this host log in as one of PgBouncer's "+
			"admin_users, or fix pgbouncer.consoles and databases; until then a switchover "+effect)}
	}
	file, _, _ := h.store.Epoch(i.Name).Load() // checkEpochFiles reports errors
	found := []Finding{checkPoolerTimeouts(settings.Global, file.Timing.Lease, i)}
	for _, d := range settings.Databases {
		found = append(found, checkPoolMode(d), checkPoolerTarget(ctx, i, d))
	}
	for n := range found {
		found[n].Check += " of " + i.Name
		found[n].Detail = address + ": " + found[n].Detail
	}
	return append([]Finding{f}, found...)
}

func checkPoolMode(d pooler.Database) Finding {
	f := Finding{Check: "PgBouncer mode", Result: Good, Detail: d.Name + " has pool_mode " + d.PoolMode}
	if d.PoolMode != "transaction" && d.PoolMode != "statement" {
		return f.withWarning(f.Detail+", so it cannot drain while a client is connected",
			"set pool_mode = transaction, if the applications keep no session state")
	}
	return f
}

// checkPoolerTimeouts tolerates twice the recommended timeouts.
func checkPoolerTimeouts(settings map[string]string, lease time.Duration, i config.Instance) Finding {
	number := func(key string) float64 {
		n, _ := strconv.ParseFloat(settings[key], 64) // A version without the setting behaves as with 0.
		return n
	}
	want := clientconfig.TimeoutsFor(lease, 0)
	var wrong []string
	report := func(effect string, keys ...string) {
		for n, key := range keys {
			keys[n] = fmt.Sprintf("%s = %v", key, number(key))
		}
		if len(keys) > 0 {
			wrong = append(wrong, effect+" ("+strings.Join(keys, ", ")+")")
		}
	}
	var slow []string
	for key, limit := range map[string]int{
		"tcp_keepalive": 1, "tcp_keepidle": want.TCP, "tcp_keepintvl": want.TCP, "tcp_user_timeout": want.TCP * 1000,
		"server_connect_timeout": want.Connect,
	} {
		isNeeded := key != "tcp_user_timeout" || len(i.VIP.Addresses) == 0 // See PgBouncerSettings.
		if n := number(key); isNeeded && (n <= 0 || n > float64(2*limit)) {
			slow = append(slow, key)
		}
	}
	slices.Sort(slow)
	report("clients hang after a host is lost", slow...)
	if n := number("tcp_user_timeout"); n > 0 && n < float64(clientconfig.TimeoutsFor(0, 0).TCP*1000) {
		report("brief packet loss ends healthy sessions", "tcp_user_timeout")
	}
	if number("server_login_retry") > 1 {
		report("clients are refused after a failover", "server_login_retry")
	}
	if n := number("query_wait_timeout"); n > 0 && n < i.PgBouncer.Wait.Seconds()+float64(want.TCP) {
		report("queued queries may fail in a switchover", "query_wait_timeout")
	}
	f := Finding{Check: "PgBouncer timeouts", Result: Good, Detail: "they fit the pair's timing"}
	if len(wrong) > 0 {
		return f.withWarning(strings.Join(wrong, "; "), poolerRemedy)
	}
	return f
}

// checkPoolerTarget checks that a database entry follows the primary. Each host looks for its own gate in a list.
func checkPoolerTarget(ctx context.Context, i config.Instance, d pooler.Database) Finding {
	f := Finding{Check: "PgBouncer target", Result: Good,
		Detail: fmt.Sprintf("%s points to %s port %s", d.Name, strings.Join(d.Hosts, ","), d.Port)}
	_, databasePort, _ := net.SplitHostPort(i.Listen())
	gateHost, gatePort, _ := net.SplitHostPort(i.Gate.Reachable())
	var vips []string
	for _, p := range i.VIP.Prefixes() {
		vips = append(vips, p.Addr().String())
	}
	switch {
	case countHostsIn(ctx, d.Hosts, vips) == len(d.Hosts) && (d.Port == databasePort || d.Port == gatePort):
		f.Detail += ", the virtual IP"
	case d.Port == gatePort && len(d.Hosts) > 1 && countHostsIn(ctx, d.Hosts, append(listOwnAddresses(), gateHost)) == 1:
		f.Detail += ", which includes this host's gate"
	default:
		return f.withWarning(f.Detail+", which is neither the virtual IP nor a list of the gates",
			"nothing, if that address follows the primary and survives the loss of either host; otherwise "+poolerRemedy)
	}
	return f
}

// countHostsIn returns how many of the hosts are, or resolve to, one of the addresses.
func countHostsIn(ctx context.Context, hosts, addresses []string) int {
	count := 0
	for _, host := range hosts {
		resolved, _ := net.DefaultResolver.LookupHost(ctx, host) // A name that does not resolve is compared as it is.
		if slices.ContainsFunc(append(resolved, host), func(a string) bool { return slices.Contains(addresses, a) }) {
			count++
		}
	}
	return count
}

func listOwnAddresses() []string {
	var own []string
	networks, _ := net.InterfaceAddrs() // Without them, the target is reported as not recognized.
	for _, n := range networks {
		address, _, _ := strings.Cut(n.String(), "/")
		own = append(own, address)
	}
	return own
}
