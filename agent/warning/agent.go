package warning

const (
	agent section = "The agent and several engines"
	risk  section = "Risks, for which no operation is refused"
)

// Risks. The witness, its screens and its alert rules know these codes.
var (
	AgentUnreachable = risk.declare("agent_unreachable", critical,
		"the partner is up, but its agent has not answered this one for a lease and 8 s").
		vary("if either host is a replica", warning)
	PrimaryHookFailed = risk.declare("primary_hook_failed", critical,
		"a `primary` hook has failed and is being retried, or is unfinished after 8 s")
	VirtualIPFailed = risk.declare("virtual_ip_failed", critical,
		"a virtual IP could not be added, announced or removed for 8 s")
	PoolerNotResumed = risk.declare("pooler_not_resumed", warning,
		"a PgBouncer has not accepted `RESUME` for 8 s")
	NameUnresolved = risk.declare("name_unresolved", warning,
		"the agent has no address for a node, a host of the pair or a PgBouncer, or lookups have failed for 5 minutes")
)

// The agent and several engines.
var (
	ChecksPending = agent.declare("checks_pending", notice|notReady|noSwitchover,
		"no result yet after a start or role change")
	ChecksStale = agent.declare("checks_stale", critical|notReady|noSwitchover,
		"the readiness checks take over 2.5 s (`patient`: 10 s)")
	CheckFailed = agent.declare("check_failed", warning,
		"a check for warnings failed").
		vary("if it hangs, or readiness depends on it", warning|notReady)
	CommitsUnchecked = agent.declare("commits_unchecked", notice,
		"no recent check of this primary has finished, so a slow disk gets a handover, and a failover an unknown loss")
	HealthCheckFailed = agent.declare("health_check_failed", critical|notReady|noSwitchover,
		"the database's state is unreadable for 3 s (`patient`: 12 s)")
	LoginRefused = agent.declare("login_refused", critical|notReady,
		"SQL Server rejects the agent's login, or PostgreSQL has no free connection or usable socket for it").
		vary("on a standby", critical|notReady|noSwitchover)
	EnvironmentUnreadable = agent.declare("environment_unreadable", warning,
		"the server's saved environment cannot be read")
	RestartPending = agent.declare("restart_pending", warning,
		"a changed setting, or an updated binary or library, needs a restart").
		vary("after an update", notice)
	FenceMissing = agent.declare("fence_missing", warning|notReady,
		"the host has no kernel fence, and its watchdog process does not work, so the pair is not armed").
		vary("on a standby", warning)
	StateDirUnwritable = agent.declare("state_dir_unwritable", critical|notReady|noSwitchover,
		"the epoch file could not be saved")
	StateDirHung = agent.declare("state_dir_hung", critical|notReady|noSwitchover|noRestart,
		"the disk of `state_dir` does not complete writes")
	StateDirFull = agent.declare("state_dir_full", warning,
		"the epoch file uses its reserved space")
	MirrorUnreachable = agent.declare("mirror_unreachable", critical|notReady|noSwitchover,
		"the primary cannot connect to the mirror's database")
	PrimaryUnreachable = agent.declare("primary_unreachable", warning,
		"a standby cannot connect to the primary's database")
	ReplicationLoginRefused = agent.declare("replication_login_refused", warning|noRestart,
		"the partner rejects a new replication login").
		vary("if the mirror rejects it", warning|noSwitchover|noRestart)
	HostCertificate = agent.declare("host_certificate", warning,
		"the agent's certificate expires soon, or its files have a problem")
	LogBlocked = agent.declare("log_blocked", warning,
		"the agent's log has accepted nothing for 5 s, or lines were dropped; failover is not affected")
	Other = agent.declare("other", warning,
		"an engine or an older agent gave no code").
		vary("for saved data", notice)
	PromoteStep = agent.declare("promote_STEP", critical|notReady|noSwitchover,
		"a required step of a promotion would fail").
		vary("if the server could not start", critical|notReady|noSwitchover|noRestart)
	ReleaseStep = agent.declare("release_STEP", critical|notReady,
		"waiting commits could not be released").
		vary("if the server could not start", critical|notReady|noRestart)
	HandoverStep = agent.declare("handover_STEP", warning|noSwitchover,
		"a required step of a handover would fail").
		vary("if the server could not start", warning|noSwitchover|noRestart)
	DeferredStep = agent.declare("PATH_STEP", warning,
		"a deferred step has failed and is being retried; the code has the names of the path and the step")
)
