package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/agent/watchdog"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// Options are what the fences of one host depend on.
type Options struct {
	Config     config.Config
	Store      state.Store
	Names      *resolver.Resolver
	Watchdog   *watchdog.Watchdog
	Clock      func() lease.Instant
	NewAlarm   func() clock.Alarm[lease.Instant]
	Log        *slog.Logger
	OpenKernel func(ctx context.Context, o fence.KernelOptions) (Kernel, error)
	StartGuard watchdog.StartFunc // nil: there is no watchdog process
	// OnRetryEnded is called from the background when RetryKernel has a result to handle.
	OnRetryEnded func()
}

// Host holds what the instances of a host share: the kernel fence and the watchdogs. The loop owns it, except that
// Stats is safe for concurrent use.
type Host struct {
	o       Options
	running sync.WaitGroup

	kernel    atomic.Pointer[Kernel] // nil if unavailable
	kernelErr error                  // why kernel is nil
	retry     kernelRetry

	guard     *watchdog.Keeper   // nil: there is no watchdog process
	stopGuard context.CancelFunc // nil until StartGuard
	markErr   error              // why the watchdog process cannot follow a lease
	atEnd     bool               // the supervisor fences when the agent is dead and its lease has expired
}

// atEndVariable is set by a unit that runs `witness-agent fence at-end` after the agent exits.
const atEndVariable = "WITNESS_AGENT_AT_END"

// NewHost touches neither the kernel nor a database.
func NewHost(o Options) *Host { return &Host{o: o, atEnd: os.Getenv(atEndVariable) == "1"} }

// OpenKernel installs the kernel fence before any database is touched. Ports that the previous agent process left
// open under a valid lease stay open. Closed ports stay closed, even if this start fails.
func (h *Host) OpenKernel(ctx context.Context) error {
	if h.o.Config.ClusterOnly() {
		h.kernelErr = errors.New("the agent manages no database")
		return nil
	}
	if !h.wantsKernel() {
		h.kernelErr = errors.New("the configuration chose a weaker level (fence.level)")
		return nil
	}
	// The rules exempt the partner by its address, and a saved one may now belong to another machine, or to this one.
	// The first call registers the names.
	if _, err := h.loadServices(); err != nil {
		return err
	}
	lookups, cancel := context.WithTimeout(ctx, resolver.StartupTimeout)
	h.o.Names.AwaitLookups(lookups)
	cancel()
	services, err := h.loadServices()
	if err != nil {
		return err
	}
	kernel, err := h.newKernel(ctx, services)
	if err == nil {
		h.kernel.Store(&kernel)
		return nil
	}
	if h.o.Config.Fence.Level == config.FenceKernel {
		return fmt.Errorf("fence.level is kernel: %w", err)
	}
	h.kernelErr = err
	h.retry.schedule(h.o.Clock())
	h.o.Log.ErrorContext(ctx, "kernel fence unavailable; using a weaker level and retrying. A table left by an earlier "+
		"start closes the database ports when its last lease expires: fix the cause, or run witness-agent fence remove "+
		"as root", "table", h.o.Config.Fence.Table, "error", err)
	return nil
}

func (h *Host) newKernel(ctx context.Context, services []fence.StartService) (Kernel, error) {
	return h.o.OpenKernel(ctx, fence.KernelOptions{
		Table: h.o.Config.Fence.Table, Clock: h.o.Clock, Alarm: h.o.NewAlarm(), Logger: h.o.Log, Services: services,
	})
}

// currentKernel returns the kernel fence, or nil. It is safe for concurrent use.
func (h *Host) currentKernel() Kernel {
	if kernel := h.kernel.Load(); kernel != nil {
		return *kernel
	}
	return nil
}

func (h *Host) wantsKernel() bool {
	return h.o.Config.Fence.Level == config.FenceAuto || h.o.Config.Fence.Level == config.FenceKernel
}

// HasLeftoverTable reports whether an earlier configuration may have left a table that this one does not use. That
// would close the ports when its last lease expires. Only a test's configuration has no level, and it has no table.
func (h *Host) HasLeftoverTable() bool { return !h.wantsKernel() && h.o.Config.Fence.Level != "" }

// RemoveLeftoverTable opens the ports to all clients, so databases without a write lease must be fenced first.
func (h *Host) RemoveLeftoverTable(ctx context.Context) {
	if err := fence.RemoveTable(h.o.Config.Fence.Table); err != nil {
		h.o.Log.WarnContext(ctx, "an nftables table from an earlier run may still block ports; run witness-agent fence "+
			"remove as root", "table", h.o.Config.Fence.Table, "error", err)
	}
}

// loadServices reads from the state files which instances are paired, and until when their ports were left open.
func (h *Host) loadServices() ([]fence.StartService, error) {
	var list []fence.StartService
	for _, c := range h.o.Config.Instances {
		file, known, err := h.o.Store.Epoch(c.Name).Load()
		if err != nil {
			return nil, fmt.Errorf("instance %s: %w", c.Name, err)
		}
		if !known || file.Epoch == 0 {
			continue
		}
		s := fence.StartService{Service: h.kernelService(c, h.loadBarredHosts(c.Name, file))}
		if m := h.o.Store.Mark(c.Name).Load(); m.Epoch == file.Epoch && file.Primary == h.o.Config.Host {
			s.Right = fence.Right{Until: m.Until, Endless: m.Endless}
		}
		list = append(list, s)
	}
	return list, nil
}

// kernelService describes an instance to the kernel fence. Unresolved names are omitted until a later call. Replicas
// get no exemption, which would admit every program on their hosts: they stream only while clients are admitted.
func (h *Host) kernelService(c config.Instance, barred *barredHosts) fence.Service {
	s := fence.Service{Name: c.Name}
	host, port := resolver.SplitHostPort(c.Listen())
	s.Port = port
	s.Addresses = parseListenHosts(append(c.Spec().ListenHosts, host))
	s.Partners, s.PartnerPort = h.resolvePeer(barred.file.Peer)
	for _, p := range barred.listPeers() {
		addresses, port := h.resolvePeer(p)
		for _, ip := range addresses {
			s.Barred = append(s.Barred, netip.AddrPortFrom(ip, port))
		}
	}
	return s
}

// resolvePeer returns the known addresses of another host, and its database's port.
func (h *Host) resolvePeer(p lease.Peer) ([]netip.Addr, uint16) {
	link, _ := resolver.SplitHostPort(p.LinkAddress)
	service, port := resolver.SplitHostPort(p.ServiceAddress)
	return h.o.Names.Addresses(link, service), port
}

// Wait returns when the background work has ended, after its context was canceled and the loop has exited.
func (h *Host) Wait() {
	if h.stopGuard != nil {
		h.stopGuard()
	}
	h.running.Wait()
}

// Stats returns the counters for the metrics.
func (h *Host) Stats() fence.KernelStats {
	kernel := h.currentKernel()
	if kernel == nil {
		return fence.KernelStats{}
	}
	return kernel.Stats()
}

// CloseKernel leaves open ports open until their leases expire, so that the next agent process can take over.
func (h *Host) CloseKernel() {
	kernel := h.currentKernel()
	if pending := h.retry.pending; pending != nil {
		if result := <-pending; result.err == nil {
			kernel = result.kernel
		}
	}
	if kernel == nil {
		return
	}
	if err := kernel.Close(); err != nil {
		h.o.Log.Warn("close the kernel fence", "error", err)
	}
}
