package timing

import "time"

// MarkInterval returns how often the leader logs the marks of all pairs (rule R27). That costs the Raft log at most
// 100 marks a second. It is also the lag of the marks that outlive the loss of the leader and of both hosts.
func MarkInterval(pairs int) time.Duration {
	return max(5*time.Second, time.Duration(pairs)*10*time.Millisecond)
}
