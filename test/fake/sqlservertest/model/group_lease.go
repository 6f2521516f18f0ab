package model

import (
	"math"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file implements the write lease. Each replica has its own, in memory; it is not part of the configuration.

// leaseLapsed reports whether the group has a write lease and this replica's has run out or was never set.
func (g *group) leaseLapsed() bool { return g.Config.Lease && !clock.Now().Before(g.leaseUntil) }

// isLapsedPrimary reports whether this is a primary without a valid write lease.
func (g *group) isLapsedPrimary() bool { return g.Role == groupPrimary && g.leaseLapsed() }

// renewLease implements SET (WRITE_LEASE_VALIDITY). It works in any role: Microsoft's Pacemaker agent sends it before
// FAILOVER.
func (g *group) renewLease(argument string) error {
	n, err := strconv.Atoi(argument)
	if err != nil || n < 0 {
		return wrongValue(GroupLease, argument)
	}
	until := clock.Now().Add(time.Duration(n) * g.i.options.Second)
	switch {
	case !g.Config.Lease:
		return errGroup(47116, g, "the write lease cannot be updated, as lease updates are not enabled.")
	case n == 0 && !g.behavior().ZeroLeaseAccepted:
		return errZeroLease(g.Config.Name)
	case until.Before(g.leaseUntil):
		return errGroup(47119, g, "the new write lease would expire before the current one.")
	}
	g.leaseUntil = until
	g.ackCommits()
	return nil
}

// leaseTicks returns write_lease_remaining_ticks; negative stands for NULL.
func (g *group) leaseTicks() int64 {
	b := g.behavior()
	switch {
	case !g.Config.Lease && b.NoLeaseIsNull, g.Config.Lease && g.leaseUntil.IsZero() && !b.UnsetLeaseIsZero:
		return -1
	case !g.Config.Lease:
		return math.MaxInt64
	case g.leaseLapsed():
		return 0
	case b.LeaseInMilliseconds:
		return max(0, g.leaseUntil.Sub(clock.Now()).Milliseconds())
	default:
		return max(0, int64(g.leaseUntil.Sub(clock.Now())/(100*time.Nanosecond)))
	}
}

func errLeaseExpired(g *group) *Error {
	return errGroup(19407, g, "the lease between the group and the cluster has expired.")
}

func errZeroLease(group string) *Error {
	return userError(47117, "Availability group '%s': WRITE_LEASE_VALIDITY needs a valid time value.", group)
}
