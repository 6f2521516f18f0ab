//go:build linux

package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// slotIdleDelay is how long a slot on a mirror must be unused to count as left behind. A standby that cascades from
// the mirror reconnects sooner.
const slotIdleDelay = 10 * time.Second

// foreignSlotWarnings names unused slots on a mirror that are not the agent's, typically from its time as primary. They
// are never dropped, because their consumer may come back. But hot_standby_feedback passes their xmin on to the
// primary, where vacuum would then remove nothing, so the xmin of a physical slot is released.
func (e *Engine) foreignSlotWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select slot_name, slot_type = 'physical',
			coalesce(s.xmin, catalog_xmin) is not null and wal_status is distinct from 'lost',
			coalesce(greatest(pg_last_wal_replay_lsn() - restart_lsn, 0), 0)::bigint
		from pg_replication_slots s
		where pg_is_in_recovery() and not active and not temporary and slot_name not like 'witness\_%'
			and not coalesce((to_jsonb(s) ->> 'synced')::bool, false) and slot_name <> all (string_to_array($1, ','))
		order by 1`, strings.Join(e.cfg.BackupSlots, ","))
	if err != nil {
		return nil, err
	}
	before := e.checkCache.slotIdle
	e.checkCache.slotIdle = map[string]time.Time{}
	var all []engine.Warning
	for _, row := range rows {
		name := row.Text(0)
		physical := row.Bool(1)
		pinned := row.Bool(2)
		idle, known := before[name]
		if !known {
			idle = clock.Now()
		}
		e.checkCache.slotIdle[name] = idle
		if clock.Since(idle) < slotIdleDelay {
			continue
		}
		held, _ := strconv.ParseInt(row.Text(3), 10, 64)
		text := fmt.Sprintf("replication slot %s on this mirror is unused and retains %s of WAL", name, engine.Bytes(held))
		switch {
		case pinned && !physical:
			text += ". With hot_standby_feedback it keeps vacuum from cleaning the primary's system catalogs"
		case pinned:
			if err := slots.ReleaseXmin(ctx, e.inst, r, name); err != nil {
				text += ". It may hold back vacuum on the primary, and releasing its xmin failed: " + engine.OneLine(err.Error())
			}
		}
		all = append(all, warning.SlotLeftBehind.Fill(engine.Warning{
			Text:        text,
			Remedy:      "slots do not move with the primary; drop this one if its consumer has moved",
			Command:     e.dropSlotCommand(name),
			CommandHost: e.inst.HostName(),
		}))
	}
	return checks.LimitWarnings(all, "slots on this mirror are unused; see pg_replication_slots"), nil
}

// logForeignSlots names the slots that a rewind is about to remove, as it does with all slots.
func (e *Engine) logForeignSlots(ctx context.Context) {
	entries, _ := os.ReadDir(e.inst.Path("pg_replslot"))
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), pgconf.ReceiverPrefix) {
			e.log.WarnContext(ctx, "the rewind removes a replication slot; check that the primary has it if it is needed",
				slog.String("slot", entry.Name()))
		}
	}
}
