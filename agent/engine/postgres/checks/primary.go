//go:build linux

package checks

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// LogicalChecker reports the logical slots that would not survive a failover.
type LogicalChecker struct {
	*instance.Instance
	// IsReplica is true on a standby other than the mirror.
	IsReplica bool
}

// Warnings checks a primary or a standby. On a server that the agent controls, it also speeds up slot synchronization.
func (c LogicalChecker) Warnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, "select pg_is_in_recovery()")
	synchronizes := HasFailoverSlots(c.Instance) && r.Governed()
	switch {
	case err != nil && synchronizes && c.mayNeedSlots(ctx, ask):
		return c.warnUnread(err)
	case err != nil:
		return nil, err
	case !rows[0].Bool(0):
		return c.checkPrimary(ctx, r, ask)
	case synchronizes && c.mayNeedSlots(ctx, ask):
		return c.compareSlots(ctx, ask)
	}
	return nil, nil
}

// slotNames holds a server's permanent logical slots.
type slotNames struct{ failover, ordinary, lost []string }

// listSlots omits temporary slots, which include a standby's copies that are not usable yet.
func listSlots(ctx context.Context, ask sqlconn.QueryFunc) (slotNames, error) {
	rows, err := ask(ctx, `select slot_name, wal_status = 'lost', (to_jsonb(s) ->> 'failover')::bool
		from pg_replication_slots s where slot_type = 'logical' and not temporary order by 1`)
	var found slotNames
	for _, row := range rows {
		switch name := row.Text(0); {
		case row.Bool(1):
			found.lost = append(found.lost, name)
		case row.Bool(2):
			found.failover = append(found.failover, name)
		default:
			found.ordinary = append(found.ordinary, name)
		}
	}
	return found, err
}

func (c LogicalChecker) checkPrimary(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	found, err := listSlots(ctx, ask)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if len(found.ordinary) > 0 {
		remedy := "upgrade to PostgreSQL 17 or later, which can copy slots to the mirror"
		if HasFailoverSlots(c.Instance) {
			remedy = "set failover = true on each subscription or slot"
		}
		all = append(all, warning.LogicalSlots.With(SlotsLost(engine.JoinFew(found.ordinary)), remedy))
	}
	if len(found.lost) > 0 {
		all = append(all, warning.LogicalSlotLost.With(
			"logical slots ("+engine.JoinFew(found.lost)+") are invalidated, so their consumers cannot continue",
			"drop them and resynchronize the consumers; max_slot_wal_keep_size limits how far one may fall behind"))
	}
	if len(found.failover) == 0 || !r.Governed() {
		return all, nil
	}
	// A standby's new copy is usable once the original has passed two of these records, which PostgreSQL writes only
	// every 15 s.
	if _, err := ask(ctx, "select pg_log_standby_snapshot()"); err != nil {
		return nil, err
	}
	unheld, err := checkHold(ctx, r, ask)
	return append(all, unheld...), err
}

// checkHold reports a primary whose failover slots do not wait for the same standby as its commits.
func checkHold(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select setting, current_setting('synchronous_standby_names'),
		source = 'command line' or sourcefile like '%/postgresql.auto.conf' from pg_settings where name = $1`, standbySlots)
	if err != nil {
		return nil, err
	}
	has := rows[0].Text(0)
	wanted := awaitedSlot(rows[0].Text(1))
	overridden := rows[0].Bool(2)
	if has == wanted && !overridden {
		return nil, nil
	}
	remedy := "remove your own value, for example with ALTER SYSTEM RESET " + standbySlots + ", and reload"
	if can, err := canHold(ctx, r, ask); err != nil {
		return nil, err
	} else if !can {
		remedy = "update PostgreSQL to 17.7, 18.1 or later"
	}
	return []engine.Warning{warning.LogicalSlotsNotHeld.With(
		"the agent does not control "+standbySlots+", so logical consumers may receive changes that a "+
			"failover loses, or hang without the mirror", remedy)}, nil
}
