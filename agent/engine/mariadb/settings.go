package mariadb

import (
	"net"
	"slices"
	"strings"
)

// setting is one setting of the server, as its command line takes it.
type setting struct{ name, value string }

func (s setting) arg() string { return "--" + s.name + "=" + s.value }

// forever is the longest time for which commits can be held, in milliseconds: the server knows no "without end".
const forever = "18446744073709551615"

// fixedSettings are the same in every start, and what the pair's safety rests on.
func fixedSettings() []setting {
	return []setting{
		// Whatever else comes up, nobody writes before the agent says so (rule R10).
		{"read_only", "ON"},
		{"skip_slave_start", "ON"},
		{"event_scheduler", "OFF"},
		// Each transaction is one that the partner can ask for.
		{"log_slave_updates", "ON"},
		{"binlog_format", "ROW"},
		{"binlog_row_image", "FULL"},
		{"gtid_strict_mode", "ON"},
		{"gtid_domain_id", "0"},
		// An acknowledged commit is on the primary's own disk too.
		{"sync_binlog", "1"},
		{"innodb_flush_log_at_trx_commit", "1"},
		// A commit waits before it can be seen, and for as long as it takes.
		{"rpl_semi_sync_master_wait_point", "AFTER_SYNC"},
		{"rpl_semi_sync_master_timeout", forever},
		{"rpl_semi_sync_master_wait_no_slave", "ON"},
		{"rpl_semi_sync_slave_enabled", "ON"},
		// What a mirror has received and not applied must outlive a restart.
		{"relay_log_recovery", "OFF"},
		{"relay_log_purge", "ON"},
		{"slave_net_timeout", "4"},
		// To stop receiving a mirror first connects to its primary once more, whose host may be silent.
		{"rpl_semi_sync_slave_kill_conn_timeout", "1"},
	}
}

// runSettings are those of a start by the agent, in which commits are held only when it says so.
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

// syncRelayLog is after how many events a mirror syncs what it has received.
func (m MirrorSync) syncRelayLog() string {
	if m == SyncDisk {
		return "1"
	}
	return "10000" // The server's own default.
}

// defaultSettings are those that the administrator may choose otherwise.
func defaultSettings() []setting {
	return []setting{
		// The server's own default is to keep its log for ever.
		{"binlog_expire_logs_seconds", "864000"},
		{"log_bin", "witness-bin"},
		{"relay_log", "witness-relay"},
		// One thread falls behind where the primary has many writers.
		{"slave_parallel_threads", "8"},
		// Transactions that the primary has committed together run together. To try others too, and take them back where they
		// want the same row, costs both hosts more than it saves.
		{"slave_parallel_mode", "conservative"},
	}
}

// unlessSet are the settings that nobody has set to something else. The agent's own option file is among those that
// were read, so what has the wanted value is not somebody's choice.
func unlessSet(wanted []setting, set map[string]string) []setting {
	return slices.DeleteFunc(wanted, func(s setting) bool {
		value, found := set[s.name]
		if _, days := set["expire_logs_days"]; days && s.name == "binlog_expire_logs_seconds" {
			return true // The same by another name.
		}
		return found && value != s.value
	})
}

// settingsOf reads options as my_print_defaults writes them, one in a line. The last one wins.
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

// managedSettings are those that the agent sets, or that the configuration has keys of its own for.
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
