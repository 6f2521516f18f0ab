package vip

import (
	"fmt"

	"github.com/witnessd/witnessd/agent/lease"
)

// run is the keeper's goroutine.
func (k *Keeper) run() {
	defer k.o.Alarm.Stop()
	for {
		k.o.Alarm.Set(k.reconcile())
		select {
		case <-k.o.Alarm.Rings():
		case <-k.wake:
		case <-k.quit:
			return
		}
	}
}

// reconcile applies the desired state and returns when to run next.
func (k *Keeper) reconcile() lease.Instant {
	k.mu.Lock()
	number := k.requested
	k.mu.Unlock()
	next := lease.Never
	failed := false
	for _, h := range k.addresses {
		err := k.reconcileAddress(h)
		if err != nil && !h.hostOwned {
			failed = true
			h.next = k.o.Clock().Add(retryDelay)
		}
		k.recordError(h, err)
		next = min(next, h.next)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.endless = false
	for i, h := range k.addresses {
		k.shown[i] = h.shown
		k.endless = k.endless || h.endless
	}
	if !failed {
		k.done = number
	}
	close(k.passDone)
	k.passDone = make(chan struct{})
	return next
}

// recordError records an address's error, and logs it if it changed.
func (k *Keeper) recordError(h *addressState, err error) {
	trouble := ""
	if err != nil {
		trouble = err.Error()
	}
	if trouble != h.shown.Trouble && trouble != "" {
		k.o.Logger.ErrorContext(k.ctx, "cannot update virtual address", "address", h.shown.Address,
			"error", err)
	}
	h.shown.Trouble = trouble
}

// hasLease reports whether the lease is valid.
func (k *Keeper) hasLease() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.right.Endless || k.o.Clock() < k.right.Until
}

// isHostAddress reports whether an address belongs to the host's own configuration. One added by hand on a
// primary is adopted.
func (k *Keeper) isHostAddress(p binding) bool {
	k.mu.Lock()
	free := k.free
	k.mu.Unlock()
	return p.dynamic || (p.permanent && (free || !k.hasLease()))
}

// reconcileAddress applies the desired state of one address.
func (k *Keeper) reconcileAddress(h *addressState) error {
	if !k.hasLease() && !h.hostOwned {
		return k.releaseAddress(h)
	}
	p, err := k.o.network.findAddress(h.address)
	if err != nil {
		return err
	}
	h.hostOwned = k.isHostAddress(p)
	if h.hostOwned {
		h.held, h.endless, h.next, h.shown.Interface = false, false, k.o.Clock().Add(soleRefreshInterval), ""
		return hostAddressError(p)
	}
	if !k.hasLease() {
		return k.releaseAddress(h)
	}
	if !p.present {
		if may, err := k.mayTake(h, p); !may {
			return err
		}
	}
	// Read the lease only now, because the probe took time.
	k.mu.Lock()
	right := k.right
	now := k.o.Clock()
	k.endless = k.endless || right.Endless // Bounded must know before the kernel does.
	k.mu.Unlock()
	life := lifetime(right, now)
	if life == 0 {
		h.next = right.Until
		return nil
	}
	h.held = true
	h.endless = h.endless || right.Endless
	if err := k.o.network.putAddress(p, life); err != nil {
		// A pair may arm although neither host has the address.
		h.held = p.present
		h.endless = p.present && h.endless
		return fmt.Errorf("add it to %s: %w", p.link.Name, err)
	}
	h.endless = right.Endless
	if !k.hasLease() {
		return k.releaseAddress(h) // this process was paused, and the address now belongs to another host
	}
	if h.shown.Interface == "" {
		k.o.Logger.InfoContext(k.ctx, "virtual address added", "address", h.shown.Address, "interface", p.link.Name)
	}
	h.shown.Interface = p.link.Name
	h.next = nextRefresh(right, now, life)
	if !p.present {
		h.announcements = 0
		h.nextAnnouncement = now
	}
	return k.announceAddress(h, p, now)
}

// mayTake reports whether a missing address may be added.
func (k *Keeper) mayTake(h *addressState, p binding) (bool, error) {
	k.mu.Lock()
	wanted := !k.free && !k.postponed
	ours := k.pair[h.shown.Address]
	k.mu.Unlock()
	if !wanted {
		h.held = false
		h.endless = false
		h.next = lease.Never
		h.shown.Interface = ""
		return false, nil
	}
	if ours {
		return true, nil
	}
	other, err := k.o.network.probeOwner(p)
	if err != nil {
		k.o.Logger.WarnContext(k.ctx, "duplicate address check failed; adding the virtual address anyway",
			"address", h.shown.Address, "error", err)
	}
	if other != nil {
		return false, fmt.Errorf("another machine (%v) answers for it, so it was not added: change that machine's "+
			"address or the pair's", other)
	}
	return true, nil
}

// announceAddress sends an announcement if one is due.
func (k *Keeper) announceAddress(h *addressState, p binding, now lease.Instant) error {
	k.mu.Lock()
	k.pair[h.shown.Address] = true
	k.mu.Unlock()
	if now >= h.nextAnnouncement {
		if err := k.o.network.announceAddress(p); err != nil {
			return fmt.Errorf("announce it on %s: %w", p.link.Name, err)
		}
		h.announcements++
		if h.announcements == 1 && k.o.OnAnnounced != nil {
			k.o.OnAnnounced(h.address.Addr())
		}
		h.nextAnnouncement = now.Add(announceAfter(h.announcements))
	}
	h.next = min(h.next, h.nextAnnouncement)
	return nil
}

// releaseAddress removes an address from this host.
func (k *Keeper) releaseAddress(h *addressState) error {
	h.next = lease.Never
	if !h.held {
		return nil
	}
	p, err := k.o.network.findAddress(h.address)
	if err != nil {
		return err
	}
	if p.present {
		if err := k.removeAddress(p); err != nil {
			return fmt.Errorf("remove it from %s: %w", p.link.Name, err)
		}
		k.o.Logger.InfoContext(k.ctx, "virtual address removed", "address", h.shown.Address, "interface", p.link.Name)
	}
	h.held = false
	h.endless = false
	h.shown.Interface = ""
	return nil
}

// removeAddress captures SYNs first, because clients reconnect as soon as BeforeRemove has reset their connections.
func (k *Keeper) removeAddress(p binding) error {
	relay, errRelay := k.o.network.captureSYNs(p)
	defer k.ended.Go(func() {
		if errRelay == nil {
			errRelay = relay()
		}
		if errRelay != nil {
			k.o.Logger.WarnContext(k.ctx, "cannot pass connection attempts to the virtual address's next owner, so they "+
				"may take a second longer", "address", p.address.Addr(), "error", errRelay)
		}
	})
	if k.o.BeforeRemove != nil {
		k.o.BeforeRemove(p.address.Addr())
	}
	return k.o.network.removeAddress(p)
}
