package warning

// The check of a standby's copy.
var (
	CopyDamaged = agent.declare("standby_damaged", critical|notReady|noSwitchover,
		"a standby cannot start a session, read a catalog or table, has lost a file, or differs in its definitions")
	CopyUnchecked = agent.declare("standby_unchecked", notice,
		"a standby is not fully checked, because a server refuses the agent or the primary's agent is too old").
		vary("while a lock or an error delays the first check, or the server is denied one of its files",
			warning|notReady|noSwitchover)
)

// The last rung of a standby's repair. Neither has an effect: a standby that cannot follow is not ready anyway.
var (
	CloneNeeded = agent.declare("clone_needed", warning,
		"a standby cannot rejoin without a clone, and no automatic one is allowed or left")
	RepairBlocked = agent.declare("repair_blocked", warning,
		"a standby makes no progress, for a cause that a clone would not remove")
)
