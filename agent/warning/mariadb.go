package warning

const mariadb section = "MariaDB"

// MariaDB.
var (
	AgentLoginRefused = mariadb.declare("agent_login_refused", critical|notReady|noSwitchover,
		"the server rejects the agent's login").
		vary("unless it is only out of connections", critical|notReady|noSwitchover|noRestart)
	CommitSlow = mariadb.declare("commit_slow", warning,
		"the agent's test commit is slow")
	TestCommitFailed = mariadb.declare("commit_failed", warning|notReady,
		"the agent's test commit failed")
	ConnectionSlow = mariadb.declare("connection_slow", warning,
		"a new connection is slow")
	ConnectionFailed = mariadb.declare("connection_failed", warning|notReady,
		"a new connection failed")
	CommitsLocked = mariadb.declare("commits_locked", warning,
		"a lock blocks commits")
	CommitWaitKilled = mariadb.declare("commit_wait_killed", warning,
		"commits succeeded without the mirror after a killed wait")
	BinlogDiskFull = mariadb.declare("binlog_disk_full", critical|noRestart,
		"the binlog's disk is full")
	BinlogIncomplete = mariadb.declare("binlog_incomplete", critical,
		"a former primary's binlog is corrupt or reverted, so its tables may have commits that its GTIDs do not show")
	BinlogSuspect = mariadb.declare("binlog_suspect", critical|notReady|noSwitchover,
		"a statement was killed while commits waited for disk space, so the hosts' rows may differ")
	StorageUnusable = mariadb.declare("storage_unusable", critical|notReady|noRestart,
		"the server cannot write its files, or their disk hangs")
	ReplicationAccounts = mariadb.declare("replication_accounts", warning,
		"the replication accounts cannot be updated")
	MirrorBehind = mariadb.declare("mirror_behind", warning|noSwitchover,
		"the mirror has over 10 s of relay log to apply")
	ApplierStalled = mariadb.declare("applier_stalled", critical|notReady|noSwitchover,
		"the mirror is applying one long transaction")
	MirrorPositionUnknown = mariadb.declare("mirror_position_unknown", warning|notReady|noSwitchover,
		"the mirror's position cannot be read")
	MirrorNotConfirming = mariadb.declare("mirror_not_confirming", warning|notReady|noSwitchover,
		"commits wait for a connected mirror that receives nothing")
	ForeignSemiSyncReplica = mariadb.declare("foreign_semi_sync_replica", critical|notReady|noSwitchover,
		"another replica can acknowledge commits")
	CloneBlocked = mariadb.declare("clone_blocked", warning,
		"a clone cannot finish while commits wait")
	CloneSourceUnusable = mariadb.declare("clone_source_unusable", warning,
		"the host could not send a backup: a tool, privilege or readable file is missing")
	CloneTargetUnusable = mariadb.declare("clone_target_unusable", notice,
		"the host could not be recloned: a tool, directory or space is missing")
	BinlogFormat = mariadb.declare("binlog_format", critical|notReady|noSwitchover,
		"the server or a session logs statements instead of rows")
	BinlogFilter = mariadb.declare("binlog_filter", critical|notReady|noSwitchover,
		"the binlog omits databases")
	ReplicationFilter = mariadb.declare("replication_filter", critical|notReady|noSwitchover,
		"replication skips rows").
		vary("on the primary", warning|noSwitchover)
	FilterRecordFailed = mariadb.declare("filter_record_failed", warning|notReady|noSwitchover,
		"it is unknown whether the mirror has skipped rows")
	PromotedWithFilter = mariadb.declare("promoted_with_filter", critical,
		"the host was promoted after it had run with a filter")
	ReplicationThrottled = mariadb.declare("replication_throttled", warning,
		"`read_binlog_speed_limit` delays commits")
	ReplicationImpossible = mariadb.declare("replication_impossible", critical|notReady|noSwitchover,
		"`sql_select_limit` is 0, or `innodb_compression_default` makes `CREATE TABLE` fail")
	RelayLogEncrypted = mariadb.declare("relay_log_encrypted", warning,
		"with `encrypt_binlog`, a stopped mirror cannot be promoted")
	DivergenceHidden = mariadb.declare("divergence_hidden", warning,
		"`slave_exec_mode` or `gtid_strict_mode` hides differences")
	NonTransactionalTables = mariadb.declare("non_transactional_tables", warning,
		"tables without transactions may lose or keep rows")
	BinlogBypass = mariadb.declare("binlog_bypass", warning,
		"accounts may switch the binlog off")
	ReadOnlyBypass = mariadb.declare("read_only_bypass", warning,
		"accounts may write despite `read_only`")
	DivergedDataKept = mariadb.declare("diverged_data_kept", notice,
		"a saved directory is not proved to be expendable").
		vary("if it may hold acknowledged commits that the primary lacks", critical)
	DivergedDataLarge = mariadb.declare("diverged_data_large", notice,
		"saved unacknowledged transactions take over 3 GiB")
	VersionUnsupported = mariadb.declare("version_unsupported", critical|notReady|noSwitchover,
		"the server's version is not supported")
	VersionOlder = mariadb.declare("version_older", warning,
		"a standby runs an older release series than the primary")
	OptionFilesInvalid = mariadb.declare("option_files_invalid", warning,
		"the check of the option files fails").
		vary("if the server could not start", warning|noRestart)
	SettingsChanged = mariadb.declare("settings_changed", warning,
		"settings that the agent manages were changed at run time")
	SettingsUnknown = mariadb.declare("settings_unknown", warning|notReady|noSwitchover,
		"the server's settings cannot be read")
	ReplicaCutOff = mariadb.declare("replica_cut_off", warning,
		"a reset of the binlog has cut replicas off")
	EventsNotRecorded = mariadb.declare("events_not_recorded", warning,
		"the next primary would enable disabled events")
	FilesEmptied = mariadb.declare("files_emptied", warning,
		"a power loss has emptied definition files")
)
