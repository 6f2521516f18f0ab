// Package agentfile names the files that an agent keeps for itself. The names are a stored format, and never change.
// It also defines what a running agent reports over its control socket.
//
// The manual's list of these files is generated from the comments. A group's comment ends with the path of its files.
// A file's comment says what it holds and, after "If lost:", what an operator must expect without it.
package agentfile

// Files of a host: "state_dir/".
const (
	// AgentID distinguishes agents with the same host name.
	// If lost: A new ID is refused until the old one has not reported for 10 s.
	AgentID = "agent-id"
	// Lock keeps a second agent from using the directory.
	// If lost: A second agent can start beside the running one.
	Lock = "lock"
	// Duplicate marks a cloned machine.
	// If lost: The clone may be taken for the host.
	Duplicate = "duplicate"
	// WitnessNodes lists the nodes that the agent has discovered, and the witness's generation. Delete it when the host
	// moves to a newly installed witness.
	// If lost: Only `witness.endpoints` is used.
	WitnessNodes = "witness-nodes.json"
	// Addresses has the last known addresses of host names.
	// If lost: The agent's next start needs a name server.
	Addresses = "addresses.json"
	// Program records the last script that a rolling operation has run on this host.
	// If lost: The script may run a second time.
	Program = "program"
)

// Files of a corosync node: "state_dir/".
const (
	// ClusterJoin marks an unfinished `witness-agent cluster join`.
	// If lost: The join is not resumed or undone. Run it again.
	ClusterJoin = "cluster-join"
	// ClusterJoinUndo has the files that an unfinished join has changed.
	// If lost: The join cannot be undone automatically. Run `witness-agent cluster leave`.
	ClusterJoinUndo = "cluster-join-undo"
	// ClusterLeave marks an unfinished `witness-agent cluster leave`.
	// If lost: The leave is not resumed. Run it again.
	ClusterLeave = "cluster-leave"
	// ClusterFormer is `corosync.conf` from before the join.
	// If lost: A leave cannot restore the former quorum device.
	ClusterFormer = "cluster-former.conf"
	// ClusterLock permits one join or leave at a time.
	// If lost: A second join or leave can start beside a running one.
	ClusterLock = "cluster-switch.lock"
)

// Files of each database: "state_dir/INSTANCE".
const (
	// Epoch is the epoch file, which records who is the primary and whether this host has stepped down. **Never restore
	// an old copy.** Files with longer names that begin the same reserve or test disk space, and are recreated.
	// If lost: The agent waits one lease and asks the witness.
	Epoch = ".epoch"
	// Unconfirmed has the reports of commits that a rejoin has saved, until the witness has recorded them.
	// If lost: If the agent also restarts, no event corrects a failover's loss. `pair show` still names the directory.
	Unconfirmed = ".unconfirmed"
	// Environment has an adopted server's environment, and may hold secrets.
	// If lost: The server starts without those variables.
	Environment = ".environment"
	// Started has fingerprints of the settings and key files of the last start that worked.
	// If lost: A changed setting that fails in recovery can cost one clone.
	Started = ".started"
	// FirstStart shows that a new pair's primary has not been promoted yet.
	// If lost: A retry of that promotion empties unlogged tables.
	FirstStart = ".first"
	// VirtualIPs lists the virtual IPs that the partner has had.
	// If lost: A restarted agent does not take an address for which a switch still answers ARP.
	VirtualIPs = ".vip"
	// Held shows that PgBouncer may be paused.
	// If lost: After the agent's restart in a switchover, only the partner resumes PgBouncer.
	Held = ".held"
	// Retired shows that the instance has left a pair.
	// If lost: The former mirror or replica is no longer kept stopped.
	Retired = ".retired"
	// Unmanaged shows that the instance was the primary of a pair that was removed.
	// If lost: A container no longer starts the database.
	Unmanaged = ".unmanaged"
	// Barred lists the replicas and replaced hosts that local programs may not reach.
	// If lost: These programs can read stale data from a replaced host whose agent is frozen.
	Barred = ".barred"
)

// Files of a PostgreSQL server: "state_dir/INSTANCE".
const (
	// Reached has the mirror's highest WAL position. **Deleting it while it blocks a promotion accepts the loss.**
	// If lost: Only the partner and the witness can detect a revert of the data.
	Reached = ".reached"
	// Archive records which WAL the primary has not archived, and gaps in the WAL archive. Delete it to dismiss
	// `archive_gap`.
	// If lost: A standby recreates it. A gap is no longer reported.
	Archive = ".archive"
	// Canceled counts the commits whose wait for the mirror was canceled.
	// If lost: The next rejoin may warn of discarded commits.
	Canceled = ".canceled"
	// Checked names the run of a standby that has passed its check.
	// If lost: A restarted agent repeats the check.
	Checked = ".checked"
	// Crashed shows that a new primary was killed before its first checkpoint.
	// If lost: If the agent also restarts, a server that needs single-user recovery does not get it. A mirror is then
	// cloned, and a primary does not start.
	Crashed = ".crashed"
	// Divergence records where a standby that keeps commits has diverged.
	// If lost: It is recreated, unless both hosts have written the same timeline and the primary has removed that WAL.
	// The standby is then cloned, and its old data is kept with only a notice.
	Divergence = ".diverged"
	// Place lists the server's file systems, so that nothing is cloned while one is unmounted. Delete it after moving
	// the data.
	// If lost: It is recreated.
	Place = ".place"
	// Settings has the last valid settings, to release commits despite configuration errors. It may hold secrets.
	// If lost: It is recreated from valid files.
	Settings = ".settings"
	// Synchronous has the WAL position at which replication became synchronous.
	// If lost: The next failover warns of discarded commits.
	Synchronous = ".synchronous"
)

// Files of a MariaDB or SQL Server instance: "state_dir/INSTANCE".
const (
	// Arguments has an adopted MariaDB server's arguments. Restart the agent after you edit or delete it.
	// If lost: The server starts without those arguments.
	Arguments = ".arguments"
	// Replication has MariaDB's replication password, unless `replication_password_file` is set.
	// If lost: A standby gets the password from its partner's agent, and a primary generates a new one.
	Replication = ".replication"
	// Filtered shows that MariaDB was promoted after using a replication filter. Delete it after recovering the rows.
	// If lost: The warning `promoted_with_filter` ends.
	Filtered = ".filtered"
	// BinlogSuspect shows that a MariaDB commit may have been killed on a full disk.
	// Delete it after recloning the standbys.
	// If lost: The warning `binlog_suspect` ends.
	BinlogSuspect = ".binlog-suspect"
	// SQLServer has SQL Server's role, the proof of its copy, and its last exit.
	// If lost: A former primary stays SUSPENDED until you decide. A mirror must resynchronize before a promotion.
	SQLServer = ".sqlserver"
)

// Files in MariaDB's data directory: "DATA_DIR/".
const (
	// MariaDBMeta has the server's last role and partner. While it exists, systemd does not start the server.
	// **Deleting it accepts the loss of any commits that this copy lacks;** the `.spare` file beside it then shows that.
	// If lost: The copy can be promoted although it lacks commits.
	MariaDBMeta = "witness-agent.json"
	// DataStamp matches a stamp beside the binlog, which shows that neither disk has been reverted. It also records
	// a crash with a corrupt binlog.
	// If lost: A mismatch of tables and binlog may go undetected.
	DataStamp = "witness-agent.json.stamp"
	// Truncated has a crashed primary's last commits, until the host has caught up, is cloned or is promoted.
	// If lost: Those commits cannot be saved if the primary lacks them.
	Truncated = "witness-agent.truncated"
	// Vacant marks a directory that `setup` has cleared for a clone.
	// If lost: The agent does not clone into the directory until it is empty.
	Vacant = "witness-vacant"
)

// Files beside the data directory: "DATA_DIR".
const (
	// Saved is followed by a time. It has data that was saved before a rewind or clone.
	// If lost: If `pair show` named the directory, the only copy of some commits may be lost.
	Saved = ".diverged-"
	// BeforeSetup is followed by a time. It has the database that `setup` has replaced.
	// If lost: That database is gone.
	BeforeSetup = ".before-setup-"
	// Cloning is an unfinished clone.
	// If lost: The clone begins again.
	Cloning = ".cloning"
	// Cloned is a complete clone that is about to replace the data directory.
	// If lost: The standby is cloned again.
	Cloned = ".cloned"
	// Rewinding is PostgreSQL's data directory while `pg_rewind` changes it.
	// If lost: The standby is cloned.
	Rewinding = ".rewinding"
	// OwnFiles has the host's configuration files and certificates during a rewind, and from `setup` to the first clone.
	// If lost: The host may keep the primary's files instead of its own.
	OwnFiles = ".own-files"
	// HostFiles has the host's other files during a rewind.
	// If lost: Their only copy may be gone.
	HostFiles = ".host-files"
	// Trial is the directory in which MariaDB's configuration is tried.
	// If lost: It is recreated.
	Trial = ".trial"
	// TLS has the certificate and key that the agent gives a server without its own, and the other hosts' certificates.
	// If lost: The next start issues a new certificate, and a standby asks its primary's agent again.
	TLS = ".tls"
	// Saving is an unfinished copy of diverged WAL or transactions.
	// If lost: The originals are still in place.
	Saving = ".saving"
	// Upgrade is followed by a version. Its `.json` file has the state of a major upgrade of PostgreSQL. **Keep it.**
	// If lost: The agent uses the paths in its configuration again, which may be the old version's.
	Upgrade = ".upgrade-to-"
	// BeforeUpgrade is the data directory of PostgreSQL's version before a major upgrade.
	// If lost: The old version's data is gone.
	BeforeUpgrade = ".before-upgrade"
	// Discarded is a log of the data that rejoins have saved or discarded.
	// If lost: It is recreated.
	Discarded = ".discarded"
	// Clones is a log of the attempts to clone.
	// If lost: It is recreated.
	Clones = ".clones"
)

// Files of a host that end with a reboot: "run_dir/".
const (
	// Boot records how this boot is recognized.
	// If lost: In a container, the agent's next restart can count as a reboot.
	Boot = "boot"
	// Incarnation identifies this boot on Windows.
	// If lost: The agent's next restart counts as a reboot.
	Incarnation = "incarnation"
	// IncarnationSalt shows that the machine was reverted to a snapshot with memory.
	// If lost: The witness may not notice the revert.
	IncarnationSalt = "incarnation-salt"
)

// Files of each database that end with a reboot: "run_dir/INSTANCE".
const (
	// Mark says how long the database may stay open across a restart of the agent.
	// If lost: After such a restart, the database is fenced until the witness answers.
	Mark = ".mark"
	// Answered shows that the witness has answered since the host booted.
	// If lost: In a pair with replicas, a restarted agent needs the witness, as after a reboot.
	Answered = ".answered"
	// Stopped shows that an operator has stopped the database.
	// If lost: A restarted agent starts the database, even if the pair is paused.
	Stopped = ".stopped"
	// Silence says when a drill's simulated loss of the host ends.
	// If lost: It ends at once.
	Silence = ".silence"
	// Unrouted shows that the instance is not a primary whose `primary` hooks have all succeeded.
	// If lost: A restarted agent does not retry an unfinished `primary` hook.
	Unrouted = ".unrouted"
	// GateChecked shows that the gate lends no login.
	// If lost: A restarted gate waits for the agent's login.
	GateChecked = ".gate"
)
