package model

import "time"

// Roles and states of a mirroring session, as the views number them.
const (
	rolePrincipal int8 = 1
	roleMirror    int8 = 2

	stateSuspended     int8 = 0
	stateDisconnected  int8 = 1
	stateSynchronizing int8 = 2
	statePending       int8 = 3
	stateSynchronized  int8 = 4

	safetyOff  int8 = 1
	safetyFull int8 = 2
)

// savedSession is the persistent state of a mirroring session.
type savedSession struct {
	Database  string
	GUID      string // "" on a mirror that waits for its principal's SET PARTNER
	Role      int8
	Seq       int32
	Forced    int32 // how many of the changes of role were forced services
	Safety    int8
	SafetySeq int32
	Partner   string // addresses
	PartnerID string // @@SERVERNAME
	Witness   string
	Timeout   int32
	Suspended bool
	Asks      bool // SUSPEND ran on the mirror while it was disconnected
}

// session is this partner's state of one mirroring session.
type session struct {
	savedSession
	db *database

	connected bool // the partners have agreed on their roles over the current link
	synced    bool // both have the whole log, and commits wait for the mirror
	number    int  // of the last configuration that was sent, or received
	acked     LSN  // the mirror has hardened this

	reconnectAt time.Time // no link before this: see MirroringBehavior.ReconnectDelay

	invite     string // before the session: its identity, once the mirror agrees
	setupError *Error // before the session: why the mirror does not agree

	// On a principal.
	waiting   []waiter
	handing   bool    // a manual failover runs
	held      bool    // clients are rejected during a manual failover, or after one was interrupted
	quorum    bool    // may serve
	alone     bool    // may commit without the mirror, which can no longer be promoted
	claims    int     // number of the last claim
	confirm   bool    // the witness has confirmed the role over the current link to it
	exposed   bool    // the value in the last claim
	prospect  string  // a witness that SET WITNESS is trying; on a mirror too
	offer     *string // a witness that the mirror is to take first
	attached  int     // number of the first configuration of this connection
	confirmed int     // the mirror has this configuration
	seen      string  // the witness that the mirror reaches
	catching  bool    // commits wait for the mirror again, and it is not SYNCHRONIZED yet
	target    LSN     // what the mirror must have for the next step of catching up
	bump      int32   // a role sequence that the mirror is to agree to
	forgotten bool    // the witness has forgotten the session

	// On a mirror.
	witnessed       bool      // the principal sees its witness
	watching        bool      // the witness has answered over the current link to it
	armed           bool      // the principal was lost while everything was connected and synchronized
	asking          bool      // the witness was asked for the role and has not answered
	forcing         bool      // asking: for a forced service
	refused         bool      // the witness has refused a forced service
	taking          *takeover // becoming principal, once redo is done
	greeted         bool      // the principal is back and was greeted, so the witness is no longer asked
	parked          bool      // a reconnected partner waits until the takeover or its request completes
	reportedWitness string    // the witness last reported to the principal
}

type waiter struct {
	lsn  LSN
	done func(error)
}

// takeover is a change of role that waits for redo.
type takeover struct {
	seq    int32
	forced bool
	manual bool
}

// findSession finds a database's session; nil if it has none.
func (i *Instance) findSession(db string) *session {
	for _, s := range i.sessions {
		if foldName(s.Database) == foldName(db) {
			return s
		}
	}
	return nil
}

// byGUID finds a session by its identity.
func (i *Instance) byGUID(guid string) *session {
	for _, s := range i.sessions {
		if guid != "" && s.GUID == guid {
			return s
		}
	}
	return nil
}

// state returns the session state for the views.
func (s *session) state() int8 {
	switch {
	case s.Suspended:
		return stateSuspended
	case s.held && s.connected:
		return statePending
	case !s.connected:
		return stateDisconnected
	case s.synced:
		return stateSynchronized
	default:
		return stateSynchronizing
	}
}

func stateDesc(state int8) string {
	switch state {
	case stateSuspended:
		return "SUSPENDED"
	case stateDisconnected:
		return "DISCONNECTED"
	case stateSynchronizing:
		return "SYNCHRONIZING"
	case statePending:
		return "PENDING_FAILOVER"
	default:
		return "SYNCHRONIZED"
	}
}

// checkAccess checks whether clients may use the database.
func (s *session) checkAccess() *Error {
	switch {
	case s.taking != nil:
		return errTransition(s.Database)
	case s.Role == roleMirror:
		return errIsMirror(s.Database)
	case s.held:
		return errTransition(s.Database)
	case !s.quorum:
		return errNoQuorum(s.Database)
	default:
		return nil
	}
}

// describeDatabase completes the row of sys.databases.
func (s *session) describeDatabase(row *Database) {
	if row.State != "SUSPECT" && s.Role == rolePrincipal && !s.quorum && !s.held {
		row.State = "RECOVERY_PENDING"
	}
}

// Mirroring returns the rows of sys.database_mirroring: one for every database.
func (i *Instance) Mirroring() []Mirroring {
	var rows []Mirroring
	i.runInLoop(func() {
		for _, d := range i.databases {
			row := Mirroring{Database: d.name, ID: d.id}
			if s := i.findSession(d.name); s != nil && s.GUID != "" {
				i.describeSession(s, &row)
			}
			rows = append(rows, row)
		}
	})
	return rows
}

func (i *Instance) describeSession(s *session, row *Mirroring) {
	row.GUID, row.RoleSequence, row.Role, row.RoleDesc = s.GUID, s.Seq, s.Role, "PRINCIPAL"
	row.RoleSequence += s.Forced * i.options.Behavior.ForcedSequenceSkew
	row.State, row.Desc = s.state(), stateDesc(s.state())
	row.Safety, row.SafetyDesc, row.SafetySequence = s.Safety, "FULL", s.SafetySeq
	if s.Safety == safetyOff {
		row.SafetyDesc = "OFF"
	}
	row.Partner, row.PartnerInstance, row.Witness, row.Timeout = endpointURL(s.Partner), s.PartnerID,
		endpointURL(s.Witness), s.Timeout
	row.WitnessStateDesc = "UNKNOWN"
	if s.Witness != "" {
		row.WitnessStateDesc = "DISCONNECTED"
		if s.confirm && s.Role == rolePrincipal || s.watching && s.Role == roleMirror {
			row.WitnessStateDesc = "CONNECTED"
		}
	}
	row.EndOfLog, row.FailoverLSN = s.db.endLSN(), s.acked
	if s.Role == roleMirror {
		row.RoleDesc, row.FailoverLSN = "MIRROR", s.db.endLSN()
		row.RedoQueueKB = (s.db.redoQueue() + 1023) / 1024
		return
	}
	var send int64
	for _, r := range s.db.recordsAfter(s.acked) {
		send += r.queueSize()
	}
	row.SendQueueKB = (send + 1023) / 1024
}

// linkTimeout returns how long, plus one ping interval, a partner or witness may be unresponsive before it is
// lost.
func (i *Instance) linkTimeout(s *session) time.Duration {
	timeout := s.Timeout
	if timeout == 0 {
		timeout = defaultTimeout
	}
	return time.Duration(timeout) * i.options.Second
}

// defaultTimeout is the default PARTNER TIMEOUT, in seconds.
const defaultTimeout = 10

// mirroringPeers lists the links that the sessions need. A witness never dials; the partners dial it.
func (i *Instance) mirroringPeers(want func(peer string, timeout time.Duration, dial bool)) {
	for _, s := range i.sessions {
		want(s.Partner, i.linkTimeout(s), true)
		for _, witness := range []string{s.Witness, s.prospect} {
			if witness != "" {
				want(witness, i.linkTimeout(s), true)
			}
		}
	}
	for _, w := range i.watched {
		timeout := time.Duration(max(w.Timeout, 1)) * i.options.Second
		want(w.Principal, timeout, false)
		want(w.Mirror, timeout, false)
	}
}

// startSessions initializes the sessions after a start. A principal without a witness accepts writes immediately.
func (i *Instance) startSessions() {
	for _, d := range i.databases {
		s := i.findSession(d.name)
		if s == nil || s.GUID == "" {
			if !d.restoring {
				d.redo()
			}
			continue
		}
		if s.Role == rolePrincipal {
			d.redo()
			s.quorum = s.Witness == ""
			s.alone = s.Witness == ""
		}
	}
}

// mirroringLinked is called when a link has come up.
func (i *Instance) mirroringLinked(peer string) {
	for _, s := range i.sessions {
		if s.Partner == peer && s.GUID != "" {
			i.greetPartner(s)
		}
		if s.Witness == peer && s.GUID != "" {
			i.greetWitness(s)
		}
	}
}

// mirroringLost is called when a link is gone.
func (i *Instance) mirroringLost(peer string) {
	for _, s := range append([]*session{}, i.sessions...) {
		if s.Witness == peer {
			i.lostWitness(s)
		}
		if s.Partner == peer {
			i.lostPartner(s)
		}
	}
	for _, w := range i.watched {
		delete(w.connected, peer)
	}
}

// mirroringReceived dispatches a message to its handler.
func (i *Instance) mirroringReceived(peer string, m message) {
	switch m.Kind {
	case kindInvite, kindInvited:
		i.handleInvite(peer, m)
		return
	case kindClaim, kindWatch, kindTake, kindForget, kindAway:
		i.handleWitnessRequest(peer, m)
		return
	}
	s := i.byGUID(m.Session)
	if s != nil && peer == s.Partner {
		s.Forced = max(s.Forced, m.Forced)
	}
	switch {
	case s == nil || s.db == nil || s.db.suspect:
	case m.Kind == kindGranted || m.Kind == kindDenied || m.Kind == kindWatching || m.Kind == kindTaken ||
		m.Kind == kindRefused || m.Kind == kindForgotten:
		if peer == s.Witness || peer == s.prospect {
			i.fromWitness(s, m)
		}
	case peer != s.Partner:
	case m.Kind == kindOff:
		i.removeSession(s)
	case m.Kind == kindSession:
		i.reconcileRoles(s, m)
	case m.Kind == kindWithdraw:
		i.lostPartner(s)
	case s.Role == rolePrincipal:
		i.fromMirror(s, m)
	default:
		i.fromPrincipal(s, m)
	}
}

// saveOrCrash saves the state, or crashes: an instance that cannot persist its roles must not continue.
func (i *Instance) saveOrCrash() {
	if err := i.saveState(); err != nil {
		i.post(i.crashFromLoop)
	}
}

// crashFromLoop is Crash from the loop itself.
func (i *Instance) crashFromLoop() {
	i.mutex.Lock()
	defer i.mutex.Unlock()
	if !i.ended {
		i.ended = true
		close(i.dead)
	}
}

func (i *Instance) tickMirroring() {
	for _, s := range append([]*session{}, i.sessions...) {
		if s.GUID == "" || s.db == nil {
			continue
		}
		if s.Role == roleMirror {
			i.tickMirror(s)
		}
	}
}
