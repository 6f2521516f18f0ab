package pgconf

// RequiredSettings are those of which a copy needs at least what its primary had when it wrote the log: with less it
// does not start, or stops replaying and cannot be promoted. pg_control knows them under names of its own.
func RequiredSettings() [RequiredCount]requiredSetting {
	return [RequiredCount]requiredSetting{
		{"max_connections", "max_connections setting", "100"},
		{"max_worker_processes", "max_worker_processes setting", "8"},
		{"max_wal_senders", "max_wal_senders setting", "10"},
		{"max_prepared_transactions", "max_prepared_xacts setting", "0"},
		{"max_locks_per_transaction", "max_locks_per_xact setting", "64"},
	}
}

const RequiredCount = 5

// requiredSetting has its name in pg_controldata's output too, and the value that it has where no file sets it.
type requiredSetting struct{ Name, Label, Unset string }
