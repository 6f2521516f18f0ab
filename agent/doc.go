// Package agent runs on each database host. It sends heartbeats to the witness and to partner hosts, promotes and
// demotes the databases, and ensures that a database without a write lease accepts no writes.
//
// One goroutine, the loop in loop.go, owns the state of every pair on the host. Sessions, health checks, database
// operations and HTTP run concurrently and send it events. The pure functions of agent/hold make all decisions.
// The fence has its own goroutine and timer, so a stalled loop or disk cannot keep a database open past its lease.
//
// A heartbeat starts as a health check (healthcheck.go) and is sent by heartbeat.go. answers.go passes its answer
// to hold.Step, and loop.go applies the resulting actions through fences.go and operations.go.
package agent
