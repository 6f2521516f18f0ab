package tsql

import "time"

// Databases returns name, database_id, state_desc, recovery_model_desc, delayed_durability_desc and last_log_backup_lsn
// of every database. The LSN is NULL until the first full backup in the full recovery model.
func Databases() Statement {
	return Statement{Text: `SELECT d.name, d.database_id, d.state_desc, d.recovery_model_desc, d.delayed_durability_desc,
       r.last_log_backup_lsn
  FROM sys.databases d LEFT JOIN sys.database_recovery_status r ON r.database_id = d.database_id`}
}

// CreateDatabase creates an empty database in the instance's default directories.
func CreateDatabase(database string) Statement {
	return statement("CREATE DATABASE %s", Name(database))
}

// SetRecoveryFull selects the full recovery model. It takes effect with the next full backup.
func SetRecoveryFull(database string) Statement { return alterDatabase(database, "RECOVERY FULL") }

// Durability is a database's DELAYED_DURABILITY setting.
type Durability string

// The settings of DELAYED_DURABILITY. Only with DurabilityDisabled does every commit wait for the log.
const (
	DurabilityDisabled Durability = "DISABLED"
	DurabilityAllowed  Durability = "ALLOWED"
	DurabilityForced   Durability = "FORCED"
)

// SetDelayedDurability sets whether commits may return before their log is on disk.
func SetDelayedDurability(database string, setting Durability) Statement {
	return alterDatabase(database, "DELAYED_DURABILITY = "+string(setting))
}

// SetOnline starts a database that is offline or whose recovery is pending.
func SetOnline(database string) Statement { return alterDatabase(database, "ONLINE") }

// DisconnectUsers closes the sessions that would block DropDatabase. The database must be online and not replicated.
func DisconnectUsers(database string) Statement {
	return alterDatabase(database, "SINGLE_USER WITH ROLLBACK IMMEDIATE")
}

// DropDatabase removes a database and its files if it exists. Remove its mirroring session or group first.
func DropDatabase(database string) Statement {
	return statement("DROP DATABASE IF EXISTS %s", Name(database))
}

func alterDatabase(database, option string) Statement {
	return statement("ALTER DATABASE %s SET %s", Name(database), option)
}

// CreateTable creates a table with one text column, v.
func CreateTable(database, table string) Statement {
	return statement("CREATE TABLE %s.[dbo].%s (v nvarchar(200) NOT NULL)", Name(database), Name(table))
}

// Insert commits one row to a table made by CreateTable.
func Insert(database, table, value string) Statement {
	return statement("INSERT INTO %s.[dbo].%s VALUES (%s)", Name(database), Name(table), Literal(value))
}

// Select returns the column v of a table made by CreateTable, in no particular order.
func Select(database, table string) Statement {
	return statement("SELECT v FROM %s.[dbo].%s", Name(database), Name(table))
}

// SlowInsert is Insert in a transaction that stays open for a delay of less than a day. If the client cancels it, the
// transaction is rolled back.
func SlowInsert(database, table, value string, delay time.Duration) Statement {
	return statement("SET XACT_ABORT ON; BEGIN TRANSACTION; %s; WAITFOR DELAY '%s'; COMMIT TRANSACTION",
		Insert(database, table, value).Text, time.Time{}.Add(delay).Format(time.TimeOnly))
}

// SetOffline closes a database. It fails with error 1468 if the database is replicated.
func SetOffline(database string) Statement { return alterDatabase(database, "OFFLINE") }
