package replicas

import "fmt"

const (
	// reservedSlots are the mirror's slot and the keep slot.
	reservedSlots = 2
	// reservedSenders are the mirror's WAL sender, two more during a clone, and one for the agents' probes.
	reservedSenders = 4
)

// Capacity returns how many replicas a server can feed, and why not more. Each slot that is not the agent's is
// assumed to need a WAL sender too.
func Capacity(maxSenders, maxSlots, foreignSlots int) (replicas int, limit string) {
	name, value, reserved := "max_wal_senders", maxSenders, reservedSenders
	if maxSlots-reservedSlots < maxSenders-reservedSenders {
		name, value, reserved = "max_replication_slots", maxSlots, reservedSlots
	}
	return max(0, value-reserved-foreignSlots), fmt.Sprintf("%s is %d, of which the pair needs %d, other slots %d and "+
		"each replica 1; raise it in postgresql.conf on every host, then run witnessctl pair restart",
		name, value, reserved, foreignSlots)
}
