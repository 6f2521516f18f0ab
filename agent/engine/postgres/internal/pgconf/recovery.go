package pgconf

import (
	"bytes"
	"slices"
	"strings"
)

// WithoutRecovery splits a configuration into what is kept and the lines that would steer a copy. A connection is
// named without its value, which may hold a password.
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

// RecoverySettings steer what a copy replays, and hold in every run like FixedSettings. A restore to a point in time
// leaves them in the files, where a primary takes no notice of them and a copy obeys: it stops replaying, and goes on
// acknowledging what it will never have. They may stand in the agent's "settings", and have no effect there.
//
// What else there is to steer a replay is the administrator's: ignore_invalid_pages is the last way to save a damaged
// database, hot_standby_feedback and the delays for readers are a choice, recovery_prefetch costs no transaction.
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
		// A mirror has its log from its primary. An archive may hold the timeline of another server, such as a
		// backup that was tried out, and would lead the copy away from what its primary has acknowledged.
		{"restore_command", ""},
		{"archive_cleanup_command", ""},
		// A command that hangs would keep the new primary from serving.
		{"recovery_end_command", ""},
		// A mirror says at least this often what it has: a commit that waited while its name was not
		// yet in force is let go by the next such word. With 0 it would confirm nothing at all.
		{"wal_receiver_status_interval", "1s"},
	}
}

// ControlsRecovery says whether a setting decides what a copy replays, or from whom: only the agent may.
func ControlsRecovery(name string) bool {
	switch name {
	case "primary_conninfo", "primary_slot_name", "recovery_target_timeline", TriggerFile:
		return true
	}
	return slices.ContainsFunc(RecoverySettings(), func(s Setting) bool { return s.Name == name })
}

// TriggerFile names a file whose appearance promotes a copy. PostgreSQL 16 and later do not know the setting.
const TriggerFile = "promote_trigger_file"
