package sqlserver

import (
	"strings"
	"time"
)

// Values in SQL Server's views that the engines compare with.
const (
	RolePrincipal = "PRINCIPAL"
	RoleMirror    = "MIRROR"

	StateSynchronized    = "SYNCHRONIZED"
	StateSynchronizing   = "SYNCHRONIZING"
	StateSuspended       = "SUSPENDED"
	StateDisconnected    = "DISCONNECTED"
	StatePendingFailover = "PENDING_FAILOVER"

	SafetyIsFull = "FULL"
	SafetyIsOff  = "OFF"

	WitnessConnected    = "CONNECTED"
	WitnessDisconnected = "DISCONNECTED"

	DatabaseOnline          = "ONLINE"
	DatabaseRestoring       = "RESTORING"
	DatabaseRecoveryPending = "RECOVERY_PENDING"
	DatabaseSuspect         = "SUSPECT"

	DurabilityDisabled = "DISABLED"
	DurabilityAllowed  = "ALLOWED"
	DurabilityForced   = "FORCED"

	EndpointStarted = "STARTED"

	GroupRolePrimary   = "PRIMARY"
	GroupRoleSecondary = "SECONDARY"
	GroupRoleResolving = "RESOLVING"

	ClusterExternal = "EXTERNAL"
	ClusterNone     = "NONE"
	ClusterWSFC     = "WSFC"

	ModeSynchronous       = "SYNCHRONOUS_COMMIT"
	ModeAsynchronous      = "ASYNCHRONOUS_COMMIT"
	ModeConfigurationOnly = "CONFIGURATION_ONLY"
)

// Server holds an instance's name, version and edition.
type Server struct {
	Name, Version string // @@SERVERNAME, @@VERSION; shown, and never used as an identity
	// Edition is the product's edition in words, such as "Standard Edition (64-bit)".
	Edition string
	// EngineEdition is 2 for Standard and Web, 3 for Enterprise, Developer and Evaluation, and 4 for Express.
	EngineEdition int
	// ProductVersion is major.minor.build.revision, such as 16.0.4185.3.
	ProductVersion string
}

// MirroringRow is one database's mirroring session, as one partner sees it.
type MirroringRow struct {
	Database      string
	ID            int32
	DatabaseState string // ONLINE, RESTORING, ...
	GUID          string // upper case; the session's identity
	State         string // SYNCHRONIZED, ...
	Role          string // PRINCIPAL or MIRROR
	RoleSequence  int32  // increases with every role switch
	Safety        string // FULL or OFF
	SafetySeq     int32
	Partner       string // TCP://host:port
	PartnerName   string // @@SERVERNAME there
	Witness       string // TCP://host:port, "" if there is none
	WitnessState  string // CONNECTED, DISCONNECTED, UNKNOWN
	FailoverLSN   LSN    // both partners are known to have this on disk
	EndOfLog      LSN    // this partner has this on disk
	Timeout       time.Duration
}

// Connected reports whether the session's partners are connected.
func (r MirroringRow) Connected() bool {
	return r.State == StateSynchronized || r.State == StateSynchronizing || r.State == StatePendingFailover
}

// SamePartnerAddress compares addresses of endpoints as SQL Server does, without regard to case.
func SamePartnerAddress(a, b string) bool {
	return strings.EqualFold(strings.TrimSpace(a), strings.TrimSpace(b))
}

// DatabaseRow is one database.
type DatabaseRow struct {
	Name    string
	ID      int32
	State   string // ONLINE, ...
	LogWait string // log_reuse_wait_desc: NOTHING, LOG_BACKUP, DATABASE_MIRRORING, ...
	// DelayedDurability is DISABLED, ALLOWED or FORCED; "" if the server shows NULL. SQL Server 2012 lacks the feature,
	// which is reported as DISABLED.
	DelayedDurability string
	RecoveryModel     string // FULL, BULK_LOGGED or SIMPLE
}

// EndpointRow is the mirroring endpoint.
type EndpointRow struct {
	Name  string
	Role  string // PARTNER, WITNESS, ALL
	State string // STARTED, STOPPED, DISABLED
}

// CounterRow is one performance counter of one database.
type CounterRow struct {
	Database, Counter string
	Value             int64
}

// DiagnosticRow is one component's state from sp_server_diagnostics.
type DiagnosticRow struct {
	Component string // system, resource, query_processing, io_subsystem, events
	State     string // clean, warning, error, unknown
}

// GroupRow is an availability group and the local instance's part in it.
type GroupRow struct {
	ID, Name          string // ID in upper case; the group's identity
	Sequence          int64  // counts configuration changes
	Required          int32  // REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT
	ClusterType       string // EXTERNAL, NONE, WSFC
	DatabaseFailover  bool
	ReplicaID         string
	Role              string // PRIMARY, SECONDARY, RESOLVING
	OperationalState  string // ONLINE, PENDING_FAILOVER, ...; "" when not known
	RecoveryHealth    string
	Connected         string // CONNECTED, DISCONNECTED
	SynchronizeHealth string // HEALTHY, PARTIALLY_HEALTHY, NOT_HEALTHY
}

// ReplicaRow is one replica of a group.
type ReplicaRow struct {
	ID, Server, Endpoint string
	Mode                 string // SYNCHRONOUS_COMMIT, ASYNCHRONOUS_COMMIT, CONFIGURATION_ONLY
	Local                bool
	Role                 string // "" when not known here
	Connected            string
	SynchronizeHealth    string
}

// GroupDatabaseRow is one database of a group on one replica.
type GroupDatabaseRow struct {
	Database      string
	GroupID       string // group_database_id
	ReplicaID     string
	Local         bool
	Primary       bool
	State         string // SYNCHRONIZED, SYNCHRONIZING, NOT SYNCHRONIZING, REVERTING, INITIALIZING
	DatabaseState string // ONLINE, ...; "" of a replica that is not local
	Suspended     bool
	SuspendReason string
	Hardened      LSN
	Committed     LSN
	RedoQueueKB   int64
	RedoRateKB    int64 // per second
	SendQueueKB   int64
	SendRateKB    int64 // per second
}

// Lease is a group's write lease as SQL Server reports it.
type Lease struct {
	Left        time.Duration
	Known       bool      // the group has a write lease, and the server shows it
	Unlimited   bool      // the server shows the largest bigint: the lease never expires
	Configuring time.Time // start of the pending configuration change, by the server's clock, or zero
}
