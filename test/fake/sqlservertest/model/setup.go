package model

import "context"

// This file creates and removes mirroring sessions.

// Kinds of messages before there is a session.
const (
	kindInvite  = "invite"  // principal: be my mirror; with the whole log
	kindInvited = "invited" // mirror: yes, or an Error
)

// setPartner runs on the mirror first, where the database is missing or RESTORING, and then on the principal.
func (i *Instance) setPartner(ctx context.Context, db, partner string) error {
	var principal bool
	err := i.callInLoop(func() error {
		if i.bound == "" {
			return userError(1486, "Database Mirroring Transport is disabled in the endpoint configuration.")
		}
		if partner == i.advertise {
			return userError(1412, "The remote copy of database \"%s\" is this one.", db)
		}
		if i.findSession(db) != nil {
			return errReplicated(db)
		}
		d, err := i.partnerDatabase(db)
		if err != nil {
			return err
		}
		principal = !d.restoring
		role := roleMirror
		if principal {
			role = rolePrincipal
		}
		i.sessions = append(i.sessions, &session{db: d, savedSession: savedSession{
			Database: d.name, Role: role, Partner: partner, Safety: safetyFull, SafetySeq: 1, Timeout: defaultTimeout,
		}})
		return i.saveState()
	})
	if err != nil || !principal {
		return err
	}
	return i.inviteMirror(ctx, db, partner)
}

// partnerDatabase returns the database for SET PARTNER, if it can be mirrored.
func (i *Instance) partnerDatabase(db string) (*database, error) {
	d := i.findDatabase(db)
	switch {
	case i.options.Edition == "Express" || i.options.Edition == "Web":
		return nil, userError(1463, "Database mirroring is not available in the edition of this SQL Server instance.")
	case d == nil && i.isPrepared():
		return i.newDatabase(db, true)
	case d == nil:
		return nil, errCannotAlter(db)
	case i.isReplicated(d):
		return nil, errReplicated(db)
	case d.restoring:
		return d, nil
	}
	return d, i.checkLogChain(d)
}

// inviteMirror sends the copy to the mirror and starts the session.
func (i *Instance) inviteMirror(ctx context.Context, db, partner string) error {
	guid := ""
	unreachable := userError(1418, "The server network address \"%s\" can not be reached or does not exist. Check the "+
		"network address name and that the ports for the local and remote endpoints are operational.", endpointURL(partner))
	err := i.retryInLoop(ctx, i.commandTimeout(), unreachable, func() (bool, error) {
		s := i.findSession(db)
		switch {
		case s == nil:
			return true, errNotMirrored(db)
		case s.GUID != "":
			return true, nil
		case s.setupError != nil:
			return true, s.setupError
		case i.findLink(partner) == nil:
			return false, nil
		case guid == "":
			guid = newID()
			s.invite = guid
			i.send(partner, message{
				Kind: kindInvite, Session: guid, Database: s.Database, Name: i.options.Name, Records: s.db.records,
				Seq: 1, Safety: s.Safety, SafetySeq: s.SafetySeq, Timeout: s.Timeout,
			})
		}
		return false, nil
	})
	if err != nil {
		i.runInLoop(func() {
			if s := i.findSession(db); s != nil && s.GUID == "" {
				i.removeSession(s)
			}
		})
	}
	return err
}

// handleInvite handles both: the invitation on the mirror and its answer on the principal.
func (i *Instance) handleInvite(peer string, m message) {
	s := i.findSession(m.Database)
	if m.Kind == kindInvited {
		if s == nil || s.invite != m.Session || s.GUID != "" {
			return
		}
		if m.Error != nil {
			s.setupError = m.Error
			return
		}
		s.GUID, s.Seq, s.PartnerID = m.Session, 1, m.Name
		s.quorum, s.alone = true, true
		i.saveOrCrash()
		return
	}
	answer := message{Kind: kindInvited, Session: m.Session, Database: m.Database, Name: i.options.Name}
	switch {
	case s == nil || s.GUID != "" || s.Role != roleMirror || s.Partner != peer:
		answer.Error = userError(1416, "Database \"%s\" is not configured for database mirroring on the partner.", m.Database)
	case i.checkMirrorCopy(s.db, m.Records) != nil:
		answer.Error = i.checkMirrorCopy(s.db, m.Records)
	case s.db.truncateLog(LSN{}) != nil || s.db.appendRecords(m.Records...) != nil:
		answer.Error = userError(1456, "The partner cannot write its log of database \"%s\".", m.Database)
	default:
		s.GUID, s.Seq, s.PartnerID, s.Safety, s.SafetySeq = m.Session, m.Seq, m.Name, m.Safety, m.SafetySeq
		s.Timeout = m.Timeout
		i.saveOrCrash()
	}
	i.send(peer, answer)
	if answer.Error == nil {
		i.greetPartner(s)
	}
}

// partnerOff removes mirroring, here and on a partner that is connected. A mirror stays RESTORING.
func (i *Instance) partnerOff(db string) error {
	return i.callInLoop(func() error {
		s := i.findSession(db)
		if s == nil {
			return errNotMirrored(db)
		}
		if s.GUID != "" {
			i.sendToPartner(s, message{Kind: kindOff})
			if s.Witness != "" {
				i.send(s.Witness, message{Kind: kindForget, Session: s.GUID})
			}
		}
		i.removeSession(s)
		return nil
	})
}

// recoverDatabase implements RESTORE DATABASE ... WITH RECOVERY.
func (i *Instance) recoverDatabase(db string) error {
	return i.callInLoop(func() error {
		d := i.findDatabase(db)
		switch {
		case d == nil:
			return errNoDatabase(db)
		case i.findSession(db) != nil:
			return userError(3104, "RESTORE cannot operate on database '%s' because it is configured for database mirroring "+
				"or has joined an availability group.", db)
		case !d.restoring:
			return userError(3153, "The database is already fully recovered.")
		}
		if err := d.appendRecords(d.assignLSN(record{Fork: newID()})); err != nil {
			return err
		}
		d.redo()
		d.restoring = false
		return i.saveState()
	})
}
