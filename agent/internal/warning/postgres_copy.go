package warning

// The check of a PostgreSQL standby's data.
var (
	CopyDamaged = postgres.declare("standby_damaged", critical|notReady|noSwitchover,
		"a standby cannot start a session or read a catalog, or has lost a file")
	CopyUnchecked = postgres.declare("standby_unchecked", notice,
		"a database of a standby refuses the agent's login, so it is not checked").
		vary("while a lock or a limit delays the first check", warning|notReady|noSwitchover)
)
