package model

// This file has SQL Server's witness and its protocol. The witness keeps one entry per session and updates it
// serially: the principal, its role sequence, and whether it is running exposed.

// Kinds of messages to a witness, and from it.
const (
	kindClaim  = "claim"  // principal: claims the role, exposed or not; granted or denied
	kindWatch  = "watch"  // mirror: I am here; watching
	kindTake   = "take"   // mirror: the principal is lost, promote me; taken or refused
	kindForget = "forget" // principal: the session has no witness any more; forgotten
	kindAway   = "away"   // partner: my database is lost

	kindGranted   = "granted"
	kindDenied    = "denied"
	kindWatching  = "watching"
	kindTaken     = "taken"
	kindRefused   = "refused"
	kindForgotten = "forgotten"
)

// savedWatch is a witness's persistent state for a session.
type savedWatch struct {
	Database, GUID    string
	Principal, Mirror string // addresses
	Seq               int32
	Exposed           bool
	Timeout           int32
}

type watch struct {
	savedWatch
	connected map[string]bool // partners that have sent a message over their current link
}

// handleWitnessRequest handles a partner's message on the witness.
func (i *Instance) handleWitnessRequest(peer string, m message) {
	if i.endpointRole() != "WITNESS" && i.endpointRole() != "ALL" {
		return
	}
	var w *watch
	for _, each := range i.watched {
		if each.GUID == m.Session {
			w = each
		}
	}
	answer := message{Session: m.Session, Database: m.Database, Number: m.Number}
	switch m.Kind {
	case kindClaim:
		answer.Kind = i.handleClaim(w, peer, m)
	case kindWatch:
		answer.Kind = i.handleWatch(w, peer, m)
	case kindTake:
		answer.Kind, answer.Alive = i.handleTakeover(w, peer, m)
	case kindForget:
		answer.Kind = kindForgotten
		i.handleForget(w)
		w = nil
	case kindAway:
		if w != nil {
			delete(w.connected, peer)
		}
		return
	}
	if w != nil {
		answer.Seq, answer.Other = w.Seq, w.Principal
	}
	i.send(peer, answer)
}

func (i *Instance) handleClaim(w *watch, peer string, m message) string {
	if w == nil {
		w = &watch{connected: map[string]bool{}}
		w.Database, w.GUID = m.Database, m.Session
		i.watched = append(i.watched, w)
	} else if m.Seq < w.Seq || m.Seq == w.Seq && w.Principal != peer {
		return kindDenied
	}
	w.Principal, w.Mirror, w.Seq, w.Exposed, w.Timeout = peer, m.Other, m.Seq, m.Exposed, m.Timeout
	w.connected[peer] = true
	i.saveOrCrash()
	return kindGranted
}

// handleWatch registers a connected mirror, and updates the entry if the mirror's history is newer.
func (i *Instance) handleWatch(w *watch, peer string, m message) string {
	if w == nil {
		w = &watch{connected: map[string]bool{}}
		w.Database, w.GUID, w.Seq, w.Principal, w.Mirror, w.Exposed = m.Database, m.Session, m.Seq, m.Other, peer, true
		w.Timeout = m.Timeout
		i.watched = append(i.watched, w)
		i.saveOrCrash()
	} else if m.Seq > w.Seq {
		w.Seq, w.Principal, w.Mirror, w.Exposed = m.Seq, m.Other, peer, true
		i.saveOrCrash()
	}
	w.connected[peer] = true
	return kindWatching
}

// handleTakeover promotes a mirror if the witness has also lost the principal and, unless Force is set, the
// principal was not running exposed.
func (i *Instance) handleTakeover(w *watch, peer string, m message) (kind string, alive bool) {
	if w == nil || m.Seq != w.Seq+1 || w.Principal == peer {
		return kindRefused, false
	}
	if w.connected[w.Principal] {
		return kindRefused, true
	}
	if w.Exposed && !m.Force {
		return kindRefused, false
	}
	w.Principal, w.Mirror = peer, w.Principal
	w.Seq, w.Exposed = m.Seq, true
	i.saveOrCrash()
	return kindTaken, false
}

func (i *Instance) handleForget(w *watch) {
	for k, other := range i.watched {
		if other == w {
			i.watched = append(i.watched[:k:k], i.watched[k+1:]...)
			i.saveOrCrash()
			return
		}
	}
}

// The partners' side of the witness protocol.

// greetWitness sends the first message to the witness, on a new link or in a new role.
func (i *Instance) greetWitness(s *session) {
	switch {
	case s.Witness == "" || s.db.suspect || s.taking != nil || s.held:
	case s.Role == rolePrincipal:
		i.sendClaim(s)
	default:
		i.send(s.Witness, message{
			Kind: kindWatch, Session: s.GUID, Database: s.Database, Seq: s.Seq, Other: s.Partner, Timeout: s.Timeout,
		})
	}
}

// sendClaim tells the witness that this is the principal, and whether its mirror may lack commits.
func (i *Instance) sendClaim(s *session) {
	if s.Witness == "" || s.Role != rolePrincipal {
		return
	}
	s.claims++
	s.exposed = !s.synced
	i.send(s.Witness, message{
		Kind: kindClaim, Session: s.GUID, Database: s.Database, Number: s.claims, Seq: s.Seq, Other: s.Partner,
		Exposed: s.exposed, Timeout: s.Timeout,
	})
}

// fromWitness handles the witness's answers.
func (i *Instance) fromWitness(s *session, m message) {
	switch m.Kind {
	case kindGranted:
		if s.Role != rolePrincipal || m.Number != s.claims {
			return
		}
		s.confirm, s.quorum = true, true
		if s.exposed && !s.synced {
			s.alone = true
		}
		i.sendConfig(s)
		s.ackCommits()
	case kindDenied:
		i.handleDenied(s, m)
	case kindWatching:
		if s.Role == roleMirror {
			s.watching = true
			if s.connected {
				i.sendAck(s)
			}
		}
	case kindTaken:
		if s.asking {
			s.asking = false
			s.taking = &takeover{seq: m.Seq, forced: s.forcing}
			s.forcing, s.refused = false, false
			i.promoteMirror(s)
		}
	case kindRefused:
		if s.asking {
			s.asking, s.refused = false, s.forcing
			s.armed = s.armed && m.Alive && !s.forcing
			s.forcing = false
			i.unparkHello(s)
		}
	case kindForgotten:
		s.forgotten = true
	}
}

// unparkHello greets a partner that reconnected while a request to the witness was pending.
func (i *Instance) unparkHello(s *session) {
	if s.parked {
		i.greetPartner(s)
	}
}

// handleDenied handles the witness's response that the other partner is, or later was, the principal. A principal
// with a connected mirror keeps its role if the mirror agrees to a higher role sequence.
func (i *Instance) handleDenied(s *session, m message) {
	if s.Role != rolePrincipal || m.Number != s.claims {
		return
	}
	if s.connected {
		s.bump = m.Seq + 1
		i.sendConfig(s)
		return
	}
	i.stepDown(s, m.Seq)
	if i.findLink(s.Partner) != nil {
		i.greetPartner(s)
	}
}

// lostWitness is called when the link to the witness is gone.
func (i *Instance) lostWitness(s *session) {
	s.confirm, s.watching = false, false
	if s.Role == roleMirror {
		s.armed, s.refused = false, s.forcing
		if s.asking {
			s.asking, s.forcing = false, false
			i.unparkHello(s)
		}
		return
	}
	if s.GUID == "" || s.held {
		return
	}
	if !s.connected {
		i.loseQuorum(s)
		return
	}
	i.sendConfig(s)
}

// Witnessed returns the databases of whose sessions the instance is the witness.
func (i *Instance) Witnessed() (names []string) {
	i.runInLoop(func() {
		for _, w := range i.watched {
			names = append(names, w.Database)
		}
	})
	return names
}
