package availability

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// errUnsupported means that the engine's guarantees do not hold for a group's configuration.
var errUnsupported = errors.New("the availability group is not supported")

// checkUsable rejects missing and unsupported groups.
func checkUsable(vs views) error {
	for _, v := range vs {
		if !v.known {
			return fmt.Errorf("%w: the instance has no availability group %s; create it or join it first",
				engine.ErrNoData, v.name)
		}
		if why := unsupportedReason(v); why != "" {
			return fmt.Errorf("%w: %s: %s", errUnsupported, v.name, why)
		}
		other, _ := v.partnerReplica()
		if first, _ := vs[0].partnerReplica(); !strings.EqualFold(other.Server, first.Server) {
			return fmt.Errorf("%w: %s replicates to %s and %s to %s, so they cannot fail over together", errUnsupported,
				vs[0].name, first.Server, v.name, other.Server)
		}
	}
	return nil
}

// unsupportedReason returns why a group is unsupported, or "".
func unsupportedReason(v view) string {
	switch v.Group.ClusterType {
	case sqlserver.ClusterExternal:
	case sqlserver.ClusterNone:
		return "it was created with CLUSTER_TYPE = NONE: its primary always restarts as primary, and it supports only " +
			"forced failover. Fail it over manually, or recreate it with CLUSTER_TYPE = EXTERNAL"
	case sqlserver.ClusterWSFC:
		return "Windows Server Failover Clustering manages it (CLUSTER_TYPE = WSFC), and two cluster managers would " +
			"conflict. Keep using WSFC, or recreate it with CLUSTER_TYPE = EXTERNAL"
	default:
		return "its CLUSTER_TYPE is " + v.Group.ClusterType + ", not EXTERNAL"
	}
	var data, third []string
	for _, r := range v.Replicas {
		switch r.Mode {
		case sqlserver.ModeConfigurationOnly:
			third = append(third, r.Server)
		case sqlserver.ModeSynchronous:
			data = append(data, r.Server)
		default:
			return fmt.Sprintf("replica %s has AVAILABILITY_MODE = %s: both data replicas must be SYNCHRONOUS_COMMIT, or "+
				"commits are acknowledged that one of them lacks", r.Server, r.Mode)
		}
	}
	self, ok := v.localReplica()
	switch {
	case len(data) != 2:
		return fmt.Sprintf("it has %s (%s), and must have two: with more, the primary could continue with one while "+
			"another is promoted", formatCount(len(data), "data replica"), strings.Join(data, ", "))
	case len(third) > 1:
		return fmt.Sprintf("it has %d configuration-only replicas, and may have one", len(third))
	case !ok || self.Mode == sqlserver.ModeConfigurationOnly:
		return "this instance is its configuration-only replica: run the agent on the data replicas"
	}
	return ""
}

func formatCount(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// hasThird reports whether the group has a configuration-only replica.
func (v view) hasThird() bool {
	_, ok := v.configReplica()
	return ok
}

// notPromotableReason returns why FAILOVER is expected to fail on this replica, or "". Without a primary it uses
// the last known state.
func notPromotableReason(v view, m stored) string {
	if v.isPrimary() {
		return ""
	}
	local := v.localDatabases()
	if len(local) == 0 {
		return "no database of the group " + v.name + " has joined on this replica"
	}
	for _, d := range local {
		switch {
		case d.State == "REVERTING" || d.State == "INITIALIZING":
			return fmt.Sprintf("%s is %s: it cannot be opened before that has ended", d.Database, d.State)
		case d.Suspended:
			return fmt.Sprintf("%s is suspended (%s)", d.Database, strings.ToLower(d.SuspendReason))
		case sqlserver.DatabaseFault(d.DatabaseState) != "" && d.DatabaseState != sqlserver.DatabaseRecoveryPending:
			return d.Database + " " + sqlserver.DatabaseFault(d.DatabaseState)
		case v.isConnectedSecondary() && d.State != notSynchronizing && !isSynchronizedCopy(d):
			return fmt.Sprintf("%s is %s: it may lack commits", d.Database, d.State)
		case !m.Synchronized[d.GroupID]:
			return fmt.Sprintf("%s was not SYNCHRONIZED when that could last be seen here", d.Database)
		}
	}
	return ""
}

// notSynchronizedReason returns why a primary's secondary may lack commits, or "".
func notSynchronizedReason(v view) string {
	other, ok := v.partnerReplica()
	switch {
	case v.isSynchronized():
		return ""
	case !ok:
		return "there is not exactly one other data replica"
	case other.Connected == disconnected:
		return other.Server + " is not connected"
	case !v.allJoined():
		return missingFrom(v.remoteDatabases(), v.localDatabases()) + " has not joined on " + other.Server
	default:
		return describeOthers(v.remoteDatabases(), isSynchronizedCopy)
	}
}

// refusesClients returns why a primary rejects its clients (usually with error 988), or "".
func refusesClients(v view) string {
	other, _ := v.partnerReplica()
	switch {
	case !v.isPrimary() || unsupportedReason(v) != "":
		return ""
	case v.Lease.Known && v.Lease.Left == 0:
		return "the write lease of " + v.name + " has ended"
	case other.Connected == disconnected && v.hasThird() && !v.thirdConnected():
		return "the group " + v.name + " has no majority: both other replicas are disconnected"
	case v.requiresMirror() && !slices.ContainsFunc(v.remoteDatabases(), isSynchronizedCopy):
		return "the group " + v.name + " needs its mirror, which is not synchronized"
	case len(v.localDatabases()) > 0 && !slices.ContainsFunc(v.localDatabases(), isOnline):
		return "no database of " + v.name + " is ONLINE"
	}
	return ""
}

func isOnline(d database) bool { return d.DatabaseState == sqlserver.DatabaseOnline }

// delaysDurability describes the first database with forced delayed durability, or returns "".
func delaysDurability(databases []sqlserver.DatabaseRow) string {
	for _, d := range databases {
		if d.DelayedDurability == sqlserver.DurabilityForced {
			return d.Name + " has DELAYED_DURABILITY = FORCED, so its commits are acknowledged before the mirror has them"
		}
	}
	return ""
}
