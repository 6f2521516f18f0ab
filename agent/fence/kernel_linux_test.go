package fence

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// Checks which clients can connect while a port is closed, open, open for readers, and released.
func TestKernelWhoPasses(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	local := netip.MustParseAddr("127.0.0.1")
	everybody := map[string]struct {
		from *testHost
		to   netip.Addr
	}{
		"client, IPv4": {w.client, w.host.ip4}, "client, IPv6": {w.client, w.host.ip6},
		"inside, lo": {w.host, local}, "inside, lo, IPv6": {w.host, netip.IPv6Loopback()},
		"inside, own address": {w.host, w.host.ip4}, "inside, own address, IPv6": {w.host, w.host.ip6},
	}
	see := func(when string, clients bool) {
		t.Helper()
		for name, p := range everybody {
			// If packets were dropped silently, each attempt would take a second to retransmit.
			eventually(t, when+": "+name+" is rejected within half a second", func() bool {
				before := time.Now()
				if got := p.from.canReach(netip.AddrPortFrom(p.to, servicePort)); got != clients {
					t.Errorf("%s: %s: passes %t, want %t", when, name, got, clients)
				}
				return time.Since(before) < 500*time.Millisecond
			})
		}
		for _, to := range []netip.Addr{w.host.ip4, w.host.ip6} {
			if !w.partner.canReach(netip.AddrPortFrom(to, servicePort)) {
				t.Errorf("%s: the partner's replication does not pass to %v", when, to)
			}
		}
	}
	see("before", true)
	mustGuard(t, k, w.newService("main"))
	see("guarded", false)
	open := func(r Right) {
		t.Helper()
		k.Open("main", r)
		eventually(t, "open", func() bool { return w.client.canReach(w.host.addrPort(servicePort)) })
	}
	open(Right{Until: now().Add(waitTimeout)})
	see("open", true)
	mustShut(t, k, "main")
	see("shut", false)
	open(Right{Endless: true})
	see("open without expiry", true)
	mustShut(t, k, "main")
	see("shut again", false)
	k.OpenForReads("main", now().Add(waitTimeout))
	eventually(t, "open", func() bool { return w.client.canReach(w.host.addrPort(servicePort)) })
	see("open for reads", true)
	mustShut(t, k, "main")
	see("shut for reads", false)
	retryRequest(t, func() error { return k.LetGo("main") })
	see("let go", true)
	expectHealthy(t, k)
}

// retryRequest repeats a request until the kernel has applied it, however busy this machine is.
func retryRequest(t testing.TB, request func() error) {
	t.Helper()
	eventually(t, "the request is applied", func() bool {
		err := request()
		if err != nil && !errors.Is(err, ErrTryingOn) {
			t.Fatal(err)
		}
		return err == nil
	})
}

func mustShut(t testing.TB, k *Kernel, name string) {
	t.Helper()
	retryRequest(t, func() error { return k.Shut(name) })
}

func mustGuard(t testing.TB, k *Kernel, s Service) {
	t.Helper()
	retryRequest(t, func() error { return k.Guard(s, Right{}) })
}

// expectHealthy waits until the fence is healthy. A pass delayed by load counts as a failure until the next pass.
func expectHealthy(t testing.TB, k *Kernel) {
	t.Helper()
	eventually(t, "healthy", func() bool { return k.Healthy() == nil })
}

// slack is how late a cut may be. It is a guarantee, not a measurement: [tokenLife] plus the kernel's tick
// rounding.
const slack = leftoverTolerance

// openAndConnect opens main, connects a client, and only then gives main a lease that ends soon.
func (w *testNetwork) openAndConnect(k *Kernel, right time.Duration) (*net.TCPConn, lease.Instant) {
	w.t.Helper()
	openFor(w.t, k, waitTimeout)
	c, err := w.client.dial(w.host.addrPort(servicePort))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = c.Close() })
	return c, openFor(w.t, k, right)
}

// openFor opens main, waits for the kernel, and returns the lease's expiry.
func openFor(t testing.TB, k *Kernel, d time.Duration) lease.Instant {
	t.Helper()
	until := now().Add(d)
	k.Open("main", Right{Until: until})
	awaitSettled(t, k, "main")
	return until
}

// awaitSettled waits until the kernel has applied all requests.
func awaitSettled(t testing.TB, k *Kernel, name string) {
	t.Helper()
	k.mu.Lock()
	w := k.targets[name]
	number := w.number
	k.mu.Unlock()
	if err := k.waitUntil(waitTimeout, "not applied", func() bool { return w.done >= number }); err != nil {
		t.Fatal(err)
	}
}

func sleepUntil(at lease.Instant) { time.Sleep(at.Sub(now())) }

// The kernel cuts connections on its own within a tick of lease expiry. The agent exits right after opening the
// port.
func TestKernelCutsByItself(t *testing.T) {
	t.Parallel()
	for name, local := range map[string]bool{"from another host": false, "on lo": true} {
		t.Run(name, func(t *testing.T) {
			w := newTestNetwork(t)
			srv := w.host.startServer(servicePort)
			k := w.openKernel(w.kernelOptions())
			mustGuard(t, k, w.newService("main"))
			from, to := w.client, w.host.addrPort(servicePort)
			if local {
				from, to = w.host, netip.MustParseAddrPort("127.0.0.1:5432")
			}
			openFor(t, k, waitTimeout)
			var conns []*net.TCPConn
			for range 4 {
				c, err := from.dial(to)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if err := roundTrip(c); err != nil {
					t.Fatal(err)
				}
				conns = append(conns, c)
			}
			busy, sender, waiter, listener := conns[0], conns[1], conns[2], conns[3]
			at := srv.acceptedConn(t, waiter)
			until := openFor(t, k, time.Second)
			if err := k.close(); err != nil {
				t.Fatal(err)
			}
			var all sync.WaitGroup
			all.Go(func() { untilCut(t, busy, until) })
			all.Go(func() { streamUntil(t, srv.acceptedConn(t, listener), listener, until) })
			sleepUntil(until.Add(slack))
			if err := roundTrip(sender); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("idle, then sends: %v, want a reset", err)
			}
			lateAnswer(t, at, waiter)
			all.Wait()
		})
	}
}

// untilCut exchanges messages until the connection is cut, which must happen at lease expiry.
func untilCut(t *testing.T, c net.Conn, until lease.Instant) {
	if d := measureCutDelay(t, c, until); d < -slack {
		t.Errorf("cut %v before expiry", -d)
	}
}

// measureCutDelay exchanges messages until the connection is cut, which must happen by lease expiry, and returns
// how late it saw the cut.
func measureCutDelay(t *testing.T, c net.Conn, until lease.Instant) time.Duration {
	for {
		sent := now()
		err := roundTrip(c)
		if err != nil {
			t.Logf("round trips: last message sent %v after expiry, cut seen %v after it", sent.Sub(until), now().Sub(until))
			return now().Sub(until)
		}
		if late := sent.Sub(until); late > slack {
			t.Errorf("a message sent %v after expiry was answered", late)
			return late
		}
		time.Sleep(time.Millisecond) // leave CPU time for parallel tests
	}
}

// streamUntil has the server stream timestamps to a client that only reads.
func streamUntil(t *testing.T, srv, c net.Conn, until lease.Instant) {
	go func() {
		for {
			if _, err := srv.Write(binary.NativeEndian.AppendUint64(nil, uint64(now()))); err != nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}()
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	var last lease.Instant
	for {
		var b [8]byte
		if _, err := io.ReadFull(c, b[:]); err != nil {
			t.Logf("reading: last message sent %v after expiry, reset after %v", last.Sub(until), now().Sub(until))
			if !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("a client that only reads: %v, want a reset", err)
			}
			break
		}
		last = lease.Instant(binary.NativeEndian.Uint64(b[:]))
	}
	if last.Sub(until) > slack {
		t.Errorf("a message sent %v after expiry was received", last.Sub(until))
	}
}

// lateAnswer has the server respond after expiry. The client must get a reset and none of the response, and then
// the server must get a reset.
func lateAnswer(t *testing.T, srv, c net.Conn) {
	t.Helper()
	_ = srv.SetWriteDeadline(time.Now().Add(waitTimeout))
	go func() { _, _ = srv.Write(make([]byte, 100_000)) }() // more than the network accepts at once
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	n, err := c.Read(make([]byte, 100))
	if n > 0 || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client of a late answer got %d bytes, %v; want a reset", n, err)
	}
	eventually(t, "the server sees its client disconnect", func() bool {
		_, err := srv.Write([]byte("more"))
		return err != nil
	})
}

// Under traffic, no connection is cut while the lease is renewed, and all are cut once the port is shut.
func TestKernelUnderTraffic(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	openFor(t, k, waitTimeout)
	var all sync.WaitGroup
	var words, lastSent atomic.Int64
	var shutting atomic.Bool
	for range 6 {
		c, err := w.client.dial(w.host.addrPort(servicePort))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		all.Go(func() {
			for {
				sent := now()
				if err := roundTrip(c); err != nil {
					if !shutting.Load() {
						t.Errorf("cut despite a valid lease: %v", err)
					}
					return
				}
				words.Add(1)
				for last := lastSent.Load(); int64(sent) > last && !lastSent.CompareAndSwap(last, int64(sent)); {
					last = lastSent.Load()
				}
			}
		})
	}
	renewals := 0
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); renewals++ {
		openFor(t, k, waitTimeout)
		time.Sleep(time.Millisecond)
	}
	shutting.Store(true)
	begun := now()
	mustShut(t, k, "main")
	closed := now()
	all.Wait()
	if d := lease.Instant(lastSent.Load()).Sub(closed); d > 0 {
		t.Errorf("a message sent %v after Shut was answered", d)
	}
	t.Logf("%d messages, %d renewals, %+v; shut within %v", words.Load(), renewals, k.Stats(), closed.Sub(begun))
}

// Once this host accepts writes, its clients must not reach the partner's database through the replication
// exemption.
func TestKernelClientsOnTheHost(t *testing.T) {
	w := newTestNetwork(t)
	srv := w.partner.startServer(partnerPort)
	k := w.openKernel(w.kernelOptions())
	mustGuard(t, k, w.newService("main"))
	as := func(uid uintptr, to netip.Addr) bool {
		var c net.Conn
		err := w.host.runInside(func() (err error) {
			if _, _, no := unix.RawSyscall(unix.SYS_SETRESUID, uid, uid, uid); no != 0 {
				return no
			}
			c, err = net.DialTimeout("tcp", netip.AddrPortFrom(to, partnerPort).String(), waitTimeout)
			return err
		})
		if err != nil {
			return false
		}
		defer c.Close()
		return roundTrip(c) == nil
	}
	agent := func(to netip.Addr) (c net.Conn, err error) {
		err = w.host.runInside(func() (err error) {
			c, err = socket.Dial(t.Context(), "tcp", netip.AddrPortFrom(to, partnerPort).String())
			return err
		})
		return c, err
	}
	see := func(when string, others bool) {
		t.Helper()
		for _, to := range []netip.Addr{w.partner.ip4, w.partner.ip6} {
			c, err := agent(to)
			if err == nil {
				err = errors.Join(roundTrip(c), c.Close())
			}
			if err != nil {
				t.Errorf("%s: the agent does not reach its partner's database at %v: %v", when, to, err)
			}
			for _, user := range []uintptr{0, 1234} {
				if got := as(user, to); got != others {
					t.Errorf("%s: user %d reaches the partner at %v: %t, want %t", when, user, to, got, others)
				}
			}
		}
	}
	see("closed", true)
	waiter, err := w.host.dial(w.partner.addrPort(partnerPort))
	if err != nil {
		t.Fatal(err)
	}
	defer waiter.Close()
	asked, err := agent(w.partner.ip4)
	if err != nil {
		t.Fatal(err)
	}
	defer asked.Close()
	openFor(t, k, waitTimeout)
	see("open", false)
	if err := roundTrip(asked); err != nil {
		t.Errorf("a connection that the agent had to the partner's database before this host was opened: %v", err)
	}
	_, _ = srv.acceptedConn(t, waiter).Write([]byte("committed"))
	_ = waiter.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
	if n, _ := waiter.Read(make([]byte, 100)); n > 0 {
		t.Error("a client on this host got an answer from the partner's database after this host was opened")
	}
	if err := roundTrip(waiter); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a local client is still connected to the partner's database: %v, want a reset", err)
	}
	k.OpenForReads("main", now().Add(waitTimeout))
	awaitSettled(t, k, "main")
	see("open for reads", true)
	k.Open("main", Right{Endless: true})
	awaitSettled(t, k, "main")
	see("open without expiry", false)
	mustShut(t, k, "main")
	see("shut", true)
}

// Changes to the service apply immediately, and cut no connection under a valid lease.
func TestKernelServiceChanges(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	k := w.openKernel(w.kernelOptions())
	s := w.newService("main")
	s.Partners, s.PartnerPort = nil, 0
	mustGuard(t, k, s)
	if w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("a partner that is not known passes")
	}
	openFor(t, k, waitTimeout)
	c, err := w.client.dial(w.host.addrPort(servicePort))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s = w.newService("main")
	s.Addresses = []netip.Addr{w.host.ip4}
	mustGuard(t, k, s)
	mustGuard(t, k, s)
	if err := roundTrip(c); err != nil {
		t.Errorf("cut by new rules: %v", err)
	}
	other := w.newService("other")
	other.Port = 6000
	mustGuard(t, k, other)
	if err := roundTrip(c); err != nil {
		t.Errorf("cut by another instance's rules: %v", err)
	}
	mustShut(t, k, "main")
	if !w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("the partner does not pass once it is known")
	}
	if w.client.canReach(w.host.addrPort(servicePort)) || !w.client.canReach(netip.AddrPortFrom(w.host.ip6, servicePort)) {
		t.Error("a service with its own address must be fenced on exactly that address")
	}
}

func TestKernelAgentPassesBesidePodman(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	mustGuard(t, w.openKernel(w.kernelOptions()), w.newService("main"))
	runCommand(t, "ip", "netns", "exec", w.host.name, "nft", "table inet podman { chain nat { "+
		"type nat hook postrouting priority srcnat; meta mark & 0x2000 == 0x2000 masquerade; }; }")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := w.host.runInside(func() error {
		c, err := socket.Dial(ctx, "tcp", netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), servicePort).String())
		if err != nil {
			return err
		}
		return errors.Join(roundTrip(c), c.Close())
	}); err != nil {
		t.Errorf("the agent does not reach its fenced database: %v", err)
	}
}
