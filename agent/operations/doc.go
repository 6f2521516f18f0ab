// Package operations carries out orders. A [Runner] makes the engine calls that package lease requests, one at a time,
// and reports what a rejoin has saved or found. Upgrade checks, drills and programs are ordered by the witness, and run
// beside those calls.
//
// It chooses no operation. Results go to the agent's loop as events, or wait for the next heartbeat.
package operations
