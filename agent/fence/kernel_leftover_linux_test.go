package fence

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// If a restart omits an instance, its lease expires normally, and a warning explains how to remove its rules.
// They survive changes to other instances' rules.
func TestKernelLeftoverExpires(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	c, until := w.openAndConnect(k, 2*time.Second)
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	o := w.kernelOptions()
	o.Logger = slog.New(slog.NewTextHandler(&output, nil))
	k = w.openKernel(o)
	for _, part := range []string{"level=WARN", "instance=main", "port=5432", "witness-agent fence remove"} {
		if !strings.Contains(output.String(), part) {
			t.Errorf("startup logged %q, want it to contain %q", output.String(), part)
		}
	}
	other := w.newService("other")
	other.Port = 6000
	mustGuard(t, k, other)
	untilCut(t, c, until)
	if !w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("replication is cut")
	}
	mustGuard(t, k, w.newService("main"))
	openFor(t, k, waitTimeout)
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("a leftover instance cannot be fenced again")
	}
	expectHealthy(t, k)
}

// A leftover opening that outlasts the lease known at startup is shortened to that lease.
func TestKernelStartShortens(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	openFor(t, k, waitTimeout)
	c, err := w.client.dial(w.host.addrPort(servicePort))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	o := w.kernelOptions()
	until := now().Add(time.Second)
	o.Services = []StartService{{Service: w.newService("main"), Right: Right{Until: until}}}
	if err := w.openKernel(o).close(); err != nil { // the kernel must close it without the agent
		t.Fatal(err)
	}
	untilCut(t, c, until)
}

// Installing rules under a valid lease cuts no connections.
func TestKernelGuardUnderLease(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	c, err := w.client.dial(w.host.addrPort(servicePort))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	done := make(chan struct{})
	until := now().Add(2 * time.Second)
	go func() {
		defer close(done)
		untilCut(t, c, until)
	}()
	if err := k.Guard(w.newService("main"), Right{Until: until}); err != nil && !errors.Is(err, ErrTryingOn) {
		t.Fatal(err)
	}
	<-done
}

// If the partner's address becomes local, the existing rules stay installed and keep following Open and Shut,
// also after a restart.
func TestKernelPartnerMovesHere(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	moved := w.newService("main")
	moved.Partners = []netip.Addr{w.partner.ip4, w.host.ip4}
	obeys := func() {
		t.Helper()
		if err := k.Guard(moved, Right{}); !errors.Is(err, ErrPartnerHere) || errors.Is(err, ErrTryingOn) {
			t.Errorf("%v, want %v", err, ErrPartnerHere)
		}
		openFor(t, k, waitTimeout)
		if !w.client.canReach(w.host.addrPort(servicePort)) {
			t.Error("closed although it was opened")
		}
		mustShut(t, k, "main")
		if w.client.canReach(w.host.addrPort(servicePort)) {
			t.Error("open although it was shut")
		}
		if w.host.canReach(w.host.addrPort(servicePort)) {
			t.Error("this host's clients pass as the partner")
		}
	}
	obeys()
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	o := w.kernelOptions()
	unknown := w.newService("unknown")
	unknown.Port, unknown.Partners = 6000, moved.Partners
	o.Services = []StartService{{Service: moved}, {Service: unknown}}
	k = w.openKernel(o)
	obeys()
	if err := k.Shut("unknown"); err == nil || errors.Is(err, ErrTryingOn) {
		t.Errorf("a service that was never fenced was shut: %v", err)
	}
	if !w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("the partner's own address does not pass")
	}
}

// If the host's addresses cannot be read, the partner cannot be distinguished from clients.
func TestKernelAddressesUnreadable(t *testing.T) {
	w := newTestNetwork(t)
	bad := errors.New("no addresses")
	o := w.kernelOptions()
	o.addresses = func() ([]netip.Addr, error) { return nil, bad }
	if _, err := OpenKernel(t.Context(), o); !errors.Is(err, bad) {
		t.Errorf("start: %v, want %v", err, bad)
	}
	o = w.kernelOptions()
	var list []netip.Addr
	var failure error
	o.addresses = func() ([]netip.Addr, error) { return slices.Clone(list), failure }
	k := w.openKernel(o)
	failure = bad
	if err := k.Guard(w.newService("main"), Right{}); !errors.Is(err, bad) || errors.Is(err, ErrTryingOn) {
		t.Errorf("guard: %v, want %v", err, bad)
	}
}
