package pgconf

// RequiredSettings lists the settings that must be at least as high on a standby as on the primary that wrote the WAL.
// With less, the standby does not start, or pauses replay and cannot be promoted. pg_control has its own names for
// them.
func RequiredSettings() [RequiredCount]RequiredSetting {
	return [RequiredCount]RequiredSetting{
		{"max_connections", "max_connections setting", "100"},
		{"max_worker_processes", "max_worker_processes setting", "8"},
		{"max_wal_senders", "max_wal_senders setting", "10"},
		{"max_prepared_transactions", "max_prepared_xacts setting", "0"},
		{"max_locks_per_transaction", "max_locks_per_xact setting", "64"},
	}
}

// RequiredCount is the number of RequiredSettings.
const RequiredCount = 5

// RequiredSetting holds a setting's name, its label in pg_controldata's output and its default.
type RequiredSetting struct{ Name, Label, unset string }

// Default returns the value that a major version uses if the setting is not configured.
func (s RequiredSetting) Default(major int) string {
	if s.Name == "max_locks_per_transaction" && major >= 19 {
		return "128"
	}
	return s.unset
}
