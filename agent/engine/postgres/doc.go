// Package postgres controls one PostgreSQL instance (version 15 and later, on Linux) for the agent. It starts the
// server, makes it a standby, promotes it, switches synchronous replication on and off, hands over and fences.
//
// # The restart gate
//
// Two files in the data directory make every start harmless, with or without the agent:
//
//   - standby.signal always exists outside Promote, so the server starts as a standby. PostgreSQL removes it during a
//     promotion; the engine restores it before the first commit can be acknowledged.
//   - witness/rest.conf, included at the end of postgresql.conf, names a synchronous standby that cannot exist
//     (commits are "held for nobody"). A manually promoted server acknowledges no commit.
//
// Only a new pair's primary with unlogged rows starts without standby.signal, once (keepUnloggedRows).
//
// The agent starts the server with witness/run.conf as its config_file. Only that file releases commits or holds them
// for the real mirror. No other start reads it, and it is removed from postmaster.opts, which "pg_ctl restart" uses.
// Permission to commit therefore ends with the run, which is the lifetime of one postmaster.
//
// When the pair is removed, LetGo removes the gate from a primary. The agent reinstalls it before it starts, promotes
// or rejoins the instance again.
//
// # Holding commits
//
// The checkpointer applies synchronous_standby_names some time after a reload, so the engine verifies the effect: it
// holds commits for nobody, sees a probe commit wait, and only then holds them for the mirror (hold.go).
//
// This does not cover sessions that lower synchronous_commit, or commits whose wait a superuser cancels. The engine
// makes no decisions: see package engine.
//
// # TLS
//
// A server without TLS gets it from the agent (server_tls.go). Connections to a partner accept only the certificate
// that its agent has sent (instance/pins.go), and a streaming standby reconnects when that changes its
// parameters (receiver_tls.go).
//
// # Layout
//
// This package has the operations that share the engine's locks and its current run. The packages below internal never
// call back into it:
//
//   - pgwal, pgconf, sqlconn, postmaster, walreport and fsutil handle formats, connections and processes;
//   - instance combines them with one instance's configuration;
//   - checks, copycheck, doctor, drift, settings, setup, slots, replicas, hostfiles and drilltable are built on
//     instance.
package postgres
