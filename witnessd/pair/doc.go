// Package pair is the witness's half of the failover protocol; agent/lease is the hosts' half. It consists of two
// pure functions:
//
//   - [Record.Apply] executes a committed [Command] on the replicated [Record]. Every node calls it, in log order.
//   - [Step] handles an [Event] and returns the actions to take. Only the leader calls it, with its volatile
//     [Watch].
//
// The package has no clock and does no I/O. Time is passed in as an [Instant] of the leader's boot-time clock,
// and the record changes only through the Raft log. Comments cite the rules of docs/internals/rules.md (R1 to R33)
// where the code enforces them.
//
// To follow a heartbeat, read handleReport and then answerHeartbeat, which grants leases. To follow a failover,
// read decideFormed, [FailoverVerdict] and applyPromote. A switchover passes through handleAdminCall,
// planRequest and advanceProcedure. operation_table.go has the rules for operations that meet.
//
// The package does not know which node leads, does not confirm leadership (raftstore and leader enforce rule
// R2), and never blocks.
//
// # Chosen limits
//
// Most exceptions in docs/known-limits.md lie in the database, the hardware or an operator's decision. These are
// chosen:
//
//   - A pair fails over despite a warning, so that a wrong check cannot block it. A restarted MariaDB mirror is
//     promoted before its check, because that check needs the primary.
//   - An exposed primary commits to one disk, so that writes continue without the mirror.
//   - A switchover from a sick disk skips the handover and has a failover's exceptions, so that clients do not wait
//     for that disk. A slow disk still gets a handover in a strict pair, or after a warning that commits bypass the
//     mirror.
//   - The mirror may grant a booted primary its lease, so that a pair without replicas can reboot without the witness.
//   - A machine takes over the name of a host that has been unreachable for a lease, so that hosts can reboot or move
//     to other hardware unattended.
//   - A node may start from an old disk, and a witness be recovered, without the other nodes.
//   - A site standby that has restarted still takes over, so that the site fails over unattended.
//   - The mirror's name is no secret, so replication needs nothing beyond its login. Clients may connect to a
//     mirror to read, although an administrator can write there.
//   - An unrelated, newer database in the primary's directory is accepted, so that a restore or upgrade in place needs
//     no confirmation. The agent keeps no file in tablespaces, and so misses their revert.
//   - Agents and nodes of the last release lack the newer safeguards, so that upgrades need no downtime.
package pair
