package warning

const postgres section = "PostgreSQL"

// PostgreSQL.
var (
	DryRunFailed = postgres.declare("check_failed", critical|notReady,
		"the readiness checks cannot query the server").
		vary("on a standby", critical|notReady|noSwitchover)
	LoginFailed = postgres.declare("login_failed", critical|notReady,
		"a new session fails to start").
		vary("on a standby", critical|notReady|noSwitchover)
	LoginStalled = postgres.declare("login_stalled", warning|notReady,
		"a new session does not start").
		vary("on a standby", warning|notReady|noSwitchover)
	CommitBrieflyStalled = postgres.declare("commit_stalled", warning,
		"the agent's test commit is slow")
	CommitStalled = postgres.declare("commit_stalled", warning|notReady,
		"the agent's test commit stays blocked").
		vary("on a standby", warning|notReady|noSwitchover)
	CommitFailed = postgres.declare("commit_failed", warning|notReady,
		"the agent's test commit failed").
		vary("on a standby", warning|notReady|noSwitchover)
	ConnectDelayed = postgres.declare("connect_delayed", warning|notReady,
		"`pre_auth_delay` or `post_auth_delay` is set").
		vary("for the former on a standby", warning|notReady|noSwitchover)
	ConnectStalled = postgres.declare("connect_stalled", warning|notReady,
		"the server does not answer new connections").
		vary("on a standby", warning|notReady|noSwitchover)
	ConnectFailed = postgres.declare("connect_failed", warning|notReady,
		"a new connection failed").
		vary("on a standby", warning|notReady|noSwitchover)
	ConnectionsExhausted = postgres.declare("connections_exhausted", warning,
		"client connections are running out").
		vary("if the agent's own leave none", warning|notReady)
	CanceledWaits = postgres.declare("canceled_waits", warning,
		"commits whose wait was canceled are not on the mirror yet")
	CommitsNotSynchronous = postgres.declare("commits_not_synchronous", critical,
		"`synchronous_commit` is below `on`").
		vary("for all sessions of the primary", critical|notReady)
	SubscriptionNotSynchronous = postgres.declare("subscription_not_synchronous", critical,
		"the agent has not yet replaced a subscription's default, `synchronous_commit = off`")
	FsyncOff = postgres.declare("fsync_off", critical|notReady,
		"`fsync` is off")
	FullPageWritesOff = postgres.declare("full_page_writes_off", warning,
		"`full_page_writes` is off")
	UnloggedTables = postgres.declare("unlogged_tables", warning,
		"unlogged tables are empty after a role change")
	ReadOnlyDefault = postgres.declare("read_only_default", critical|notReady,
		"`default_transaction_read_only` is on")
	DiskFilling = postgres.declare("disk_filling", warning,
		"a disk of the database is nearly full")
	PrimaryStorage = postgres.declare("primary_storage", critical|notReady,
		"the primary may be unable to store new data")
	SavedData = postgres.declare("saved_data", notice,
		"a saved directory is not proved to be expendable").
		vary("if it may hold acknowledged commits that the primary lacks", critical)
	ListenDiffers = postgres.declare("listen_differs", notice,
		"the server will lose a listen address at the next start")
	ListenIgnored = postgres.declare("listen_ignored", notice,
		"the agent's configuration lacks a listen address of `postgresql.conf`")
	WALDiskDiffers = postgres.declare("wal_disk_differs", notice,
		"only one host has a separate WAL disk")
	SocketDirDiffers = postgres.declare("socket_dir_differs", warning,
		"the sockets will move at the next start")
	RewindUnavailable = postgres.declare("rewind_unavailable", warning,
		"the server has neither checksums nor `wal_log_hints`")
	RejoinFiles = postgres.declare("rejoin_files", warning,
		"`os_user` cannot read or write a file that pg_rewind or a clone needs")
	RejoinRefused = postgres.declare("rejoin_refused", warning,
		"the partner refuses the login or the functions of pg_rewind, or no WAL sender is free for a clone")
	CloneImpossible = postgres.declare("clone_impossible", notice,
		"a clone would not fit beside the data, or could not replace it")
	RestartImpossible = postgres.declare("restart_impossible", warning|noRestart,
		"the running server would not start again")
	RecoverySettingOverridden = postgres.declare("recovery_setting_overridden", warning|notReady,
		"a recovery setting overrides the agent's")
	ServerNotManaged = postgres.declare("server_not_managed", notice|notReady,
		"the agent has not yet adopted or restarted the primary")
	ServerStopping = postgres.declare("server_stopping", notice|notReady,
		"the agent is stopping the server")
	OtherManager = postgres.declare("other_manager", critical|notReady|noSwitchover,
		"another failover manager runs for this instance")
	DuplicateReceiver = postgres.declare("duplicate_receiver", critical|notReady,
		"another WAL receiver has the mirror's name")
	ConfigInvalid = postgres.declare("config_invalid", warning,
		"a configuration file has an error").
		vary("if this host's server could not start", warning|noRestart)
	ConfigNotReloaded = postgres.declare("config_not_reloaded", warning,
		"a changed configuration file is not loaded yet")
	ArchiveFailing = postgres.declare("archive_failing", warning,
		"WAL archiving fails")
	ArchiveGap = postgres.declare("archive_gap", warning,
		"a new primary could not archive WAL of the former one").
		vary("if the archive probably refuses it as a duplicate", notice)
	UpgradeUnfinished = postgres.declare("upgrade_unfinished", notice,
		"statistics are being rebuilt after an upgrade").
		vary("if finishing it fails", warning)
	RemoteApplyLate = postgres.declare("remote_apply_late", warning,
		"`remote_apply` is set, and the mirror's replay is late")
	ReplayPaused = postgres.declare("replay_paused", warning,
		"replay was paused by hand").
		vary("with WAL left to replay", warning|noSwitchover)
	ReplayBehind = postgres.declare("replay_behind", warning|noSwitchover,
		"replay is more than 10 s behind").
		vary("above 30 s", warning|notReady|noSwitchover)
	ReplayStalled = postgres.declare("replay_stalled", warning|notReady|noSwitchover,
		"replay makes no progress")
	SlotLimitStale = postgres.declare("slot_limit_stale", warning,
		"`max_slot_wal_keep_size` could not be adjusted")
	SlotLimitUnsafe = postgres.declare("slot_limit_unsafe", warning,
		"`max_slot_wal_keep_size` does not protect the WAL disk")
	SlotLeftBehind = postgres.declare("slot_left_behind", warning,
		"a slot that is not the agent's retains WAL on a standby")
	SlotOfFormerMirror = postgres.declare("slot_of_former_mirror", warning,
		"a slot retains WAL for a former mirror")
	SlotLost = postgres.declare("slot_lost", warning,
		"the mirror's slot has lost WAL")
	SlotRetainsWal = postgres.declare("slot_retains_wal", warning,
		"the mirror's slot is near or above its limit")
	BackupSlotBehind = postgres.declare("backup_slot_behind", warning,
		"a failover could leave a gap in a backup's WAL stream")
	ReplicaSlotRetainsWal = postgres.declare("replica_slot_retains_wal", notice,
		"a replica is behind by over 80 % of the slot limit")
	ReplicaSlotLost = postgres.declare("replica_slot_lost", notice,
		"a replica needs the WAL archive or a clone")
	ReplicaSlotsFailed = postgres.declare("replica_slots_failed", warning,
		"a slot could not be created, advanced or dropped")
	ReplicaRulesFailed = postgres.declare("replica_rules_failed", warning,
		"`pg_hba.conf` is invalid or not writable, or a host's name does not resolve")
	LogicalSlots = postgres.declare("logical_slots", warning,
		"a failover would lose logical slots")
	LogicalSlotLost = postgres.declare("logical_slot_lost", warning,
		"logical slots are invalidated")
	LogicalSlotsNotHeld = postgres.declare("logical_slots_not_held", critical,
		"logical consumers may get ahead of the mirror")
	LogicalSlotsUnchecked = postgres.declare("logical_slots_unchecked", notice|notReady|noSwitchover,
		"logical slots are not yet compared with the primary's")
	LogicalSlotNotSynchronized = postgres.declare("logical_slot_not_synchronized", critical,
		"a failover slot is not usable on this standby").
		vary("on a replica", notice)
	ClientsLockedOut = postgres.declare("clients_locked_out", critical,
		"the mirror would refuse a client that the primary accepts")
	HostsDiffer = postgres.declare("hosts_differ", warning,
		"the hosts differ in further ways, which the doctor lists")
	CollationDiffers = postgres.declare("collation_differs", warning,
		"a collation differs between the hosts")
	EnvironmentDiffers = postgres.declare("environment_differs", warning,
		"the servers' environment variables differ")
	HBADiffers = postgres.declare("hba_differs", warning,
		"`pg_hba.conf` differs between the hosts")
	IdentDiffers = postgres.declare("ident_differs", warning,
		"`pg_ident.conf` differs between the hosts")
	TLSFileMissing = postgres.declare("tls_file_missing", warning,
		"a TLS file that the next start needs is unusable")
	CertificateExpired = postgres.declare("certificate_expired", warning,
		"a server's TLS certificate has expired")
	DefaultCertificateExpired = postgres.declare("default_certificate_expired", warning,
		"the distribution's default certificate has expired")
)
