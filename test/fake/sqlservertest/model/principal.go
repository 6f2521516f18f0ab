package model

// This file implements the principal's side of a session, and how two partners agree on who is principal.

// Kinds of messages between partners.
const (
	kindSession  = "session"  // either: its role, once per link
	kindConfig   = "config"   // principal: the configuration; answered by an ack
	kindLog      = "log"      // principal: records after LSN
	kindFailover = "failover" // principal: take the role once LSN is redone
	kindResume   = "resume"   // principal: resend the role
	kindAck      = "ack"      // mirror: hardened up to LSN; configuration Number holds
	kindSwapped  = "swapped"  // mirror: I am principal now
	kindSuspend  = "suspend"  // mirror: suspend the session
	kindWithdraw = "withdraw" // either: my database is lost
	kindOff      = "off"      // either: mirroring is removed
)

// greetPartner sends this partner's role. A mirror that has asked the witness for the principal role waits for
// the response first.
func (i *Instance) greetPartner(s *session) {
	if s.db.suspect {
		return
	}
	if s.asking || s.taking != nil {
		s.parked = true
		return
	}
	s.parked, s.greeted = false, true
	i.sendToPartner(s, message{
		Kind: kindSession, Role: s.Role, Seq: s.Seq, LSN: s.db.endLSN(), Forks: s.db.forkRanges(), Suspend: s.Asks,
	})
}

// sendToPartner sends a message of this session to the partner.
func (i *Instance) sendToPartner(s *session, m message) {
	m.Session, m.Database, m.Name, m.Forced = s.GUID, s.Database, i.options.Name, s.Forced
	i.send(s.Partner, m)
}

// reconcileRoles resolves the roles after the partner's greeting. The higher role sequence wins.
func (i *Instance) reconcileRoles(s *session, m message) {
	if s.asking || s.taking != nil {
		return
	}
	s.PartnerID = m.Name
	switch {
	case s.Role == rolePrincipal && m.Role == roleMirror:
		i.attachMirror(s, m)
	case s.Role == roleMirror && m.Role == roleMirror && s.Witness != "" && s.Seq > m.Seq:
		// This side stepped down for a takeover whose grant never reached the partner. It still has every commit.
		s.taking = &takeover{seq: s.Seq + 1, manual: true}
	case s.Role == rolePrincipal && m.Role == rolePrincipal:
		if m.Seq > s.Seq || m.Seq == s.Seq && i.advertise < s.Partner {
			i.stepDown(s, m.Seq)
			i.greetPartner(s)
		}
	}
}

// stepDown makes a principal the mirror. Its clients are disconnected; its commits in flight have no known
// outcome.
func (i *Instance) stepDown(s *session, seq int32) {
	s.Role, s.Seq, s.Asks, s.db.restoring = roleMirror, max(s.Seq, seq), false, true
	s.held, s.handing, s.quorum, s.alone, s.connected, s.synced = false, false, false, false, false, false
	s.confirm, s.waiting = false, nil
	i.saveOrCrash()
	s.db.endSessions()
	i.greetWitness(s)
}

// attachMirror connects the mirror: its log is truncated to the common prefix, unless the session is suspended,
// and the rest is sent.
func (i *Instance) attachMirror(s *session, m message) {
	if m.Seq > s.Seq || m.Suspend && !s.Suspended {
		s.Seq, s.Suspended = max(s.Seq, m.Seq), s.Suspended || m.Suspend
		i.saveOrCrash()
	}
	s.connected, s.held, s.handing, s.synced, s.quorum = true, false, false, false, true
	s.acked = s.db.commonLSN(m.Forks, m.LSN)
	s.catching, s.target = false, s.db.endLSN()
	s.attached = s.number + 1
	i.configureAt(s, !s.Suspended)
	if rest := s.db.recordsAfter(s.acked); len(rest) > 0 && !s.Suspended {
		i.sendToPartner(s, message{Kind: kindLog, LSN: s.acked, Records: rest})
	}
}

// sendConfig sends the session configuration to the mirror.
func (i *Instance) sendConfig(s *session) { i.configureAt(s, false) }

func (i *Instance) configureAt(s *session, cut bool) {
	if !s.connected {
		return
	}
	s.number++
	witness, seq := s.Witness, s.Seq
	if s.offer != nil {
		witness = *s.offer
	}
	i.sendToPartner(s, message{
		Kind: kindConfig, Number: s.number, Seq: max(seq, s.bump), Witness: witness, Other: s.prospect,
		Safety: s.Safety, SafetySeq: s.SafetySeq, Timeout: s.Timeout, Suspend: s.Suspended, Synced: s.synced,
		HasQuorum: s.confirm && !s.exposed, Cut: cut, LSN: s.acked,
	})
}

// handleCommit hardens a commit locally, and calls done when it may be acknowledged.
func (i *Instance) handleCommit(s *session, lsn LSN, done func(error)) {
	s.waiting = append(s.waiting, waiter{lsn, done})
	if n := len(s.db.records); s.connected && !s.Suspended {
		before := LSN{}
		if n > 1 {
			before = s.db.records[n-2].LSN
		}
		i.sendToPartner(s, message{Kind: kindLog, LSN: before, Records: s.db.records[n-1:]})
	}
	s.ackCommits()
}

// ackCommits acknowledges the commits that the mirror has hardened, or all commits if the mirror cannot be
// promoted.
func (s *session) ackCommits() {
	kept := s.waiting[:0]
	for _, w := range s.waiting {
		if s.alone && !s.synced && !s.catching || w.lsn.Compare(s.acked) <= 0 {
			w.done(nil)
		} else {
			kept = append(kept, w)
		}
	}
	s.waiting = kept
}

// fromMirror handles a message from the mirror.
func (i *Instance) fromMirror(s *session, m message) {
	switch m.Kind {
	case kindAck:
		i.handleAck(s, m)
	case kindSuspend:
		i.suspendSession(s)
	case kindSwapped:
		if s.handing {
			i.stepDown(s, m.Seq)
			i.greetPartner(s)
		}
	}
}

func (i *Instance) handleAck(s *session, m message) {
	if !s.connected || m.Number < s.attached {
		return
	}
	if !s.Suspended && m.LSN.Compare(s.acked) > 0 {
		s.acked = m.LSN
	}
	s.seen = m.Other
	s.confirmed = max(s.confirmed, m.Number)
	if s.bump > s.Seq && m.Seq == s.bump {
		s.Seq, s.bump = s.bump, 0
		i.saveOrCrash()
		i.sendClaim(s)
	}
	if m.Number == s.number && !m.Synced && !s.synced {
		s.alone = true
	}
	i.catchUp(s)
	s.ackCommits()
}

// catchUp makes a session SYNCHRONIZED in two steps. When the mirror reaches the initial end of log, new commits
// start waiting for it. When it reaches the end of log as of that moment, it has every acknowledged commit.
func (i *Instance) catchUp(s *session) {
	if s.synced || s.Suspended || s.held || s.Safety != safetyFull || s.acked.Compare(s.target) < 0 {
		return
	}
	if !s.catching {
		s.catching, s.target = true, s.db.endLSN()
		if s.acked.Compare(s.target) < 0 {
			return
		}
	}
	s.synced, s.alone, s.catching = true, false, false
	i.sendClaim(s)
	i.sendConfig(s)
}

// suspendSession stops the session until RESUME; the principal keeps accepting writes.
func (i *Instance) suspendSession(s *session) {
	if s.Suspended {
		return
	}
	s.Suspended = true
	i.saveOrCrash()
	i.runExposed(s)
}

// runExposed commits without the mirror, as soon as any witness that could promote the mirror has been informed.
func (i *Instance) runExposed(s *session) {
	s.synced, s.catching, s.target = false, false, s.db.endLSN()
	if s.Witness == "" {
		s.alone = true
	}
	i.sendClaim(s)
	i.sendConfig(s)
	s.ackCommits()
}

// lostPartner handles a lost partner, or one that reports a failed database.
func (i *Instance) lostPartner(s *session) {
	if s.GUID == "" {
		return
	}
	if s.Role == roleMirror {
		i.lostPrincipal(s)
		return
	}
	s.connected, s.bump = false, 0
	switch {
	case s.handing:
		s.synced, s.catching, s.held = false, false, true
	case s.Witness != "" && !s.confirm:
		i.loseQuorum(s)
	default:
		i.runExposed(s)
	}
}

// loseQuorum handles the loss of quorum.
func (i *Instance) loseQuorum(s *session) {
	s.quorum, s.alone, s.synced, s.catching, s.waiting = false, false, false, false, nil
	s.db.endSessions()
}

// reportDatabaseLost notifies the partner and the witness that the database has failed on a running instance.
func (i *Instance) reportDatabaseLost(s *session) {
	i.sendToPartner(s, message{Kind: kindWithdraw})
	i.send(s.Witness, message{Kind: kindAway, Session: s.GUID})
	s.connected, s.confirm, s.watching, s.armed = false, false, false, false
	if s.Role == rolePrincipal {
		s.quorum, s.alone, s.synced, s.catching, s.waiting = false, false, false, false, nil
	}
}

// removeSession ends mirroring of a database here.
func (i *Instance) removeSession(s *session) {
	for k, other := range i.sessions {
		if other == s {
			i.sessions = append(i.sessions[:k:k], i.sessions[k+1:]...)
			break
		}
	}
	for _, w := range s.waiting {
		w.done(nil)
	}
	s.waiting = nil
	i.saveOrCrash()
	s.db.endSessions()
}
