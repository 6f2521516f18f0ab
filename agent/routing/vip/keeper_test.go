package vip

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// fakeNetwork simulates a kernel that expires addresses, and neighbors that may answer probes.
type fakeNetwork struct {
	mu sync.Mutex
	networkState
}

// networkState is the state that the test and the keeper modify.
type networkState struct {
	began     time.Time
	until     time.Time // when the address expires; zero: absent
	permanent bool
	dynamic   bool
	other     net.HardwareAddr // answers for the address
	broken    error            // of put and remove
	lifetimes []time.Duration  // in the order in which they were set
	queries   int
	lost      func()
	announced []time.Duration // since the beginning
	stops     time.Duration   // simulated process pause before the next put
}

func (n *networkState) hasAddress() bool {
	return n.permanent || n.dynamic || time.Now().Before(n.until)
}

func (n *fakeNetwork) findAddress(a netip.Prefix) (binding, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return binding{address: a, link: net.Interface{Name: "eth0"}, present: n.hasAddress(), permanent: n.permanent,
		dynamic: n.dynamic}, nil
}

func (n *fakeNetwork) putAddress(_ binding, life time.Duration) error {
	n.mu.Lock()
	stops := n.stops
	n.stops = 0
	n.mu.Unlock()
	time.Sleep(stops)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.broken == nil {
		n.permanent, n.until = false, time.Now().Add(life)
		n.lifetimes = append(n.lifetimes, life)
	}
	return n.broken
}

func (*fakeNetwork) captureSYNs(binding) (func() error, error) {
	return func() error { return nil }, nil
}

func (n *fakeNetwork) removeAddress(binding) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.broken == nil {
		n.permanent, n.until = false, time.Time{}
	}
	return n.broken
}

func (n *fakeNetwork) probeOwner(binding) (net.HardwareAddr, error) {
	time.Sleep(100 * time.Millisecond)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.queries++
	return n.other, nil
}

func (n *fakeNetwork) announceAddress(binding) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.announced = append(n.announced, time.Since(n.began))
	return nil
}

func (n *fakeNetwork) watchRemovals(_ <-chan struct{}, lost func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = lost
	return nil
}

const address = "10.0.0.9"

// fixture is a keeper of one address in virtual time.
type fixture struct {
	*Keeper
	network *fakeNetwork
	began   time.Time
}

// kernelState returns the network's state once the keeper is idle.
func (b fixture) kernelState() networkState {
	synctest.Wait()
	b.network.mu.Lock()
	defer b.network.mu.Unlock()
	return b.network.networkState
}

func (b fixture) hasAddress() bool {
	w := b.kernelState()
	return w.hasAddress()
}

// changeNetwork simulates an external change to the network.
func (b fixture) changeNetwork(how func(w *networkState)) {
	b.network.mu.Lock()
	defer b.network.mu.Unlock()
	how(&b.network.networkState)
}

func (b fixture) now() lease.Instant { return lease.Instant(time.Hour).Add(time.Since(b.began)) }

func (b fixture) newLease(left time.Duration) lease.Renew {
	return lease.Renew{Epoch: 1, Until: b.now().Add(left)}
}

// renewFor grants a lease of 2.7 s every 500 ms, for the given duration.
func (b fixture) renewFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		b.Extend(b.newLease(2700 * time.Millisecond))
	}
}

func withKeeper(t *testing.T, n *fakeNetwork, o Options, test func(t *testing.T, b fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n.began = time.Now()
		b := fixture{network: n, began: n.began}
		o.Clock, o.network = b.now, n
		o.Addresses = []netip.Prefix{netip.MustParsePrefix(address + "/32")}
		b.Keeper = Open(t.Context(), o)
		test(t, b)
		b.Close()
	})
}

// The address is present while the lease is renewed, and is removed on expiry.
func TestExpiresWithTheLease(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
		if time.Sleep(time.Minute); b.hasAddress() {
			t.Fatal("added without a lease")
		}
		b.renewFor(10 * time.Second)
		if !b.hasAddress() || len(b.Held()) != 1 {
			t.Fatal("missing while the lease is renewed")
		}
		b.Extend(b.newLease(2700 * time.Millisecond))
		if time.Sleep(2600 * time.Millisecond); !b.hasAddress() {
			t.Error("removed before the lease expired")
		}
		if time.Sleep(200 * time.Millisecond); b.hasAddress() || len(b.Held()) != 0 {
			t.Error("still present 100 ms after the lease expired")
		}
	})
}

// With the profile lan, a renewal that took 200 ms leaves 380 ms.
func TestStaysUnderAShortLease(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
		for n := range 30 {
			b.Extend(b.newLease(380 * time.Millisecond))
			// Not the 100 ms of the fake's probe, because timers that expire together fire in any order.
			if time.Sleep(99 * time.Millisecond); n > 2 && !b.hasAddress() {
				t.Fatalf("missing after %d renewals", n)
			}
		}
	})
}

// Without the agent, the address expires within half a second of the lease, plus the kernel's own delay.
func TestEndsWithoutTheAgent(t *testing.T) {
	for _, millis := range []int{750, 2700, 3100, 3400, 11500} {
		lease := time.Duration(millis) * time.Millisecond
		withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
			right := b.newLease(lease)
			b.Extend(right)
			time.Sleep(150 * time.Millisecond) // after the duplicate address probe
			late := b.now().Add(time.Until(b.kernelState().until)).Sub(right.Until)
			if late < -700*time.Millisecond || late > 600*time.Millisecond {
				t.Errorf("a lease with %v left: the address would outlive it by %v", lease, late)
			}
		})
	}
}

// A standalone primary gets a long but finite lifetime, which is shortened before the pair is armed.
func TestSoleRight(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
		b.Extend(lease.Renew{Epoch: 1, Endless: true})
		if time.Sleep(2 * time.Hour); !b.hasAddress() || b.Bounded() {
			t.Errorf("after two hours: present %t, bounded %t", b.hasAddress(), b.Bounded())
		}
		if left := time.Until(b.kernelState().until); left > soleLifetime || left < soleLifetime-2*soleRefreshInterval {
			t.Errorf("it would stay for %v without its agent", left)
		}
		b.Extend(b.newLease(3 * time.Second))
		if left := time.Until(b.kernelState().until); !b.Bounded() || left > 3*time.Second {
			t.Errorf("with a lease: bounded %t, left %v", b.Bounded(), left)
		}
	})
}

// Drop removes the address immediately, and retries on failure.
func TestDrop(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
		b.renewFor(time.Second)
		if err := b.Drop(); err != nil || b.hasAddress() {
			t.Errorf("dropped: %v, present %t", err, b.hasAddress())
		}
		b.renewFor(time.Second)
		b.changeNetwork(func(w *networkState) { w.broken = errors.New("busy") })
		if err := b.Drop(); err == nil {
			t.Error("no error although the address is still present")
		}
		b.changeNetwork(func(w *networkState) { w.broken = nil })
		if time.Sleep(retryDelay); b.hasAddress() {
			t.Error("the removal was not retried")
		}
	})
}

// An address that another machine answers for is not added, unless the partner held it and may still answer
// briefly.
func TestOthersAnswer(t *testing.T) {
	stranger := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	withKeeper(t, &fakeNetwork{networkState: networkState{other: stranger}}, Options{}, func(t *testing.T, b fixture) {
		b.renewFor(5 * time.Second)
		if trouble := b.Show()[0].Trouble; b.hasAddress() || !strings.Contains(trouble, stranger.String()) {
			t.Errorf("present %t, trouble %q", b.hasAddress(), trouble)
		}
		b.changeNetwork(func(w *networkState) { w.other = nil })
		if b.renewFor(2 * time.Second); !b.hasAddress() || b.Show()[0].Trouble != "" {
			t.Error("not added after the other owner disappeared")
		}
	})
	withKeeper(t, &fakeNetwork{networkState: networkState{other: stranger}}, Options{}, func(t *testing.T, b fixture) {
		b.HeldByPartner([]string{address, "10.0.0.10"})
		b.Extend(b.newLease(3 * time.Second))
		if time.Sleep(time.Millisecond); !b.hasAddress() || b.kernelState().queries > 0 {
			t.Errorf("not taken over from the partner immediately: present %t, probed %d times",
				b.hasAddress(), b.kernelState().queries)
		}
	})
}

// An address is announced immediately, again once the former owner must have lost it, and then every minute. It
// is also announced when it is restored after an external removal.
func TestAnnounces(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
		b.renewFor(4 * time.Minute)
		if n := len(b.kernelState().announced); n < 6 || n > 8 || b.kernelState().announced[0] > 110*time.Millisecond {
			t.Errorf("announced %v", b.kernelState().announced)
		}
		before := len(b.kernelState().announced)
		b.changeNetwork(func(w *networkState) { w.until = time.Time{} })
		if b.renewFor(time.Second); !b.hasAddress() || len(b.kernelState().announced) == before {
			t.Errorf("after an external removal: present %t, announced %d times",
				b.hasAddress(), len(b.kernelState().announced)-before)
		}
	})
}

// An agent that is paused while adding the address, and resumes after lease expiry, removes it without announcing
// it.
func TestStoppedMeanwhile(t *testing.T) {
	withKeeper(t, &fakeNetwork{networkState: networkState{stops: time.Minute}}, Options{}, func(t *testing.T, b fixture) {
		b.Extend(b.newLease(3 * time.Second))
		time.Sleep(time.Minute + time.Second)
		if b.hasAddress() || len(b.kernelState().announced) > 0 || len(b.kernelState().lifetimes) != 1 {
			t.Errorf("present %t, announced %v, put %d times",
				b.hasAddress(), b.kernelState().announced, len(b.kernelState().lifetimes))
		}
	})
}

// At startup an existing address is kept with a lease, removed without one, and left alone if the instance is not
// in a pair.
func TestStart(t *testing.T) {
	found := func() *fakeNetwork {
		return &fakeNetwork{networkState: networkState{until: time.Now().AddDate(100, 0, 0)}}
	}
	lasting := lease.Renew{Epoch: 1, Until: lease.Instant(time.Hour + 2*time.Second)}
	withKeeper(t, found(), Options{Found: lasting}, func(t *testing.T, b fixture) {
		if time.Sleep(time.Second); !b.hasAddress() || b.kernelState().queries > 0 {
			t.Errorf("with a valid lease: present %t, probed %d times", b.hasAddress(), b.kernelState().queries)
		}
		if time.Sleep(2 * time.Second); b.hasAddress() {
			t.Error("the address outlived the lease found at startup")
		}
	})
	withKeeper(t, found(), Options{}, func(t *testing.T, b fixture) {
		if time.Sleep(time.Millisecond); b.hasAddress() {
			t.Error("present without a lease")
		}
	})
	free := Options{Free: true}
	withKeeper(t, found(), free, func(t *testing.T, b fixture) {
		if time.Sleep(time.Hour); !b.hasAddress() {
			t.Error("removed from an instance without a pair")
		}
	})
	withKeeper(t, &fakeNetwork{}, free, func(t *testing.T, b fixture) {
		if time.Sleep(time.Hour); b.hasAddress() {
			t.Error("added for an instance without a pair")
		}
	})
}

// An address from the host's own configuration is left alone until it is removed from there.
func TestHostsOwn(t *testing.T) {
	for _, n := range []*fakeNetwork{{networkState: networkState{dynamic: true}}, {networkState: networkState{permanent: true}}} {
		withKeeper(t, n, Options{}, func(t *testing.T, b fixture) {
			if b.kernelState().dynamic {
				b.renewFor(5 * time.Second)
			}
			time.Sleep(5 * time.Second)
			if trouble := b.Show()[0].Trouble; len(b.kernelState().lifetimes) > 0 || !strings.Contains(trouble, "ip address del") {
				t.Errorf("lifetimes %v, trouble %q", b.kernelState().lifetimes, trouble)
			}
			if err := b.Drop(); err != nil || !b.hasAddress() {
				t.Errorf("after expiry: present %t, %v", b.hasAddress(), err)
			}
			b.changeNetwork(func(w *networkState) { w.permanent, w.dynamic = false, false })
			if b.renewFor(2 * time.Second); !b.hasAddress() || b.Show()[0].Trouble != "" {
				t.Error("not added once it was free")
			}
		})
	}
}

// An address that the kernel rejects does not prevent arming.
func TestRefusedByTheKernel(t *testing.T) {
	withKeeper(t, &fakeNetwork{networkState: networkState{broken: errors.New("permission denied")}}, Options{}, func(t *testing.T, b fixture) {
		b.Extend(lease.Renew{Epoch: 1, Endless: true})
		time.Sleep(time.Second)
		b.Extend(b.newLease(3 * time.Second))
		if time.Sleep(time.Second); !b.Bounded() || b.Show()[0].Trouble == "" {
			t.Errorf("bounded %t, trouble %q", b.Bounded(), b.Show()[0].Trouble)
		}
	})
}

// An address that is removed externally from a standalone primary is restored immediately.
func TestTakenAway(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b fixture) {
		b.Extend(lease.Renew{Epoch: 1, Endless: true})
		time.Sleep(5 * time.Second)
		b.changeNetwork(func(w *networkState) { w.until = time.Time{} })
		b.kernelState().lost()
		if time.Sleep(time.Millisecond); !b.hasAddress() {
			t.Error("the address was not restored")
		}
	})
}

// A postponed address is not added, but one that is present stays. Its arrival is reported once.
func TestPostpone(t *testing.T) {
	arrivals := make(chan netip.Addr, 100)
	o := Options{Postponed: true, OnAnnounced: func(a netip.Addr) { arrivals <- a }}
	withKeeper(t, &fakeNetwork{}, o, func(t *testing.T, b fixture) {
		if b.renewFor(5 * time.Second); b.hasAddress() || len(arrivals) > 0 {
			t.Error("added before the promotion had finished")
		}
		b.HeldByPartner([]string{address})
		if b.Postpone(false); !b.hasAddress() {
			t.Error("not added before the next renewal")
		}
		b.Postpone(true)
		if b.renewFor(5 * time.Second); !b.hasAddress() || len(arrivals) != 1 {
			t.Errorf("present: %t after %d arrivals, want true after 1", b.hasAddress(), len(arrivals))
		}
	})
}

func TestBeforeRemove(t *testing.T) {
	n, present := &fakeNetwork{}, make(chan bool, 100)
	o := Options{BeforeRemove: func(netip.Addr) {
		p, _ := n.findAddress(netip.Prefix{})
		present <- p.present
	}}
	withKeeper(t, n, o, func(t *testing.T, b fixture) {
		b.renewFor(time.Second)
		if err := b.Drop(); err != nil || len(present) != 1 || !<-present {
			t.Errorf("drop: %v; want one call while the address is present", err)
		}
	})
}
