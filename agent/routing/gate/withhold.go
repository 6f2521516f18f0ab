package gate

import "github.com/witnessd/witnessd/agent/lease"

// withholding says which clients of a route get no data (rule R30). It is replaced, and never modified.
type withholding struct {
	all      bool
	sessions lease.Sessions
	replaced chan struct{} // closed when another takes its place
}

// covers reports whether a relay's answers are withheld. w may be nil.
func (w *withholding) covers(r *relay) bool {
	return w != nil && (w.all || w.sessions.Contains(r.seenAs))
}

// SetAnswers withholds, delivers or discards what the local database sends to all clients. It does not block. Withheld
// answers end with their route. Discarding them ends the route too, until the next call of Route.
func (g *Gate) SetAnswers(answers lease.Answers) {
	g.mu.Lock()
	defer g.mu.Unlock()
	current := g.currentWithholdingLocked()
	switch all := answers == lease.AnswersWithheld; {
	case all == current.all:
	case answers == lease.AnswersDiscarded:
		g.switchRouteLocked(nil)
	default:
		g.setWithholdingLocked(all, current.sessions)
	}
}

// SetSessions is SetAnswers for single sessions.
func (g *Gate) SetSessions(d lease.SessionDecision) {
	g.mu.Lock()
	defer g.mu.Unlock()
	current := g.currentWithholdingLocked()
	if d.Discard && len(current.sessions) > 0 {
		g.switchRouteLocked(nil) // Their server is gone, and so are its other sessions.
		return
	}
	g.setWithholdingLocked(current.all, d.Withheld)
}

func (g *Gate) currentWithholdingLocked() withholding {
	if g.active != nil {
		if w := g.active.withheld.Load(); w != nil {
			return *w
		}
	}
	return withholding{}
}

// setWithholdingLocked changes the local route, if there is one, and forwards what is no longer withheld.
func (g *Gate) setWithholdingLocked(all bool, sessions lease.Sessions) {
	if g.active == nil || !g.active.local {
		return
	}
	var next *withholding
	if all || len(sessions) > 0 {
		next = &withholding{all: all, sessions: sessions, replaced: make(chan struct{})}
	}
	former := g.active.withheld.Swap(next)
	if former == nil {
		return
	}
	close(former.replaced)
	for _, c := range g.carriers {
		c.resumeRelays()
	}
}

// awaitDelivery waits while the relay's answers are withheld. It returns false if the relay is reset first.
func (t *copyRelay) awaitDelivery() bool {
	for {
		w := t.route.withheld.Load()
		if !w.covers(t.relay) {
			return true
		}
		select {
		case <-w.replaced:
		case <-t.wasReset:
			return false
		}
	}
}
