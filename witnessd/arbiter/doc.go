// Package arbiter runs the leader's side of the protocol. Give it a replicated log and a clock, and for each
// term that this node leads call [Arbiter.Serve]. In that [Term] agents have a [Session] and send heartbeats,
// operators ask, and what package pair decides is done: answers, proposals, nudges, fencing.
//
// # Reading path
//
// A heartbeat: session.Heartbeat stamps its receipt (hear.go), Term.run takes it in its turn (term.go), Term.heard
// tells the pairs (pair.Step, by Term.step in pairstate.go), Term.confirm answers it once a quorum has confirmed this
// leader (confirm.go). An operator's wish: Term.Ask (ask.go), the same confirmation, pair.Step, Term.propose
// (propose.go), and the reply when the ledger shows the change (Term.follow in pairstate.go). Heartbeats, and changes
// that find no free slot, wait in one priority queue (queue.go, package workqueue).
//
// # What it promises
//
//   - One goroutine owns the watches of a term, and they die with it (rule R4). Serve returns only when
//     everything of its term has ended.
//   - Nothing is answered, to an agent or to an operator, before a quorum has accepted this leader by a
//     message that was begun after the question's receipt (rule R2). Whether a lease is granted is decided
//     after that, so a change that was decided meanwhile counts (rule R3).
//   - A pair's watch and record move together. Both are changed by the term alone, which learns of changes
//     of the record from the ledger in the order of the log; an answer never mixes a newer one with an older.
//   - Nobody can hold the term up. Queues are bounded, senders must not block, and whoever floods it costs
//     himself the answers: of each session the newest heartbeat counts, and of each host only so many in a second.
//
// # What it does not do
//
// It decides nothing: that is package pair's. It knows neither Raft nor the network: those are handed to it.
package arbiter
