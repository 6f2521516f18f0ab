package fence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/witnessd/witnessd/agent/hold"
)

// leaveEndless is a former start that leaves the port open without end.
func leaveEndless(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	k.Open("main", Right{Endless: true})
	awaitSettled(t, k, "main")
	if k.Bounded("main") {
		t.Error("said to have an end")
	}
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		t.Fatal("closed by leaving it")
	}
	return w
}

// What was open without end is so no longer than the lease that the new start knows of.
func TestKernelStartEndsWhatHadNoEnd(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		right time.Duration // 0: none
		open  bool          // at first
	}{
		"no right":                {0, false},
		"a right that has an end": {2 * time.Second, true},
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
				t.Error("open after the right's end")
			}
		})
	}
}

// openUntil sees that the port is open, unless this machine was so busy that the lease is over by now.
func (w *world) openUntil(end hold.Instant) {
	w.t.Helper()
	if !w.client.canReach(w.host.addrPort(servicePort)) && now() < end {
		w.t.Error("closed before the right's end")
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

// A start that was not told of an instance opens nothing of it, and leaves nothing of it open forever.
func TestKernelStartWithoutAnInstance(t *testing.T) {
	w := leaveEndless(t)
	w.openKernel(w.kernelOptions())
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("an endless opening was kept")
	}
}

// A lease without end that gets one: the kernel is asked to confirm it before a pair is armed.
func TestKernelOpenNowBoundsTheRight(t *testing.T) {
	w := newWorld(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	k.Open("main", Right{Endless: true})
	awaitSettled(t, k, "main")
	until := now().Add(2 * time.Second)
	retryRequest(t, func() error { return k.OpenNow("main", Right{Until: until}) })
	if !k.Bounded("main") {
		t.Error("not bounded after it was opened for a time")
	}
	if err := k.close(); err != nil { // dies
		t.Error(err)
	}
	w.openUntil(until)
	sleepUntil(until.Add(slack))
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("open after the end")
	}
}

// What the new primary's host forwards, a container for one, must not come in by the way of replication either.
func TestKernelForwardedByThePartner(t *testing.T) {
	w := newWorld(t)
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
	k.Open("main", Right{Until: now().Add(enough)})
	awaitSettled(t, k, "main")
	if container.canReach(w.host.addrPort(servicePort)) {
		t.Error("a container on the new primary's host reaches the old primary")
	}
}

// behindPartner is a network whose packets the partner's host forwards under its own address.
func (w *world) behindPartner() *space {
	w.t.Helper()
	c := newSpace(w.t, w.partner.name+"x", 9)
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
