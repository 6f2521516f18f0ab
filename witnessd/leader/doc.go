// Package leader runs the leader's side of the protocol. Give it a replicated log and a clock, and call
// [Runner.Serve] for each term that this node leads. The [Term] receives heartbeats from each agent's [Session]
// and admin requests, passes them to package pair, and executes the resulting actions: answers, proposals, nudges
// and fencing.
//
// # Reading path
//
// A heartbeat (heartbeat.go): session.Heartbeat timestamps it, Term.dequeueHeartbeat picks it up on the loop
// (Term.run), and Term.handleHeartbeat passes each report to pair.Step through Term.stepPair.
// Term.answerConfirmed sends the answer once a quorum has confirmed this leader (confirm.go).
//
// An admin request (admin.go): Term.Ask waits for the same confirmation in Term.runConfirmed.
// Term.handleAdminRequest then passes it to pair.Step, Term.proposeCommand appends the result to the log, and
// Term.applyChange replies once the ledger has applied it.
//
// Heartbeats, and changes that find no free slot, wait in one priority queue (queue.go, package workqueue).
//
// A corosync cluster uses the same heartbeats and confirmations. Term.applyClusterReport and Term.answerCluster
// (cluster_heartbeat.go) call its cluster.Watch, and Term.decideCluster (clusterstate.go) executes what follows.
//
// # Guarantees
//
//   - One goroutine owns the watches of a term, and they are discarded with it (rule R4). Serve returns only
//     after all goroutines of the term have exited.
//   - No agent or operator gets an answer before a quorum has accepted this leader in a round that started after
//     the request arrived (rule R2). Leases are granted after that, so changes decided meanwhile count (rule R3).
//   - A pair's watch and record change together. Only the term updates them, in log order, so an answer never
//     mixes two versions.
//   - No client can block the term. Queues are bounded and senders must not block. A flooding agent loses only
//     its own answers: only the newest heartbeat of a session counts, and each host is rate-limited.
//
// # Out of scope
//
// Decisions belong to packages pair and cluster. Raft and the network are injected as interfaces.
package leader
