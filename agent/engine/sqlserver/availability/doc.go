// Package availability drives SQL Server availability groups with CLUSTER_TYPE = EXTERNAL, two data replicas and a
// configuration-only replica. The groups of one instance fail over together.
//
// # What keeps a commit
//
// While REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT (the required count) is 1, SQL Server acknowledges no commit that
// the only other data replica lacks. The engine reads the count and the mirror's state back before it reports that
// commits are held, lowers the count only when the agent asks, which it does only after the witness has recorded it,
// and never forces a failover. With a third data replica a count of 1 would not be enough; such groups are refused.
//
// A person can lower the count too. SQL Server refuses FAILOVER (41142) on a replica that may lack commits, but it
// judges by that replica's copy of the configuration, which may be stale. So the engine first demands the highest
// sequence number among a majority of the replicas, as Microsoft's Pacemaker agent does.
//
// # Who may let a client write
//
// SQL Server brings a replica of such a group back as RESOLVING, which serves nobody, however the instance is started:
// the restart gate is its own. To end service the group is taken OFFLINE, and read back; if that takes too long, the
// process is killed, and with it everything else on the instance. A group that was created with a write lease ends
// service by itself when the agent no longer renews it.
//
// # Repairs
//
// RESUME can discard data, so the engine resumes only databases that were suspended by a redo, apply or capture error.
// It also rejoins the configuration-only replica after a restart or failover, which is why it needs a login there.
//
// Groups and replicas are identified by their GUIDs, never by the names of hosts.
//
// The package is built from Microsoft's documentation and tested against a fake (package sqlservertest), not against
// SQL Server.
package availability
