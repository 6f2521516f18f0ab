package lab

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// VirtualAddress is the VIP of the only pair of a fleet with Options.Address.
const VirtualAddress = "10.77.254.1"

// ByAddress names a client of the virtual address.
const ByAddress = "virtual address"

// VIPClients returns the pair's Writers plus two clients that use only its virtual IP.
func (p *Pair) VIPClients() []*Client {
	to := []string{net.JoinHostPort(VirtualAddress, p.Hosts[0].databasePort())}
	return append(p.Writers(), &Client{Work: Commits, To: to, Name: ByAddress},
		&Client{Work: Commits, To: to, Name: ByAddress, Brief: true})
}

// Span is an interval during which a host had the virtual address.
type Span struct {
	Host        string
	From, Until time.Time // as observed; Until is the end of the watch if the host still has the address
}

// Owners watches which hosts of a pair have the virtual address.
type Owners struct {
	cancel context.CancelFunc
	ended  sync.WaitGroup
	mu     sync.Mutex
	spans  []Span
}

// addressPollInterval is the resolution of a Span.
const addressPollInterval = 10 * time.Millisecond

// WatchAddress starts polling the hosts' kernels, not their agents, for the virtual IP.
func (p *Pair) WatchAddress(ctx context.Context) (*Owners, error) {
	ctx, cancel := context.WithCancel(ctx)
	o := &Owners{cancel: cancel}
	for _, h := range p.Hosts {
		kernel, err := netlink.NewHandleAt(netns.NsHandle(h.space.file.Load().Fd()))
		if err != nil {
			cancel()
			return nil, fmt.Errorf("list the addresses of %s: %w", h.Name, err)
		}
		o.ended.Go(func() {
			defer kernel.Close()
			for had := false; ctx.Err() == nil; time.Sleep(addressPollInterval) {
				if all, err := kernel.AddrList(nil, syscall.AF_INET); err == nil {
					has := slices.ContainsFunc(all, func(a netlink.Addr) bool { return a.IP.String() == VirtualAddress })
					o.recordOwner(h.Name, had, has, time.Now())
					had = has
				}
			}
		})
	}
	return o, nil
}

func (o *Owners) recordOwner(host string, had, has bool, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if has && !had {
		o.spans = append(o.spans, Span{Host: host, From: now})
	}
	for i := len(o.spans) - 1; has && i >= 0; i-- {
		if o.spans[i].Host == host {
			o.spans[i].Until = now
			return
		}
	}
}

// Stop stops polling and returns the spans in order. It is idempotent.
func (o *Owners) Stop() []Span {
	o.cancel()
	o.ended.Wait()
	return o.spans
}
