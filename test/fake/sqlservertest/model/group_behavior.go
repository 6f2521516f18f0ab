package model

// GroupBehavior selects among variants of undocumented availability group behavior. The zero value is the variant
// that the sources suggest or, where they suggest none, the harder one for an engine. Give all replicas of a
// group the same value.
type GroupBehavior struct {
	// KeepSuspendReason keeps a database's suspend reason over a restart, instead of SUSPEND_FROM_RESTART.
	KeepSuspendReason bool `json:",omitempty"`

	// NoLeaseIsNull shows NULL as the remaining lease of a group without one, instead of the largest bigint.
	NoLeaseIsNull bool `json:",omitempty"`
	// UnsetLeaseIsZero shows 0 as the remaining lease until it is first set after a start, instead of NULL.
	UnsetLeaseIsZero bool `json:",omitempty"`
	// LeaseInMilliseconds makes a millisecond the unit of write_lease_remaining_ticks, instead of 100 ns.
	LeaseInMilliseconds bool `json:",omitempty"`
	// FailoverWithoutLease accepts FAILOVER on a replica whose lease has lapsed, instead of error 19407.
	FailoverWithoutLease bool `json:",omitempty"`
	// AlterWithoutLease accepts configuration changes on a primary whose lease has lapsed, instead of error 19407.
	AlterWithoutLease bool `json:",omitempty"`
	// ZeroLeaseAccepted takes WRITE_LEASE_VALIDITY = 0 as a lease that ends now, instead of error 47117.
	ZeroLeaseAccepted bool `json:",omitempty"`

	// ConfigOnlyRejoins starts a configuration-only replica as SECONDARY. Otherwise it is RESOLVING, and does not
	// vote, until it is sent SET (ROLE = SECONDARY).
	ConfigOnlyRejoins bool `json:",omitempty"`
	// ConfigOnlyHealthy shows a connected configuration-only replica as HEALTHY, instead of NOT_HEALTHY.
	ConfigOnlyHealthy bool `json:",omitempty"`
	// ConfigOnlyForbidsRequired refuses a required count above 0 in a group with such a replica, with error 47108.
	ConfigOnlyForbidsRequired bool `json:",omitempty"`
	// SecondariesNeedReset keeps a secondary from connecting to a new primary until it is sent OFFLINE and then
	// SET (ROLE = SECONDARY), as Microsoft's Pacemaker agent does after every failover.
	SecondariesNeedReset bool `json:",omitempty"`
	// LenientPairs lets one replica of a two-replica group change the configuration, as before SQL Server 2017 CU1.
	LenientPairs bool `json:",omitempty"`
	// PrimaryWithoutMajority completes FAILOVER without a majority, to a primary that refuses clients with error 988.
	// Otherwise the failover is pending until a majority can be reached.
	PrimaryWithoutMajority bool `json:",omitempty"`

	// RecoveryNeedsSecondaries keeps the databases of a new primary RECOVERING, instead of ONLINE, until it has the
	// required secondaries.
	RecoveryNeedsSecondaries bool `json:",omitempty"`
	// SecondariesShareConfiguration lets a replica learn a newer configuration from one that is not primary.
	// Otherwise it judges FAILOVER by its own copy, however stale.
	SecondariesShareConfiguration bool `json:",omitempty"`
	// Unsynchronized41134 refuses FAILOVER on an unsynchronized secondary with error 41134, instead of 41142.
	Unsynchronized41134 bool `json:",omitempty"`
	// OfflineBlocks returns from OFFLINE when the role has changed, instead of at once.
	OfflineBlocks bool `json:",omitempty"`
}
