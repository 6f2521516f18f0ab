// Package mariadb manages one MariaDB instance (10.11 to 11.8, on Linux) for the agent. It starts the server,
// sets up replication, promotes, makes commits wait for the mirror, hands over and fences.
//
// # Restart gate
//
// Every start, including a manual one, reads the agent's option file and comes up read-only with semi-synchronous
// replication on. Writes are enabled only in the running process, so the permission ends with that process.
//
// # Crash recovery
//
// A crashed primary's binlog may contain unacknowledged transactions. They stay if it remains the primary. If
// another host was promoted they must be truncated, which is possible only at the first start. The server is
// therefore not started until its role is known (follow.go), and after a truncation it is not promoted until it
// has caught up. A copy of the truncated commits stays until then (truncated.go). A copy whose recovery stops at a
// corrupt event counts as reverted (recovery.go).
//
// # Relay log
//
// A mirror acknowledges a transaction once it is in the relay log, but START SLAVE deletes that log after a
// restart. The engine therefore always has the server apply the relay log first (relay.go). It steps over a
// transaction only with proof that the transaction is applied, and otherwise clones.
//
// # Repair
//
// A standby that fails to start, to receive or to apply climbs the supervisor's ladder, whatever the error says
// (repair.go). It is cloned only if the host and the primary are seen to work (repair_obstacles.go). Once it
// replicates, its catalog is compared with the primary's in the background (copy_check.go).
//
// # History and discarding
//
// history.go reports what the copy holds, and discard.go stands before every step that removes data. power_loss.go
// and definition_sync.go cover the files that the server does not sync, and catch_up.go a mirror that does not sync.
//
// Copies are compared by the last sequence number of each server ID in GTID domain 0, and if those are equal, by the
// sum of the other domains. A stopped standby that lost power while it did not sync reports only an estimate from
// its logs. That is usually too low, because the logs lose more than the tables. It can be too high if, in its last
// second, the standby rotated a log or applied commits whose timestamps span more than 10 seconds.
//
// BenchmarkCommits compares the modes of mirror_sync on the disk that WITNESSD_DISK names.
//
// # Replicas
//
// A replica is a mirror that does not acknowledge, and shares the mirror's code. The server cannot tell receivers
// apart, so the primary keeps former mirrors out by their accounts (admission.go).
//
// # TLS
//
// A server without a certificate gets one from its agent. The agents exchange their servers' certificates and pin them
// (instance/pins.go), and a standby's server verifies as much as its primary's certificate allows (transport.go).
//
// # Readiness
//
// Promotion, release and handover are plans (promote.go, release.go, handover.go). Each required step has a
// check, and readiness.go continuously runs the checks for the instance's role.
//
// # Layout
//
// This package owns the server process and its role changes. The packages below internal/ never call back into it:
//   - binlog parses GTIDs, binlogs and relay logs.
//   - conf defines the configuration and the server settings.
//   - sqlconn provides SQL sessions and typed queries.
//   - instance accesses the local installation: binaries, option files, data directory and logins.
//   - catalog reads and compares the definitions of databases, tables and routines.
//   - backup is the wire format of a clone.
//   - doctor and setup implement the commands of those names.
package mariadb
