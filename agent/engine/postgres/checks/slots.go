//go:build linux

package checks

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// Thresholds for warnings about retained WAL.
const (
	slotShare     = 0.8     // of max_slot_wal_keep_size
	slotUnbounded = 8 << 30 // bytes, if no limit is set
	slotDisk      = 0.25    // of the WAL disk, if no limit is set
)

// slotFormer is how many bytes a former mirror's slot may retain without a warning. That host may not know of its
// removal yet.
const slotFormer = 1 << 30

const limitRemedy = "set a limit that fits the disk, or remove yours so that the agent chooses one"

// SlotState describes one of the agent's replication slots.
type SlotState struct {
	Name    string
	Former  bool   // the slot belongs to a replaced mirror
	Replica string // the replica that the slot belongs to, if any
	Keep    bool   // the slot is a standby's keep slot
	Status  string // reserved, extended, unreserved, lost
	Active  bool
	Held    int64 // bytes of WAL
	Bound   int64 // bytes; negative: none
	Disk    int64 // size of the WAL disk in bytes; 0: not known
	Free    int64
	// Between is how much WAL may be written from one checkpoint to the next.
	Between int64
	// Automatic means that the agent chose Bound.
	Automatic bool
}

// tooMuch reports whether the administrator lets slots retain more WAL than fits on the disk.
func (s SlotState) tooMuch() bool {
	return !s.Automatic && s.Disk > 0 && s.Bound > slots.MinLimit && s.Bound > s.Free+s.Held-s.Between
}

// Warning returns the zero value if nothing is wrong.
func (s SlotState) Warning() engine.Warning {
	warn := func(kind *warning.Kind, remedy, format string, args ...any) engine.Warning {
		return kind.With(fmt.Sprintf(format, args...), remedy)
	}
	who := "which is disconnected"
	remedy := "bring the mirror back"
	if s.Active {
		who = "which is connected but lagging"
		remedy = "find out why the mirror is slow"
	}
	keeps := fmt.Sprintf("slot %s keeps %s of WAL for the mirror, %s", s.Name, engine.Bytes(s.Held), who)
	switch {
	case s.Replica != "":
		return s.replicaWarning()
	case s.Keep && (s.Bound < 0 || s.tooMuch()):
		return warn(warning.SlotLimitUnsafe, limitRemedy,
			"max_slot_wal_keep_size%s does not fit the WAL disk: a long outage of another host would fill it", s.boundText())
	case s.Keep:
	case s.Former && s.Held < slotFormer:
	case s.Former:
		return warn(warning.SlotOfFormerMirror, "stop the database there, then drop the slot",
			"slot %s keeps %s of WAL for a host that is not this pair's mirror any more", s.Name, engine.Bytes(s.Held))
	case s.Status == "lost":
		return warn(warning.SlotLost, remedy, "slot %s has lost the mirror's WAL, because it kept more than "+
			"max_slot_wal_keep_size%s: the mirror is cloned again when it comes back", s.Name, s.boundText())
	case s.Status == "unreserved":
		return warn(warning.SlotRetainsWal, remedy, "%s, and exceeds its limit%s: an upcoming checkpoint will remove the "+
			"WAL, and the mirror must then be cloned again", keeps, s.boundText())
	case s.Bound < 0:
		text := "max_slot_wal_keep_size is -1, so a long outage of the mirror fills this primary's disk"
		if s.Held > slotUnbounded || (s.Disk > 0 && float64(s.Held) > slotDisk*float64(s.Disk)) {
			text = fmt.Sprintf("%s, and %s are free on the disk: %s", keeps, engine.Bytes(s.Free), text)
		}
		return warn(warning.SlotLimitUnsafe, limitRemedy, "%s", text)
	case s.tooMuch():
		return warn(warning.SlotLimitUnsafe, limitRemedy,
			"max_slot_wal_keep_size is %s, and the WAL disk has %s left: a long outage of the mirror would fill it and "+
				"stop this primary", engine.Bytes(s.Bound), engine.Bytes(s.Free))
	case float64(s.Held) > slotShare*float64(s.Bound):
		return warn(warning.SlotRetainsWal, remedy, "%s: %.0f %% of max_slot_wal_keep_size%s, beyond which the mirror has "+
			"to be cloned again", keeps, 100*float64(s.Held)/float64(max(1, s.Bound)), s.boundText())
	}
	return engine.Warning{}
}

// replicaWarning returns at most a notice, because a replica must not hold up the pair's drills. The mirror's slot
// reports an unsafe limit.
func (s SlotState) replicaWarning() engine.Warning {
	const remedy = "bring the replica back, or remove it"
	switch {
	case s.Status == "lost":
		return warning.ReplicaSlotLost.With(
			fmt.Sprintf("replica %s fell behind by more than max_slot_wal_keep_size%s, and is cloned again when it "+
				"comes back", s.Replica, s.boundText()), remedy)
	case s.Bound >= 0 && float64(s.Held) > slotShare*float64(s.Bound):
		return warning.ReplicaSlotRetainsWal.With(
			fmt.Sprintf("replica %s is behind by more than %.0f %% of max_slot_wal_keep_size%s, beyond which it has "+
				"to be cloned again", s.Replica, 100*slotShare, s.boundText()), remedy)
	}
	return engine.Warning{}
}

func (s SlotState) boundText() string {
	if s.Bound < 0 {
		return ""
	}
	return " (" + engine.Bytes(s.Bound) + ")"
}

// ListSlots returns a primary's slots for other hosts, the mirror's first, or a standby's keep slot. The caller
// sets Former and Replica.
func (ch *Checker) ListSlots(ctx context.Context, ask sqlconn.QueryFunc, receiver string) ([]SlotState, error) {
	rows, err := ask(ctx, `select slot_name, coalesce(wal_status, ''), active,
			coalesce(case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end
				- restart_lsn, 0)::bigint,
			(select setting from pg_settings where name = 'max_slot_wal_keep_size'),
			(select setting from pg_settings where name = 'max_wal_size'),
			(select sourcefile from pg_settings where name = 'max_slot_wal_keep_size')
		from pg_replication_slots
		where slot_name like 'witness\_%' and slot_type = 'physical' and pg_is_in_recovery() = (slot_name = $2)
			and slot_name <> $3
		order by slot_name <> $1, slot_name`, receiver, slots.Keep, slots.Unarchived)
	if err != nil {
		return nil, err
	}
	var disk unix.Statfs_t
	known := unix.Statfs(ch.Path("pg_wal"), &disk) == nil
	var list []SlotState
	for _, row := range rows {
		held, err := strconv.ParseInt(row.Text(3), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("size of the slot's retained WAL: %w", err)
		}
		megabytes, err := strconv.ParseInt(row.Text(4), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("max_slot_wal_keep_size: %w", err)
		}
		between, err := strconv.ParseInt(row.Text(5), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("max_wal_size: %w", err)
		}
		s := SlotState{
			Name: row.Text(0), Status: row.Text(1), Active: row.Bool(2), Held: held, Bound: megabytes << 20,
			Between: 2 * between << 20, // WAL exceeds max_wal_size during a slow checkpoint
		}
		s.Keep = s.Name == slots.Keep
		s.Automatic = strings.HasSuffix(row.Text(6), "/"+pgconf.SlotsFile)
		if known {
			s.Disk = int64(disk.Blocks) * disk.Frsize
			s.Free = int64(disk.Bavail) * disk.Frsize
		}
		list = append(list, s)
	}
	return list, nil
}
