package model

// This file implements the mirror's side of a session.

// fromPrincipal handles a message from the principal.
func (i *Instance) fromPrincipal(s *session, m message) {
	if s.asking || s.taking != nil {
		return
	}
	switch m.Kind {
	case kindConfig:
		i.handleConfig(s, m)
	case kindLog:
		if !s.connected || s.Suspended || s.db.endLSN() != m.LSN {
			return
		}
		if i.knobs.disk(s.Database).LogBad || s.db.appendRecords(m.Records...) != nil {
			i.logFailed(s.db)
			return
		}
		i.redo(s)
		i.sendAck(s)
	case kindFailover:
		if s.connected && s.db.endLSN() == m.LSN {
			s.taking = &takeover{seq: s.Seq + 1, manual: true}
			i.redo(s)
			i.promoteMirror(s)
		}
	case kindResume:
		s.Suspended = false
		i.saveOrCrash()
		i.greetPartner(s)
	}
}

// handleConfig applies the principal's session configuration.
func (i *Instance) handleConfig(s *session, m message) {
	if m.Seq < s.Seq {
		return
	}
	was, saved := s.Witness, s.savedSession
	s.Seq, s.Witness, s.prospect, s.Timeout = m.Seq, m.Witness, m.Other, m.Timeout
	s.Safety, s.SafetySeq, s.Suspended, s.Asks, s.PartnerID = m.Safety, m.SafetySeq, m.Suspend, false, m.Name
	s.connected, s.armed, s.number, s.synced, s.witnessed = true, false, m.Number, m.Synced, m.HasQuorum
	if m.Cut {
		if s.db.truncateLog(m.LSN) != nil {
			i.logFailed(s.db)
			return
		}
	}
	if s.savedSession != saved {
		i.saveOrCrash()
	}
	if s.Witness != was {
		s.watching = false
		i.greetWitness(s)
	}
	i.sendAck(s)
}

// sendAck reports the hardened LSN, the configuration number and the connected witness to the principal.
func (i *Instance) sendAck(s *session) {
	s.reportedWitness = i.reachedWitness(s)
	i.sendToPartner(s, message{
		Kind: kindAck, LSN: s.db.endLSN(), Number: s.number, Synced: s.synced, Seq: s.Seq, Other: s.reportedWitness,
	})
}

// reachedWitness returns the witness that this mirror is connected to: the candidate or the current one.
func (i *Instance) reachedWitness(s *session) string {
	switch {
	case s.prospect != "" && i.findLink(s.prospect) != nil:
		return s.prospect
	case s.watching:
		return s.Witness
	default:
		return ""
	}
}

// redo applies what is hardened, unless the knobs stop it.
func (i *Instance) redo(s *session) {
	stopped, failing := i.knobs.redoOf(s.Database)
	switch {
	case failing && s.db.redone < len(s.db.records):
		if !s.Suspended && s.connected {
			i.sendToPartner(s, message{Kind: kindSuspend})
		}
	case !stopped:
		s.db.redo()
	}
}

// lostPrincipal notes whether everything was connected and synchronized when the principal was lost: only then may the
// witness be asked for the role.
func (i *Instance) lostPrincipal(s *session) {
	if s.connected {
		s.armed = s.synced && s.Safety == safetyFull && s.witnessed && s.watching && !s.Suspended
	}
	s.connected, s.synced, s.witnessed, s.greeted = false, false, false, false
	if s.taking != nil && s.taking.manual {
		s.taking = nil
	}
}

// tickMirror runs redo, completes a role change that waited for it, and requests a takeover from the witness.
func (i *Instance) tickMirror(s *session) {
	i.redo(s)
	switch {
	case s.taking != nil:
		i.promoteMirror(s)
	case s.armed && s.watching && !s.asking && !s.greeted:
		s.asking = true
		i.send(s.Witness, message{Kind: kindTake, Session: s.GUID, Database: s.Database, Seq: s.Seq + 1})
	}
	if s.connected && s.reportedWitness != i.reachedWitness(s) {
		i.sendAck(s)
	}
}

// promoteMirror makes the mirror principal when its redo queue is empty.
func (i *Instance) promoteMirror(s *session) {
	t := s.taking
	if s.db.redone < len(s.db.records) {
		return
	}
	end := s.db.endLSN()
	if s.db.appendRecords(s.db.assignLSN(record{Fork: newID()})) != nil {
		i.logFailed(s.db)
		return
	}
	s.db.redo()
	s.taking, s.Role, s.Seq, s.Suspended, s.db.restoring = nil, rolePrincipal, t.seq, t.forced, false
	s.armed, s.synced, s.connected, s.acked, s.quorum = false, false, false, end, true
	if t.forced {
		s.Forced++
	}
	s.claims++ // answers to older claims do not count
	s.confirm, s.exposed = s.Witness != "" && !t.manual, true
	s.alone = s.Witness == "" || s.confirm
	i.saveOrCrash()
	s.db.endSessions()
	if t.manual {
		i.sendToPartner(s, message{Kind: kindSwapped, Seq: s.Seq})
	}
	i.greetWitness(s)
	if i.findLink(s.Partner) != nil {
		i.greetPartner(s)
	}
}
