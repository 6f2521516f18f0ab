package witnessd

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

const (
	// machineCheckInterval is how soon the leader queries a node that it has not queried before.
	machineCheckInterval = time.Second
	// machineRefreshInterval is how soon a changed name or address is noticed.
	machineRefreshInterval = 15 * time.Second
	// machineStartupDelay is how long a node that has come up is queried at every check. Its reverse lookups may still
	// be running.
	machineStartupDelay = 6 * time.Second
	// slowLookupTimeout is more than a healthy name server takes.
	slowLookupTimeout = time.Second
	// maxMachineNames bounds the work per pair on a machine with many interfaces.
	maxMachineNames = 32
)

// hasMachineNames is false on loopback, where processes stand for machines.
func (n *Node) hasMachineNames() bool {
	host, _, _ := net.SplitHostPort(n.config.API.Advertise)
	return n.lookupNames != nil && host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// startMachineTracking keeps the names of each node's machine current, because a node is lost with the database host
// that it runs on. It waits for no name server.
func (n *Node) startMachineTracking(ctx context.Context, parts *sync.WaitGroup) {
	if !n.hasMachineNames() {
		return
	}
	expired, cancel := context.WithCancel(ctx)
	cancel()
	n.updateMachineNames(expired) // the host name, the addresses and the hosts file
	parts.Go(func() {
		for ctx.Err() == nil {
			n.updateMachineNames(ctx)
			_ = clock.Sleep(ctx, machineRefreshInterval) // the loop checks ctx
		}
	})
	parts.Go(func() { n.trackMachines(ctx) })
}

// trackMachines queries the nodes for their machines. Followers do this too, so that a new leader need not wait for it.
func (n *Node) trackMachines(ctx context.Context) {
	var queried time.Time
	upSince := map[string]time.Time{}
	for ctx.Err() == nil {
		isDue := clock.Since(queried) >= machineRefreshInterval
		for _, node := range n.rpc.Nodes() {
			if !node.Up {
				delete(upSince, node.ID)
				continue
			}
			upSince[node.ID] = cmp.Or(upSince[node.ID], clock.Now())
			isDue = isDue || node.PlaceUnknown || clock.Since(upSince[node.ID]) < machineStartupDelay
		}
		if isDue {
			queried = clock.Now()
			n.rpc.RefreshNodes(ctx)
		}
		_ = clock.Sleep(ctx, machineCheckInterval) // the loop checks ctx
	}
}

// updateMachineNames also keeps the earlier names if the lookups were slow, because some may then have timed out.
func (n *Node) updateMachineNames(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, resolver.LookupTimeout)
	defer cancel()
	began := clock.Now()
	names := n.lookupNames(ctx)
	if earlier := n.machineNames.Load(); earlier != nil && clock.Since(began) >= slowLookupTimeout {
		isFound := func(name string) bool { return slices.Contains(names, name) }
		names = append(names, slices.DeleteFunc(slices.Clone(*earlier), isFound)...)
	}
	n.machineNames.Store(new(names[:min(len(names), maxMachineNames)]))
}

// LookupMachineNames returns this machine's host name, its IP addresses, and the names that the hosts file or reverse
// DNS has for them. It omits what it cannot find out before ctx ends.
func LookupMachineNames(ctx context.Context) []string {
	hostname, _ := os.Hostname()
	addresses, _ := net.InterfaceAddrs()
	return listMachineNames(hostname, addresses, func(ip string) []string {
		names, _ := net.DefaultResolver.LookupAddr(ctx, ip)
		return names
	})
}

func listMachineNames(hostname string, addresses []net.Addr, lookup func(ip string) []string) (names []string) {
	add := func(name string) {
		name = strings.TrimSuffix(name, ".")
		short, _, _ := strings.Cut(name, ".")
		if short != "" && short != "localhost" && utf8.ValidString(name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	add(hostname)
	for _, address := range addresses {
		if a, ok := address.(*net.IPNet); ok && a.IP.IsGlobalUnicast() {
			add(a.IP.String())
			for _, name := range lookup(a.IP.String()) {
				add(name)
			}
		}
	}
	return names
}
