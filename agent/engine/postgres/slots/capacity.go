package slots

import "fmt"

const (
	// reserved is what the pair itself needs: the mirror's slot and the keep slot, or two WAL senders for the mirror.
	reserved = 2
	// sendersPerReplica is what a clone takes. With fewer, simultaneous clones could lock the mirror out.
	sendersPerReplica = 2
)

// Capacity returns how many replicas a server can feed, and why not more. Each slot that is not the agent's is
// assumed to need a WAL sender too.
func Capacity(maxSenders, maxSlots, foreignSlots int) (replicas int, limit string) {
	taken := reserved + foreignSlots
	name := "max_wal_senders"
	value := maxSenders
	each := sendersPerReplica
	if maxSlots-taken < (maxSenders-taken)/sendersPerReplica {
		name = "max_replication_slots"
		value = maxSlots
		each = 1
	}
	return max(0, (value-taken)/each), fmt.Sprintf("%s is %d, of which the pair needs %d, other slots %d and each "+
		"replica %d; raise it in postgresql.conf on every host, then run witnessctl pair restart",
		name, value, reserved, foreignSlots, each)
}
