// Package protocol is a deterministic simulation of the two pure halves of the protocol: pair.Step and
// Record.Apply on the witness, and lease.Step on the hosts. It simulates pairs, agents, replicated databases,
// leader changes, and a network whose links can be cut in each direction.
//
// Scenarios use one pair and exact times, with one file per topic. TestExplore runs random schedules, which one
// generator draws from all features; the other random tests restrict that generator. The production code makes every
// decision; the simulation only delivers messages, advances time and checks the guarantees.
//
// The checks include near misses, such as a promotion during an old lease, and a loss that is stated as less than it
// is. The simulated operator follows pair.Advise. test/tools/branches lists the branches of pair and hold that no seed
// reaches.
package protocol
