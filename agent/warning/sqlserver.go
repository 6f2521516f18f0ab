package warning

const sqlserver section = "SQL Server"

// SQL Server.
var (
	StartCheckPending = sqlserver.declare("checks_pending", notice|notReady,
		"mirroring: the search for what else starts the server is running")
	PromoteHandBack = sqlserver.declare("promote_hand_back", warning|notReady,
		"mirroring: the check of the step `hand_back` fails")
	FenceUnavailable = sqlserver.declare("fence_unavailable", critical|notReady|noSwitchover,
		"the agent could not kill the server")
	FenceTooWeak = sqlserver.declare("fence_too_weak", warning|notReady,
		"mirroring: there is neither a kernel fence nor an exclusive gate")
	EditionEvaluation = sqlserver.declare("edition_evaluation", warning,
		"the edition does not start after 180 days")
	EditionUnsupported = sqlserver.declare("edition_unsupported", critical|notReady|noSwitchover,
		"the edition cannot hold a replicated database")
	EditionUnknown = sqlserver.declare("edition_unknown", warning|notReady,
		"an edition or version cannot be read").
		vary("until the partner has reported", notice|notReady)
	EditionDiffers = sqlserver.declare("edition_differs", warning,
		"the hosts run different editions").
		vary("if the mirror's is lesser", critical|notReady|noSwitchover)
	VersionDiffers = sqlserver.declare("version_differs", warning,
		"the hosts run different major versions").
		vary("if the mirror's is older", critical|notReady|noSwitchover)
	TransactionLogFull = sqlserver.declare("transaction_log_full", warning,
		"a transaction log is nearly full")
	DatabaseUnavailable = sqlserver.declare("database_unavailable", critical|notReady,
		"a database is in a failed state")
	DelayedDurabilityAllowed = sqlserver.declare("delayed_durability_allowed", warning,
		"`DELAYED_DURABILITY` is `ALLOWED`")
	DelayedDurabilityForced = sqlserver.declare("delayed_durability_forced", critical|notReady,
		"`DELAYED_DURABILITY` is `FORCED`")
	DelayedDurabilityUnknown = sqlserver.declare("delayed_durability_unknown", warning|notReady,
		"`DELAYED_DURABILITY` cannot be read")
	DiagnosticsUnhealthy = sqlserver.declare("diagnostics_unhealthy", warning,
		"`sp_server_diagnostics` reports a problem")
	DiagnosticsStalled = sqlserver.declare("diagnostics_stalled", warning,
		"`sp_server_diagnostics` does not answer")
	DiagnosticsFailed = sqlserver.declare("diagnostics_failed", warning,
		"`sp_server_diagnostics` fails")
	ProbeStalled = sqlserver.declare("probe_stalled", warning,
		"the agent's test write is blocked")
	ProbeFailed = sqlserver.declare("probe_failed", warning,
		"the agent's test write failed")
	CountersFailed = sqlserver.declare("counters_failed", warning,
		"the send and redo queues cannot be read")
	RedoStalled = sqlserver.declare("redo_stalled", warning,
		"the mirror's redo makes no progress")
	RedoLag = sqlserver.declare("redo_lag", warning,
		"the redo queue exceeds the recovery time target")
	SendLag = sqlserver.declare("send_lag", warning,
		"the send queue exceeds the recovery point target")
	ServiceStartsAtBoot = sqlserver.declare("service_starts_at_boot", critical|notReady,
		"the server starts at boot").
		vary("with availability groups", warning)
	ServiceRestartsOnFailure = sqlserver.declare("service_restarts_on_failure", critical|notReady,
		"the service manager restarts the server").
		vary("with availability groups", warning)
	ServiceStartedByOther = sqlserver.declare("service_started_by_other", critical|notReady,
		"another service or a trigger starts the server").
		vary("with availability groups", warning)
	SQLAgentRestartsInstance = sqlserver.declare("sql_agent_restarts_instance", critical|notReady,
		"SQL Server Agent restarts the server").
		vary("with availability groups", warning)
	ServiceCheckFailed = sqlserver.declare("service_check_failed", critical|notReady,
		"it is unknown what else starts the server").
		vary("with availability groups", warning)
	ServiceClusterManager = sqlserver.declare("service_cluster_manager", critical|notReady,
		"Pacemaker or a Windows cluster manages the server too")
	GroupMissing = sqlserver.declare("group_missing", critical|notReady|noSwitchover,
		"a configured availability group does not exist")
	GroupUnsupported = sqlserver.declare("group_unsupported", critical|notReady|noSwitchover,
		"a group's configuration is not supported")
	GroupsSplit = sqlserver.declare("groups_split", warning|notReady|noSwitchover,
		"the instance is primary of only some groups")
	GroupOutsidePair = sqlserver.declare("group_outside_pair", warning,
		"a fence would stop a group that is not in the pair")
	GroupLeftBehind = sqlserver.declare("group_left_behind", critical|notReady|noSwitchover,
		"a group has the same two hosts and is not in the pair")
	ConfigurationReplicaMissing = sqlserver.declare("configuration_replica_missing", critical|notReady,
		"a group has no configuration-only replica")
	ConfigurationChangeStuck = sqlserver.declare("configuration_change_stuck", critical|notReady|noSwitchover,
		"a change of a group's configuration does not end")
	RequiredCountRefused = sqlserver.declare("required_count_refused", notice,
		"the server refuses to require a synchronized secondary")
	DatabaseNotOnline = sqlserver.declare("database_not_online", warning|notReady|noSwitchover,
		"a group's database is not `ONLINE` yet")
	DatabaseNotJoined = sqlserver.declare("database_not_joined", critical|notReady|noSwitchover,
		"a database has not joined its group on the other host")
	DatabaseSuspended = sqlserver.declare("database_suspended", critical|notReady|noSwitchover,
		"a group's database is suspended")
	WriteLeaseMissing = sqlserver.declare("write_lease_missing", warning,
		"a group was created without `WRITE_LEASE_VALIDITY`")
	WriteLeaseLapsed = sqlserver.declare("write_lease_lapsed", critical,
		"a group's write lease has ended")
	WriteLeaseNotConfigured = sqlserver.declare("write_lease_not_configured", critical|notReady|noSwitchover,
		"a group has a write lease that the agent does not renew")
	WriteLeaseTooShort = sqlserver.declare("write_lease_too_short", critical|notReady|noSwitchover,
		"the pair's lease is too short for a write lease")
	WriteLeaseTooLong = sqlserver.declare("write_lease_too_long", notice,
		"a write lease outlasts the host's lease").
		vary("for longer than one renewal", warning)
	NativeWitness = sqlserver.declare("native_witness", critical|notReady,
		"SQL Server's own witness is set")
	SafetyOff = sqlserver.declare("safety_off", critical|notReady,
		"`SAFETY` is `OFF`")
	PartnerTimeoutShort = sqlserver.declare("partner_timeout_short", critical|notReady,
		"`PARTNER TIMEOUT` ends before a primary is fenced")
	DatabasesSplit = sqlserver.declare("databases_split", critical|notReady,
		"only some databases are principal here")
	DatabaseRecovering = sqlserver.declare("database_recovering", warning|notReady,
		"a mirrored database is not accessible yet")
	DatabaseNotMirrored = sqlserver.declare("database_not_mirrored", critical|notReady,
		"a configured database is not mirrored")
	SessionSuspended = sqlserver.declare("session_suspended", critical|notReady,
		"a mirroring session is suspended").
		vary("on the principal", warning|notReady)
	OtherDatabases = sqlserver.declare("other_databases", warning,
		"a fence would stop databases that are not in the pair")
	RescueWitnessRemoved = sqlserver.declare("rescue_witness_removed", critical|notReady,
		"SQL Server's witness was lost and has been removed")
	RescueSpareWitness = sqlserver.declare("rescue_spare_witness", warning,
		"a spare witness is in use")
	RescueWitnessUnmanaged = sqlserver.declare("rescue_witness_unmanaged", warning,
		"the witness was set by hand")
	RescueWaiting = sqlserver.declare("rescue_waiting", warning,
		"a rescue waits for the databases to synchronize")
)
