// Package slots creates, advances and drops the agent's physical replication slots.
//
// # Replicas
//
// The package keeps a PostgreSQL server ready to feed all other hosts of a pair that has replicas.
//
// The primary has one slot for each other host, and reports the oldest position among them. Every host holds its keep
// slot at that position. A new primary copies its keep slot for each other host, so a replica that was away during
// the failover still finds its WAL. Every host also admits all others in pg_hba.conf.
//
// All of this happens in the background. A failure raises a warning, and never affects the pair's readiness. WAL
// beyond max_slot_wal_keep_size, or from before this host's last clone or rewind, is not retained.
package slots
