package fence

import (
	"maps"

	"github.com/witnessd/witnessd/agent/lease"
)

// withheldSessions tracks the single connections of a service whose answers the packet filter drops (rule R30). Unlike
// withheldAnswers, they depend on no lease, and include connections from the partner's host. The sets are replaced, and
// never modified.
type withheldSessions struct {
	withheld lease.Sessions
	// discarded are to be destroyed. If that fails, they stay withheld until their sockets are gone.
	discarded lease.Sessions
	// number counts the changes, and done is the last one that the kernel has applied.
	number, done uint64
	// inherited is set once the sessions of the previous agent process were added to discarded.
	inherited bool
}

// SetSessions applies a decision about single sessions, without blocking. It outlasts this process: the next one resets
// those sessions, because it cannot tell what has become of their commits.
func (k *Kernel) SetSessions(name string, d lease.SessionDecision) {
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.targets[name]
	if w == nil {
		return
	}
	s := &w.sessions
	if d.Discard {
		s.discarded = joinSessions(s.discarded, s.withheld)
	}
	s.withheld = d.Withheld
	s.number++
	k.wakeLoop()
}

func joinSessions(a, b lease.Sessions) lease.Sessions {
	both := lease.Sessions{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return both
}

// applySessionsDue passes the changed sessions to the kernel, and retries to destroy the discarded ones.
func (k *Kernel) applySessionsDue() error {
	due := map[*target]target{}
	k.mu.Lock()
	for _, w := range k.targets {
		s := &w.sessions
		if !w.fresh && (!s.inherited || s.done != s.number || len(s.discarded) > 0) {
			due[w] = *w
		}
	}
	k.mu.Unlock()
	for w, wanted := range due {
		if err := k.applySessions(w, wanted.service, wanted.sessions); err != nil {
			return err
		}
	}
	return nil
}

func (k *Kernel) applySessions(w *target, service Service, s withheldSessions) error {
	if !s.inherited {
		left, err := k.rules.listWithheldSessions(service)
		if err != nil {
			return err
		}
		s.discarded = joinSessions(s.discarded, left)
	}
	var remaining lease.Sessions
	if s.number > 0 || len(s.discarded) > 0 {
		var err error
		if remaining, err = k.rules.withholdSessions(service, s.withheld, s.discarded); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if w.sessions.number != s.number { // More may have been discarded meanwhile.
		remaining = joinSessions(w.sessions.discarded, remaining)
	}
	w.sessions.discarded = remaining
	w.sessions.done = s.number
	w.sessions.inherited = true
	return nil
}
