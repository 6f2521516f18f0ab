//go:build linux

package checks

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

const (
	// standbySlots lists the physical slots that must confirm WAL before a failover slot's consumer receives it.
	standbySlots = "synchronized_standby_slots"
	// nobodySlot is a slot that never exists, so consumers wait until the setting changes.
	nobodySlot = pgconf.ReceiverPrefix + "held_for_nobody"
)

// canHold is true from 17.7 and 18.1 on. Earlier releases reject a slot that does not exist yet, and their parallel
// queries then fail. Only a run's first call queries the server, so a failed change can be undone without a session.
func canHold(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) (bool, error) {
	if r.Version.Load() == 0 {
		rows, err := ask(ctx, "select current_setting('server_version_num')")
		if err != nil {
			return false, fmt.Errorf("read the server's version: %w", err)
		}
		r.Version.Store(int32(pgconf.WholeNumber(rows[0].Text(0))))
	}
	version := r.Version.Load()
	return version >= 170007 && version != 180000, nil
}

// HasFailoverSlots reports whether the instance's version of PostgreSQL has that feature.
func HasFailoverSlots(inst *instance.Instance) bool { return instance.MajorOf(inst.Major()) >= 17 }

// awaitedSlot returns the slot that consumers must wait for under the given synchronous_standby_names.
func awaitedSlot(commits string) string {
	if commits == pgconf.HeldForNobody {
		return nobodySlot
	}
	return pgconf.ReceiverIn(commits)
}

// LogicalReleased returns the settings with which consumers wait for no standby.
func LogicalReleased(inst *instance.Instance) []pgconf.Setting {
	if !HasFailoverSlots(inst) {
		return nil
	}
	return []pgconf.Setting{{Name: standbySlots}}
}

// LogicalSettings returns the settings that go with a value of synchronous_standby_names. Both must be loaded in one
// reload. A release runs no query, so that it works on a server that refuses logins.
func LogicalSettings(
	ctx context.Context, inst *instance.Instance, r *postmaster.Run, ask sqlconn.QueryFunc, commits string,
) ([]pgconf.Setting, error) {
	slot := awaitedSlot(commits)
	if slot == "" || !HasFailoverSlots(inst) {
		return LogicalReleased(inst), nil
	}
	if can, err := canHold(ctx, r, ask); !can {
		return nil, err
	}
	return []pgconf.Setting{{Name: standbySlots, Value: slot}}, nil
}

// NeedsLogicalHold reports whether a standby has failover slots whose consumers would not wait after a promotion. A
// server starts without [LogicalSettings], which depend on a query.
func NeedsLogicalHold(ctx context.Context, inst *instance.Instance, ask sqlconn.QueryFunc) (bool, error) {
	if !HasFailoverSlots(inst) {
		return false, nil
	}
	rows, err := ask(ctx, "select 1 from pg_get_replication_slots() where failover and current_setting($1) <> $2",
		standbySlots, nobodySlot)
	return len(rows) > 0, err
}
