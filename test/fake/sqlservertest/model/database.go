package model

import (
	"context"
	"errors"
)

// findDatabase finds a database by name; nil if there is none.
func (i *Instance) findDatabase(name string) *database {
	for _, d := range i.databases {
		if foldName(d.name) == foldName(name) {
			return d
		}
	}
	return nil
}

// newDatabase creates an empty database.
func (i *Instance) newDatabase(name string, restoring bool) (*database, error) {
	d, err := openDatabase(i.logFile(name), name, i.nextID)
	if err != nil {
		return nil, err
	}
	d.restoring = restoring
	i.nextID++
	i.databases = append(i.databases, d)
	return d, i.saveState()
}

// CreateDatabase creates an empty database.
func (i *Instance) CreateDatabase(name string) error {
	return i.callInLoop(func() error {
		if i.findDatabase(name) != nil {
			return userError(1801, "Database '%s' already exists. Choose a different database name.", name)
		}
		d, err := i.newDatabase(name, false)
		if err != nil {
			return err
		}
		return d.appendRecords(d.assignLSN(record{Fork: newID()}))
	})
}

// callInLoop runs f on the loop goroutine.
func (i *Instance) callInLoop(f func() error) error {
	var err error
	if !i.runInLoop(func() { err = f() }) {
		return errDown()
	}
	return err
}

// Databases returns the rows of sys.databases, without the system databases.
func (i *Instance) Databases() []Database {
	var rows []Database
	i.runInLoop(func() {
		for _, d := range i.databases {
			row := Database{
				Name: d.name, ID: d.id, State: d.state(),
				RecoveryModel: i.recoveryModel(d), DelayedDurability: d.delayedDurability(), LogBackup: i.logChain(d),
			}
			if i.closed[d] {
				row.State = "OFFLINE"
			}
			if s := i.findSession(d.name); s != nil {
				s.describeDatabase(&row)
			}
			i.groups.describeDatabase(d, &row)
			rows = append(rows, row)
		}
	})
	return rows
}

// Access returns the error that a client would get now when reading or writing a database, or nil.
func (i *Instance) Access(db string, write bool) *Error {
	var err *Error
	if !i.runInLoop(func() { err = i.checkAccess(db, write) }) {
		return errDown()
	}
	return err
}

func (i *Instance) checkAccess(db string, write bool) *Error {
	d := i.findDatabase(db)
	if d == nil {
		return errNoDatabase(db)
	}
	if d.suspect {
		return errSuspect(d.name)
	}
	if i.closed[d] {
		return userError(942, "Database '%s' cannot be opened because it is offline.", d.name)
	}
	if s := i.findSession(db); s != nil && s.GUID != "" {
		if err := s.checkAccess(); err != nil {
			return err
		}
	} else if ours, err := i.groups.checkAccess(d, write); ours {
		if err != nil {
			return err
		}
	} else if d.restoring {
		return errRestoring(d.name)
	}
	if write && i.knobs.disk(db).LogFull {
		return errLogFull(d.name)
	}
	return nil
}

// Done returns a channel that is closed when the database's current sessions must end or, for a missing database,
// when the instance stops.
func (i *Instance) Done(db string) <-chan struct{} {
	done := (<-chan struct{})(i.dead)
	i.runInLoop(func() {
		if d := i.findDatabase(db); d != nil {
			done = d.done
		}
	})
	return done
}

// CreateTable creates a table; it is a transaction like any other.
func (i *Instance) CreateTable(ctx context.Context, db, table string) error {
	return i.commit(ctx, db, func(d *database) (record, error) {
		if d.tables[foldName(table)] != nil {
			return record{}, userError(2714, "There is already an object named '%s' in the database.", table)
		}
		return record{Table: foldName(table)}, nil
	})
}

// Commit writes rows in one transaction. It returns when the commit is acknowledged. After ErrEnded, a context
// error or a shutdown, the outcome is unknown.
func (i *Instance) Commit(ctx context.Context, db string, rows []Row) error {
	return i.commit(ctx, db, func(d *database) (record, error) {
		r := record{}
		for _, row := range rows {
			if d.tables[foldName(row.Table)] == nil {
				return record{}, errNoTable(row.Table)
			}
			r.Rows = append(r.Rows, Row{foldName(row.Table), row.Value})
		}
		return r, nil
	})
}

func errNoTable(table string) *Error { return userError(208, "Invalid object name '%s'.", table) }

func (i *Instance) commit(ctx context.Context, db string, write func(*database) (record, error)) error {
	outcome := make(chan error, 1)
	var ended <-chan struct{}
	err := i.runUntil(ctx, func() error {
		if err := i.checkAccess(db, true); err != nil {
			return err
		}
		d := i.findDatabase(db)
		r, err := write(d)
		if err != nil {
			return err
		}
		ended = d.done
		return i.hardenRecord(d, d.assignLSN(r), func(err error) { outcome <- err })
	})
	if err != nil {
		return err
	}
	select {
	case err := <-outcome:
		return err
	case <-ended:
	case <-ctx.Done():
		return ctx.Err()
	case <-i.dead:
		return errDown()
	}
	select {
	case err := <-outcome: // acknowledged before the session ended
		return err
	default:
		return ErrEnded
	}
}

// hardenRecord writes a record and calls done once, when the commit is acknowledged or failed.
func (i *Instance) hardenRecord(d *database, r record, done func(error)) error {
	if i.knobs.disk(d.name).LogBad {
		i.logFailed(d)
		return userError(9001, "The log for database '%s' is not available.", d.name)
	}
	if err := d.appendRecords(r); err != nil {
		i.logFailed(d)
		return errors.Join(userError(9001, "The log for database '%s' is not available.", d.name), err)
	}
	d.redo()
	if d.delayedDurability() == "FORCED" {
		done(nil)
		done = func(error) {}
	}
	if s := i.findSession(d.name); s != nil && s.GUID != "" {
		i.handleCommit(s, r.LSN, done)
		return nil
	}
	if !i.groups.handleCommit(d, r.LSN, done) {
		done(nil)
	}
	return nil
}

// logFailed handles a failed transaction log disk: the database becomes SUSPECT, and its partner and witness are
// notified immediately.
func (i *Instance) logFailed(d *database) {
	d.suspect = true
	if s := i.findSession(d.name); s != nil {
		i.reportDatabaseLost(s)
	}
	d.endSessions()
}

// Select reads a table's values in the order in which they were committed. It includes unacknowledged values.
func (i *Instance) Select(db, table string) ([]string, error) {
	var values []string
	err := i.callInLoop(func() error {
		if err := i.checkAccess(db, false); err != nil {
			return err
		}
		if i.knobs.disk(db).DataBad {
			return errRead(db)
		}
		found := i.findDatabase(db).tables[foldName(table)]
		if found == nil {
			return errNoTable(table)
		}
		values = append([]string{}, found...)
		return nil
	})
	return values, err
}
