//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/logical"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/agent/internal/warning"
)

// dropOwnSlots drops the slots that a mirror has from its time as primary: its former mirror's, which would retain WAL
// until the disk is full, and stale logical ones. PostgreSQL 15 does not support logical slots on a standby and may
// exit because of one. From 17 on, a slot with the same name blocks slot synchronization. Slots created on the standby,
// as 16 allows, stay, and so does the keep slot.
func (e *Engine) dropOwnSlots(ctx context.Context, r *postmaster.Run) error {
	rows, err := e.actionConn.Query(ctx, r,
		`select slot_name, pg_drop_replication_slot(slot_name) from pg_replication_slots s
		where not active and case slot_type when 'physical' then slot_name like 'witness\_%' and slot_name <> $1 else
			coalesce((to_jsonb(s) ->> 'failover')::bool and not (to_jsonb(s) ->> 'synced')::bool,
				current_setting('server_version_num')::int < 160000) end`, slots.Keep)
	if err != nil {
		return fmt.Errorf("drop the slots of a former primary: %w", err)
	}
	for _, row := range rows {
		e.log.InfoContext(ctx, "dropped a slot left over from when this host was the primary",
			slog.String("slot", row.Text(0)))
	}
	if logical.HasFailoverSlots(e.inst) {
		e.warnings.Expire() // A switchover waits for the comparison with the primary's slots.
	}
	return nil
}

// slotBound returns how many bytes of WAL slots may retain without an absent mirror filling the primary's disk. free is
// the WAL disk's free space, held is what slots retain now, and between is the WAL between two checkpoints, which is
// when the limit applies. Half of the remainder is left for data on the same disk.
func slotBound(free, held, between int64) int64 {
	return max(checks.MinSlotWAL, (free+held-between)/2)
}

func slotsText(bound int64) []byte {
	return fmt.Appendf(nil, "# Written by witness-agent as the disk fills. Your own configuration wins.\n"+
		"max_slot_wal_keep_size = '%dMB'\n", bound>>20)
}

// ensureSlotBound writes the initial limit before a start, when the retained WAL is unknown. It also replaces a file
// that a power cut has torn, with which the server would not start.
func (e *Engine) ensureSlotBound(files *owner.Files) error {
	if text, _ := files.Root.ReadFile(pgconf.SlotsFile); strings.HasSuffix(string(text), "'\n") {
		return nil
	}
	const between = 2 << 30 // twice the default max_wal_size
	var disk unix.Statfs_t
	bound := int64(checks.MinSlotWAL)
	if unix.Statfs(e.inst.Path("pg_wal"), &disk) == nil {
		bound = slotBound(int64(disk.Bavail)*disk.Frsize, 0, between)
	}
	return files.Write(pgconf.SlotsFile, slotsText(bound), 0o600, false)
}

// adjustSlotBound adjusts the limit to the WAL disk's free space. It skips small changes, because each reload is
// logged.
func (e *Engine) adjustSlotBound(ctx context.Context, r *postmaster.Run, list []checks.SlotState) error {
	if r == nil || !r.Managed || len(list) == 0 || list[0].Disk == 0 {
		return nil
	}
	held := int64(0)
	for _, s := range list {
		held = max(held, s.Held)
	}
	bound := slotBound(list[0].Free, held, list[0].Between)
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	text, err := files.Root.ReadFile(pgconf.SlotsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // An earlier agent started the server; the limit applies from the next start.
	}
	if err != nil {
		return fmt.Errorf("read the slots' WAL limit: %w", err)
	}
	var now int64
	if _, after, ok := strings.Cut(string(text), "'"); ok {
		now, _ = strconv.ParseInt(strings.TrimRight(after, "MB'\n"), 10, 64)
		now <<= 20
	}
	if bound > now*9/10 && bound < now*3/2 {
		return nil
	}
	if err := files.Write(pgconf.SlotsFile, slotsText(bound), 0o600, false); err != nil {
		return err
	}
	e.log.InfoContext(ctx, "WAL limit of replication slots adjusted to the free space",
		slog.String("max_slot_wal_keep_size", engine.Bytes(bound)))
	return r.Send(unix.SIGHUP)
}

// slotWarnings covers the slots that keep WAL for the pair's other hosts and for former ones.
func (e *Engine) slotWarnings(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	receiver := e.currentReceiver()
	list, err := e.checker.ListSlots(ctx, ask, receiver)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if err := e.adjustSlotBound(ctx, r, list); err != nil {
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
