//go:build linux

package checks

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
)

// lookupTimeout keeps a DNS outage from using up the time of the checks that follow.
const lookupTimeout = time.Second

// ListenerWarnings reports the addresses and sockets that the server has, or that its files ask for, and that a start
// by the agent omits.
func (ch *Checker) ListenerWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) (all []engine.Warning, err error) {
	const remedy = "if clients use them, add them to %s in the agent's configuration, and restart the agent"
	rows, err := ask(ctx, "select current_setting('listen_addresses'), current_setting('unix_socket_directories')")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, lookupTimeout))
	defer cancel()
	if lost := ch.omitCovered(ctx, rows[0].Text(0)); len(lost) > 0 {
		all = append(all, warning.ListenDiffers.With(
			"the server listens on "+strings.Join(lost, ", ")+", but will not when the agent next starts it",
			fmt.Sprintf(remedy, "listen_addresses")))
	} else if r.Managed {
		// A clone may have brought the partner's addresses.
		ignored := slices.DeleteFunc(ch.omitCovered(ctx, ch.ConfiguredSettings()["listen_addresses"]), isForeignAddress)
		if len(ignored) > 0 {
			all = append(all, warning.ListenIgnored.With(
				"the server does not listen on "+strings.Join(ignored, ", ")+", although its configuration names them",
				fmt.Sprintf(remedy, "listen_addresses")+" and the pair"))
		}
	}
	if err := ctx.Err(); err != nil && len(all) > 0 {
		return nil, fmt.Errorf("resolve the listen addresses: %w", err)
	}
	lost := slices.DeleteFunc(ch.SplitSocketDirs(rows[0].Text(1)), func(dir string) bool {
		return instance.ContainsPath(ch.SocketDirs(), dir)
	})
	if len(lost) > 0 {
		all = append(all, warning.SocketDirDiffers.With(
			"the server has sockets in "+strings.Join(lost, ", ")+", but will not when the agent next starts it",
			fmt.Sprintf(remedy, "socket_dirs")))
	}
	return all, nil
}

// omitCovered returns those of the listen_addresses that a start by the agent lacks.
func (ch *Checker) omitCovered(ctx context.Context, addresses string) []string {
	isCovered := func(host string) bool { return coversHost(ctx, ch.ListenAddresses(), host) }
	hosts := pgconf.SplitList(addresses)
	if i := slices.Index(hosts, "*"); i >= 0 && isCovered("0.0.0.0") {
		hosts[i] = "::" // Only IPv6 can be missing, and "*" would read as if no client could connect.
	}
	return slices.DeleteFunc(hosts, isCovered)
}

func isForeignAddress(host string) bool {
	ip := net.ParseIP(host)
	if ip == nil || ip.IsLoopback() || ip.IsUnspecified() {
		return false
	}
	own, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// UpdateWarnings reports a server that runs deleted binaries or libraries.
func UpdateWarnings(_ context.Context, r *postmaster.Run, _ sqlconn.QueryFunc) ([]engine.Warning, error) {
	return process.UpdateWarnings(r.PID, "restart it with witnessctl pair restart")
}
