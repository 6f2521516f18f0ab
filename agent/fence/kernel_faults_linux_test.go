package fence

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
)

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
	o.Clock = func() lease.Instant { return now().Add(time.Duration(ahead.Load())) }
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
