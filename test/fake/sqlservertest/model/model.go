// Package model simulates SQL Server instances: databases with a transaction log, database mirroring with SQL
// Server's own witness, and availability groups. Package sqlservertest puts TDS and T-SQL in front of it.
//
// The model is built from Microsoft's documentation. Where that is silent, the model avoids data loss: for
// example, a principal that loses its partner during a manual failover rejects clients until the partner
// reconnects.
//
// An instance that starts without an endpoint behaves like a new installation: to replicate, it needs an endpoint
// that admits its peers, a backup of each database, and on a mirror a restored copy. An instance that starts with
// an endpoint needs none of these, and sends a mirror's first copy over the link when SET PARTNER runs on the
// principal.
//
// One goroutine, the loop, owns all state of an instance. Sockets, timers and callers post functions to it.
package model

import (
	"cmp"
	"fmt"
	"time"
)

// Error is an error as SQL Server reports it.
type Error struct {
	Number  int32
	Class   uint8 // severity; 16 is a user's error, 20 and above end the session
	State   uint8
	Message string
}

// Error returns the message with its number.
func (e *Error) Error() string { return fmt.Sprintf("Msg %d: %s", e.Number, e.Message) }

// LSN is a position in a transaction log. As numeric(25,0) it is VLF * 10^15 + Block * 10^5 + Slot.
type LSN struct {
	VLF, Block uint32
	Slot       uint16
}

// Options configures an instance.
type Options struct {
	Name     string // @@SERVERNAME
	Dir      string // data directory; created if missing
	Endpoint string // host:port of the mirroring endpoint to listen on; "" for none
	// EndpointRole is PARTNER, WITNESS or ALL.
	EndpointRole string
	// Ping is how often each open connection between instances is pinged; 0: one second, as SQL Server does.
	Ping time.Duration
	// Second is how long a second of PARTNER TIMEOUT takes; 0: a second. Tests that wait for it make it short.
	Second time.Duration
	// Quiet is how long after its start the instance opens no link: a principal without witness serves that long
	// before it can learn that its partner has its role.
	Quiet time.Duration
	// Login is user:password of the first member of sysadmin; "" for none.
	Login string
	// BackupDir stands for the storage that instances share: backups whose path has a directory are kept in it. With "",
	// they stay in Dir, where no other instance finds them.
	BackupDir string
	// Host is the address on which an endpoint made by CREATE ENDPOINT listens; "" for 127.0.0.1.
	Host string
	// Edition is Developer, Enterprise, Standard, Web or Express; "" for Developer.
	Edition string
	// Version is the product version, such as 15.0.4430.1; "" for one of SQL Server 2022.
	Version string
	// Platform is Linux or Windows; "" for Linux.
	Platform string
	// NoHADR turns availability groups off, as they are after installation.
	NoHADR   bool
	Behavior Behavior
}

// Row is one value in a table.
type Row struct{ Table, Value string }

// Compare returns -1, 0 or 1 if l is before, equal to or after o. Both must be from the same recovery fork of one
// database.
func (l LSN) Compare(o LSN) int {
	return cmp.Or(cmp.Compare(l.VLF, o.VLF), cmp.Compare(l.Block, o.Block), cmp.Compare(l.Slot, o.Slot))
}

// Database is a row of sys.databases.
type Database struct {
	Name    string
	ID      int32
	State   string // ONLINE, RESTORING, RECOVERING, RECOVERY_PENDING, SUSPECT
	GroupID string // group_database_id, "" if in no group

	RecoveryModel     string // FULL, BULK_LOGGED or SIMPLE
	DelayedDurability string // DISABLED, ALLOWED or FORCED
	LogBackup         LSN    // last_log_backup_lsn; zero without a log chain
}

// Mirroring is a row of sys.database_mirroring. Of a database that is not mirrored only Database is set.
type Mirroring struct {
	Database         string
	ID               int32
	GUID             string
	State            int8 // 0 to 6; see Desc
	Desc             string
	Role             int8 // 1 principal, 2 mirror
	RoleDesc         string
	RoleSequence     int32
	Safety           int8 // 1 OFF, 2 FULL
	SafetyDesc       string
	SafetySequence   int32
	Partner          string // TCP://host:port
	PartnerInstance  string
	Witness          string // TCP://host:port, "" if none
	WitnessStateDesc string
	FailoverLSN      LSN // hardened by both partners for certain
	EndOfLog         LSN // hardened here
	Timeout          int32
	RedoQueueKB      int64 // on a mirror
	SendQueueKB      int64 // on a principal
	RedoRateKB       int64
}

// Verb is what ALTER DATABASE ... SET PARTNER or SET WITNESS asks for.
type Verb string

// The verbs.
const (
	SetPartner   Verb = "PARTNER ="
	PartnerOff   Verb = "PARTNER OFF"
	Failover     Verb = "PARTNER FAILOVER"
	ForceService Verb = "PARTNER FORCE_SERVICE_ALLOW_DATA_LOSS"
	Suspend      Verb = "PARTNER SUSPEND"
	Resume       Verb = "PARTNER RESUME"
	SafetyFull   Verb = "PARTNER SAFETY FULL"
	SafetyOff    Verb = "PARTNER SAFETY OFF"
	Timeout      Verb = "PARTNER TIMEOUT"
	SetWitness   Verb = "WITNESS ="
	WitnessOff   Verb = "WITNESS OFF"
	// Recover is RESTORE DATABASE ... WITH RECOVERY.
	Recover Verb = "RESTORE WITH RECOVERY"
)
