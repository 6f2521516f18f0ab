package fence

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/dial"
	"github.com/witnessd/witnessd/agent/hold"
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
func (w *testNetwork) openAndConnect(k *Kernel, right time.Duration) (*net.TCPConn, hold.Instant) {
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
func openFor(t testing.TB, k *Kernel, d time.Duration) hold.Instant {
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

func sleepUntil(at hold.Instant) { time.Sleep(at.Sub(now())) }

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
func untilCut(t *testing.T, c net.Conn, until hold.Instant) {
	if d := measureCutDelay(t, c, until); d < -slack {
		t.Errorf("cut %v before expiry", -d)
	}
}

// measureCutDelay exchanges messages until the connection is cut, which must happen by lease expiry, and returns
// how late it saw the cut.
func measureCutDelay(t *testing.T, c net.Conn, until hold.Instant) time.Duration {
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
func streamUntil(t *testing.T, srv, c net.Conn, until hold.Instant) {
	go func() {
		for {
			if _, err := srv.Write(binary.NativeEndian.AppendUint64(nil, uint64(now()))); err != nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}()
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	var last hold.Instant
	for {
		var b [8]byte
		if _, err := io.ReadFull(c, b[:]); err != nil {
			t.Logf("reading: last message sent %v after expiry, reset after %v", last.Sub(until), now().Sub(until))
			if !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("a client that only reads: %v, want a reset", err)
			}
			break
		}
		last = hold.Instant(binary.NativeEndian.Uint64(b[:]))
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
	if d := hold.Instant(lastSent.Load()).Sub(closed); d > 0 {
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
			c, err = dial.Context(t.Context(), "tcp", netip.AddrPortFrom(to, partnerPort).String())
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
			if !as(databaseUser, to) {
				t.Errorf("%s: the database does not reach its partner at %v", when, to)
			}
			if got := as(1234, to); got != others {
				t.Errorf("%s: a client reaches the partner at %v: %t, want %t", when, to, got, others)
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

func TestKernelCannotFence(t *testing.T) {
	w := newTestNetwork(t)
	k := w.openKernel(w.kernelOptions())
	s := w.newService("main")
	for name, p := range map[string]netip.Addr{
		"own": w.host.ip4, "own, IPv6": w.host.ip6, "loopback": netip.MustParseAddr("127.0.0.2"),
		"own, mapped": netip.AddrFrom16(w.host.ip4.As16()),
	} {
		s.Partners = []netip.Addr{p}
		if err := k.Guard(s, Right{}); !errors.Is(err, ErrPartnerHere) {
			t.Errorf("%s: %v, want %v", name, err, ErrPartnerHere)
		}
	}
	if err := k.Shut("main"); err == nil {
		t.Error("an instance without rules was shut")
	}
	k.Open("main", Right{Endless: true})
	retryRequest(t, func() error { return k.LetGo("main") })
	for _, s := range []Service{{Port: 1}, {Name: "x"}, {Name: strings.Repeat("x", 300), Port: 1}} {
		if err := k.Guard(s, Right{}); err == nil {
			t.Errorf("%+v was guarded", s)
		}
	}
}

// A firewall restart flushes all rules.
func TestKernelFlushedByOthers(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(c *nftables.Conn){
		"ruleset": func(c *nftables.Conn) { c.FlushRuleset() },
		"table": func(c *nftables.Conn) {
			c.FlushTable(&nftables.Table{Name: table, Family: nftables.TableFamilyINet})
		},
		"sleep": nil,
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestNetwork(t)
			w.host.startServer(servicePort)
			k := w.openKernel(w.kernelOptions())
			other := w.newService("closed")
			other.Port = 6000
			w.host.startServer(other.Port)
			for _, s := range []Service{w.newService("main"), other} {
				mustGuard(t, k, s)
			}
			c, until := w.openAndConnect(k, 3*time.Second)
			before := time.Now()
			if act != nil {
				w.editRuleset(act)
			} else {
				runCommand(t, "ip", "netns", "exec", w.host.name, "nft", "add table inet "+table+" { flags dormant ; }")
			}
			eventually(t, "closed again", func() bool { return !w.client.canReach(w.host.addrPort(other.Port)) })
			t.Logf("closed again after %v", time.Since(before))
			untilCut(t, c, until)
			if n := k.Stats().Rebuilt; n != 1 {
				t.Errorf("rebuilt %d times, want once", n)
			}
			expectHealthy(t, k)
		})
	}
}

// editRuleset modifies the ruleset of the fenced host.
func (w *testNetwork) editRuleset(act func(c *nftables.Conn)) {
	w.t.Helper()
	c, err := nftables.New(nftables.WithNetNSFd(int(w.host.file.Fd())))
	if err != nil {
		w.t.Fatal(err)
	}
	act(c)
	if err := c.Flush(); err != nil {
		w.t.Fatal(err)
	}
}

// A table from another release is replaced atomically: no leased connection is cut, and no closed port opens even
// briefly.
func TestKernelReplacesAnotherLayout(t *testing.T) {
	const foreign = "table inet " + table + ` {
		set old { type inet_service; elements = { 6000 } }
		chain input { type filter hook input priority -10; policy accept; tcp dport @old reject with tcp reset; }
	}`
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	closed := w.newService("closed")
	closed.Port = 6000
	w.host.startServer(closed.Port)
	runCommand(t, "ip", "netns", "exec", w.host.name, "nft", foreign)
	c, err := w.client.dial(w.host.addrPort(servicePort))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var all sync.WaitGroup
	done := make(chan struct{})
	defer all.Wait()
	defer close(done)
	all.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(100 * time.Microsecond): // A busy loop would take a core from the kernel's update.
				if w.client.canReach(w.host.addrPort(closed.Port)) {
					t.Error("the closed port was open for a moment")
				}
			}
		}
	})
	o := w.kernelOptions()
	until := now().Add(3 * time.Second)
	o.Services = []StartService{{Service: w.newService("main"), Right: Right{Until: until}}, {Service: closed}}
	w.openKernel(o)
	untilCut(t, c, until)
}

// A restart takes over the previous run's elements unchanged, regardless of its own state. Instances that it does
// not know can be released.
func TestKernelTakesOver(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	gone := w.newService("gone")
	gone.Port = 6000
	w.host.startServer(gone.Port)
	k := w.openKernel(w.kernelOptions())
	for _, s := range []Service{w.newService("main"), gone} {
		mustGuard(t, k, s)
	}
	c, until := w.openAndConnect(k, 3*time.Second)
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	if w.client.canReach(w.host.addrPort(gone.Port)) {
		t.Error("Close has opened a port")
	}
	o := w.kernelOptions()
	o.Services = []StartService{{Service: w.newService("main")}}
	k = w.openKernel(o)
	if err := roundTrip(c); err != nil {
		t.Errorf("cut by a restart: %v", err)
	}
	if w.client.canReach(w.host.addrPort(gone.Port)) {
		t.Error("an instance unknown after the restart was opened")
	}
	retryRequest(t, func() error { return k.LetGo(gone.Name) })
	if !w.client.canReach(w.host.addrPort(gone.Port)) {
		t.Error("an instance unknown after the restart cannot be released")
	}
	untilCut(t, c, until)
	expectHealthy(t, k)
}

// The kernel is slow, or its answers are lost: nothing opens late, and the next attempt works.
func TestKernelSlow(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	o := w.kernelOptions()
	var armed atomic.Bool
	var spent atomic.Int64 // by the next attempt, on the lease clock
	var ahead atomic.Int64
	o.at = func(step string) {
		if step == "ready" && armed.CompareAndSwap(true, false) {
			time.Sleep(tokenLife * 3 / 2)
			ahead.Add(spent.Load())
		}
	}
	o.Clock = func() hold.Instant { return now().Add(time.Duration(ahead.Load())) }
	k := w.openKernel(o)
	mustGuard(t, k, w.newService("main"))
	armed.Store(true)
	openFor(t, k, waitTimeout)
	if k.Stats().Late == 0 {
		t.Error("a late renewal was not counted")
	}
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("the second attempt did not open")
	}
	// The lease expires with the attempt, however late this machine starts it.
	spent.Store(int64(2 * waitTimeout))
	armed.Store(true)
	openFor(t, k, waitTimeout)
	if armed.Load() {
		t.Error("closed without an attempt to open, so the test is inconclusive")
	}
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("open for an expired lease")
	}
}

func TestKernelAnswersLost(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	o := w.kernelOptions()
	var rules *lossyRules
	o.dial = func(o KernelOptions) (ruleset, error) {
		r, err := openRuleset(o)
		rules = &lossyRules{netRules: r.(*netRules)}
		return rules, err
	}
	k := w.openKernel(o)
	mustGuard(t, k, w.newService("main"))
	openFor(t, k, waitTimeout)
	rules.next.Store(true)
	mustShut(t, k, "main")
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("open although it was shut")
	}
	rules.next.Store(true)
	openFor(t, k, waitTimeout)
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("closed although it was opened")
	}
	if n := rules.lost.Load(); n != 2 {
		t.Errorf("%d responses were lost, want 2, so the test is inconclusive", n)
	}
}

// lossyRules loses the response to the next request.
type lossyRules struct {
	*netRules
	next atomic.Bool
	lost atomic.Int32
}

func (d *lossyRules) shut(services []Service) error {
	return d.interceptCall(func() error { return d.netRules.shut(services) })
}

func (d *lossyRules) renew(states func() []state) error {
	return d.interceptCall(func() error { return d.netRules.renew(states) })
}

func (d *lossyRules) interceptCall(request func() error) error {
	if !d.next.CompareAndSwap(true, false) {
		return request()
	}
	if err := d.open(); err != nil {
		return err
	}
	raw, err := d.socket.SyscallConn()
	if err != nil {
		return err
	}
	nothing := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &nothing)
	})
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	err = request()
	if err != nil {
		d.lost.Add(1)
	}
	return err
}

func TestKernelShowAndRemove(t *testing.T) {
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	o := w.kernelOptions()
	rules := func() *netRules { return newNetRules(table, o.netns) }
	if _, err := rules().showTable(); err == nil {
		t.Error("ShowTable succeeded without a table")
	}
	if err := rules().removeTable(); err != nil {
		t.Errorf("nothing to remove: %v", err)
	}
	runCommand(t, "ip", "netns", "exec", w.host.name, "nft", "add table inet "+table+" { chain of_others { } ; }")
	if err := rules().removeTable(); err == nil {
		t.Error("removed a foreign table")
	}
	k := w.openKernel(o)
	for i, name := range []string{"closed", "endless", "main", "reads", "un_usual name"} {
		s := w.newService(name)
		s.Port = uint16(6000 + i)
		mustGuard(t, k, s)
	}
	k.Open("endless", Right{Endless: true})
	k.Open("main", Right{Until: now().Add(waitTimeout)})
	k.OpenForReads("reads", now().Add(waitTimeout))
	for _, name := range []string{"endless", "main", "reads"} {
		awaitSettled(t, k, name)
	}
	got, err := rules().showTable()
	if err != nil {
		t.Fatal(err)
	}
	for i := range got {
		if d := got[i].Left; d > 0 && d <= waitTimeout {
			got[i].Left = waitTimeout
		}
	}
	want := []Shown{
		{Instance: "closed", Port: 6000},
		{Instance: "endless", Port: 6001, Open: true, Endless: true},
		{Instance: "main", Port: 6002, Open: true, Left: waitTimeout},
		{Instance: "reads", Port: 6003, Open: true, Readers: true, Left: waitTimeout},
		{Instance: "un_usual name", Port: 6004},
	}
	if !slices.Equal(got, want) {
		t.Errorf("shown\n%+v, want\n%+v", got, want)
	}
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
	if err := rules().removeTable(); err != nil {
		t.Fatal(err)
	}
	if out := runCommand(t, "ip", "netns", "exec", w.host.name, "nft", "list", "ruleset"); strings.TrimSpace(out) != "" {
		t.Errorf("left after removal:\n%s", out)
	}
}

func TestTryKernel(t *testing.T) {
	w := newTestNetwork(t)
	err := w.host.runInside(func() error { return TryKernel(t.Context(), table) })
	if err != nil {
		t.Error(err)
	}
	if out := runCommand(t, "ip", "netns", "exec", w.host.name, "nft", "list", "ruleset"); strings.TrimSpace(out) != "" {
		t.Errorf("left after the self-test:\n%s", out)
	}
	err = w.host.runInside(func() error {
		none := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var sets [2]unix.CapUserData
		if err := unix.Capset(&none, &sets[0]); err != nil {
			return err
		}
		return TryKernel(t.Context(), table)
	})
	if !errors.Is(err, ErrNotPermitted) {
		t.Errorf("without capabilities: %v, want %v", err, ErrNotPermitted)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := w.host.runInside(func() error { return TryKernel(ctx, table) }); err == nil {
		t.Error("a canceled self-test succeeded")
	}
}
