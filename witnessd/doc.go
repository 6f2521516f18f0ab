// Package witnessd is one node of the witness. It assembles the Raft log, the ledger, the leader and the gRPC
// server from a configuration file.
//
// [New] opens a node, and [Node.Run] runs it until its context ends. [Restore] creates the first node of a new
// witness from a backup. Tests replace the network, the clocks and the disk through [Options].
//
// # Restore and recovery
//
// A restore takes its generation and first term from the clock (rule R15), because two restores of one backup would
// otherwise collide. While it is the only voter, the restored node refuses Raft requests, or old nodes could overwrite
// its log. After that the witness ID separates them, except for older releases.
//
// Recovery is a restore of the node's own data, because a survivor may be stale. Epoch changes that may be uncommitted
// are dropped, and the agents report those that happened. Addresses are rewritten in place, since Raft depends only on
// IDs.
package witnessd
