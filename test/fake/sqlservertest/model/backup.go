package model

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
)

// This file implements BACKUP and RESTORE, and what mirroring and availability groups require of them.

const (
	// propertyLogChain is the LSN up to which the log is backed up; "" while there is no log chain.
	propertyLogChain = "log chain"
	// propertyLogBackup identifies the latest log backup. A copy has it only if that backup was restored.
	propertyLogBackup = "log backup"
	lsnFormat         = "%d:%d:%d"
)

// backupFile is a backup. Both kinds hold the whole log, since the log is the database.
type backupFile struct {
	Database string
	Log      bool
	From     LSN // a log backup applies to a copy that has reached this
	Records  []record
}

// logChain returns last_log_backup_lsn; zero without a log chain. A prepared instance's databases count as backed up.
func (i *Instance) logChain(d *database) LSN {
	value, set := d.property(propertyLogChain)
	if !set && i.isPrepared() && len(d.records) > 0 {
		return d.records[0].LSN
	}
	var l LSN
	if _, err := fmt.Sscanf(value, lsnFormat, &l.VLF, &l.Block, &l.Slot); err != nil {
		return LSN{}
	}
	return l
}

// checkLogChain refuses a database that cannot be mirrored or added to a group yet.
func (i *Instance) checkLogChain(d *database) error {
	if i.recoveryModel(d) != "FULL" {
		return userError(1465,
			"Database mirroring cannot be enabled because the \"%s\" database is not in full recovery mode "+
				"on both partners.", d.name)
	}
	if i.logChain(d) == (LSN{}) {
		return userError(1475, "Database \"%s\" might contain bulk logged changes that have not been backed up. Take a log "+
			"backup on the principal database or primary database.", d.name)
	}
	return nil
}

// checkMirrorCopy refuses a mirror's copy that was not restored from the principal's backups, up to its latest log
// backup. A prepared instance takes its copy from the link instead.
func (i *Instance) checkMirrorCopy(d *database, principal []record) *Error {
	if i.isPrepared() {
		return nil
	}
	if !d.isSameDatabase(principal) {
		return userError(1407, "The remote copy of database \"%s\" is not related to the local copy of the database.", d.name)
	}
	if last := lastLogBackup(principal); last == "" || last != lastLogBackup(d.records) {
		return userError(1478,
			"The mirror database, \"%s\", has insufficient transaction log data to preserve the log backup "+
				"chain of the principal database.", d.name)
	}
	return nil
}

// isSameDatabase reports whether the records are a log of the same database.
func (d *database) isSameDatabase(records []record) bool {
	return len(d.records) > 0 && len(records) > 0 && d.records[0].Fork == records[0].Fork
}

func lastLogBackup(records []record) string {
	for _, r := range slices.Backward(records) {
		for _, row := range r.Rows {
			if row.Table == propertyTable(propertyLogBackup) {
				return row.Value
			}
		}
	}
	return ""
}

// Backup implements BACKUP DATABASE or BACKUP LOG to a file of this machine; with path "", to the null device.
func (i *Instance) Backup(ctx context.Context, db, path string, log bool) error {
	b := backupFile{Log: log}
	// A path that cannot be written must not move the log chain.
	if err := b.write(path); err != nil {
		return err
	}
	var source *database
	err := i.commit(ctx, db, func(d *database) (record, error) {
		source, b.Database, b.From = d, d.name, i.logChain(d)
		return i.backupRecord(d, log)
	})
	if err != nil {
		return err
	}
	if !i.runInLoop(func() { b.Records = slices.Clone(source.records) }) {
		return errDown()
	}
	return b.write(path)
}

// backupRecord returns the log record of a backup. A full backup starts the log chain; a log backup advances it.
func (i *Instance) backupRecord(d *database, log bool) (record, error) {
	simple, chained := i.recoveryModel(d) == "SIMPLE", i.logChain(d) != LSN{}
	end := d.endLSN()
	chain := Row{propertyTable(propertyLogChain), fmt.Sprintf(lsnFormat, end.VLF, end.Block, end.Slot)}
	switch {
	case log && simple:
		return record{}, userError(4208, "The statement BACKUP LOG is not allowed while the recovery model is SIMPLE.")
	case log && !chained:
		return record{}, userError(4214, "BACKUP LOG cannot be performed because there is no current database backup.")
	case log:
		return record{Rows: []Row{chain, {propertyTable(propertyLogBackup), newID()}}}, nil
	case simple || chained:
		return record{}, nil
	}
	return record{Rows: []Row{chain}}, nil
}

func (b backupFile) write(path string) error {
	if path == "" {
		return nil
	}
	data, err := json.Marshal(b)
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		return errBackupDevice(path, err)
	}
	return nil
}

func readBackup(path string) (backupFile, error) {
	var b backupFile
	data, err := os.ReadFile(path)
	if err != nil {
		return b, errBackupDevice(path, err)
	}
	if json.Unmarshal(data, &b) != nil || len(b.Records) == 0 {
		return b, userError(3241, "The media family on device '%s' is incorrectly formed.", path)
	}
	return b, nil
}

func errBackupDevice(path string, err error) *Error {
	return userError(3201, "Cannot open backup device '%s'. Operating system error %v.", path, err)
}

// DeleteBackup removes a file, but only a backup.
func (i *Instance) DeleteBackup(path string) error {
	if _, err := readBackup(path); err != nil {
		return userError(22049, "xp_delete_file() returned an error: %v", err)
	}
	return os.Remove(path)
}

// Restore implements RESTORE DATABASE or RESTORE LOG, WITH NORECOVERY. moved are the logical files that MOVE names.
func (i *Instance) Restore(db, path string, log bool, moved []string) error {
	b, err := readBackup(path)
	if err != nil {
		return err
	}
	if b.Log != log {
		return userError(3135, "The backup set in file '%s' cannot be used for this restore operation.", path)
	}
	for _, file := range moved {
		if foldName(file) != foldName(b.Database) && foldName(file) != foldName(b.Database+"_log") {
			return userError(3234, "Logical file '%s' is not part of database '%s'.", file, db)
		}
	}
	return i.callInLoop(func() error {
		d := i.findDatabase(db)
		if err := i.checkRestore(d, db, b); err != nil {
			return err
		}
		if d == nil {
			if d, err = i.newDatabase(db, true); err != nil {
				return err
			}
		}
		if err := d.truncateLog(LSN{}); err != nil {
			return err
		}
		defer d.redo()
		return d.appendRecords(b.Records...)
	})
}

// checkRestore refuses a backup that does not fit d, which is nil if the database does not exist.
func (i *Instance) checkRestore(d *database, db string, b backupFile) error {
	switch {
	case d != nil && i.isReplicated(d):
		return userError(3104, "RESTORE cannot operate on database '%s' because it is configured for database mirroring "+
			"or has joined an availability group.", db)
	case b.Log && (d == nil || !d.restoring):
		return userError(3117, "The log or differential backup cannot be restored because no files are ready to rollforward.")
	case d == nil:
		return nil
	case !d.isSameDatabase(b.Records):
		return userError(3154, "The backup set holds a backup of a database other than the existing '%s' database.", db)
	case !d.restoring:
		return userError(3159, "The tail of the log for the database \"%s\" has not been backed up.", db)
	case b.Log && d.endLSN().Compare(b.From) < 0:
		return userError(4305, "The log in this backup set is too recent to apply to the database.")
	}
	return nil
}
