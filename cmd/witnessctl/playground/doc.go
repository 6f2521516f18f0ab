// Package playground implements witnessctl demo: a real witness, database pairs and a writer on loopback, with a prompt
// that injects faults.
//
//   - It needs no other binary. Nodes, agents and the built-in database are this program under other names (child.go).
//   - It leaves nothing behind, even after SIGKILL. Each child runs below a supervisor, which kills all its descendants
//     when a pipe from the playground closes (process.go). One more process then removes the directory.
//   - It has its own CA and configuration, so it cannot reach another witness.
//   - A row counts as kept only after it was read back from a host that has just accepted a write (writer.go).
//
// It does not cut networks or drop unsynced writes, and its hosts have a watchdog process but no kernel fence. The lab
// in test/ has all of these.
package playground
