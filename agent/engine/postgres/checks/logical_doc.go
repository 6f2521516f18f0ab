package checks

// This file carries logical replication across a change of primary, with the failover slots of PostgreSQL 17.
//
// PostgreSQL copies these slots to the standbys. This package adds what depends on the pair's state:
//
//   - Their consumers wait for the mirror whenever commits do, so none receives a change that a failover loses.
//   - They do not wait while commits are released.
//   - Each slot that a failover would leave behind is reported.
//
// It never creates or advances a logical slot: a slot created after a promotion would hide a gap from its consumer. No
// slot delays a failover.
