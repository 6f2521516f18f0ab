//go:build linux

package slots

import (
	"context"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// Keep names the slot with which every host of a pair that has replicas retains WAL for all others. Nothing streams
// from it, so it has no xmin that would hold back vacuum after a promotion.
const Keep = "witness_keep"

// Unarchived names the slot with which a standby retains the WAL that its primary has not archived.
const Unarchived = "witness_unarchived"

// Create creates the named slot unless it is valid already. It starts at the position of [Keep], if that exists.
func Create(ctx context.Context, ask sqlconn.QueryFunc, name string) error {
	// An invalidated slot may keep its restart_lsn although its WAL is gone.
	rows, err := ask(ctx,
		"select coalesce(wal_status, 'lost') <> 'lost' from pg_replication_slots where slot_name = $1", name)
	if err != nil {
		return err
	}
	if len(rows) > 0 && rows[0].Bool(0) {
		return nil
	}
	if len(rows) > 0 {
		if _, err := ask(ctx, "select pg_drop_replication_slot($1)", name); err != nil {
			return fmt.Errorf("drop the lost slot %s: %w", name, err)
		}
	}
	_, err = ask(ctx, `select case
		when exists (select from pg_replication_slots where slot_name = $2 and wal_status <> 'lost')
		then pg_copy_physical_replication_slot($2, $1, false) else pg_create_physical_replication_slot($1, true) end`,
		name, Keep)
	if sqlconn.HasCode(err, sqlconn.CodeNoSlotLeft) {
		return fmt.Errorf("create the slot %s: %w; drop an unused slot, or raise max_replication_slots", name, err)
	}
	if err != nil && !sqlconn.HasCode(err, sqlconn.CodeDuplicate) {
		return fmt.Errorf("create the slot %s: %w", name, err)
	}
	return nil
}

// Advance moves [Keep] or [Unarchived] to one segment before needed, because a rejoin reads the WAL before its own end.
// The slot also stays within 90 % of max_slot_wal_keep_size: if it were invalidated, all of its WAL would go. It never
// moves back, nor past replay.
func Advance(ctx context.Context, ask sqlconn.QueryFunc, name string, needed pgwal.LSN) error {
	_, err := ask(ctx, `select pg_replication_slot_advance(slot_name, restart_lsn + step)
		from pg_replication_slots,
			(select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end as tip,
				pg_size_bytes(current_setting('wal_segment_size')) as segment,
				nullif(pg_size_bytes(current_setting('max_slot_wal_keep_size')), -1) as bound offset 0) s,
			greatest(least($2::pg_lsn, tip) - restart_lsn - segment, tip - restart_lsn - bound / 10 * 9) step
		where slot_name = $1 and wal_status <> 'lost' and step > 0`, name, needed.String())
	if err != nil {
		return fmt.Errorf("advance the slot %s: %w", name, err)
	}
	return nil
}

// slotNames lists the agent's slots, including those of earlier pairs.
const slotNames = `select slot_name from pg_replication_slots
	where slot_name like 'witness\_%' and slot_type = 'physical'`

// Drop drops the agent's slots that match the predicate.
func Drop(ctx context.Context, ask sqlconn.QueryFunc, unwanted func(name string) bool) error {
	for {
		rows, err := ask(ctx, slotNames)
		if err != nil {
			return err
		}
		rows = slices.DeleteFunc(rows, func(row sqlconn.Row) bool { return !unwanted(row.Text(0)) })
		if len(rows) == 0 {
			return nil
		}
		for _, row := range rows {
			if err := dropSlot(ctx, ask, row.Text(0)); err != nil {
				return err
			}
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("drop the mirror's slots: %w", err)
		}
	}
}

// dropSlot terminates a slot's sender and drops the slot. If the slot is still in use, the caller retries. It does not
// wait for the sender's exit: PostgreSQL polls for that every 100 ms, and the receiver reconnects sooner.
func dropSlot(ctx context.Context, ask sqlconn.QueryFunc, name string) error {
	_, err := ask(ctx, `select pg_terminate_backend(active_pid)
		from pg_replication_slots where slot_name = $1 and active_pid is not null`, name)
	if err == nil {
		_, err = ask(ctx, "select pg_drop_replication_slot($1)", name)
	}
	if err != nil && !sqlconn.HasCode(err, sqlconn.CodeInUse) && !sqlconn.HasCode(err, sqlconn.CodeUndefined) {
		return fmt.Errorf("drop the slot %s: %w", name, err)
	}
	return nil
}
