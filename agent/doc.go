// Package agent runs on each database host. It sends heartbeats to the witness and to partner hosts, promotes and
// demotes the databases, and ensures that a database without a write lease accepts no writes.
//
// This package is the loop. One goroutine, in loop.go, owns the state of every pair on the host. Sessions, health
// checks, database operations and HTTP run concurrently and send it events. The pure functions of agent/lease make all
// decisions. heartbeat.go sends reports, answers.go passes the answers to lease.Step, and step.go applies the resulting
// actions. lease.go has the order in which a lease opens a database, and a fence closes it. The fence has its own
// goroutine and timer, so a stalled loop or disk cannot keep a database open past its lease.
//
// A lease renewal, a step-down, a promotion and a release of commits wait only for the network between our programs,
// for the database, and for the files that record them: the epoch file when it changes, and the mark in run_dir, which
// belongs on a tmpfs. Everything else is prepared beforehand or runs on another goroutine, and no lock that the loop or
// the fence takes is held meanwhile:
//
//   - Host names have their last known addresses (names.go). Code that connects takes the resolver from its context.
//   - The configuration, users and groups are read at startup. The certificate is reloaded in the background.
//   - The database's password files and certificates fall back to their last content (background.Reader). A standby's
//     server reads its own, so it is not ready while their disk hangs (dbuser.LoginFiles).
//   - Hooks, PgBouncer, systemctl and the other files of state_dir have their own goroutines. Only a change of the
//     pair's hosts, its removal and the discovery of a cloned machine write such a file on the loop.
//
// The work itself is in five packages below this one, each with its own state and goroutines:
//
//	fencing     who may write: kernel rules, barred hosts, withheld answers, the fence level
//	routing     where clients go: gate, virtual IPs, PgBouncer, hooks, the stages of a handover
//	health      what is known of the host: health checks, warnings, lag, probes
//	operations  what was ordered: engine calls, saved commits, upgrade checks, drills, programs
//	upkeep      the database's setup: shared settings, systemd units, a former mirror, drift
//
// They import neither this package nor each other. instance.go connects them.
package agent
