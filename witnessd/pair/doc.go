// Package pair is the witness's half of the failover protocol; agent/hold is the hosts' half. It consists of two
// pure functions:
//
//   - [Record.Apply] executes a committed [Command] on the replicated [Record]. Every node calls it, in log order.
//   - [Step] handles an [Event] and returns the actions to take. Only the leader calls it, with its volatile
//     [Watch].
//
// The package has no clock and does no I/O. Time is passed in as an [Instant] of the leader's boot-time clock,
// and the record changes only through the Raft log. Comments cite the rules of docs/internals/rules.md (R1 to R32)
// where the code enforces them.
//
// To follow a heartbeat, read handleReport and then answerHeartbeat, which grants leases. To follow a failover,
// read decideFormed, [FailoverVerdict] and applyPromote. A switchover passes through handleAdminCall,
// planRequest and advanceProcedure. operation_table.go has the rules for operations that meet.
//
// The package does not know which node leads, does not confirm leadership (raftstore and arbiter enforce rule
// R2), and never blocks.
package pair
