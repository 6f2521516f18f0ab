package availability

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
)

// Problems returns what the engine would report about the configured groups. lease is the pair's. It changes nothing,
// and may run beside an agent.
func Problems(ctx context.Context, cfg sqlserver.Config, lease time.Duration) (list []engine.Warning, err error) {
	client := sqlserver.NewClient(cfg, cfg.ConnectAddress())
	defer func() { err = errors.Join(err, client.Close()) }()
	l, err := readSnapshot(ctx, client, cfg.GroupNames())
	if err != nil {
		return nil, err
	}
	renewals := writeLease{maxValidity: cfg.WriteLease, state: leaseState{pairLease: lease}}
	list = append(groupWarnings(l, cfg, stored{}), renewals.warnings()...)
	if checkUsable(l.views) != nil || !l.all(view.hasThird) {
		return list, nil
	}
	if _, err := (&thirdReplica{cfg: cfg}).checkAccess(ctx, l.views); err != nil {
		list = append(list, supervisor.Promote.Failed("majority", err))
	}
	if err := checkThirdVotes(ctx, &task{snapshot: l}); err != nil && l.all(view.isPrimary) {
		list = append(list, supervisor.Release.Failed("majority", err))
	}
	return list, nil
}

// groupWarnings returns the warnings for a snapshot.
func groupWarnings(l snapshot, cfg sqlserver.Config, m stored) []engine.Warning {
	var list []engine.Warning
	for _, name := range l.missing {
		list = append(list, warning.GroupMissing.With("the instance has no availability group "+name,
			"check the name in the configuration, and that this replica has joined the group"))
	}
	if err := checkUsable(l.views); errors.Is(err, errUnsupported) {
		return append(list, warning.GroupUnsupported.With(err.Error(), ""))
	} else if err != nil {
		return list
	}
	list = append(list, sqlserver.DurabilityWarnings(l.states)...)
	if l.any(view.isPrimary) && !l.all(view.isPrimary) {
		w := warning.GroupsSplit.With("this instance is primary of some of the pair's groups only",
			"before the pair is created, fail the others over to it; in a pair, the agents bring them together")
		list = append(list, w)
	}
	for _, v := range l.views {
		list = slices.Concat(list, replicaWarnings(v), leaseWarnings(v, cfg), databaseWarnings(v, m))
	}
	return append(list, outsideWarnings(l)...)
}

func replicaWarnings(v view) []engine.Warning {
	if v.hasThird() {
		return nil
	}
	w := warning.ConfigurationReplicaMissing.With(fmt.Sprintf("the group %s has no configuration-only replica. "+
		"Microsoft does not support that: the loss of either host leaves no majority, so there is no failover", v.name),
		"add one on a third host (SQL Server Express will do), and join it to the group there")
	w.Command = tsql.AddReplica(v.name,
		tsql.Replica{Server: "SERVER", EndpointURL: "TCP://HOST:5022", ConfigurationOnly: true}).Text
	return []engine.Warning{w}
}

// leaseWarnings compares the group's write lease with the configuration. The unit of the remaining time is not
// documented, so only zero and "never expires" count.
func leaseWarnings(v view, cfg sqlserver.Config) []engine.Warning {
	switch {
	case !v.Lease.Known, v.Lease.Unlimited && cfg.WriteLease == 0:
		return nil
	case v.Lease.Unlimited:
		return []engine.Warning{leaseMissing(v.name)}
	case cfg.WriteLease == 0:
		return []engine.Warning{warning.WriteLeaseNotConfigured.With(fmt.Sprintf("the group %s has a write lease that "+
			"this agent does not renew, so it will refuse clients with error 988", v.name),
			"set write_lease in the agent's configuration on both hosts")}
	case v.isPrimary() && v.Lease.Left == 0:
		return []engine.Warning{warning.WriteLeaseLapsed.With(
			fmt.Sprintf("the write lease of %s has ended: clients get error 988 until it is renewed", v.name),
			"check that the agent runs, and read its log")}
	}
	return nil
}

func leaseMissing(group string) engine.Warning {
	return warning.WriteLeaseMissing.With(
		fmt.Sprintf("write_lease is set, and the group %s was created without WRITE_LEASE_VALIDITY", group),
		"remove write_lease from the configuration, or recreate the group with a write lease")
}

func databaseWarnings(v view, m stored) (list []engine.Warning) {
	for _, d := range v.localDatabases() {
		if reason := m.pinnedBy(d); d.Suspended && reason != "" {
			list = append(list, suspendedWarning(d, reason))
		}
		if v.isPrimary() && !isOnline(d) && sqlserver.DatabaseFault(d.DatabaseState) == "" {
			list = append(list, warning.DatabaseNotOnline.With(
				fmt.Sprintf("%s is not ONLINE yet (%s), so clients cannot open it", d.Database, d.DatabaseState),
				"wait until its recovery has ended; SQL Server's error log shows the progress"))
		}
	}
	other, _ := v.partnerReplica()
	missing := missingFrom(v.remoteDatabases(), v.localDatabases())
	if v.isPrimary() && other.Connected != disconnected && missing != "" {
		w := warning.DatabaseNotJoined.With(fmt.Sprintf("%s has not joined on %s", missing, other.Server),
			"wait for automatic seeding, or restore it there WITH NORECOVERY and join it there")
		w.Command = tsql.JoinDatabase(v.name, missing).Text
		list = append(list, w)
	}
	return list
}

func suspendedWarning(d database, reason string) engine.Warning {
	w := warning.DatabaseSuspended.With(fmt.Sprintf("%s is suspended (%s), perhaps since a forced failover, and RESUME "+
		"would discard every commit that this copy has and the primary has not", d.Database, reason),
		"save what is needed from a database snapshot of this copy, then resume it here")
	switch reason {
	case "SUSPEND_FROM_PARTNER":
		w.Text = d.Database + " was suspended by a forced failover: RESUME would discard every commit that this copy has " +
			"and the new primary has not"
	case "SUSPEND_FROM_USER":
		w.Text = d.Database + " was suspended manually"
		w.Remedy = "resume it here when that work is over"
	}
	w.Command = sqlserver.HadrResume(d.Database).Text()
	return w
}

// outsideWarnings names the instance's other groups with data.
func outsideWarnings(l snapshot) (list []engine.Warning) {
	for _, v := range l.outside {
		switch self, _ := v.localReplica(); {
		case self.Mode == sqlserver.ModeConfigurationOnly:
		case l.leftBehind(v):
			list = append(list, warning.GroupLeftBehind.With(fmt.Sprintf("the group %s has the same two hosts and is not "+
				"in the pair: a failover would leave it behind", v.name),
				"append it to groups on both hosts, and restart both agents"))
		default:
			list = append(list, warning.GroupOutsidePair.With(
				fmt.Sprintf("the group %s is not in the pair, and a fence of this instance stops it too", v.name),
				"move it to another instance"))
		}
	}
	return list
}
