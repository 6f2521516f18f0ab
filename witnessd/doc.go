// Package witnessd is one node of the witness. It assembles the Raft log, the ledger, the arbiter and the gRPC
// server from a configuration file.
//
// [New] opens a node, and [Node.Run] runs it until its context ends. [Restore] creates the first node of a new
// witness from a backup. Tests replace the network, the clocks and the disk through [Options].
package witnessd
