// Package fencing enforces who may write. It keeps the kernel fence's rules in step with the lease, bars local programs
// from hosts that may be stale, withholds answers (rule R30), runs the watchdog process, and tells which fence level is
// in force.
//
// Package lease decides, and the agent's loop calls this package with the resulting state, which is only read here.
// The order in which a fence closes routes, ports and the database is in the agent's lease.go.
package fencing
