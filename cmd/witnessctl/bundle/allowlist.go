package bundle

import "strings"

// class says what a bundle keeps of a value.
type class string

const (
	unlisted class = ""         // nothing
	secret   class = "secret"   // nothing, by decision
	harmless class = "harmless" // all: it is a name, an address, a path, a number, a code or text of our own
	section  class = "section"  // the keys that are listed under its own key
	text     class = "text"     // the known phrases, because it may quote another program or a user
	detail   class = "detail"   // as text, unless the code beside it is in codesWithOwnText
	message  class = "message"  // as text, unless it has only words: ours are constants, but a library's quote data
	setting  class = "setting"  // all, if the database setting's name is in harmlessSettings
	rule     class = "rule"     // a pg_hba.conf rule without its options
	jsonText class = "json"     // what requestAllowlist lists
)

// allowlist maps "owner.name" to a class. The owner is a message, or the key above.
type allowlist map[string]class

// parseAllowlist reads "owner: name name=class ...". A name without a class is harmless, and "*" stands for any name.
func parseAllowlist(source string) allowlist {
	list := allowlist{}
	owner := ""
	for word := range strings.FieldsSeq(source) {
		if name, ok := strings.CutSuffix(word, ":"); ok {
			owner = name
		} else if name, c, ok := strings.Cut(word, "="); ok {
			list[owner+"."+name] = class(c)
		} else {
			list[owner+"."+word] = harmless
		}
	}
	return list
}

// configAllowlist has the keys of the agent's and the node's configuration.
const configAllowlist = `
config: api=section authority=section backup=section cluster=section data_dir fence=section fencing=section
	hooks=section host http=section instances=section join link=section log=section node nodes=section place=section
	programs=section raft=section run_dir sick=section state_dir tls=section webhooks=section witness=section
api: advertise listen
authority: cert days key
backup: dir interval keep
cluster: corosync_conf listen
configuration_replica_tls: certificate fingerprints server_name server_spn trust_server_certificate
demo: advertise data_dir listen program rejoin=section
fence: level mirror_reads table watchdog_device withhold_answers
fencing: command=secret timeout
gate: advertise allow exclusive listen max_connections proxy_protocol wait
hooks: command=secret instances on timeout
http: console listen
instances: accepted_differences demo=section engine gate=section mariadb=section name pgbouncer=section
	postgres=section sqlserver=section vip=section
link: advertise listen
log: format level
mariadb: advertise allow_untested_version bin_dir config_file data_dir environment=secret listen listen_addresses
	log_file mirror_sync os_user password_file rejoin=section replication_password_file replication_tls=section
	replication_user settings=section socket user
nodes: api id raft
partner: certificate fingerprints server_name server_spn trust_server_certificate
pgbouncer: consoles=secret databases drain wait
place: *
postgres: advertise allowed_libraries backup_slots bin_dir config_file data_dir database environment=secret listen
	listen_addresses log_file os_user rejoin=section replication_passfile replication_tls=section replication_user
	settings=section socket_dir socket_dirs superuser
programs: *=section
programs.*: command=secret timeout
raft: advertise listen profile
rejoin: allow_clone allow_rewind clone_command=secret clone_rate keep_diverged
replication_tls: ca cert key sslcert sslcrl sslkey sslmode sslrootcert
rescue: patience return_after spares witness
service: command=secret output unit windows_service
sick: disk_min_iops disk_min_mb_per_second disk_timeout min_cpu_percent
sets: *
settings: *=setting
sqlserver: advertise certificate configuration_replica configuration_replica_tls=section connect=secret databases
	encrypt exclude fingerprints group groups health_level listen partner=section password_env password_file policy
	probe rescue=section server_name server_spn service=section sets=section target=section trust_server_certificate
	user write_lease
target: point recovery
tls: ca cert key revoked
vip: addresses interface
webhooks: events name pairs secret_file timeout url=secret
witness: endpoints
`

// agentAllowlist has the fields of the agent's status, and of its doctor's findings.
const agentAllowlist = `
status: Cluster=section Host Instances=section Problems=text
Cluster: HasVote Quorate WitnessReachable
Instances: Armed Blocker=text BreakGlassActive BreakGlassAllowed CommitsWait Error=text HandingOver HostsOff MayWrite
	Name Pair Partner PartnerReachable Progress=text Replicating Responsive Role Running Starting Warning=text Watched
	WitnessReachable Writable
doctor: check detail=text do=text result
`

// logAllowlist has the attributes of the agent's and the node's log lines, Raft's included. Every call site shares a
// key, so one that any of them fills with an error or an output is text.
const logAllowlist = `
log: time level msg=message

	address addresses adopted after after_sequence agent api at_most before bind_address by bytes bytes_per_second call
	caller campaign canceled_waits cluster cluster_name code commits committed common config connections copy count
	data data_dir database delay dir directories directory done drained drill endpoint engine epoch event events
	exit_code expired expires failures fence file files final fingerprint first first_sequence for from from_backup
	goroutines group groups has host id identity instance instances interface kind last leader library limit lines
	listen lists log_level max_slot_wal_keep_size may_be_acknowledged members mirror_acknowledges missing name next_in
	node node_id nodes nothing_lost now once_had op outcome own_end pair pairs partner path peer permanent phase pid
	port position primary primary_end procedure program remote replicas retry_in revision ring run running sequence
	service sessions setting severity slot snapshot start started_by_agent status stopped
	synchronous_standby_names_until_now table term timeline timeout to to_discard took transactions type unfinished
	unfinished_commits_cut uri verified version vote waiting_for was_primary watchdog webhook witness

	candidate current_term follower index last_candidate_index last_candidate_term last_index last_leader_addr
	last_leader_id last_term leader_address leader_id needed previous_index raft_time remote_address server_addr
	server_id servers size size_in_bytes tally

	application=text cause=detail client=text command=text detail=text do=text doing=text error=text fault=text
	found=text held_up_by=text how=text incomplete=text last_output=text line=text note=text output=text problem=text
	reason=text receiver=text refused=text remedy=text so=text step=text still_there=text stopped_by=text text=text
	was=text what=text why=text
`

// harmlessSettings are the settings of PostgreSQL and MariaDB whose values are kept.
const harmlessSettings = `archive_mode archive_timeout autovacuum autovacuum_max_workers checkpoint_completion_target
	checkpoint_timeout effective_cache_size effective_io_concurrency fsync full_page_writes hot_standby
	hot_standby_feedback huge_pages idle_in_transaction_session_timeout listen_addresses lock_timeout log_destination
	log_min_duration_statement log_statement logging_collector maintenance_work_mem max_connections
	max_locks_per_transaction max_parallel_workers max_prepared_transactions max_replication_slots
	max_slot_wal_keep_size max_standby_archive_delay max_standby_streaming_delay max_wal_senders max_wal_size
	max_worker_processes min_wal_size port random_page_cost recovery_min_apply_delay restart_after_crash shared_buffers
	shared_preload_libraries ssl statement_timeout superuser_reserved_connections synchronous_commit
	synchronous_standby_names timezone track_commit_timestamp wal_buffers wal_compression wal_keep_size wal_level
	wal_log_hints wal_receiver_timeout wal_sender_timeout wal_sync_method work_mem

	binlog_expire_logs_seconds binlog_format binlog_row_image character_set_server event_scheduler expire_logs_days
	gtid_domain_id gtid_strict_mode innodb_buffer_pool_size innodb_flush_log_at_trx_commit innodb_flush_method
	innodb_io_capacity innodb_lock_wait_timeout innodb_log_file_size log_slave_updates long_query_time
	max_allowed_packet max_binlog_size read_only server_id slave_net_timeout slave_parallel_mode slave_parallel_threads
	slow_query_log sql_mode sync_binlog sync_relay_log table_open_cache wait_timeout`

// knownPhrases are what remains of text: one regular expression on each line. Only numbers and codes of a fixed form
// may vary, so that a match cannot carry a secret.
const knownPhrases = `connection (?:refused|reset|timed out)|no route to host|network is unreachable|no such host
i/o timeout|deadline exceeded|timed out|broken pipe|address already in use|\bEOF\b
no space left on device|input/output error|read-only file system|permission denied|no such file or directory
too many open files|out of memory|cannot allocate memory|operation not permitted|executable file not found
bad certificate|unknown authority|certificate has expired|handshake
exit status \d{1,3}\b|signal: (?:killed|terminated|aborted|segmentation fault)
SQLSTATE [0-9A-Z]{5}\b|\bError \d{4}\b
password authentication failed|no pg_hba\.conf entry|Access denied|Login failed|[Tt]oo many (?:clients|connections)
the database system is (?:starting up|shutting down|in recovery mode)|has already been removed|Duplicate entry
pg_rewind|pg_basebackup|pg_upgrade|mariadb-backup|the fencing command(?: failed| timed out)?
database process ended|\bfenced\b|break glass|mirror is synchronized|the host is shutting down
(?:stepping down from|keeping|this host is primary of|primary of) epoch \d{1,6}\b|epoch \d{1,6} released
did not step down|does not accept writes|is unreachable|is not running|cannot be promoted|no failover|no leader
\b(?:Starting|Started|Stopping|Stopped)\b|Main process exited|Scheduled restart job|Watchdog timeout|-- Boot
code=(?:exited|killed|dumped), status=\d{1,3}\b|Failed with result '(?:exit-code|signal|watchdog|timeout|oom-kill)'
^panic:|^fatal error:|nil pointer dereference|index out of range|concurrent map
github\.com/witnessd/witnessd/[a-z/]+/[a-z_]+\.go:\d{1,4}\b`
