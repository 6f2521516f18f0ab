package conf

import (
	"cmp"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
)

// Setting is a server option and its value.
type Setting struct{ Name, Value string }

// Arg formats the setting as a command-line argument.
func (s Setting) Arg() string { return "--" + s.Name + "=" + s.Value }

// MaxSemiSyncTimeout is the largest semi-synchronous timeout, in milliseconds. The server has no value for infinity.
const MaxSemiSyncTimeout = "18446744073709551615"

// FixedSettings returns the settings that apply to every start. The pair's safety depends on them.
func FixedSettings() []Setting {
	return []Setting{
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
		{"rpl_semi_sync_master_timeout", MaxSemiSyncTimeout},
		{"rpl_semi_sync_master_wait_no_slave", "ON"},
		// Only Follow lets a server acknowledge commits, and only as the mirror.
		{"rpl_semi_sync_slave_enabled", "OFF"},
		// The relay log must survive a restart.
		{"relay_log_recovery", "OFF"},
		// The agent turns this off on a mirror, for as long as it purges the relay log itself.
		{"relay_log_purge", "ON"},
		{"slave_net_timeout", "4"},
		// Stopping the I/O thread connects to the primary once more, which may be unreachable.
		{"rpl_semi_sync_slave_kill_conn_timeout", "1"},
	}
}

// RunSettings returns the settings for a start by the agent, which enables semi-synchronous commits later.
func RunSettings(c Config) []Setting {
	reported, reportedPort, _ := net.SplitHostPort(c.Advertise) // Validate has checked the address.
	return append(FixedSettings(),
		Setting{"rpl_semi_sync_master_enabled", "OFF"},
		Setting{"sync_relay_log", SyncRelayLog(c.MirrorSync)},
		Setting{"datadir", c.DataDir},
		Setting{"socket", c.Socket},
		Setting{"port", Port(c)},
		Setting{"skip_networking", "OFF"},
		Setting{"report_host", reported},
		Setting{"report_port", reportedPort},
	)
}

// SyncRelayLog returns the value for sync_relay_log: the number of events between syncs.
func SyncRelayLog(m MirrorSync) string {
	if m == SyncDisk {
		return "1"
	}
	return "10000" // The server's own default.
}

// The base names of the binlog and of the relay log, unless the option files have others.
const (
	DefaultBinlog   = "witness-bin"
	DefaultRelayLog = "witness-relay"
)

// DefaultSettings returns the settings that the administrator may override.
func DefaultSettings() []Setting {
	return []Setting{
		{"log_bin", DefaultBinlog},
		{"relay_log", DefaultRelayLog},
		// One thread falls behind where the primary has many writers.
		{"slave_parallel_threads", "8"},
		// Apply in parallel only what the primary group-committed. Optimistic mode rolls back on row conflicts,
		// which costs both hosts more than it saves.
		{"slave_parallel_mode", "conservative"},
	}
}

// UnlessSet drops the defaults that the administrator has overridden. set includes the agent's own option file, so an
// equal value is not an override.
func UnlessSet(wanted []Setting, set map[string]string) []Setting {
	return slices.DeleteFunc(wanted, func(s Setting) bool {
		value, found := set[s.Name]
		return found && value != s.Value
	})
}

// ParseOptions parses the output of my_print_defaults. The last value of an option wins.
func ParseOptions(text string) map[string]string {
	found := map[string]string{}
	for line := range strings.Lines(text) {
		option, isOption := strings.CutPrefix(strings.TrimRight(line, "\r\n"), "--")
		if !isOption {
			continue
		}
		name, value, _ := strings.Cut(option, "=")
		name = strings.TrimPrefix(CanonicalName(name), "loose_")
		switch name {
		case "skip_log_error", "disable_log_error":
			delete(found, "log_error")
		case "ignore_db_dirs": // Each use adds a directory.
			value = strings.TrimPrefix(found[name]+","+value, ",")
		}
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
		"binlog_ignore_db", "slave_skip_errors", "slave_exec_mode", "binlog_storage_engine",
	}, Names(FixedSettings())...)
}

// Names returns the names of the settings.
func Names(settings []Setting) []string {
	all := make([]string, len(settings))
	for i, s := range settings {
		all[i] = s.Name
	}
	return all
}

// CanonicalName returns a setting's name as the server lists it. Option files and command lines also accept dashes.
func CanonicalName(name string) string {
	return strings.ReplaceAll(strings.ToLower(name), "-", "_")
}

// isPlainName reports whether s needs no quoting in an option file or on a command line.
func isPlainName(s string) bool {
	return s != "" && strings.Trim(CanonicalName(s), "abcdefghijklmnopqrstuvwxyz0123456789_") == "" && s[0] != '-'
}

// SameValue compares a value as the server shows it with one as an option file has it.
func SameValue(shown, wanted string) bool {
	switch wanted {
	case "ON":
		return shown == "1" || shown == "ON"
	case "OFF":
		return shown == "0" || shown == "OFF"
	}
	return shown == wanted
}

// NewServerID returns a random server ID. Every run and every term as primary gets its own, because a replica skips
// events with its own ID, and because the ID exposes a reused sequence number.
func NewServerID() string { return strconv.FormatInt(1+rand.Int64N(1<<32-1), 10) }

// SchedulerEnabled reports whether options enable event_scheduler, ignoring the restart gate's final OFF.
func SchedulerEnabled(options string) bool {
	value := ""
	before := ""
	for line := range strings.Lines(options) {
		for name, set := range ParseOptions(line) {
			if name == "event_scheduler" {
				// The bare option means ON.
				before = value
				value = cmp.Or(set, "ON")
			}
		}
	}
	if value != "OFF" { // The agent's file is not among them.
		before = value
	}
	return SameValue(strings.ToUpper(before), "ON") || strings.EqualFold(before, "true")
}
