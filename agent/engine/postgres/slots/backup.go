//go:build linux

package slots

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// primaryTimeout bounds the requests to the primary, which may just have been lost.
const primaryTimeout = 2 * time.Second

// CopyBackupSlots holds a streaming standby's copies of backup_slots at the primary's positions. After a promotion,
// pg_receivewal then finds its slot and the WAL that it has not received yet.
func CopyBackupSlots(ctx context.Context, in *instance.Instance, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	if len(in.Cfg.BackupSlots) == 0 {
		return nil, nil
	}
	rows, err := ask(ctx, `select sender_host, sender_port from pg_stat_wal_receiver
		where status = 'streaming' and slot_name like 'witness\_%' and sender_host is not null`)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	positions, err := readBackupSlots(ctx, in, net.JoinHostPort(rows[0].Text(0), rows[0].Text(1)))
	if err != nil {
		return nil, err
	}
	var warnings []engine.Warning
	for i, name := range in.Cfg.BackupSlots {
		problem, err := copySlot(ctx, ask, name, positions[i])
		if err != nil {
			return nil, fmt.Errorf("copy the slot %s: %w", name, err)
		}
		if problem != "" {
			warnings = append(warnings, warning.BackupSlotBehind.With(
				"a failover could leave a gap in the WAL streamed from slot "+name+": "+problem,
				"start its WAL receiver, or remove the slot from backup_slots"))
		}
	}
	return warnings, nil
}

// readBackupSlots returns each slot's restart_lsn on the primary, or "" if it is missing or retains nothing.
func readBackupSlots(ctx context.Context, in *instance.Instance, address string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	conn, err := in.DialPartner(ctx, address, in.Cfg.Database, true)
	if err != nil {
		return nil, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	var positions []string
	for _, name := range in.Cfg.BackupSlots {
		row, err := sqlconn.Command(ctx, conn, "READ_REPLICATION_SLOT "+sqlconn.QuoteName(name), 2)
		if err != nil {
			return nil, fmt.Errorf("read the slot %s on the primary: %w", name, err)
		}
		positions = append(positions, row.Text(1))
	}
	return positions, nil
}

// idleCopy selects the slot $1 unless it is in use, or the server has been promoted.
const idleCopy = ` from pg_replication_slots
	where slot_name = $1 and slot_type = 'physical' and not active and pg_is_in_recovery()`

// DropCopy drops a standby's copy of a backup slot.
func DropCopy(ctx context.Context, ask sqlconn.QueryFunc, name string) error {
	_, err := ask(ctx, "select pg_drop_replication_slot(slot_name)"+idleCopy, name)
	return err
}

// copySlot moves the local slot to an LSN, and returns why it does not retain the WAL from there on, or "".
func copySlot(ctx context.Context, ask sqlconn.QueryFunc, name, lsn string) (problem string, err error) {
	if lsn == "" {
		return "the primary retains no WAL for it", DropCopy(ctx, ask, name)
	}
	if err := Create(ctx, ask, name); err != nil {
		return "", err
	}
	const target = "least($2::pg_lsn, pg_last_wal_replay_lsn())"
	const advance = "select pg_replication_slot_advance(slot_name, " + target + ")" + idleCopy
	if _, err := ask(ctx, advance+" and restart_lsn < "+target, name, lsn); err != nil {
		return "", err
	}
	// A new slot begins at the last restartpoint and cannot move back. It retains whole segments.
	ahead, err := ask(ctx, "select"+idleCopy+` and $2::pg_lsn <
		restart_lsn - (restart_lsn - '0/0'::pg_lsn) % pg_size_bytes(current_setting('wal_segment_size'))`, name, lsn)
	if len(ahead) > 0 {
		return "its receiver needs older WAL than this host retains", nil
	}
	return "", err
}
