package doctor

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// readListeners asks the instance, because its stored settings lack T-SQL endpoints and the listeners of groups.
func readListeners(ctx context.Context, config sqlserver.Config) ([]netip.AddrPort, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	client := sqlserver.NewClient(config, config.ConnectAddress())
	defer client.Close()
	rows, err := client.Admin(ctx, tsql.ClientListeners())
	if err == nil && len(rows) == 0 {
		err = errors.New("the instance lists none")
	}
	var list []netip.AddrPort
	for _, row := range rows {
		ip, err := netip.ParseAddr(asText(row["ip_address"]))
		if err != nil {
			return nil, err
		}
		list = append(list, netip.AddrPortFrom(ip, uint16(asInt(row["port"]))))
	}
	return list, err
}

// judgeListeners checks that other hosts cannot bypass the fence, which closes only the listen address. Loopback
// sockets do not count: SQL Server has some of its own, such as the dedicated administrator connection.
func (r *report) judgeListeners() {
	const name = "other listeners"
	host, _, _ := net.SplitHostPort(r.config.Listen)
	fenced, err := netip.ParseAddr(host)
	allFenced := err != nil || fenced.IsUnspecified()
	var open []string
	for _, l := range r.listeners {
		if !l.Addr().IsLoopback() && (int(l.Port()) != r.listenPort() || (!allFenced && l.Addr() != fenced)) {
			open = append(open, l.String())
		}
	}
	switch {
	case !r.local.isReachable(): // judgeListen reports that
	case r.listenersErr != nil:
		r.weak(name, recipe.Note("check that the agent's login has VIEW SERVER STATE"), "not checked: %v", r.listenersErr)
	case len(open) > 0:
		r.weak(name, recipe.Note("correct listen, remove these listeners, or block them in the firewall"),
			"the fence closes only %s; clients of %s are cut off only when the instance is stopped or demoted",
			r.config.Listen, strings.Join(open, ", "))
	default:
		r.good(name, "the instance has no other TCP listener for remote clients")
	}
}
