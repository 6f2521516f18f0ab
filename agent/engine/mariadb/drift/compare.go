//go:build linux

package drift

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Description is what the partner receives, as JSON.
type Description struct {
	hostdiff.Host
	Mirror bool `json:"mirror"`
	// PeakConnections is the most connections that the server has had at once.
	PeakConnections int `json:"peak_connections"`
	// Keys is nil if the server has no key file, or if it could not be read.
	Keys     *Keys     `json:"keys,omitempty"`
	Accounts *Accounts `json:"accounts,omitempty"`
	// Certificate tells where ssl_cert comes from. An agent of 0.5.0 leaves it empty.
	Certificate string `json:"certificate,omitempty"`
}

// Values of [Description].Certificate.
const (
	certificateOwn   = "own"
	certificateAgent = "agent"
	certificateUnset = "unset"
)

// offersTLS reports what have_ssl is in the server, which can differ from the described value; see readVariables.
func (d Description) offersTLS() bool {
	return d.Certificate == certificateAgent || d.Settings["have_ssl"].Value == "YES"
}

// Keys has the fingerprints of the file of file_key_management, and of each key unless the file is encrypted.
type Keys struct {
	File string                   `json:"file"`
	ByID map[string]hostdiff.Item `json:"by_id,omitempty"`
}

// Variables that a description has in a form of its own.
const (
	scheduler   = "event_scheduler"
	certificate = "ssl_cert"
	keyFile     = "file_key_management_filename"
)

// asFacts adds the certificate and the keys, in the form that both hosts have. Two encrypted files can differ although
// their keys do not, so their difference is not critical.
func (d Description) asFacts(other Description) hostdiff.Host {
	h := d.Host
	if d.offersTLS() && other.offersTLS() {
		h.Settings = maps.Clone(h.Settings)
		delete(h.Settings, "have_ssl")
		if d.Certificate != "" && other.Certificate != "" {
			h.Settings[certificate] = hostdiff.Certificate(d.Certificate == certificateOwn)
		}
	}
	if h.Installed == nil {
		return h
	}
	h.Installed = maps.Clone(h.Installed)
	h.Needs = map[string]string{}
	maps.Copy(h.Needs, d.Needs)
	if d.Accounts.overlaps(other.Accounts) {
		maps.Copy(h.Installed, d.Accounts.ByName)
	}
	if d.Keys == nil || other.Keys == nil {
		return h
	}
	if d.Keys.ByID == nil || other.Keys.ByID == nil {
		h.Installed[keyFile] = hostdiff.Item{Kind: hostdiff.KindFile, Content: d.Keys.File}
		h.Needs[keyFile] = "encrypted data"
		return h
	}
	for id, key := range d.Keys.ByID {
		h.Installed[id] = key
		h.Needs[id] = "any data encrypted with it"
	}
	return h
}

// exemptions lists what may differ. Every other global variable is compared.
func exemptions() hostdiff.Policy {
	const (
		// time_zone is compared by its effect, which includes system_time_zone.
		identity = `hostname server_id server_uid report_* version version_* system_time_zone wsrep_node_*
			wsrep_patch_version wsrep_sst_auth wsrep_sst_receive_address`
		paths = `basedir datadir plugin_dir character_sets_dir lc_messages_dir tmpdir *_tmpdir pid_file socket port
			bind_address log_error general_log_file slow_query_log_file log_slow_query_file log_bin_basename log_bin_index
			relay_log relay_log_basename relay_log_index relay_log_info_file *_home_dir innodb_undo_directory
			aria_log_dir_path ignore_db_dirs ssl_cert ssl_key file_key_management_filename file_key_management_filekey`
		role = "gtid_binlog_pos gtid_binlog_state gtid_current_pos gtid_slave_pos"
		// The agent sets these, or has a warning of its own for them.
		managed = `rpl_semi_sync_master_enabled sync_relay_log slave_parallel_mode slave_max_statement_time
			slave_max_allowed_packet read_binlog_speed_limit slave_connections_needed_for_purge innodb_fast_shutdown
			expire_logs_days slave_exec_mode tx_read_only transaction_read_only relay_log_purge sync_relay_log_info`
		memory = `innodb_buffer_pool_chunk_size innodb_buffer_pool_size_* innodb_log_buffer_size innodb_sort_buffer_size
			innodb_adaptive_hash_index_* key_buffer_size aria_pagecache_buffer_size query_cache_size table_open_cache*
			table_definition_cache innodb_open_files thread_cache_size host_cache_size performance_schema_* large_page*
			locked_in_memory log_tc_size`
		cpu  = "thread_pool_size innodb_*_io_threads innodb_purge_threads slave_parallel_threads slave_parallel_workers"
		disk = `innodb_io_capacity* innodb_lru_* innodb_flush_neighbors innodb_flush_method innodb_log_file_size
			innodb_*_file_buffering innodb_*_file_write_through innodb_log_file_mmap innodb_log_write_ahead_size
			innodb_use_native_aio innodb_linux_aio max_relay_log_size`
	)
	// The agent turns the scheduler off on a standby, so a description has the state that a primary would have.
	fixed := slices.DeleteFunc(conf.Names(conf.FixedSettings()), func(name string) bool { return name == scheduler })
	return hostdiff.Policy{
		hostdiff.MayDiffer(identity, paths, role, managed, memory, cpu, disk), hostdiff.MayDiffer(fixed...),
		hostdiff.MayDiffer(slices.Collect(maps.Keys(sqlconn.FilterVariables()))...),
		hostdiff.Size("innodb_buffer_pool_size", 8<<20, hostdiff.Unlimited),
		hostdiff.Size("max_heap_table_size", 16<<20, hostdiff.Unlimited),
		hostdiff.Size("tmp_table_size tmp_memory_table_size aria_sort_buffer_size myisam_sort_buffer_size", 1<<20, 64<<30),
		hostdiff.Size("sort_buffer_size join_buffer_size", 128<<10, 1<<30),
		hostdiff.Size("read_buffer_size read_rnd_buffer_size binlog_cache_size binlog_stmt_cache_size", 4<<10, 1<<30),
		hostdiff.Size("open_files_limit", 1024, hostdiff.Unlimited),
		hostdiff.Size("binlog_expire_logs_seconds", 3600, hostdiff.Unlimited).OrZero(), // A rejoin needs the binlog.
		hostdiff.Size("back_log", 50, hostdiff.Unlimited),
	}
}

// newPolicy adds the differences that are critical for this primary's clients.
func newPolicy(primary Description) hostdiff.Policy {
	belowPeak := func(_, mirror string) bool {
		n, err := strconv.Atoi(mirror)
		return err == nil && n < primary.PeakConnections
	}
	isEmpty := func(_, mirror string) bool { return mirror == "" }
	policy := append(hostdiff.Policy{hostdiff.CertificateRule(certificate)}, exemptions()...)
	return append(policy,
		hostdiff.Critical("max_connections", belowPeak, "the primary's clients would not all fit"),
		hostdiff.Critical("have_ssl", hostdiff.PrimaryIs("YES"), "clients that require TLS would be refused"),
		hostdiff.Critical("require_secure_transport", hostdiff.PrimaryIs("OFF"), "clients without TLS would be refused"),
		hostdiff.Critical("proxy_protocol_networks", isEmpty, "connections through the proxy would be refused"),
		hostdiff.Critical("innodb_read_only", hostdiff.PrimaryIs("OFF"), "writes would fail"),
		hostdiff.Critical("innodb_force_recovery", hostdiff.PrimaryIs("0"), "writes may fail"),
		hostdiff.Critical("lower_case_table_names", hostdiff.Always, "clients would not find tables"),
		hostdiff.Critical("innodb_page_size aria_block_size", hostdiff.Always, "a clone would not start"),
	)
}

// maxDescriptionSize keeps a description within the partner link's limit, in bytes. A usual one has 30 kB.
const maxDescriptionSize = 500 << 10

// Encode returns the description in the form that is sent to the partner.
func (d Description) Encode() ([]byte, error) {
	if d.Mirror && d.Accounts != nil { // If both descriptions changed in every round, each would trigger the other's next.
		d.Accounts = &Accounts{ByName: d.Accounts.ByName, Since: d.Accounts.Since}
	}
	text, err := json.Marshal(d)
	if len(text) > maxDescriptionSize {
		return nil, fmt.Errorf("the server's description has %d bytes, too many to send to the partner", len(text))
	}
	return text, err
}

// Finding is a group of differences with one remedy.
type Finding struct {
	Kind        *warning.Kind
	Differences []hostdiff.Difference
	Remedy      string
}

// Compare compares this host with its partner, on either host. compared is false if the partner has not described
// itself, or not since the last change of roles.
func Compare(own Description, partner engine.Partner) (all []Finding, compared bool) {
	var other Description
	if json.Unmarshal(partner.Description, &other) != nil || other.Settings == nil || other.Mirror == own.Mirror {
		return nil, false
	}
	own.Name = partner.Self
	own.Accepted = partner.Accepted
	other.Name = partner.Host
	primary := own
	mirror := other
	if own.Mirror {
		primary = other
		mirror = own
	}
	found := hostdiff.Compare(primary.asFacts(mirror), mirror.asFacts(primary), newPolicy(primary))
	remedy := "make the hosts equal, also in the option files"
	if slices.ContainsFunc(found.Critical, func(d hostdiff.Difference) bool { return d.Name == certificate }) {
		remedy += ": set ssl_cert and ssl_key on " + mirror.Name + " too, and run witnessctl pair restart " +
			proc.ShellQuote(cmp.Or(partner.Pair, "NAME")) + " --accept-warnings"
	}
	all = []Finding{
		{warning.LibraryMissing, found.Missing, "install on " + mirror.Name + " what " + primary.Name +
			" has; the server reads keys only when it starts"},
		{warning.SettingIncompatible, found.Critical, remedy},
		{warning.SettingDiffers, found.Other, hostdiff.AcceptRemedy},
	}
	return slices.DeleteFunc(all, func(f Finding) bool { return len(f.Differences) == 0 }), true
}

// Warnings returns a standby's warnings. The primary has none, so that each difference appears once.
func Warnings(own Description, partner engine.Partner) (all []engine.Warning) {
	if !own.Mirror {
		return nil
	}
	found, _ := Compare(own, partner)
	for _, f := range found {
		all = append(all, f.Kind.With("differs from "+partner.Host+": "+hostdiff.Summarize(f.Differences), f.Remedy))
	}
	return all
}
