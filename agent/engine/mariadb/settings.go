package mariadb

import (
	"net"
	"slices"
	"strings"
)

// setting is a server option and its value.
type setting struct{ name, value string }

func (s setting) arg() string { return "--" + s.name + "=" + s.value }

// forever is the largest semi-synchronous timeout, in milliseconds. The server has no value for infinity.
const forever = "18446744073709551615"

// fixedSettings returns the settings that apply to every start. The pair's safety depends on them.
func fixedSettings() []setting {
	return []setting{
		// No writes until the agent allows them (rule R10).
		{"read_only", "ON"},
		{"skip_slave_start", "ON"},
		{"event_scheduler", "OFF"},
		// Log every transaction, so that the partner can replicate it.
		{"log_slave_updates", "ON"},
		{"binlog_format", "ROW"},
		{"binlog_row_image", "FULL"},
		{"gtid_strict_mode", "ON"},
		{"gtid_domain_id", "0"},
		// An acknowledged commit is on the primary's own disk too.
		{"sync_binlog", "1"},
		{"innodb_flush_log_at_trx_commit", "1"},
		// A commit waits for the mirror before it becomes visible, without a timeout.
		{"rpl_semi_sync_master_wait_point", "AFTER_SYNC"},
		{"rpl_semi_sync_master_timeout", forever},
		{"rpl_semi_sync_master_wait_no_slave", "ON"},
		{"rpl_semi_sync_slave_enabled", "ON"},
		// The relay log must survive a restart.
		{"relay_log_recovery", "OFF"},
		{"relay_log_purge", "ON"},
		{"slave_net_timeout", "4"},
		// Stopping the I/O thread connects to the primary once more, which may be unreachable.
		{"rpl_semi_sync_slave_kill_conn_timeout", "1"},
	}
}

// runSettings returns the settings for a start by the agent, which enables semi-synchronous commits later.
func (c Config) runSettings() []setting {
	host, port, _ := net.SplitHostPort(c.Listen) // Validate has split both before.
	if host == "" {
		host = "*"
	}
	reported, reportedPort, _ := net.SplitHostPort(c.Advertise)
	return append(fixedSettings(),
		setting{"rpl_semi_sync_master_enabled", "OFF"},
		setting{"sync_relay_log", c.MirrorSync.syncRelayLog()},
		setting{"datadir", c.DataDir},
		setting{"socket", c.Socket},
		setting{"bind_address", host},
		setting{"port", port},
		setting{"skip_networking", "OFF"},
		setting{"report_host", reported},
		setting{"report_port", reportedPort},
		setting{"log_error", c.LogFile},
	)
}

// syncRelayLog returns the value for sync_relay_log: the number of events between syncs.
func (m MirrorSync) syncRelayLog() string {
	if m == SyncDisk {
		return "1"
	}
	return "10000" // The server's own default.
}

// defaultSettings returns the settings that the administrator may override.
func defaultSettings() []setting {
	return []setting{
		// By default the server never purges its binlog.
		{"binlog_expire_logs_seconds", "864000"},
		{"log_bin", "witness-bin"},
		{"relay_log", "witness-relay"},
		// One thread falls behind where the primary has many writers.
		{"slave_parallel_threads", "8"},
		// Apply in parallel only what the primary group-committed. Optimistic mode rolls back on row conflicts,
		// which costs both hosts more than it saves.
		{"slave_parallel_mode", "conservative"},
	}
}

// unlessSet drops the defaults that the administrator has overridden. set includes the agent's own option file, so an
// equal value is not an override.
func unlessSet(wanted []setting, set map[string]string) []setting {
	return slices.DeleteFunc(wanted, func(s setting) bool {
		value, found := set[s.name]
		if _, days := set["expire_logs_days"]; days && s.name == "binlog_expire_logs_seconds" {
			return true // An alias of this setting.
		}
		return found && value != s.value
	})
}

// settingsOf parses the output of my_print_defaults. The last value of an option wins.
func settingsOf(text string) map[string]string {
	found := map[string]string{}
	for line := range strings.Lines(text) {
		option, isOption := strings.CutPrefix(strings.TrimRight(line, "\r\n"), "--")
		if !isOption {
			continue
		}
		name, value, _ := strings.Cut(option, "=")
		name = strings.TrimPrefix(canonical(name), "loose_")
		found[name] = value
	}
	return found
}

// managedSettings returns the settings that the agent controls or that have their own configuration keys.
func managedSettings() []string {
	return append([]string{
		"datadir", "socket", "port", "bind_address", "server_id", "log_error", "report_host", "report_port",
		"rpl_semi_sync_master_enabled", "sync_relay_log", "init_rpl_role", "skip_networking", "skip_grant_tables",
		"extra_port", "user", "log_bin", "relay_log", "replicate_do_db", "replicate_ignore_db", "replicate_do_table",
		"replicate_ignore_table", "replicate_wild_do_table", "replicate_wild_ignore_table", "binlog_do_db",
		"binlog_ignore_db", "slave_skip_errors", "slave_exec_mode",
	}, names(fixedSettings())...)
}

func names(settings []setting) []string {
	all := make([]string, len(settings))
	for i, s := range settings {
		all[i] = s.name
	}
	return all
}
