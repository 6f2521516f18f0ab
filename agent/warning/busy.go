package warning

const busy section = "Busy hosts"

// A busy server is alive, so neither of these leads to a failover or a restart.
var (
	Overloaded = busy.declare("overloaded", warning,
		"health checks are late, but clients commit or many sessions compete for the CPUs")
	LockWait = busy.declare("lock_wait", warning,
		"the agent's test commit waits for another session's lock").
		vary("if its health check or login waits", warning|notReady|noSwitchover)
)
