// Package checks holds the read-only checks that the engine and the doctor share: durability, WAL archiving,
// configuration files, and whether a running primary can be adopted.
//
// # Rejoin
//
// The package holds the dry runs of pg_rewind and of a clone. They change nothing.
//
// Each host checks its own files in advance, because a failover can make it the source or the target. A standby checks
// both hosts again just before it stops its server. Neither check reads the contents of files.
//
// # Other failover managers
//
// The package recognizes an instance that Patroni, repmgr or pg_auto_failover manages. Two failover managers would
// undo each other's settings and promote different hosts.
//
// It only reads this host's processes and files, and needs no running server. It does not see a manager on another host
// or in another PID namespace.
//
// # Logical replication
//
// The package carries logical replication across a change of primary, with the failover slots of PostgreSQL 17.
//
// PostgreSQL copies these slots to the standbys. This package adds what depends on the pair's state:
//
//   - Their consumers wait for the mirror whenever commits do, so none receives a change that a failover loses.
//   - They do not wait while commits are released.
//   - Each slot that a failover would leave behind is reported.
//
// It never creates or advances a logical slot: a slot created after a promotion would hide a gap from its consumer. No
// slot delays a failover.
package checks
