package model

import (
	"context"
	"strconv"
	"time"
)

// This file implements ALTER DATABASE ... SET PARTNER and SET WITNESS on sessions that exist; setup.go creates and
// removes them.

// AlterMirroring runs a command on a database's mirroring session. The argument is the address of SetPartner and
// SetWitness, and the seconds of Timeout. A command may return nil and have no effect; read back.
func (i *Instance) AlterMirroring(ctx context.Context, db string, v Verb, argument string) error {
	if p, ok := i.knobs.takePlanned(db, v); ok {
		if p.error != nil {
			return p.error
		}
		return nil
	}
	switch v {
	case SetPartner:
		return i.setPartner(ctx, db, parseEndpoint(argument))
	case PartnerOff:
		return i.partnerOff(db)
	case Recover:
		return i.recoverDatabase(db)
	case Failover:
		return i.failover(ctx, db)
	case ForceService:
		return i.forceService(ctx, db)
	case Suspend:
		return i.suspendBy(ctx, db)
	case Resume:
		return i.resumeSession(db)
	case SafetyFull, SafetyOff:
		return i.setSafety(db, v)
	case Timeout:
		return i.setTimeout(db, argument)
	case SetWitness:
		return i.setWitness(ctx, db, parseEndpoint(argument))
	case WitnessOff:
		return i.witnessOff(ctx, db)
	default:
		return userError(102, "Incorrect syntax near '%s'.", v)
	}
}

// commandTimeout returns how long a command waits for other instances.
func (i *Instance) commandTimeout() time.Duration {
	return max(2*time.Second, defaultTimeout*i.options.Second)
}

// requireSession finds the session that a command is for.
func (i *Instance) requireSession(db string) (*session, error) {
	if i.findDatabase(db) == nil {
		return nil, userError(5011, "User does not have permission to alter database '%s', the database does not exist, or "+
			"the database is not in a state that allows access checks.", db)
	}
	s := i.findSession(db)
	if s == nil || s.GUID == "" {
		return nil, errNotMirrored(db)
	}
	return s, nil
}

func (i *Instance) requirePrincipal(db string) (*session, error) {
	s, err := i.requireSession(db)
	if err == nil && s.Role != rolePrincipal {
		err = errNotPrincipal(db)
	}
	return s, err
}

func (i *Instance) failover(ctx context.Context, db string) error {
	begun := false
	return i.retryInLoop(ctx, i.commandTimeout(), errTimedOut(db), func() (bool, error) {
		if begun {
			s, err := i.requireSession(db)
			switch {
			case err != nil:
				return true, err
			case s.Role == roleMirror:
				return true, nil
			case !s.connected, !s.held: // lost, or lost and back: then the principal keeps accepting writes
				return true, errTimedOut(db)
			}
			return false, nil
		}
		s, err := i.requirePrincipal(db)
		switch {
		case err != nil:
			return true, err
		case s.Safety != safetyFull:
			return true, userError(1477, "The database mirroring safety level must be FULL to manually failover database "+
				"\"%s\". Set safety level to FULL and retry.", db)
		case !s.connected:
			return true, errPartnerAway(db)
		case s.held:
			return true, userError(1404, "The command failed because the database mirror is busy. Reissue the command later.")
		case !s.synced:
			return true, userError(1422, "The mirror server instance is not caught up to the recent changes to database "+
				"\"%s\". Unable to fail over.", db)
		}
		begun, s.handing, s.held, s.waiting = true, true, true, nil
		s.db.endSessions()
		i.sendToPartner(s, message{Kind: kindFailover, LSN: s.db.endLSN()})
		return false, nil
	})
}

func (i *Instance) forceService(ctx context.Context, db string) error {
	begun := false
	return i.retryInLoop(ctx, i.commandTimeout(), errTimedOut(db), func() (bool, error) {
		s, err := i.requireSession(db)
		if err != nil {
			return true, err
		}
		if begun {
			if s.refused {
				s.refused = false
				return true, errForce(db)
			}
			return s.Role == rolePrincipal, nil
		}
		_, failing := i.knobs.redoOf(db)
		switch {
		case i.stopped && !i.options.Behavior.ForceWithStoppedEndpoint:
			return true, userError(1486, "Database Mirroring Transport is disabled in the endpoint configuration.")
		case s.Role != roleMirror || s.connected || s.asking || s.taking != nil:
			return true, errForce(db)
		case failing:
			return true, userError(1406, "Unable to force service safely. Remove database mirroring and recover database "+
				"\"%s\" to gain access.", db)
		case s.Witness != "" && !s.watching:
			return true, errNoPartnerOrWitness(db)
		}
		begun = true
		if s.Witness == "" {
			s.taking = &takeover{seq: s.Seq + 1, forced: true}
			i.promoteMirror(s)
			return s.Role == rolePrincipal, nil
		}
		s.asking, s.forcing, s.refused = true, true, false
		i.send(s.Witness, message{
			Kind: kindTake, Session: s.GUID, Database: s.Database, Seq: s.Seq + 1, Force: true,
		})
		return false, nil
	})
}

func errForce(db string) *Error {
	return userError(1455, "The database mirroring service cannot be forced for database \"%s\" because the database is "+
		"not in the correct state to become the principal database.", db)
}

func (i *Instance) suspendBy(ctx context.Context, db string) error {
	asked := false
	return i.retryInLoop(ctx, i.commandTimeout(), errTimedOut(db), func() (bool, error) {
		s, err := i.requireSession(db)
		switch {
		case err != nil:
			return true, err
		case s.Suspended:
			return true, nil
		case s.Role == rolePrincipal:
			i.suspendSession(s)
		case !s.connected:
			s.Suspended, s.Asks = true, true
			i.saveOrCrash()
		case !asked:
			asked = true
			i.sendToPartner(s, message{Kind: kindSuspend})
		}
		return s.Suspended, nil
	})
}

func (i *Instance) resumeSession(db string) error {
	return i.callInLoop(func() error {
		s, err := i.requirePrincipal(db)
		switch {
		case err != nil:
			return err
		case !s.connected:
			return errPartnerAway(db)
		case !s.Suspended:
			return nil
		}
		s.Suspended = false
		i.saveOrCrash()
		s.attached = s.number + 1 // ignore the mirror's earlier acks
		i.sendToPartner(s, message{Kind: kindResume})
		return nil
	})
}

func (i *Instance) setSafety(db string, v Verb) error {
	return i.callInLoop(func() error {
		s, err := i.requirePrincipal(db)
		if err != nil {
			return err
		}
		level := safetyFull
		if v == SafetyOff {
			level = safetyOff
		}
		if level == safetyOff && i.options.Edition == "Standard" {
			return userError(1473, "This SQL Server edition does not allow changing the safety level. ALTER DATABASE command "+
				"failed.")
		}
		if s.Safety == level {
			return nil
		}
		s.Safety, s.SafetySeq = level, s.SafetySeq+1
		i.saveOrCrash()
		i.runExposed(s)
		return nil
	})
}

func (i *Instance) setTimeout(db, argument string) error {
	return i.callInLoop(func() error {
		s, err := i.requirePrincipal(db)
		if err != nil {
			return err
		}
		seconds, err := strconv.ParseInt(argument, 10, 32)
		if err != nil || seconds < 0 || seconds > maxTimeout {
			return userError(1476, "Database mirroring timeout value %s exceeds the maximum value %d.", argument, maxTimeout)
		}
		s.Timeout = max(int32(seconds), minTimeout)
		i.saveOrCrash()
		i.sendConfig(s)
		return nil
	})
}

const (
	minTimeout = 5
	maxTimeout = 32767
)

// setWitness has three steps: both partners connect to the witness, the mirror adopts it, and the principal
// adopts it. Before the second step only the old witness can promote the mirror, and after it only the new one.
func (i *Instance) setWitness(ctx context.Context, db, witness string) error {
	s, number := (*session)(nil), 0
	err := i.retryInLoop(ctx, i.commandTimeout(), errNotSent("the witness %s is not reached.", endpointURL(witness)),
		func() (bool, error) {
			var err error
			if s, err = i.requirePrincipal(db); err != nil {
				return true, err
			}
			if finished, err := i.probeWitness(s, witness); finished || err != nil {
				return true, err
			}
			if i.findLink(witness) == nil || s.seen != witness {
				return false, nil
			}
			s.offer = &witness
			i.sendConfig(s)
			number = s.number
			return true, nil
		})
	if err == nil && number > 0 {
		err = i.retryInLoop(ctx, i.commandTimeout(), errWitness(db), func() (bool, error) {
			switch {
			case !s.connected || s.Role != rolePrincipal:
				return true, errWitness(db)
			case s.confirmed < number:
				return false, nil
			case s.Witness != witness:
				i.send(s.Witness, message{Kind: kindForget, Session: s.GUID})
				s.Witness, s.confirm, s.offer = witness, false, nil
				i.saveOrCrash()
				i.sendClaim(s)
			}
			return s.confirm && s.seen == witness, nil
		})
	}
	i.post(func() {
		if s != nil {
			s.prospect, s.offer = "", nil
			i.sendConfig(s)
		}
	})
	return err
}

// probeWitness makes both partners connect to a witness. finished is true if it is already the session's witness.
func (i *Instance) probeWitness(s *session, witness string) (finished bool, err error) {
	switch {
	case s.Witness == witness && s.prospect == "":
		return true, nil
	case witness == i.advertise || witness == s.Partner:
		return true, userError(1429, "The witness server instance name must be distinct from both of the server instances "+
			"that manage the database. The ALTER DATABASE SET WITNESS command failed.")
	case !s.connected || !s.synced:
		return true, errWitness(s.Database)
	}
	if l := i.findLink(witness); l != nil && l.role == "PARTNER" {
		return true, userError(1427, "The server instance '%s' could not act as the database mirroring witness. The ALTER "+
			"DATABASE SET WITNESS command failed.", endpointURL(witness))
	}
	if s.prospect != witness {
		s.prospect, s.seen = witness, ""
		i.sendConfig(s)
	}
	return false, nil
}

func errWitness(string) *Error {
	return userError(1426,
		"To issue ALTER DATABASE SET WITNESS, all three server instances must be interconnected, and the "+
			"mirror database must be caught up. When these conditions are met, reissue the command.")
}

// witnessOff removes the witness after notifying the mirror or, failing that, the witness.
func (i *Instance) witnessOff(ctx context.Context, db string) error {
	number, off := 0, ""
	err := i.retryInLoop(ctx, i.commandTimeout(), errTimedOut(db), func() (bool, error) {
		s, err := i.requirePrincipal(db)
		switch {
		case err != nil:
			return true, err
		case s.Witness == "" && number == 0:
			return true, userError(1439, "There is currently no witness associated with the database \"%s\".", db)
		case !s.connected && !s.confirm:
			return true, errNoPartnerOrWitness(db)
		}
		if number == 0 {
			s.offer, s.forgotten = &off, false
			i.sendConfig(s)
			number = max(1, s.number)
			if !s.connected {
				i.send(s.Witness, message{Kind: kindForget, Session: s.GUID})
			}
			return false, nil
		}
		if !s.forgotten && (!s.connected || s.confirmed < number) {
			return false, nil
		}
		if s.connected {
			i.send(s.Witness, message{Kind: kindForget, Session: s.GUID})
		}
		s.Witness, s.confirm, s.offer = "", false, nil
		i.saveOrCrash()
		if !s.synced {
			s.alone = true
			s.ackCommits()
		}
		i.sendConfig(s)
		return true, nil
	})
	i.post(func() {
		if s := i.findSession(db); s != nil {
			s.offer = nil
		}
	})
	return err
}
