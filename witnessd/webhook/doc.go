// Package webhook delivers the witness's events to other systems over HTTP, signed and in order.
//
// Each webhook receives the events that its configuration selects. Requests follow the Standard Webhooks
// specification: the receiver verifies webhook-signature over webhook-id, webhook-timestamp and the body.
//
// # Guarantees
//
//   - At least once. Only the leader sends. Each webhook's cursor is in the Raft log, and the next leader resumes
//     there. Events delivered since the last saved cursor are sent again with the same webhook-id. If undelivered
//     events have been pruned from the history, a message of type "missed" reports how many.
//   - In order. An event is sent only after the previous one was accepted. Failed deliveries are retried
//     indefinitely.
//   - Isolated. Each webhook has its own goroutine, so a slow receiver delays no other webhook and no decision.
//   - A new webhook starts with the first event after it was configured.
//
// # Out of scope
//
// The package decides nothing, and a receiver's response has no effect on the witness.
package webhook
