package fence

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

const (
	// maxRetransmitInterval is TCP's longest pause between two attempts to send.
	maxRetransmitInterval = 2 * time.Minute
	// retransmitMargin covers TCP's first pause, and the slack of the kernel's timers.
	retransmitMargin = 2 * time.Second
	// inheritedAge is how long the previous agent process is assumed to have withheld answers.
	inheritedAge = 15 * time.Second
)

// withheldAnswers tracks the answers of one service that the packet filter drops (rule R30). They stay in the
// database's sockets, even after it has exited, and TCP keeps trying to send them. So a port that closes meanwhile
// must not open again, not even for readers, before those sockets are gone.
type withheldAnswers struct {
	active bool
	since  lease.Instant
	// discarding keeps the port closed until the sockets are destroyed or, if that has failed, until reopenAt.
	discarding bool
	reopenAt   lease.Instant
}

// SetAnswers withholds, delivers or discards what an open primary sends to its clients, without blocking. Withholding
// outlasts renewals and this process. If the port closes meanwhile, the answers are discarded; if it opens without
// expiry, they are delivered.
func (k *Kernel) SetAnswers(name string, answers lease.Answers) {
	now := k.o.Clock()
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.targets[name]
	if w == nil {
		return
	}
	w.reviewWithheld(now)
	withhold := answers == lease.AnswersWithheld
	if w.withheld.active == withhold || !w.isLive(now) || w.readers || w.right.Endless {
		return
	}
	w.withheld.active = withhold
	w.withheld.discarding = answers == lease.AnswersDiscarded
	if withhold {
		w.withheld.since = now
	}
	w.number++
	k.wakeLoop()
}

// Withholds reports whether the instance's answers are withheld, possibly since the previous agent process.
func (k *Kernel) Withholds(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.targets[name]
	return w != nil && w.withheld.active
}

// reviewWithheld ends the withholding when the lease under which it began is over.
func (w *target) reviewWithheld(now lease.Instant) {
	switch {
	case !w.withheld.active:
	case !w.isLive(now) || w.readers:
		w.withheld.active = false
		w.withheld.discarding = true
		w.needsShut = true
	case w.right.Endless:
		w.withheld.active = false
		w.number++
	}
}

// inheritWithheld continues what the previous agent process left in the kernel.
func (w *target) inheritWithheld(left Shown, now lease.Instant) {
	if left.Withheld {
		w.withheld = withheldAnswers{active: left.Open, discarding: !left.Open, since: now.Add(-inheritedAge)}
		w.reviewWithheld(now)
	}
}

// discardDue destroys the sockets with withheld answers at ports that are closed by now, and lets those ports open.
func (k *Kernel) discardDue() {
	now := k.o.Clock()
	due := map[*target]Service{}
	k.mu.Lock()
	for _, w := range k.targets {
		if w.withheld.discarding && !w.needsShut && now >= w.withheld.reopenAt {
			due[w] = w.service
		}
	}
	k.mu.Unlock()
	for w, service := range due {
		err := k.rules.destroySockets(service)
		if delay := k.finishDiscard(w, err, now); delay > 0 {
			k.o.Logger.WarnContext(k.ctx, "cannot destroy the sockets with withheld answers; the port stays closed until "+
				"the fence has reset them", "instance", service.Name, "delay", delay, "error", err)
		}
	}
}

// finishDiscard returns how much longer the port must stay closed. A closed port turns a socket's next attempt into a
// reset. TCP doubles its pauses, so that attempt comes within about the time for which the socket has been trying.
func (k *Kernel) finishDiscard(w *target, err error, now lease.Instant) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil && w.withheld.reopenAt == 0 {
		delay := min(now.Sub(w.withheld.since), maxRetransmitInterval)*5/4 + retransmitMargin
		w.withheld.reopenAt = now.Add(delay)
		return delay
	}
	w.withheld = withheldAnswers{}
	if w.isLive(now) {
		w.needsShut = true
		w.endless = w.right.Endless
		w.number++
	}
	return 0
}
