package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/timing"
)

// openKernel installs the kernel fence before any database is touched. Ports that the previous agent process left
// open under a valid lease stay open. Closed ports stay closed, even if this start fails.
func (a *Agent) openKernel(ctx context.Context) error {
	if a.config.ClusterOnly() {
		a.kernelErr = errors.New("the agent manages no database")
		return nil
	}
	if !a.wantsKernel() {
		a.kernelErr = errors.New("the configuration chose a weaker level (fence.level)")
		return nil
	}
	a.users = map[string]uint32{} // looked up once: a slow directory service must not block the loop
	for _, c := range a.config.Instances {
		a.users[c.Name] = c.UserID()
	}
	// The first call registers the names to resolve. Most are cached from the previous agent process.
	if _, err := a.loadServices(); err != nil {
		return err
	}
	first, cancel := context.WithTimeout(ctx, dnsStartupTimeout)
	a.names.resolveAll(first)
	cancel()
	services, err := a.loadServices()
	if err != nil {
		return err
	}
	kernel, err := a.newKernel(ctx, services)
	if err == nil {
		a.kernel.Store(&kernel)
		return nil
	}
	if a.config.Fence.Level == config.FenceKernel {
		return fmt.Errorf("fence.level is kernel: %w", err)
	}
	a.kernelErr = err
	a.kernelRetry.schedule(a.clock())
	a.log.ErrorContext(ctx, "kernel fence unavailable; using a weaker level and retrying. A table left by an earlier "+
		"start closes the database ports when its last lease expires: fix the cause, or run witness-agent fence remove "+
		"as root", "table", a.config.Fence.Table, "error", err)
	return nil
}

func (a *Agent) newKernel(ctx context.Context, services []fence.StartService) (kernelFence, error) {
	return a.opts.Kernel(ctx, fence.KernelOptions{
		Table: a.config.Fence.Table, Clock: a.clock, Alarm: a.newAlarm(), Logger: a.log, Services: services,
	})
}

// currentKernel returns the kernel fence, or nil. It is safe for concurrent use.
func (a *Agent) currentKernel() kernelFence {
	if kernel := a.kernel.Load(); kernel != nil {
		return *kernel
	}
	return nil
}

func (a *Agent) wantsKernel() bool {
	return a.config.Fence.Level == config.FenceAuto || a.config.Fence.Level == config.FenceKernel
}

// dropKernel removes the table left by an earlier configuration, which would close the ports when its last lease
// expires. Databases without a write lease are fenced first, because the table may be all that blocks their
// clients.
func (a *Agent) dropKernel(ctx context.Context) {
	if a.wantsKernel() || a.config.Fence.Level == "" {
		return // only a test's configuration has no level, and it has no table
	}
	for _, i := range a.instances {
		if _, _, ok := i.state.ServeUntil(a.clock()); ok || !i.managed || i.state.File.Epoch == 0 {
			continue
		}
		if seen, err := i.observeEngine(ctx, a.clock); err == nil && (!seen.Running || seen.Role == hold.RoleMirror) {
			continue
		}
		a.fenceInstance(ctx, i, "the kernel fence is being removed, and this host has no write lease")
	}
	if err := fence.RemoveTable(a.config.Fence.Table); err != nil {
		a.log.WarnContext(ctx, "an nftables table from an earlier run may still block ports; run witness-agent fence "+
			"remove as root", "table", a.config.Fence.Table, "error", err)
	}
}

// loadServices reads from the state files which instances are paired, and until when their ports were left open.
func (a *Agent) loadServices() ([]fence.StartService, error) {
	var list []fence.StartService
	for _, c := range a.config.Instances {
		file, known, err := a.store.Epoch(c.Name).Load()
		if err != nil {
			return nil, fmt.Errorf("instance %s: %w", c.Name, err)
		}
		if !known || file.Epoch == 0 {
			continue
		}
		s := fence.StartService{Service: a.kernelService(c, a.loadBarredHosts(c.Name, file))}
		if m := a.store.Mark(c.Name).Load(); m.Epoch == file.Epoch && file.Primary == a.config.Host {
			s.Right = fence.Right{Until: m.Until, Endless: m.Endless}
		}
		list = append(list, s)
	}
	return list, nil
}

// kernelService describes an instance to the kernel fence. Unresolved names are omitted until a later call. Replicas
// get no exemption, which would admit every program on their hosts: they stream only while clients are admitted.
func (a *Agent) kernelService(c config.Instance, barred *barredHosts) fence.Service {
	s := fence.Service{Name: c.Name, User: a.users[c.Name]}
	host, port := splitHostPort(c.Listen())
	s.Port = port
	s.Addresses = parseListenHosts(append(c.Spec().ListenHosts, host))
	s.Partners, s.PartnerPort = a.names.resolvePeer(barred.file.Peer)
	for _, p := range barred.listPeers() {
		addresses, port := a.names.resolvePeer(p)
		for _, ip := range addresses {
			s.Barred = append(s.Barred, netip.AddrPortFrom(ip, port))
		}
	}
	return s
}

func splitHostPort(address string) (host string, port uint16) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return host, 0
	}
	return host, uint16(n)
}

// updateKernelRules installs or updates the instance's rules once its pair has an epoch. A forming pair is not
// fenced.
func (a *Agent) updateKernelRules(ctx context.Context, i *instance) {
	k := &i.kernel
	if k.fence == nil || !i.managed || i.state.File.Epoch == 0 {
		return
	}
	k.installRules(ctx, addRunningAddresses(a.kernelService(i.config, i.barred), i.engine), &i.state, a.clock())
}

// propagateLease passes a renewed write lease to the engine, the virtual IPs and the kernel fence.
func (i *instance) propagateLease(ctx context.Context, r hold.Renew) {
	i.closing.Store(false)
	if aware, ok := i.engine.(engine.LeaseAware); ok {
		aware.SetLease(i.state.File.Timing.Lease)
	}
	i.extend.renewLease(r)
	i.vip.Extend(r)
	i.kernel.openForWrites(ctx, r)
}

// mayArm enforces rule R8 for the kernel fence and the virtual IPs: from the moment arming is requested, access
// must expire by itself, even if this process hangs.
func (i *instance) mayArm() bool {
	return i.vip.Bounded() && (!i.kernel.on.Load() || i.kernel.fence.Bounded(i.name))
}

// stopNow fences by every available means, fastest first. It is the callback of [fence.Fence], and runs on its
// goroutines when the lease expires or fenceInstance calls Shut.
func (i *instance) stopNow(ctx context.Context) error {
	i.closing.Store(true)
	i.extend.stopRenewing()
	i.router.clearRoute()
	// Last, because the packets that close client sessions are sent from the virtual IP.
	defer i.vip.dropAddresses(ctx)
	if !i.kernel.on.Load() {
		return i.engine.Fence(ctx)
	}
	shut := make(chan error, 1)
	go func() { shut <- i.kernel.fence.Shut(i.name) }()
	err := i.engine.Fence(ctx)
	if failed := <-shut; failed != nil {
		i.log.WarnContext(ctx, "could not close the kernel fence immediately; retrying", "error", failed)
	}
	return err
}

// fenceLevel returns the strongest active fence level, and the reason why no stronger level is active.
func (a *Agent) fenceLevel(i *instance) (fence.Level, string) {
	why := a.kernelErr
	if i.kernel.fence != nil {
		// The rules are installed with the pair's first epoch, but the level is reported earlier.
		if why = errors.Join(i.kernel.err, i.kernel.fence.Healthy()); why == nil {
			return fence.LevelKernel, ""
		}
	}
	note := "kernel: not used"
	if why != nil {
		note = "kernel: " + engine.OneLine(why.Error())
	}
	if i.wantsExclusiveGate && !i.config.Gate.Exclusive {
		note += "; without it a restarted former primary accepts writes until it reaches its partner"
	}
	if i.config.Gate.Exclusive && a.config.Fence.Level != config.FenceEngine {
		return fence.LevelGate, note
	}
	if problem := a.checkWatchdog(i); problem != "" {
		return fence.LevelEngine, note + "; watchdog: " + problem
	}
	if a.hasGuard() {
		note += "; a watchdog process fences the database if the agent fails to"
	}
	return fence.LevelWatchdog, note
}

// fenceWarnings makes the pair not ready if a former primary would accept writes while it rejoins. Stopping the server
// does not prevent that; only a fence in front of its port does.
func (a *Agent) fenceWarnings(i *instance) []hold.Warning {
	if !i.wantsExclusiveGate || i.config.Gate.Exclusive {
		return nil
	}
	if level, _ := a.fenceLevel(i); level == fence.LevelKernel {
		return nil
	}
	return []hold.Warning{warning.FenceTooWeak.With(
		"if this host rejoins after a failover, it accepts writes until it reaches its partner, and those writes are lost",
		"enable the kernel fence (Linux), or bind the server to 127.0.0.1 and set gate.exclusive: true; "+
			"run witness-agent doctor on this host")}
}

func (a *Agent) hasGuard() bool { return a.opts.StartGuard != nil && a.guarded.Load() }

// checkWatchdog returns why no watchdog would stop the database within one lease if the agent hung, or "" if one would.
func (a *Agent) checkWatchdog(i *instance) string {
	limit, t := a.watchdog.Limit(), i.state.File.Timing
	switch {
	case a.hasGuard():
	case limit == 0:
		return "not enabled (systemd's WatchdogSec)"
	case !a.atEnd:
		return "the unit lacks ExecStopPost with witness-agent fence at-end"
	case i.managed && limit > timing.MaxWatchdogTimeout(t.Lease, t.Guard):
		return fmt.Sprintf("its timeout of %v is too long for a lease of %v", limit, t.Lease)
	}
	return ""
}

// kernelStats returns the counters for the metrics.
func (a *Agent) kernelStats() fence.KernelStats {
	kernel := a.currentKernel()
	if kernel == nil {
		return fence.KernelStats{}
	}
	return kernel.Stats()
}

// closeKernel leaves open ports open until their leases expire, so that the next agent process can take over.
func (a *Agent) closeKernel() {
	kernel := a.currentKernel()
	if pending := a.kernelRetry.pending; pending != nil {
		if result := <-pending; result.err == nil {
			kernel = result.kernel
		}
	}
	if kernel == nil {
		return
	}
	if err := kernel.Close(); err != nil {
		a.log.Warn("close the kernel fence", "error", err)
	}
}
