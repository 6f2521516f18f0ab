package pgconf

import (
	"bytes"
	"slices"
	"strings"
)

// WithoutRecovery splits a configuration into the lines to keep and the recovery settings. The value of
// primary_conninfo is omitted because it may hold a password.
func WithoutRecovery(text []byte) (kept []byte, taken []string) {
	for line := range bytes.Lines(text) {
		key, _ := ParseLine(string(line))
		switch {
		case key == "primary_conninfo":
			taken = append(taken, key)
		case ControlsRecovery(key):
			taken = append(taken, strings.TrimSpace(string(line)))
		default:
			kept = append(kept, line...)
		}
	}
	return kept, taken
}

// RecoverySettings returns the recovery settings that, like FixedSettings, apply to every start. Point-in-time recovery
// leaves targets in the files. A primary ignores them, but a standby stops replay and keeps acknowledging WAL that it
// will never apply. In the agent's "settings" they have no effect.
//
// The other recovery settings are the administrator's: ignore_invalid_pages is a last resort for damaged data,
// hot_standby_feedback and the standby delays are a choice, and recovery_prefetch loses nothing.
func RecoverySettings() []Setting {
	return []Setting{
		{"recovery_target", ""},
		{"recovery_target_lsn", ""},
		{"recovery_target_name", ""},
		{"recovery_target_time", ""},
		{"recovery_target_xid", ""},
		{"recovery_target_action", "pause"},
		{"recovery_target_inclusive", "on"},
		{"recovery_min_apply_delay", "0"},
		// A mirror gets WAL only from its primary. An archive may hold another server's timeline, such as a test restore's,
		// which would lead the mirror away from acknowledged commits.
		{"restore_command", ""},
		{"archive_cleanup_command", ""},
		// A command that hangs would keep the new primary from serving.
		{"recovery_end_command", ""},
		// The next status update releases commits that waited before the mirror became synchronous. With 0 the mirror would
		// confirm nothing.
		{"wal_receiver_status_interval", "1s"},
	}
}

// ControlsRecovery reports whether a setting controls what a standby replays, or from where. Only the agent may
// set these.
func ControlsRecovery(name string) bool {
	switch name {
	case "primary_conninfo", "primary_slot_name", "recovery_target_timeline", TriggerFile:
		return true
	}
	return slices.ContainsFunc(RecoverySettings(), func(s Setting) bool { return s.Name == name })
}

// TriggerFile names a file whose appearance promotes a standby. PostgreSQL 16 and later do not know the setting.
const TriggerFile = "promote_trigger_file"
