package clientconfig

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const gatesWarning = `; WARNING: PgBouncer uses all gates in turn. A reboot of any host, even the mirror, can fail
; transactions. A virtual IP (vip.addresses) avoids that, and load_balance_hosts = disable (1.24) makes it rarer.
; tcp_user_timeout also cuts off a client that stops reading for that long: let exports bypass PgBouncer.

`

// PgBouncer returns a pgbouncer.ini that ends with [AgentKeys] as a comment. route leads from PgBouncer to the primary.
func PgBouncer(p Pair, route Route) (string, error) {
	route, targets, err := p.resolveRoute(route)
	if err := cmp.Or(p.checkPoolers(), checkName("database", p.Database), err); err != nil {
		return "", err
	}
	switch {
	case route == ViaHosts:
		return "", needsRouting("PgBouncer")
	case !haveSamePort(targets):
		return "", errors.New("the gates have different ports, and PgBouncer takes only one; change gate.listen")
	case !haveSamePort(p.Poolers):
		return "", errors.New("the poolers have different ports, so one file cannot serve them; give them the same")
	case p.Database == "pgbouncer":
		return "", errors.New("the database name pgbouncer is reserved for the admin console; choose another")
	}
	hosts, _, _ := joinAddresses(targets)
	var warning string
	if route == ViaGates {
		warning = gatesWarning
	}
	return warning + fmt.Sprintf(`[databases]
%s = host=%s port=%d

[pgbouncer]
listen_addr = *
listen_port = %d
auth_type = scram-sha-256
auth_file = /etc/pgbouncer/userlist.txt
admin_users = witness
%s
; Add this to the instance in witness-agent.yaml on every host, and restart the agents:
;%s
`, p.Database, hosts, targets[0].Port, p.Poolers[0].Port,
		PgBouncerSettings(TimeoutsFor(p.Lease, p.MirrorTimeout), route),
		strings.ReplaceAll(strings.TrimSuffix(AgentKeys(p), "\n"), "\n", "\n;")), nil
}

// PgBouncerSettings returns the lines of the section [pgbouncer] that do not depend on addresses and logins.
//
// tcp_user_timeout also cuts off a client that reads slowly. A virtual IP needs none, because its next owner resets the
// connections of a lost host.
func PgBouncerSettings(t Timeouts, route Route) string {
	userTimeout := t.TCP * 1000
	if route == ViaVIP {
		userTimeout = 0
	}
	return fmt.Sprintf(`pool_mode = transaction
; Notice a lost host. These also apply to PgBouncer's clients; a virtual IP needs no user timeout.
tcp_user_timeout = %d
tcp_keepidle = 2
tcp_keepintvl = 1
tcp_keepcnt = %d
; Reconnect at once, and queue queries until there is a primary.
server_connect_timeout = %d
server_login_retry = 0
query_wait_timeout = %d
; JDBC sends this parameter.
ignore_startup_parameters = extra_float_digits
`, userTimeout, t.TCP, t.Connect, t.Queue)
}

// AgentKeys returns the pgbouncer section of an instance, indented as in witness-agent.yaml.
func AgentKeys(p Pair) string {
	var b strings.Builder
	b.WriteString("    pgbouncer:\n      consoles:\n")
	for _, a := range p.Poolers {
		fmt.Fprintf(&b, "        - \"host=%s port=%d user=witness passfile=/etc/witnessd/pgbouncer.pass\"\n", a.Host, a.Port)
	}
	fmt.Fprintf(&b, "      databases: [%q]\n      wait: 3s\n      drain: true\n", p.Database)
	return b.String()
}

func (p Pair) checkPoolers() error {
	switch {
	case p.Engine != Postgres:
		return fmt.Errorf("engine %q does not work with PgBouncer; connect through a virtual IP or the gates", p.Engine)
	case len(p.Poolers) == 0:
		return errors.New("the address of PgBouncer is missing")
	}
	return checkAddresses(p.Poolers...)
}

func haveSamePort(list []Address) bool {
	return !slices.ContainsFunc(list, func(a Address) bool { return a.Port != list[0].Port })
}
