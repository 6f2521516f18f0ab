package bundle

// apiAllowlist has the fields of the responses that a bundle collects, by message. A hash is a secret, because it
// would confirm a guess at what was left out.
const apiAllowlist = `
Activity: id name kind step waits_for=text host future_primary cancelable background stops_primary
Advice: steps
AdviceStep: kind code host other other_has_more hosts_off lossless routine instance
Arrival: reason detail do certified token_expires similar
AsOf: node leader term index stale age at
BackupStatus: last interval dir error
CAExpiry: subject root file expires renew_by
Campaign: id kind title hosts program at_once by reason=text started steps outcome at
CampaignLoss: time log engine
CampaignOutcome: done reason detail=text ended
CampaignStep: pair host state reason detail=text do=text loss replica
CheckpointProgress: advances detail=text
Cluster: id name labels handover revision epoch since holder state ready nodes warnings timeout
ClusterNode: host node_id report age reporting reason detail=text remedy=text
ClusterReport: cluster_name node_id timeout preferred configured ring members heuristics quorate qdevice vote
	confirmed permanent revision release place warnings join_request=secret unused
Condition: service protection reason detail=detail activities warnings second_writer
CopyState: host promotable complete exact receiving behind diverged lacks uncertain replicated_ago unreplicated
Cost: procedure kind to at served outage outage_more loss loss_more log former examined discarded=text only_unlogged
DataHistory: series branches offsets exact truncated loss_accepted extra
DataMarks: since epoch revision series branch offset timeline_series timeline timeline_claim
DatabaseState: name sets role status detail=text
Delays: witness_ms partner_ms stall_ms measured_ms
Drill: id degree step home writer by reason=text started trouble=text
DrillState: unable=text drill writing counted trouble=text rows lost twice loss outages
DrillWindow: degree day from to
DuplicateHost: address incumbent_address
EngineState: running role system_id timeline position mirror_attached mirror_flushed commits following promotable
	not_promotable=text step=text replayed warning=text loss_bound needs_release serve_in watched databases
	cert_warning run lacks lacks_more only_kept warnings server_version max_replicas replica_limit=text retain async
	replicas_wait commit_wait commit_rate history
Estimate: outage outage_open=text loss loss_open=text
Event: sequence at kind pair pair_name revision epoch host procedure cause=detail by call from request=json based_on
	outcome hash=secret procedure_kind reason
Examination: epoch waiting_commits followed
GetStatusResponse: node leader term commit_index applied_index generation pairs nodes at ready cert_warnings
	shared_places clusters links
Hello: host agent_id start version http_address reads_same incarnation address
HookResult: sequence event epoch command=text ok detail=text took
HostDrain: host campaign by reason=text since commits_released_until
HostHealth: state disk
HostState: host heard fresh age report agent arrival duplicate epoch_file_waived
ListCampaignsResponse: campaigns drained free
ListClustersResponse: clusters as_of next_page_token
ListEventsResponse: events oldest newest as_of
ListPairsResponse: pairs as_of next_page_token
LocalData: tables=text slots=text incomplete error=text disposable_tables=text check has_unlogged
Member: host instance link_address service_address engine system_id place
NodeLink: node error=text rejected clock_offset
NodeLinks: links
NodeProblem: code text=detail remedy critical unreliable
NodeStatus: id raft_address api_address voter leader reachable last_contact version uptime sessions applied_index
	certificate_expires certificate_trouble=text insecure certificate_superseded certificate_renew_by place disk_free
	commit_time participation witness_id ca_expiry backup machine_names problems
Outcome: procedure done reason detail=text ended
Pair: id name stage revision epoch primary mirror members right mode pause policy longest_lease procedure last
	changed epoch_changed hosts failover_ready failover_blocked lease_left as_of labels shared estimate cost
	shared_places drained drill drilled drill_done next_fault replicas site_standby site_failover_ready
	site_failover_blocked next_spare spare_in commits_wait copies condition advice leave_sick_blocked scheduled
PairReport: pair member file_known epoch epoch_primary revision longest_lease released released_everything
	partner_released partner_released_everything ask_lease request request_revision request_cause promise hears_partner
	serving serves_for unmanaged other_right fence_level complaint=text engine fence_note=text watchdog hooks shared
	addresses drill program shutting_down ask_switchover reads_mirror_drained mirror_optional established duplicate
	partner_incarnation override partner_unknown challenge urgent hung_for knows_replicas sole commits_wait
	epoch_mirror epoch_hosts followed primary_position lag stops_if_frozen site_request site_standby site_promise task
	can_reclone can_upgrade delays gate_sessions marks lacks_mark keeps_commits only_marks_checked gate_address
	checkpoint sessions_cut starting risks examination checks_settings settings_check health local_data
PauseNote: by reason=text
Policy: profile heartbeat lease guard mirror_timeout release_timeout promote_timeout rto rpo drills strict
	spare_after site_failover preferred_primary failback_window sites leave_sick mirror_lag_timeout disposable_tables=text
Precondition: name ok reason detail=detail primary_loss
Prediction: pair fate host outage reason detail=detail
Procedure: id kind step epoch target timeout accept_loss host_off by reason=text started hosts_off
ProgramOrder: campaign program
ProgramState: order ended ok detail=text
Replica: member spare delay
ReplicaLag: replayed missing contact
ReplicaState: replica host replicating behind lag usable blocked
Ring: node number
Risks: warnings
SessionsCut: epoch sessions busy
Setting: name value=setting
SettingsCheckResult: id refused=text unchecked=text
Shared: revision settings logins=rule trial
SharedPlace: place nodes
SharedState: revision refused=text without_effect=text restart_pending
TaskOrder: kind procedure version
TaskResult: order error=text
VirtualAddress: address interface trouble=text
VoteRelease: term grants
Warning: code severity host text=detail remedy=text command=text command_host not_ready blocks_switchover
	blocks_restart
`

// requestAllowlist has the keys of Event.request: an audited request of any call, or the figures of an outage or drill.
const requestAllowlist = `
request: accept_loss accept_warnings allow=rule api_address by campaign check_only cluster degree disallow=rule dry_run
	expected_epoch expected_revision force handover hold home_outage_ms host host_off hosts_off id interrupt kind labels
	loss_more loss_ms lost member=section members=section mode name operation order=section outage_more outage_ms pair
	policy=section primary procedure raft_address reason=text replica=section rollback rows rpo_met rpo_ms rto_met rto_ms
	accept_discard scheduled=section serial set=section set_labels target to twice unexamined unset version
drills: day degree from to
member: host instance
members: host instance
order: accept_discard accept_loss at_once kind pairs program release_commits selector=section site_off stay to where
policy: drills=section failback_window guard heartbeat lease mirror_timeout preferred_primary profile promote_timeout
	release_timeout rpo rto site_failover sites spare_after strict leave_sick mirror_lag_timeout disposable_tables=text
replica: delay member=section spare
scheduled: at order=section
selector: patterns restart_pending
set: name value=setting
`

// codesWithOwnText are the kinds of events, and the codes of reasons and problems, whose text every release has
// composed of its own words, names and numbers. The text of any other may quote a program or a user.
const codesWithOwnText = `ANNOUNCED ARMED CLUSTER_VOTE_MOVED CLUSTER_WHOLE CREATED DUPLICATE_HOST EXPOSED FORMED
	LONGEST_LEASE_LOWERED LOSS_CHECKED POLICY_CHANGED REPLICA_REMOVED REPLICA_SET RESTORED SITE_ARMED
	SITE_DISARMED TARGET_AT_RISK TARGET_MISSED WOULD_FAIL_OVER

	GRACE LEASE_OUTSTANDING MIRROR_SILENT PRIMARY_SILENT PROMISE_OUTSTANDING

	clock committed_changes_dropped disk_slow disk_too_slow name_lookup_failing name_unresolved no_report
	peer_unresolved`
