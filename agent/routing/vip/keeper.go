package vip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Options configure a Keeper. Clock is required.
type Options struct {
	// Addresses have the prefix length with which they are added. Without any, the Keeper does nothing.
	Addresses []netip.Prefix
	// Interface is where the addresses are added. If it is empty, each goes to the interface whose subnet contains
	// it.
	Interface string
	Clock     func() lease.Instant       // reads the boot-time clock
	Alarm     clock.Alarm[lease.Instant] // on Clock, stopped by the Keeper; nil: a polling alarm
	Logger    *slog.Logger
	// Found is the lease left by the previous run. Without a lease, existing addresses are removed.
	Found lease.Renew
	// Free means that the instance is not in a pair. Existing addresses stay, as after [Keeper.LetGo].
	Free bool
	// Postponed is the initial state of [Keeper.Postpone].
	Postponed bool
	// OnAnnounced is called when the neighbors were first told that an address is here. It must not block. May be nil.
	OnAnnounced func(netip.Addr)
	// BeforeRemove is the last chance to send from an address. The removal waits for it. May be nil.
	BeforeRemove func(netip.Addr)

	network network // replaced in tests
}

// network abstracts the host's interfaces and its neighbors.
type network interface {
	// findAddress returns the interface that has an address, or should get it.
	findAddress(address netip.Prefix) (binding, error)
	// putAddress adds the address or updates its lifetime.
	putAddress(p binding, life time.Duration) error
	removeAddress(p binding) error
	// captureSYNs queues connection attempts to the address, which relay passes to its next owner for a short time.
	captureSYNs(p binding) (relay func() error, err error)
	// probeOwner returns the MAC address of another machine with the address, or nil.
	probeOwner(p binding) (net.HardwareAddr, error)
	// announceAddress announces the address to the neighbors.
	announceAddress(p binding) error
	// watchRemovals calls lost whenever an address is removed from this host, until quit is closed.
	watchRemovals(quit <-chan struct{}, lost func()) error
}

// binding is an address on an interface.
type binding struct {
	address   netip.Prefix
	link      net.Interface
	present   bool // the interface has the address
	permanent bool // without expiry: it was configured by hand
	dynamic   bool // from DHCP or a router
}

// Address is the status of a virtual address.
type Address struct {
	Address   string // without a prefix length
	Interface string // empty: not on this host
	Trouble   string // why the desired state is not reached, with a remedy
}

// Keeper manages the addresses of one instance. It is safe for concurrent use; one goroutine applies the latest
// desired state.
type Keeper struct {
	ctx context.Context // for logging
	o   Options

	mu        sync.Mutex
	right     lease.Renew
	free      bool // add no address, and keep existing ones
	postponed bool // add no address yet
	requested uint64
	done      uint64          // the latest request applied by the kernel
	passDone  chan struct{}   // closed at the end of a pass
	pair      map[string]bool // addresses once held by either host: any other owner is the partner
	endless   bool            // an address may outlive a lease
	shown     []Address

	addresses []*addressState // owned by run
	wake      chan struct{}
	quit      chan struct{}
	ended     sync.WaitGroup
}

// addressState is the state of one address. It is owned by the keeper's goroutine.
type addressState struct {
	address          netip.Prefix
	held             bool // it may be on this host
	hostOwned        bool // part of the host's own configuration; never modified
	endless          bool // its last lifetime was set for a standalone primary
	announcements    int  // sent since the address was added
	nextAnnouncement lease.Instant
	next             lease.Instant // when to reconcile it next
	shown            Address
}

const (
	// applyTimeout is how long a caller waits for the kernel.
	applyTimeout = 50 * time.Millisecond
	// retryDelay is the delay after a failure.
	retryDelay = time.Second
)

// announceAfter returns the delay after each announcement. The former owner may still answer for a second after
// its lease, so announcements repeat past that, and then periodically to correct neighbor caches.
func announceAfter(sent int) time.Duration {
	pauses := []time.Duration{200 * time.Millisecond, time.Second, 2 * time.Second, time.Minute}
	return pauses[min(sent, len(pauses))-1]
}

// Open starts managing the addresses. It leaves the host's own addresses alone, because they may be needed to
// reach the host.
func Open(ctx context.Context, o Options) *Keeper {
	if len(o.Addresses) == 0 {
		return &Keeper{quit: make(chan struct{})}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Alarm == nil {
		o.Alarm = clock.Polling(o.Clock)
	}
	if o.network == nil {
		o.network = hostNetwork{name: o.Interface}
	}
	k := &Keeper{
		ctx: context.WithoutCancel(ctx), o: o, right: o.Found, free: o.Free, passDone: make(chan struct{}),
		pair: map[string]bool{}, wake: make(chan struct{}, 1), quit: make(chan struct{}), postponed: o.Postponed,
	}
	if o.Free {
		k.right = lease.Renew{Endless: true}
	}
	for _, a := range o.Addresses {
		h := &addressState{address: a, shown: Address{Address: a.Addr().String()}}
		p, err := o.network.findAddress(a)
		switch {
		case err != nil || !p.present:
		case k.isHostAddress(p):
			h.hostOwned = true
		default: // The address may still have a long lifetime.
			h.held = true
			h.endless = true
			k.endless = true
			k.pair[h.shown.Address] = true
			h.shown.Interface = p.link.Name
		}
		k.addresses = append(k.addresses, h)
		k.shown = append(k.shown, h.shown)
	}
	if err := o.network.watchRemovals(k.quit, k.wakeLoop); err != nil {
		o.Logger.WarnContext(k.ctx, "cannot watch address changes: restoring a removed virtual address may take up to a "+
			"minute",
			"error", err)
	}
	k.ended.Go(k.run)
	return k
}

func hostAddressError(p binding) error {
	return fmt.Errorf("%v is one of this host's own addresses (%s), and only the agent may add a virtual one: take it "+
		"out of the host's network configuration, then run: ip address del %v dev %s", p.address.Addr(), p.link.Name,
		p.address, p.link.Name)
}

// Extend keeps the addresses on this host until the lease expires. It waits for the kernel only when an endless
// lease becomes a timed one, which happens before a primary requests arming (rule R8).
func (k *Keeper) Extend(r lease.Renew) {
	k.mu.Lock()
	bounds := k.endless && !r.Endless
	number := k.requestLocked(r, false)
	k.mu.Unlock()
	if bounds {
		_ = k.awaitApplied(number) // Bounded reports the result
	}
}

// Drop removes the addresses and waits until they are gone. After 50 ms it returns an error and keeps retrying.
func (k *Keeper) Drop() error {
	k.mu.Lock()
	number := k.requestLocked(lease.Renew{}, false)
	k.mu.Unlock()
	return k.awaitApplied(number)
}

// LetGo keeps the present addresses while the agent runs and adds none, because the witness no longer manages the
// instance.
func (k *Keeper) LetGo() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requestLocked(lease.Renew{Endless: true}, true)
}

// Postpone sets whether missing addresses must wait in spite of a lease. Present ones stay. It does not block.
func (k *Keeper) Postpone(on bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.postponed = on
	k.requestLocked(k.right, k.free)
}

// Await waits until all earlier calls have taken effect. After 50 ms it returns an error.
func (k *Keeper) Await() error {
	k.mu.Lock()
	number := k.requested
	k.mu.Unlock()
	return k.awaitApplied(number)
}

// requestLocked submits the desired state to the goroutine. The caller holds mu.
func (k *Keeper) requestLocked(r lease.Renew, free bool) (number uint64) {
	if len(k.addresses) == 0 {
		return 0
	}
	k.right = r
	k.free = free
	k.requested++
	k.wakeLoop()
	return k.requested
}

// Bounded reports whether the addresses are certain to expire with the lease, even without the agent.
func (k *Keeper) Bounded() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.endless && !k.right.Endless
}

// Held returns the addresses that are on this host.
func (k *Keeper) Held() []string {
	var held []string
	for _, a := range k.Show() {
		if a.Interface != "" {
			held = append(held, a.Address)
		}
	}
	return held
}

// HeldByPartner records the addresses that the partner reports. These are taken over without a duplicate address
// check, because the partner may still answer briefly. Other addresses are not added while another machine
// answers.
func (k *Keeper) HeldByPartner(addresses []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, a := range addresses {
		if slices.ContainsFunc(k.o.Addresses, func(own netip.Prefix) bool { return own.Addr().String() == a }) {
			k.pair[a] = true
		}
	}
}

// Show returns the status of each address.
func (k *Keeper) Show() []Address {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.shown)
}

// Close leaves the addresses in place for their remaining lifetime, so that the next run can take over. It
// waits up to 2 s for connection attempts that are being passed on, as after the handover of a host that shuts down.
func (k *Keeper) Close() {
	close(k.quit)
	k.ended.Wait()
}

func (k *Keeper) wakeLoop() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// awaitApplied waits until the kernel has applied the request.
func (k *Keeper) awaitApplied(number uint64) error {
	timeout := time.NewTimer(applyTimeout)
	defer timeout.Stop()
	for {
		k.mu.Lock()
		ok := k.done >= number
		passDone := k.passDone
		k.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-passDone:
		case <-timeout.C:
			return fmt.Errorf("virtual addresses: the kernel has not applied the change within %v, retrying", applyTimeout)
		case <-k.quit:
			return errors.New("virtual addresses: already closed")
		}
	}
}
