// Package ledger is the witness's Raft state machine. It holds the records of all pairs and corosync clusters, their
// history and the list of nodes. [Ledger.Apply] executes log entries in order; [Ledger.Snapshot] and [Ledger.Restore]
// support log compaction.
//
// Reads are safe from any goroutine and return values that never change. [Ledger.Watch] delivers every change. A
// watcher cannot block Apply: if it falls behind, it gets [ErrLagged] and must start over.
//
// The ledger makes no decisions (package pair does) and reads no clock. Times in the history are those that the
// leader wrote into its commands.
//
// A [pair.Refusal] is a normal result. An entry that this release cannot decode panics, because a node that
// skipped it would diverge from its peers.
//
// Nodes of different releases must compute the same state and the same hash chain, so text that is composed
// during Apply must stay byte-identical. [pair.Record.Apply] lists that text for pairs. Here it is the JSON of
// measuredCost and the audit outcomes (hashed), the details that a restore writes into campaigns (state), and the
// causes of audit and campaign events and of a cluster's restore (stored, not hashed).
package ledger
