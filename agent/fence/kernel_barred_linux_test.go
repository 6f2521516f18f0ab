package fence

import (
	"net/netip"
	"testing"
)

// A replaced host whose agent is frozen still exempts its former partner, which must therefore bar its own programs.
func TestKernelBarsAReplacedHost(t *testing.T) {
	w := newTestNetwork(t)
	w.partner.startServer(partnerPort)
	w.partner.startServer(partnerPort + 1)
	w.host.startServer(servicePort)
	k, s := w.openKernel(w.kernelOptions()), w.newService("main")
	s.Partners, s.PartnerPort = nil, 0
	s.Barred = []netip.AddrPort{netip.AddrPortFrom(w.partner.ip4, partnerPort), netip.AddrPortFrom(w.host.ip4, servicePort)}
	for n := range 40 { // as many as the largest pair has, with two addresses for each host
		s.Barred = append(s.Barred, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}), partnerPort))
	}
	mustGuard(t, k, s)
	replaced := w.partner.addrPort(partnerPort)
	if !w.host.canReach(replaced) {
		t.Error("a host that accepts no writes bars its programs")
	}
	if w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("a barred host is exempt from the fence")
	}

	k.Open("main", Right{Endless: true})
	awaitSettled(t, k, "main")
	if w.host.canReach(replaced) {
		t.Error("a program on the primary's host reaches the replaced database")
	}
	if !w.host.canReach(w.partner.addrPort(partnerPort + 1)) {
		t.Error("another port of the replaced host is barred")
	}
	if !w.host.canReach(w.host.addrPort(servicePort)) || !w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("clients do not reach the primary")
	}

	s.Barred = nil
	mustGuard(t, k, s)
	if !w.host.canReach(replaced) {
		t.Error("the address stays barred")
	}
}
