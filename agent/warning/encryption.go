package warning

// The protection of the replication connection.
var (
	ReplicationUnencrypted = agent.declare("replication_unencrypted", warning,
		"replication is not encrypted, usually until a server's next restart")
	ReplicationUnverified = agent.declare("replication_unverified", warning,
		"replication is encrypted, but the primary's certificate cannot be fully verified")
)
