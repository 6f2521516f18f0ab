package fence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/witnessd/witnessd/agent/lease"
)

// leaveEndless simulates an earlier run that leaves the port open without expiry.
func leaveEndless(t *testing.T) *testNetwork {
	t.Helper()
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	k.Open("main", Right{Endless: true})
	awaitSettled(t, k, "main")
	if k.Bounded("main") {
		t.Error("reported as bounded")
	}
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		t.Fatal("Close closed the port")
	}
	return w
}

// A leftover opening without expiry is limited to the lease known at startup.
func TestKernelStartBoundsEndlessOpening(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		right time.Duration // 0: none
		open  bool          // at first
	}{
		"no lease":      {0, false},
		"a timed lease": {2 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := leaveEndless(t)
			o := w.kernelOptions()
			s := StartService{Service: w.newService("main")}
			if c.right > 0 {
				s.Right.Until = now().Add(c.right)
			}
			o.Services = []StartService{s}
			k := w.openKernel(o)
			if c.open {
				w.openUntil(s.Right.Until)
			} else if w.client.canReach(w.host.addrPort(servicePort)) {
				t.Error("open after the start")
			}
			if err := k.close(); err != nil { // and dies at once
				t.Error(err)
			}
			sleepUntil(s.Right.Until.Add(slack))
			if w.client.canReach(w.host.addrPort(servicePort)) {
				t.Error("open after the lease expired")
			}
		})
	}
}

// openUntil checks that the port is open, unless the lease has already expired on a busy machine.
func (w *testNetwork) openUntil(end lease.Instant) {
	w.t.Helper()
	if !w.client.canReach(w.host.addrPort(servicePort)) && now() < end {
		w.t.Error("closed before the lease expired")
	}
}

func TestKernelStartKeepsASoleRight(t *testing.T) {
	w := leaveEndless(t)
	o := w.kernelOptions()
	o.Services = []StartService{{Service: w.newService("main"), Right: Right{Endless: true}}}
	w.openKernel(o)
	time.Sleep(300 * time.Millisecond)
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("closed")
	}
}

// A restart neither opens an unknown instance's port nor leaves it open forever.
func TestKernelStartWithoutAnInstance(t *testing.T) {
	w := leaveEndless(t)
	w.openKernel(w.kernelOptions())
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("an endless opening was kept")
	}
}

// When an endless lease becomes a timed one, the kernel must confirm that before the pair is armed.
func TestKernelOpenNowBoundsTheRight(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	k.Open("main", Right{Endless: true})
	awaitSettled(t, k, "main")
	until := now().Add(2 * time.Second)
	retryRequest(t, func() error { return k.OpenNow("main", Right{Until: until}) })
	if !k.Bounded("main") {
		t.Error("not bounded after a timed opening")
	}
	if err := k.close(); err != nil { // dies
		t.Error(err)
	}
	w.openUntil(until)
	sleepUntil(until.Add(slack))
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("open after expiry")
	}
}

// Traffic forwarded by the new primary's host, such as a container's, must not use the replication exemption
// either.
func TestKernelForwardedByThePartner(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	mustGuard(t, w.openKernel(w.kernelOptions()), w.newService("main"))
	container := w.behindPartner()
	if !container.canReach(w.host.addrPort(servicePort)) {
		t.Fatal("the test's container does not reach the host by the partner's address")
	}
	o := w.kernelOptions()
	o.netns = int(w.partner.file.Fd())
	o.addresses = nil
	s := w.newService("main")
	s.Partners, s.PartnerPort, s.Port = []netip.Addr{w.host.ip4, w.host.ip6}, servicePort, partnerPort
	k, err := OpenKernel(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.close() })
	mustGuard(t, k, s)
	k.Open("main", Right{Until: now().Add(waitTimeout)})
	awaitSettled(t, k, "main")
	if container.canReach(w.host.addrPort(servicePort)) {
		t.Error("a container on the new primary's host reaches the old primary")
	}
}

// behindPartner creates a network behind NAT on the partner's host.
func (w *testNetwork) behindPartner() *testHost {
	w.t.Helper()
	c := newTestHost(w.t, w.partner.name+"x", 9)
	partner := w.partner.name
	runCommand(w.t, "ip", "link", "add", "cont", "netns", partner, "type", "veth", "peer", "name", "eth0", "netns", c.name)
	runCommand(w.t, "ip", "-n", partner, "addr", "add", "172.30.0.1/24", "dev", "cont")
	runCommand(w.t, "ip", "-n", partner, "link", "set", "cont", "up")
	runCommand(w.t, "ip", "-n", c.name, "addr", "add", "172.30.0.2/24", "dev", "eth0")
	runCommand(w.t, "ip", "-n", c.name, "link", "set", "eth0", "up")
	runCommand(w.t, "ip", "-n", c.name, "route", "add", "default", "via", "172.30.0.1")
	runCommand(w.t, "ip", "netns", "exec", partner, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
	conn, err := nftables.New(nftables.WithNetNSFd(int(w.partner.file.Fd())))
	if err != nil {
		w.t.Fatal(err)
	}
	table := conn.AddTable(&nftables.Table{Name: "test_nat", Family: nftables.TableFamilyIPv4})
	chain := conn.AddChain(&nftables.Chain{
		Table: table, Name: "post", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting,
		Priority: nftables.ChainPriorityNATSource,
	})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{&expr.Masq{}}})
	if err := conn.Flush(); err != nil {
		w.t.Fatal(err)
	}
	return c
}
