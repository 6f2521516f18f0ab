// Package routing directs an instance's clients. It points the gate, the virtual IPs, PgBouncer and the hooks
// at the host that accepts writes, and takes clients through a handover and through a restart of the agent.
//
// No lease depends on it. The agent's loop calls it with the state of package lease, which is only read here.
package routing
