// Package link connects an agent to the witness nodes ([Witness]); package partner connects it to other agents.
// It converts between protobuf messages and the values of agent/lease, maintains connections, and makes no
// decisions.
//
// # What it promises
//
//   - Send never blocks. A newer message replaces an unsent one, because each carries the sender's full state.
//   - No connection blocks another: each has its own goroutines, and they share nothing that can block.
//   - Callbacks receive only fully understood data. A pair with any part that was not understood is mute. An
//     invalid message closes its connection and is never acted on.
//   - After Run returns, no goroutine remains and no callback is called.
//
// # What it does not promise
//
//   - That a message arrives, or arrives only once, or that answers from different nodes arrive in order.
//   - That an error means anything but "unreachable" (rule R11).
//
// Durations in this package use Go's monotonic clock. They decide when to abandon a connection, never which host
// may accept writes: the agent times leases itself (rule R1).
package link
