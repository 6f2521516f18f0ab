// Package whole runs the whole system in the virtual time of testing/synctest: real witness nodes on raftstore,
// real gRPC, and real agents with their sessions, links, fences and epoch files. They share one bubble, with the
// network and disks of raftstoretest. Hours take seconds, and timestamps are exact.
//
// The databases are in-memory fakes, because agent/engine/demo drives a process over TCP, which cannot run in a
// bubble. They are small replicated logs that implement agent/engine: commits wait for the mirror's flush,
// diverged copies are rewound, and processes hang or crash with an exit notification. Each host's databases have
// their own network name ("a-db"), so that they can be partitioned separately from the agent.
//
// A client writes to every host continuously. Each acknowledgement and promotion is checked against two
// guarantees: G1, never two writable hosts, and G2, no acknowledged commit lost. Every node and host has a
// different clock offset. Traffic between agents and the witness is captured, so that a wait can be compared with
// the exact time of the request that started it.
//
// The watchdog process is a fake, so a killed or frozen agent does not fence (docs/reference/fencing.md). Faults
// therefore stop an agent only together with its host, or for less than a lease.
//
// Flags: -hours sets the duration of TestHours (default half an hour, 6 nightly) and -seed its seed. -pairs sets
// the size of TestHundredsOfPairs (default 300). WITNESSD_TEST_LOG=1 prints the trace of passing tests too.
package whole
