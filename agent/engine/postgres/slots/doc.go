// Package slots creates, advances and drops the agent's physical replication slots.
package slots
