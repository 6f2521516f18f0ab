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

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/test/virtualtime"
)

// fakeNetwork is a kernel that counts an address's life, with neighbors that may answer for it.
type fakeNetwork struct {
	mu sync.Mutex
	world
}

// world is what a test and the keeper change.
type world struct {
	began     time.Time
	until     time.Time // when the kernel takes the address away; zero: it is not there
	permanent bool
	dynamic   bool
	other     net.HardwareAddr // answers for the address
	broken    error            // of put and remove
	lives     []time.Duration  // in the order of their being given
	queries   int
	lost      func()
	announced []time.Duration // since the beginning
	stops     time.Duration   // this process is stopped for so long before the next put
}

func (n *world) hasAddress() bool { return n.permanent || n.dynamic || time.Now().Before(n.until) }

func (n *fakeNetwork) findAddress(a netip.Prefix) (binding, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return binding{address: a, link: net.Interface{Name: "eth0"}, there: n.hasAddress(), permanent: n.permanent,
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
		n.lives = append(n.lives, life)
	}
	return n.broken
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

// bench is a keeper of one address in virtual time.
type bench struct {
	*Keeper
	network *fakeNetwork
	began   time.Time
}

// kernelState is the network when the keeper has done what is due.
func (b bench) kernelState() world {
	synctest.Wait()
	b.network.mu.Lock()
	defer b.network.mu.Unlock()
	return b.network.world
}

func (b bench) hasAddress() bool {
	w := b.kernelState()
	return w.hasAddress()
}

// changeNetwork is what somebody else does to the network.
func (b bench) changeNetwork(how func(w *world)) {
	b.network.mu.Lock()
	defer b.network.mu.Unlock()
	how(&b.network.world)
}

func (b bench) now() hold.Instant { return hold.Instant(time.Hour).Add(time.Since(b.began)) }

func (b bench) newLease(left time.Duration) hold.Renew {
	return hold.Renew{Epoch: 1, Until: b.now().Add(left)}
}

// renewFor gives a lease of 2.7 s every 500 ms, for as long as it says.
func (b bench) renewFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		b.Extend(b.newLease(2700 * time.Millisecond))
	}
}

func withKeeper(t *testing.T, n *fakeNetwork, o Options, test func(t *testing.T, b bench)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		n.began = time.Now()
		b := bench{network: n, began: n.began}
		o.Clock, o.network = b.now, n
		o.Addresses = []netip.Prefix{netip.MustParsePrefix(address + "/32")}
		b.Keeper = Open(t.Context(), o)
		test(t, b)
		b.Close()
	})
}

// The address is there while the lease is renewed, and gone when it ends.
func TestEndsWithTheRight(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b bench) {
		if time.Sleep(time.Minute); b.hasAddress() {
			t.Fatal("it was taken without a right")
		}
		b.renewFor(10 * time.Second)
		if !b.hasAddress() || len(b.Held()) != 1 {
			t.Fatal("it is not there while the right is renewed")
		}
		b.Extend(b.newLease(2700 * time.Millisecond))
		if time.Sleep(2600 * time.Millisecond); !b.hasAddress() {
			t.Error("it went before the right was over")
		}
		if time.Sleep(200 * time.Millisecond); b.hasAddress() || len(b.Held()) != 0 {
			t.Error("it is still there 100 ms after the right's end")
		}
	})
}

// Without the agent the kernel ends it, within half a second of the lease's end and what the kernel adds to that.
func TestEndsWithoutTheAgent(t *testing.T) {
	for _, millis := range []int{750, 2700, 3100, 3400, 11500} {
		lease := time.Duration(millis) * time.Millisecond
		withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b bench) {
			right := b.newLease(lease)
			b.Extend(right)
			time.Sleep(150 * time.Millisecond) // after the question whether another has it
			late := b.now().Add(time.Until(b.kernelState().until)).Sub(right.Until)
			if late < -700*time.Millisecond || late > 600*time.Millisecond {
				t.Errorf("a lease with %v left: it would go %v after its end", lease, late)
			}
		})
	}
}

// A sole right gives a long life that has an end; before the pair is armed it is short again.
func TestSoleRight(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b bench) {
		b.Extend(hold.Renew{Epoch: 1, Endless: true})
		if time.Sleep(2 * time.Hour); !b.hasAddress() || b.Bounded() {
			t.Errorf("after two hours: there %t, bounded %t", b.hasAddress(), b.Bounded())
		}
		if left := time.Until(b.kernelState().until); left > soleLife || left < soleLife-2*soleRefreshInterval {
			t.Errorf("it would stay for %v without its agent", left)
		}
		b.Extend(b.newLease(3 * time.Second))
		if left := time.Until(b.kernelState().until); !b.Bounded() || left > 3*time.Second {
			t.Errorf("with a lease: bounded %t, left %v", b.Bounded(), left)
		}
	})
}

// What is dropped is gone at once; what cannot be dropped is tried again.
func TestDrop(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b bench) {
		b.renewFor(time.Second)
		if err := b.Drop(); err != nil || b.hasAddress() {
			t.Errorf("dropped: %v, there %t", err, b.hasAddress())
		}
		b.renewFor(time.Second)
		b.changeNetwork(func(w *world) { w.broken = errors.New("busy") })
		if err := b.Drop(); err == nil {
			t.Error("no error although it is still there")
		}
		b.changeNetwork(func(w *world) { w.broken = nil })
		if time.Sleep(retryDelay); b.hasAddress() {
			t.Error("it was not tried again")
		}
	})
}

// An address that others answer for is not taken, unless the partner has had it: that one may answer for a moment.
func TestOthersAnswer(t *testing.T) {
	stranger := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	withKeeper(t, &fakeNetwork{world: world{other: stranger}}, Options{}, func(t *testing.T, b bench) {
		b.renewFor(5 * time.Second)
		if trouble := b.Show()[0].Trouble; b.hasAddress() || !strings.Contains(trouble, stranger.String()) {
			t.Errorf("there %t, trouble %q", b.hasAddress(), trouble)
		}
		b.changeNetwork(func(w *world) { w.other = nil })
		if b.renewFor(2 * time.Second); !b.hasAddress() || b.Show()[0].Trouble != "" {
			t.Error("it was not taken when the other was gone")
		}
	})
	withKeeper(t, &fakeNetwork{world: world{other: stranger}}, Options{}, func(t *testing.T, b bench) {
		b.HeldByPartner([]string{address, "10.0.0.10"})
		b.Extend(b.newLease(3 * time.Second))
		if time.Sleep(time.Millisecond); !b.hasAddress() || b.kernelState().queries > 0 {
			t.Errorf("not taken from the partner at once: there %t, asked %d times", b.hasAddress(), b.kernelState().queries)
		}
	})
}

// Neighbours hear of it at once, again when the former owner must have lost it, and then every minute; and of an
// address that somebody has taken away and that was put back.
func TestAnnounces(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b bench) {
		b.renewFor(4 * time.Minute)
		if n := len(b.kernelState().announced); n < 6 || n > 8 || b.kernelState().announced[0] > 110*time.Millisecond {
			t.Errorf("announced %v", b.kernelState().announced)
		}
		before := len(b.kernelState().announced)
		b.changeNetwork(func(w *world) { w.until = time.Time{} })
		if b.renewFor(time.Second); !b.hasAddress() || len(b.kernelState().announced) == before {
			t.Errorf("after somebody has removed it: there %t, announced %d times", b.hasAddress(), len(b.kernelState().announced)-before)
		}
	})
}

// An agent that was stopped while it told the kernel, and goes on when the lease is over, takes it back, and tells no
// neighbor.
func TestStoppedMeanwhile(t *testing.T) {
	withKeeper(t, &fakeNetwork{world: world{stops: time.Minute}}, Options{}, func(t *testing.T, b bench) {
		b.Extend(b.newLease(3 * time.Second))
		time.Sleep(time.Minute + time.Second)
		if b.hasAddress() || len(b.kernelState().announced) > 0 || len(b.kernelState().lives) != 1 {
			t.Errorf("there %t, announced %v, put %d times", b.hasAddress(), b.kernelState().announced, len(b.kernelState().lives))
		}
	})
}

// What a start finds: it goes on with a lease, takes away without one, and leaves alone what is in no pair.
func TestStart(t *testing.T) {
	found := func() *fakeNetwork { return &fakeNetwork{world: world{until: time.Now().AddDate(100, 0, 0)}} }
	lasting := hold.Renew{Epoch: 1, Until: hold.Instant(time.Hour + 2*time.Second)}
	withKeeper(t, found(), Options{Found: lasting}, func(t *testing.T, b bench) {
		if time.Sleep(time.Second); !b.hasAddress() || b.kernelState().queries > 0 {
			t.Errorf("with a right that lasts: there %t, asked %d times", b.hasAddress(), b.kernelState().queries)
		}
		if time.Sleep(2 * time.Second); b.hasAddress() {
			t.Error("it has outlived the right that was found")
		}
	})
	withKeeper(t, found(), Options{}, func(t *testing.T, b bench) {
		if time.Sleep(time.Millisecond); b.hasAddress() {
			t.Error("there without a right")
		}
	})
	free := Options{Free: true}
	withKeeper(t, found(), free, func(t *testing.T, b bench) {
		if time.Sleep(time.Hour); !b.hasAddress() {
			t.Error("taken from an instance that is in no pair")
		}
	})
	withKeeper(t, &fakeNetwork{}, free, func(t *testing.T, b bench) {
		if time.Sleep(time.Hour); b.hasAddress() {
			t.Error("added for an instance that is in no pair")
		}
	})
}

// An address of the host's own is left alone, until it is taken out of the configuration.
func TestHostsOwn(t *testing.T) {
	for _, n := range []*fakeNetwork{{world: world{dynamic: true}}, {world: world{permanent: true}}} {
		withKeeper(t, n, Options{}, func(t *testing.T, b bench) {
			if b.kernelState().dynamic {
				b.renewFor(5 * time.Second)
			}
			time.Sleep(5 * time.Second)
			if trouble := b.Show()[0].Trouble; len(b.kernelState().lives) > 0 || !strings.Contains(trouble, "ip address del") {
				t.Errorf("given lives %v, trouble %q", b.kernelState().lives, trouble)
			}
			if err := b.Drop(); err != nil || !b.hasAddress() {
				t.Errorf("after the right: there %t, %v", b.hasAddress(), err)
			}
			b.changeNetwork(func(w *world) { w.permanent, w.dynamic = false, false })
			if b.renewFor(2 * time.Second); !b.hasAddress() || b.Show()[0].Trouble != "" {
				t.Error("not taken when it was free")
			}
		})
	}
}

// An address that the kernel refuses keeps no pair from arming.
func TestRefusedByTheKernel(t *testing.T) {
	withKeeper(t, &fakeNetwork{world: world{broken: errors.New("permission denied")}}, Options{}, func(t *testing.T, b bench) {
		b.Extend(hold.Renew{Epoch: 1, Endless: true})
		time.Sleep(time.Second)
		b.Extend(b.newLease(3 * time.Second))
		if time.Sleep(time.Second); !b.Bounded() || b.Show()[0].Trouble == "" {
			t.Errorf("bounded %t, trouble %q", b.Bounded(), b.Show()[0].Trouble)
		}
	})
}

// What somebody takes from a sole primary is put back at once.
func TestTakenAway(t *testing.T) {
	withKeeper(t, &fakeNetwork{}, Options{}, func(t *testing.T, b bench) {
		b.Extend(hold.Renew{Epoch: 1, Endless: true})
		time.Sleep(5 * time.Second)
		b.changeNetwork(func(w *world) { w.until = time.Time{} })
		b.kernelState().lost()
		if time.Sleep(time.Millisecond); !b.hasAddress() {
			t.Error("it is still away")
		}
	})
}
