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
)

// dropOwnSlots removes what a mirror has left of its time as a primary: its own mirror's slots, which would keep
// its log until its disk is full, and logical ones that nobody advances any more. Of these PostgreSQL 15 knows none
// on a copy, and may end because of one; from 17 on one of the same name keeps the primary's from being brought
// over. What somebody has made on the copy itself, which 16 allows, stays.
func (e *Engine) dropOwnSlots(ctx context.Context, r *run) error {
	rows, err := e.acting.query(ctx, r, `select slot_name, pg_drop_replication_slot(slot_name) from pg_replication_slots s
		where not active and case slot_type when 'physical' then slot_name like 'witness\_%' else
			coalesce((to_jsonb(s) ->> 'failover')::bool and not (to_jsonb(s) ->> 'synced')::bool,
				current_setting('server_version_num')::int < 160000) end`)
	if err != nil {
		return fmt.Errorf("drop the slots of a former primary: %w", err)
	}
	for _, row := range rows {
		e.log.InfoContext(ctx, "slot of this host's time as a primary dropped", slog.String("slot", row.text(0)))
	}
	return nil
}

// slotsFile says how much log slots may keep. A server that the agent starts includes it before the administrator's
// configuration, which wins.
const slotsFile = agentDir + "/slots.conf"

// leastSlotLog is what slots may keep on the fullest disk: a mirror that connects anew after a moment needs some.
const leastSlotLog = 256 << 20

// slotBound is how much log slots may keep: a lone primary must not stop because its mirror is away. free is what the
// log's disk has left, held what slots keep of it already, and between what may be written from one checkpoint to the
// next, because the bound is applied at checkpoints only. Half of the rest is for the data, which may lie there too.
func slotBound(free, held, between int64) int64 {
	return max(leastSlotLog, (free+held-between)/2)
}

func slotsText(bound int64) []byte {
	return fmt.Appendf(nil, "# Written by witness-agent as the disk fills. Your own configuration wins.\n"+
		"max_slot_wal_keep_size = '%dMB'\n", bound>>20)
}

// assureSlotBound writes the first bound of a server that is about to start, for which nobody has asked what is held.
func (e *Engine) assureSlotBound(files *owner.Files) error {
	if files.Has(slotsFile) {
		return nil
	}
	const between = 2 << 30 // twice what max_wal_size is by default
	var disk unix.Statfs_t
	bound := int64(leastSlotLog)
	if unix.Statfs(e.path("pg_wal"), &disk) == nil {
		bound = slotBound(int64(disk.Bavail)*disk.Frsize, 0, between)
	}
	return files.Write(slotsFile, slotsText(bound), 0o600, false)
}

// keepSlotBound follows the free space of the log's disk. It tells the server only of what matters: each reload is
// a line in its log.
func (e *Engine) keepSlotBound(ctx context.Context, r *run, slots []slotState) error {
	if r == nil || !r.managed || len(slots) == 0 || slots[0].disk == 0 {
		return nil
	}
	held := int64(0)
	for _, s := range slots {
		held = max(held, s.held)
	}
	bound := slotBound(slots[0].free, held, slots[0].between)
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	text, err := files.Root.ReadFile(slotsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Started by an earlier agent; the next start has it.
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
	if err := files.Write(slotsFile, slotsText(bound), 0o600, false); err != nil {
		return err
	}
	e.log.InfoContext(ctx, "WAL limit of replication slots adjusted to the free space",
		slog.String("max_slot_wal_keep_size", engine.Bytes(bound)))
	return r.Send(unix.SIGHUP)
}

// Bounds of what a slot may keep before an operator hears of it.
const (
	slotShare     = 0.8     // of max_slot_wal_keep_size
	slotUnbounded = 8 << 30 // bytes, where there is no bound: what the agent's own would be
	slotDisk      = 0.25    // of the log's disk, where there is no bound
)

// slotWarnings covers the slots that keep a primary's WAL for its mirror and for former ones.
func (e *Engine) slotWarnings(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	slots, err := e.slots(ctx, ask)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if err := e.keepSlotBound(ctx, r, slots); err != nil {
		all = append(all, engine.Warning{
			Code: "slot_limit_stale", Severity: engine.SeverityWarning, Remedy: "free some space in the data directory",
			Text: "max_slot_wal_keep_size could not be adjusted to the free disk space: " + err.Error(),
		})
	}
	for _, s := range slots {
		w := s.warning()
		if w.Code == codeFormerSlot {
			w.Command, w.CommandHost = e.dropSlotCommand(s.name), e.hostName()
		}
		if w.Code != "" && !slices.Contains(all, w) {
			all = append(all, w)
		}
	}
	return all, nil
}

func (e *Engine) dropSlotCommand(name string) string {
	return e.place("", "").psql("select pg_drop_replication_slot(" + quoteSQL(name) + ")")
}

// slots are those of mirrors, the present one's first.
func (e *Engine) slots(ctx context.Context, ask asker) ([]slotState, error) {
	e.mu.Lock()
	receiver := e.receiver
	e.mu.Unlock()
	rows, err := ask(ctx, `select slot_name, coalesce(wal_status, ''), active,
			coalesce(pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn), 0)::bigint,
			(select setting from pg_settings where name = 'max_slot_wal_keep_size'),
			(select setting from pg_settings where name = 'max_wal_size')
		from pg_replication_slots
		where slot_name like 'witness\_%' and slot_type = 'physical' and not pg_is_in_recovery()
		order by slot_name <> $1, slot_name`, receiver)
	if err != nil {
		return nil, err
	}
	var disk unix.Statfs_t
	known := unix.Statfs(e.path("pg_wal"), &disk) == nil
	var list []slotState
	for _, row := range rows {
		held, err := strconv.ParseInt(row.text(3), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("what the slot holds: %w", err)
		}
		megabytes, err := strconv.ParseInt(row.text(4), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("max_slot_wal_keep_size: %w", err)
		}
		between, err := strconv.ParseInt(row.text(5), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("max_wal_size: %w", err)
		}
		s := slotState{
			name: row.text(0), status: row.text(1), active: row.true(2), held: held, bound: megabytes << 20,
			between: 2 * between << 20, // a checkpoint that takes its time writes over the size
		}
		s.former = receiver != "" && s.name != receiver && samePair(s.name, receiver)
		if known {
			s.disk, s.free = int64(disk.Blocks)*disk.Frsize, int64(disk.Bavail)*disk.Frsize
		}
		list = append(list, s)
	}
	return list, nil
}

// slotFormer is how many bytes a slot may keep for a host that is no mirror any more, and may not have heard of it.
const slotFormer = 1 << 30

// slotState is what a primary's slot keeps for a mirror.
type slotState struct {
	name   string
	former bool   // of a host whose place another has taken
	status string // reserved, extended, unreserved, lost
	active bool
	held   int64 // bytes of log
	bound  int64 // bytes; negative: none
	disk   int64 // size of the log's disk in bytes; 0: not known
	free   int64
	// between is how much log may be written from one checkpoint to the next.
	between int64
}

// tooMuch says that slots may keep more than the disk has room for.
func (s slotState) tooMuch() bool {
	return s.disk > 0 && s.bound > leastSlotLog && s.bound > s.free+s.held-s.between
}

const codeFormerSlot = "slot_of_former_mirror"

// warning returns the zero value if nothing is wrong.
func (s slotState) warning() engine.Warning {
	warn := func(code, remedy, format string, args ...any) engine.Warning {
		return engine.Warning{
			Code: code, Severity: engine.SeverityWarning, Text: fmt.Sprintf(format, args...), Remedy: remedy,
		}
	}
	who, remedy := "which is away", "bring the mirror back"
	if s.active {
		who, remedy = "which is attached and behind", "find out why the mirror is slow"
	}
	keeps := fmt.Sprintf("slot %s keeps %s of WAL for the mirror, %s", s.name, engine.Bytes(s.held), who)
	switch {
	case s.former && s.held < slotFormer:
	case s.former:
		return warn(codeFormerSlot, "stop the database there, then drop the slot",
			"slot %s keeps %s of WAL for a host that is not this pair's mirror any more", s.name, engine.Bytes(s.held))
	case s.status == "lost":
		return warn("slot_lost", remedy, "slot %s has lost the mirror's WAL, because it kept more than "+
			"max_slot_wal_keep_size%s: the mirror is cloned again when it comes back", s.name, s.boundText())
	case s.status == "unreserved":
		return warn("slot_retains_wal", remedy, "%s, and is beyond its bound%s: one of the next checkpoints removes the "+
			"WAL, and the mirror is then cloned again", keeps, s.boundText())
	case s.bound < 0:
		text := "max_slot_wal_keep_size is -1, so a mirror that stays away fills this primary's disk"
		if s.held > slotUnbounded || s.disk > 0 && float64(s.held) > slotDisk*float64(s.disk) {
			text = fmt.Sprintf("%s, and %s are free on the disk: %s", keeps, engine.Bytes(s.free), text)
		}
		return warn("slot_limit_unsafe", "set it in postgresql.conf (8GB if in doubt) and reload", "%s", text)
	case s.tooMuch():
		return warn("slot_limit_unsafe", "lower it, or remove it from the configuration so that the agent chooses it",
			"max_slot_wal_keep_size is %s, and the WAL disk has %s left: a mirror that stays away would fill it and stop "+
				"this primary", engine.Bytes(s.bound), engine.Bytes(s.free))
	case float64(s.held) > slotShare*float64(s.bound):
		return warn("slot_retains_wal", remedy, "%s: %.0f %% of max_slot_wal_keep_size%s, beyond which the mirror has "+
			"to be cloned again", keeps, 100*float64(s.held)/float64(max(1, s.bound)), s.boundText())
	}
	return engine.Warning{}
}

func (s slotState) boundText() string {
	if s.bound < 0 {
		return ""
	}
	return " (" + engine.Bytes(s.bound) + ")"
}
