package fence

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// run is the fence's goroutine: the only one that talks to the kernel.
func (k *Kernel) run() {
	defer k.o.Alarm.Stop()
	for {
		k.beginPass()
		err := k.reconcile()
		k.finishPass(err)
		k.o.Alarm.Set(k.nextWakeup(err))
		select {
		case <-k.o.Alarm.Rings():
		case <-k.wake:
			if err != nil {
				// A waiting caller would otherwise make this loop spin.
				time.Sleep(retryDelay)
			}
		case <-k.rules.changes():
			k.recheck = true
		case <-k.done:
			return
		}
	}
}

// reconcile applies the desired state, closing ports first.
func (k *Kernel) reconcile() error {
	err := k.shutDue()
	now := k.o.Clock()
	if err == nil && (k.recheck || now.Sub(k.checked) >= checkInterval) {
		err = k.rules.checkIntact()
		k.checked = now
		k.recheck = err != nil
	}
	if err != nil || k.needsInstall() {
		lost := err
		if err = k.installRules(); err == nil {
			err = k.shutDue()
		}
		k.reportLost(lost, err)
	}
	if err == nil {
		k.discardDue()
		err = k.openDue()
	}
	if err == nil {
		err = k.applySessionsDue()
	}
	if err != nil {
		k.recheck = true
	}
	return err
}

// nextWakeup returns when the next lease expires or the next rule check is due. The agent closes expired ports
// itself instead of relying only on the kernel.
func (k *Kernel) nextWakeup(err error) lease.Instant {
	now := k.o.Clock()
	soon := now.Add(retryDelay)
	if err != nil {
		return soon
	}
	next := k.checked.Add(checkInterval)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.targets {
		if w.withheld.discarding {
			next = min(next, max(soon, w.withheld.reopenAt))
		}
		if w.needsShut && !w.right.Endless {
			next = min(next, w.right.Until)
		}
		if w.done != w.number && w.isLive(now) {
			next = min(next, soon) // the renewal was late, or a new request arrived
		}
	}
	return next
}

// beginPass records the start of a pass, during which the kernel may block this goroutine.
func (k *Kernel) beginPass() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.busySince = k.o.Clock()
}

// finishPass records the result of reconcile and logs persistent failures.
func (k *Kernel) finishPass(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch now := k.o.Clock(); {
	case err == nil:
		if k.warned {
			k.o.Logger.InfoContext(k.ctx, "kernel fence works again")
		}
		k.warned = false
	case k.err == nil:
		k.failingSince = k.busySince // a slow failure must not restart the grace period of Healthy
	case !k.warned && now.Sub(k.failingSince) >= lease.FenceTime:
		k.warned = true
		k.o.Logger.ErrorContext(k.ctx, "cannot update the kernel fence; retrying", "error", err)
	}
	k.err = err
	k.busySince = 0
	close(k.passDone)
	k.passDone = make(chan struct{})
}

func (k *Kernel) needsInstall() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.installed != k.generation
}

// reportLost reports an external rule change, if any, once, however many passes the repair takes.
func (k *Kernel) reportLost(lost, err error) {
	known := k.lost
	k.lost = err != nil && (known || errors.Is(lost, errLost))
	if known || !errors.Is(lost, errLost) {
		return
	}
	k.mu.Lock()
	k.stats.Rebuilt++
	k.mu.Unlock()
	k.o.Logger.WarnContext(k.ctx, "restored the kernel fence's rules after an external change", "table", k.o.Table,
		"cause", lost, "error", err)
}

// shutDue closes the ports without a valid lease. Services whose rules are not installed yet are handled last and
// separately, because their sets may be missing, which fails the transaction.
func (k *Kernel) shutDue() error {
	if err := k.shutSome(false); err != nil {
		return err
	}
	if err := k.shutSome(true); !errors.Is(err, errLost) {
		return err
	}
	return nil // installing their rules next closes them
}

func (k *Kernel) shutSome(fresh bool) error {
	now := k.o.Clock()
	numbers := map[*target]uint64{}
	var due []Service
	k.mu.Lock()
	for _, w := range k.targets {
		w.reviewWithheld(now)
		if w.fresh == fresh && w.needsShut && !w.isLive(now) {
			due = append(due, w.service)
			numbers[w] = w.number
		}
	}
	k.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	if err := k.rules.shut(due); err != nil {
		return fmt.Errorf("close %s: %w", joinNames(due), err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for w, n := range numbers {
		if w.number == n {
			w.done = n
			w.needsShut = false
			w.endless = false
		} else {
			// A later request has arrived, but callers waiting for this close are satisfied.
			w.done = max(w.done, n)
		}
	}
	return nil
}

// installRules updates the kernel's rules to match the services.
func (k *Kernel) installRules() error {
	var generation uint64
	numbers := map[*target]uint64{}
	err := k.rules.installRules(func() plan {
		now := k.o.Clock()
		k.o.at("clock read")
		k.mu.Lock()
		defer k.mu.Unlock()
		generation = k.generation
		p := plan{letGo: slices.Collect(maps.Keys(k.releasing))}
		for _, w := range k.targets {
			p.states = append(p.states, w.stateAt(now))
			numbers[w] = w.number
		}
		return p
	})
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.installed = generation
	maps.DeleteFunc(k.releasing, func(_ string, since uint64) bool { return since <= generation })
	for w, n := range numbers {
		if w.fresh && w.number == n {
			w.endless = w.right.Endless
		}
		w.fresh = false
		if len(w.sessions.withheld) > 0 {
			w.sessions.number++ // their sets may be new
		}
	}
	return nil
}

// openDue applies pending renewals.
func (k *Kernel) openDue() error {
	if !k.anyDue() {
		return nil
	}
	var read lease.Instant
	numbers := map[*target]uint64{}
	err := k.rules.renew(func() []state {
		read = k.o.Clock()
		k.o.at("clock read")
		k.mu.Lock()
		defer k.mu.Unlock()
		var list []state
		for _, w := range k.targets {
			// Use the current target: a Shut may have arrived since the token was added.
			if w.done != w.number && w.isLive(read) {
				list = append(list, w.stateAt(read))
				numbers[w] = w.number
			}
		}
		return list
	})
	delay := k.o.Clock().Sub(read)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		k.stats.Late++
		return fmt.Errorf("renew: %w", err)
	}
	k.stats.LongestDelay = max(k.stats.LongestDelay, delay)
	if delay > tokenLife {
		// The token bounded the delay on the kernel's clock, but the host may have been suspended meanwhile. Check
		// again whether the lease has expired.
		k.stats.Late++
		return nil
	}
	for w, n := range numbers {
		w.done = max(w.done, n)
		if w.number == n {
			w.endless = w.right.Endless
		}
	}
	return nil
}

func (k *Kernel) anyDue() bool {
	now := k.o.Clock()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.targets {
		if w.done != w.number && w.isLive(now) {
			return true
		}
	}
	return false
}

func joinNames(list []Service) string {
	var out []byte
	for i, s := range list {
		if i > 0 {
			out = append(out, ", "...)
		}
		out = append(out, s.Name...)
	}
	return string(out)
}
