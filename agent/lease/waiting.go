package lease

import (
	"net/netip"
	"time"
)

// StallDelay is how long the mirror may leave a position unconfirmed before the sessions that wait for it lose their
// answers. A healthy mirror confirms sooner, so its commits pay nothing.
const StallDelay = 100 * time.Millisecond

// Session names a client's TCP connection by the client's end, as the database shows it.
type Session struct {
	Addr netip.Addr // zero if the database shows a host name
	Port uint16
}

// Waiter is a session that waits for the mirror.
type Waiter struct {
	Session
	// Logged is set if the observed position is known to include its commit. Otherwise it may wait behind another's.
	Logged bool
}

// Sessions is a set of sessions.
type Sessions map[Session]struct{}

// Contains reports whether a connection from that address may be one of the sessions.
func (all Sessions) Contains(client netip.AddrPort) bool {
	_, byAddress := all[Session{Addr: client.Addr().Unmap().WithZone(""), Port: client.Port()}]
	_, byPort := all[Session{Port: client.Port()}]
	return byAddress || byPort
}

// SessionWithholder decides which sessions get no answer because their commit waits for a stalled mirror (rule R30).
//
// A database reports success for a commit whose wait is canceled. So once a session is seen waiting, nothing is sent to
// it until the mirror has confirmed the commit or the pair commits alone. Such a session expects nothing else, and no
// other session is affected. The zero value withholds nothing.
type SessionWithholder struct {
	run string
	// oldest is the earliest health check whose position the mirror has not confirmed, or else the latest.
	oldest   positionSample
	withheld []withheldSession
	began    Instant // of the last health check that was used
}

// withheldSession is a session as it was last seen waiting, and the position that the mirror must confirm for it.
type withheldSession struct {
	Waiter
	position uint64
}

// SessionDecision is the result of [SessionWithholder.Decide].
type SessionDecision struct {
	// Changed is false if the previous decision stands. The other fields are then unset.
	Changed bool
	// Withheld is every session that gets no answer from now on. It is never modified.
	Withheld Sessions
	// Discard resets the sessions that were withheld until now, instead of delivering their answers.
	Discard bool
}

// Decide must be called after every [Step].
func (w *SessionWithholder) Decide(s *State, now Instant) SessionDecision {
	e := &s.engine
	if !s.isPrimary() || !s.runsAsPrimary() {
		return w.endAll("", true)
	}
	if w.run != e.Run && len(w.withheld) > 0 {
		return w.endAll(e.Run, true) // A crash recovery may have rolled the commits back.
	}
	if w.run != e.Run || s.epoch.unmanaged || !s.wantHeld(now) {
		return w.endAll(e.Run, false)
	}
	if e.Began <= w.began || e.Refused != "" {
		return SessionDecision{}
	}
	w.began = e.Began
	if !w.applyObservation(e) {
		return SessionDecision{}
	}
	return SessionDecision{Changed: true, Withheld: w.listWithheld()}
}

// endAll forgets all sessions.
func (w *SessionWithholder) endAll(run string, discard bool) SessionDecision {
	changed := len(w.withheld) > 0
	*w = SessionWithholder{run: run}
	return SessionDecision{Changed: changed, Discard: changed && discard}
}

// applyObservation releases and adds sessions, and reports whether there was any of either.
func (w *SessionWithholder) applyObservation(e *Observation) (changed bool) {
	var confirmed uint64
	if e.MirrorAttached {
		confirmed = e.MirrorFlushed
	}
	if confirmed >= w.oldest.position {
		w.oldest = positionSample{began: e.Began, position: e.Position}
	}
	stalled := !e.MirrorAttached || e.Began.Sub(w.oldest.began) >= StallDelay
	if !stalled && len(w.withheld) == 0 {
		return false
	}

	unlisted := map[Session]Waiter{} // the sessions that wait and are not withheld yet
	for _, waiter := range e.Waiting {
		unlisted[waiter.Session] = waiter
	}
	var kept []withheldSession
	for _, session := range w.withheld {
		waiter, waits := unlisted[session.Session]
		delete(unlisted, session.Session)
		if !waits && !session.Logged { // It may have committed since the last health check.
			session.Logged = true
			session.position = e.Position
		}
		switch {
		case waits && (!session.Logged || confirmed >= session.position): // the latter: its next commit, in a pipeline
			session = withheldSession{waiter, e.Position}
		case confirmed < session.position:
		case e.CanceledWaits: // It may have a later commit, and nothing tells whose wait was canceled.
			session.position = e.Position
		default:
			changed = true
			continue
		}
		kept = append(kept, session)
	}
	for _, waiter := range e.Waiting {
		if _, isNew := unlisted[waiter.Session]; isNew && stalled {
			kept = append(kept, withheldSession{waiter, e.Position})
			changed = true
		}
	}
	w.withheld = kept
	return changed
}

func (w *SessionWithholder) listWithheld() Sessions {
	all := make(Sessions, len(w.withheld))
	for _, s := range w.withheld {
		all[s.Session] = struct{}{}
	}
	return all
}
