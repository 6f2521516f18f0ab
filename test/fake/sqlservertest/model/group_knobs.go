package model

import (
	"fmt"
	"slices"
	"time"
)

// This file injects faults into availability groups. A restart clears them.

// SlowGroups makes each failover take that long after the statement has returned.
func (i *Instance) SlowGroups(by time.Duration) { i.runInLoop(func() { i.groups.slow = by }) }

// StrictPairs overrides GroupBehavior.LenientPairs: whether a group of two replicas needs both of them for a change of
// its configuration.
func (i *Instance) StrictPairs(strict bool) { i.runInLoop(func() { i.groups.strict = strict }) }

// SlowOffline keeps a primary in its role, and accepting writes, for that long after OFFLINE.
func (i *Instance) SlowOffline(by time.Duration) { i.runInLoop(func() { i.groups.offlineDelay = by }) }

// SlowRollback keeps a primary in its role for that long after OFFLINE has shut its clients out.
func (i *Instance) SlowRollback(by time.Duration) {
	i.runInLoop(func() { i.groups.rollbackDelay = by })
}

// roleRefusal is how long SET (ROLE = SECONDARY) fails.
type roleRefusal int

const (
	refuseNothing roleRefusal = iota
	refuseUntilOffline
	refuseUntilRestart
)

// RefuseSecondary makes SET (ROLE = SECONDARY) fail with error 41104 on a RESOLVING replica, until a restart or, unless
// untilRestart is set, until OFFLINE.
func (i *Instance) RefuseSecondary(untilRestart bool) {
	i.runInLoop(func() {
		for _, g := range i.groups.all {
			g.refusal = refuseUntilOffline
			if untilRestart {
				g.refusal = refuseUntilRestart
			}
		}
	})
}

// SuspendFor suspends the local copy of a database with one of the reasons of sys.dm_hadr_database_replica_states.
func (i *Instance) SuspendFor(db, reason string) error {
	reasons := []string{
		byUser, byPartner, byRestart, "SUSPEND_FROM_REDO", "SUSPEND_FROM_APPLY", "SUSPEND_FROM_CAPTURE",
		"SUSPEND_FROM_UNDO", "SUSPEND_FROM_REVALIDATION", "SUSPEND_FROM_XRF_UPDATE",
	}
	if !slices.Contains(reasons, reason) {
		return fmt.Errorf("suspending %s: %q is not one of %v", db, reason, reasons)
	}
	return i.callInLoop(func() error {
		g, id := i.groups.byDatabase(db)
		if g == nil {
			return fmt.Errorf("suspending %s: it is not in an availability group", db)
		}
		return g.suspendDatabase(id, reason)
	})
}
