//go:build linux

package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// dropOwnSlots drops the slots that a mirror has from its time as primary: its former mirror's, which would retain WAL
// until the disk is full, and stale logical ones. PostgreSQL 15 does not support logical slots on a standby and may
// exit because of one. From 17 on, a slot with the same name blocks slot synchronization. Slots created on the standby,
// as 16 allows, stay, and so do the standby's own slots.
func (e *Engine) dropOwnSlots(ctx context.Context, r *postmaster.Run) error {
	rows, err := e.actionConn.Query(ctx, r,
		`select slot_name, pg_drop_replication_slot(slot_name) from pg_replication_slots s
		where not active and case slot_type when 'physical' then slot_name like 'witness\_%'
			and slot_name not in ($1, $2) else
			coalesce((to_jsonb(s) ->> 'failover')::bool and not (to_jsonb(s) ->> 'synced')::bool,
				current_setting('server_version_num')::int < 160000) end`, slots.Keep, slots.Unarchived)
	if err != nil {
		return fmt.Errorf("drop the slots of a former primary: %w", err)
	}
	for _, row := range rows {
		e.log.InfoContext(ctx, "dropped a slot left over from when this host was the primary",
			slog.String("slot", row.Text(0)))
	}
	if checks.HasFailoverSlots(e.inst) {
		e.warnings.Expire() // A switchover waits for the comparison with the primary's slots.
	}
	return nil
}

// slotWarnings covers the slots that keep WAL for the pair's other hosts and for former ones.
func (e *Engine) slotWarnings(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	receiver := e.currentReceiver()
	list, err := e.checker.ListSlots(ctx, ask, receiver)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if err := e.adjustSlotLimit(ctx, r, ask); err != nil {
		all = append(all, warning.SlotLimitStale.With(
			"max_slot_wal_keep_size could not be adjusted to the free disk space: "+err.Error(),
			"free some space in the data directory"))
	}
	for _, s := range list {
		if s.Name != receiver {
			s.Former, s.Replica = e.replicas.IsFormer(s.Name, receiver), e.replicas.HostOf(s.Name)
		}
		w := s.Warning()
		if w.Code == warning.SlotOfFormerMirror.Code {
			w.Command, w.CommandHost = e.dropSlotCommand(s.Name), e.inst.HostName()
		}
		if w.Code != "" && !slices.Contains(all, w) {
			all = append(all, w)
		}
	}
	return all, nil
}

func (e *Engine) dropSlotCommand(name string) string {
	return e.inst.Location("", "").Psql("select pg_drop_replication_slot(" + sqlconn.QuoteSQL(name) + ")")
}
