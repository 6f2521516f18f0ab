package warning

// The last rung of a standby's repair. Neither has an effect: a standby that cannot follow is not ready anyway.
var (
	CloneNeeded = agent.declare("clone_needed", warning,
		"a standby's copy does not work, and no automatic clone is allowed or left")
	RepairBlocked = agent.declare("repair_blocked", warning,
		"a standby makes no progress, for a cause that a clone would not remove")
)
