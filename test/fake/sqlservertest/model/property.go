package model

import (
	"cmp"
	"context"
	"os"
	"slices"
)

// This file implements database properties: options, users and grants. A property is a row of a hidden table, so
// it is logged and reaches mirrors, secondaries and backups as it does in SQL Server.

const (
	propertyRecovery   = "recovery model"
	propertyDurability = "delayed durability"
)

func propertyTable(key string) string { return "\x00" + foldName(key) }

// property returns the latest value that redo has reached.
func (d *database) property(key string) (value string, set bool) {
	values := d.tables[propertyTable(key)]
	if len(values) == 0 {
		return "", false
	}
	return values[len(values)-1], true
}

// Property returns a property of a database; "" if it is not set.
func (i *Instance) Property(db, key string) string {
	var value string
	i.runInLoop(func() {
		if d := i.findDatabase(db); d != nil {
			value, _ = d.property(key)
		}
	})
	return value
}

// SetProperty commits a property of a database.
func (i *Instance) SetProperty(ctx context.Context, db, key, value string) error {
	return i.commit(ctx, db, func(*database) (record, error) {
		return record{Rows: []Row{{propertyTable(key), value}}}, nil
	})
}

func (i *Instance) recoveryModel(d *database) string {
	if value, set := d.property(propertyRecovery); set {
		return value
	}
	if i.options.Edition == "Express" {
		return "SIMPLE"
	}
	return "FULL"
}

func (d *database) delayedDurability() string {
	value, _ := d.property(propertyDurability)
	return cmp.Or(value, "DISABLED")
}

// SetRecovery sets the recovery model. SIMPLE breaks the log chain, which only a full backup starts again.
func (i *Instance) SetRecovery(ctx context.Context, db, recovery string) error {
	if !slices.Contains([]string{"FULL", "BULK_LOGGED", "SIMPLE"}, recovery) {
		return userError(102, "Incorrect syntax near '%s'.", recovery)
	}
	return i.commit(ctx, db, func(d *database) (record, error) {
		if recovery != "FULL" && i.isReplicated(d) {
			return record{}, errReplicated(db)
		}
		r := record{Rows: []Row{{propertyTable(propertyRecovery), recovery}}}
		if recovery == "SIMPLE" {
			r.Rows = append(r.Rows, Row{propertyTable(propertyLogChain), ""})
		}
		return r, nil
	})
}

// SetDelayedDurability sets DELAYED_DURABILITY. With FORCED, a commit does not wait for a mirror or secondary.
func (i *Instance) SetDelayedDurability(ctx context.Context, db, setting string) error {
	if !slices.Contains([]string{"DISABLED", "ALLOWED", "FORCED"}, setting) {
		return userError(102, "Incorrect syntax near '%s'.", setting)
	}
	return i.SetProperty(ctx, db, propertyDurability, setting)
}

func (i *Instance) isReplicated(d *database) bool {
	g, _ := i.groups.byDatabase(d.name)
	return g != nil || i.findSession(d.name) != nil
}

func errReplicated(db string) *Error {
	return userError(1468, "The operation cannot be performed on database \"%s\" because it is involved in a "+
		"database mirroring session or an availability group.", db)
}

func errCannotAlter(db string) *Error {
	return userError(5011, "User does not have permission to alter database '%s', the database does not exist, or "+
		"the database is not in a state that allows access checks.", db)
}

// SetState implements ALTER DATABASE ... SET ONLINE, OFFLINE or SINGLE_USER. The last only ends the database's
// sessions.
func (i *Instance) SetState(db, state string) error {
	return i.callInLoop(func() error {
		d := i.findDatabase(db)
		switch {
		case d == nil:
			return errCannotAlter(db)
		case i.isReplicated(d):
			return errReplicated(db)
		case d.restoring:
			return userError(5052, "ALTER DATABASE is not permitted while a database is in the Restoring state.")
		}
		if state != "ONLINE" {
			d.endSessions()
		}
		i.closed[d] = state == "OFFLINE"
		return i.saveState()
	})
}

// DropDatabase removes a database that is not replicated.
func (i *Instance) DropDatabase(db string) error {
	return i.callInLoop(func() error {
		d := i.findDatabase(db)
		switch {
		case d == nil:
			return userError(3701, "Cannot drop the database '%s', because it does not exist or you do not have permission.", db)
		case i.findSession(db) != nil:
			return userError(3743, "The database '%s' is enabled for database mirroring. Database mirroring must be removed "+
				"before you drop the database.", db)
		case i.isReplicated(d):
			return userError(3752, "The database '%s' is currently joined to an availability group. Before you can drop the "+
				"database, you need to remove it from the availability group.", db)
		}
		d.endSessions()
		delete(i.closed, d)
		i.databases = slices.DeleteFunc(i.databases, func(other *database) bool { return other == d })
		// The arguments are evaluated in order: Windows cannot remove an open file.
		return cmp.Or(i.saveState(), d.file.Close(), os.Remove(i.logFile(db)))
	})
}
