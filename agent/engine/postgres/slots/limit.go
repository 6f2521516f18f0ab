//go:build linux

package slots

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// MinLimit is the limit, in bytes, on even the fullest disk: a mirror needs some WAL to reconnect.
const MinLimit = 256 << 20

// Usage is what decides how much WAL the slots may retain. Sizes are in bytes.
type Usage struct {
	Disk, Free int64 // of the WAL disk
	// Between is how much WAL may be written from one checkpoint to the next, which is when the limit applies.
	Between int64
	// NeedsLimit is false on a standby without slots.
	NeedsLimit bool
	// Held is the most that any slot retains.
	Held int64
	// HasUserSlots is true on a primary with slots that are not the agent's. UserHeld is Held for those.
	HasUserSlots bool
	UserHeld     int64
}

// Limit returns the value for max_slot_wal_keep_size. An absent host's slot gets half of the room, and the rest is left
// for data on the same disk. But PostgreSQL has one limit for all slots, and would by itself never invalidate the
// user's. So the limit stays ahead of those until the disk is nearly full.
func (u Usage) Limit() int64 {
	limit := max(MinLimit, (u.Free+u.Held-u.Between)/2)
	room := u.Free - min(u.Between, u.Disk/10)
	if u.HasUserSlots && room > 0 {
		return max(limit, u.UserHeld+room/2)
	}
	return limit
}

// Fits reports whether a limit is close enough to Limit to stay. Each change costs a reload, which is logged.
func (u Usage) Fits(limit int64) bool {
	want := u.Limit()
	if want > limit {
		return want < limit*3/2 && want-limit < limit-u.UserHeld
	}
	return want > limit*9/10
}

// ReadUsage returns a running server's usage.
func ReadUsage(ctx context.Context, in *instance.Instance, ask sqlconn.QueryFunc) (Usage, error) {
	// WAL exceeds max_wal_size during a slow checkpoint.
	rows, err := ask(ctx, `select 2 * pg_size_bytes(current_setting('max_wal_size')), coalesce(max(held), 0),
			coalesce(max(held) filter (where users), 0), count(*) filter (where users) > 0,
			count(*) > 0 or not pg_is_in_recovery()
		from (select slot_name not like 'witness\_%' and not temporary and not pg_is_in_recovery() as users,
				greatest(0, case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end
					- restart_lsn)::bigint as held
			from pg_get_replication_slots() where wal_status <> 'lost') s`)
	if err != nil {
		return Usage{}, err
	}
	u := Usage{HasUserSlots: rows[0].Bool(3), NeedsLimit: rows[0].Bool(4)}
	for i, size := range []*int64{&u.Between, &u.Held, &u.UserHeld} {
		*size, err = strconv.ParseInt(rows[0].Text(i), 10, 64)
		if err != nil {
			return Usage{}, fmt.Errorf("read how much WAL the slots retain: %w", err)
		}
	}
	return u, u.readDisk(in)
}

// EstimateUsage returns a stopped server's usage. It assumes that slots retain all of pg_wal, so that the first
// checkpoint invalidates none that fits the disk. What it cannot read counts as 0.
func EstimateUsage(in *instance.Instance) Usage {
	u := Usage{Between: 2 << 30} // twice the default max_wal_size
	_ = u.readDisk(in)
	files, _ := os.ReadDir(in.Path("pg_wal"))
	for _, file := range files {
		if info, err := file.Info(); err == nil {
			u.Held += info.Size()
		}
	}
	names, _ := os.ReadDir(in.Path("pg_replslot"))
	for _, name := range names {
		if !strings.HasPrefix(name.Name(), pgconf.ReceiverPrefix) {
			u.HasUserSlots = true
			u.UserHeld = u.Held
		}
	}
	return u
}

func (u *Usage) readDisk(in *instance.Instance) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(in.Path("pg_wal"), &disk); err != nil {
		return fmt.Errorf("read the WAL disk's free space: %w", err)
	}
	u.Disk = int64(disk.Blocks) * disk.Frsize
	u.Free = int64(disk.Bavail) * disk.Frsize
	return nil
}
