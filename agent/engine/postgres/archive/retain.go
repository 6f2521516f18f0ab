//go:build linux

package archive

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// primaryTimeout bounds the request to the primary, which may just have been lost.
const primaryTimeout = 2 * time.Second

// primarySQL reads a primary's backlog with the privileges that pg_rewind needs too. While the primary has the slot
// $1, it has not taken over its predecessor's backlog, and its statuses prove nothing.
const primarySQL = `select current_setting('archive_mode') <> 'off', pg_current_wal_flush_lsn(), ` + timelineSQL + `,
		(select string_agg(name, ' ') from pg_ls_dir('` + statusDir + `', true, false) name),
		(select string_agg(name, ' ') from pg_ls_dir('pg_wal', true, false) name)
	where not pg_is_in_recovery() and not exists (select from pg_replication_slots where slot_name = $1)`

// retain makes a standby record and keep the WAL that its primary has not archived.
func (k *Keeper) retain(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, s server) error {
	errSlot := k.Pair.CreateSlot(ctx, ask, slots.Unarchived)
	files, err := listSegments(k.Inst, s.segmentSize)
	if err != nil {
		return errors.Join(errSlot, err)
	}
	current := s.end.At - s.end.At%pgwal.LSN(s.segmentSize)
	from := k.loadRecord(s).Unarchived
	if from == 0 { // Until the primary answers, no segment is known to be archived.
		from = current
		k.askedIn = ""
		for _, file := range files {
			from = min(from, file.begin)
		}
	}
	if k.askedIn != r.ID || from < current {
		// A lost primary is no fault of this host. Keeping the former position only retains more.
		if reported, err := k.askPrimary(ctx, s); err != nil {
			k.Inst.Log.DebugContext(ctx, "could not read the primary's archiving backlog", slog.Any("error", err))
		} else {
			from = reported
			k.askedIn = r.ID
		}
	}
	// A rewind or a time as primary leaves other statuses, which a promotion would turn into duplicates.
	archived := slices.DeleteFunc(files, func(f walFile) bool { return f.status == done || f.begin >= min(from, current) })
	return errors.Join(errSlot, k.updateRecord(s, func(r *record) { r.Unarchived = from }),
		changeStatus(k.Inst, done, archived...), k.advanceSlot(ctx, ask, s, from))
}

// advanceSlot gives up WAL before the disk would fill, even if the administrator has set no limit.
func (k *Keeper) advanceSlot(ctx context.Context, ask sqlconn.QueryFunc, s server, needed pgwal.LSN) error {
	usage, err := slots.ReadUsage(ctx, k.Inst, ask)
	if err != nil {
		return err
	}
	oldestAllowed := s.end.At - min(s.end.At, pgwal.LSN(usage.Limit()))
	return slots.Advance(ctx, ask, slots.Unarchived, max(needed, oldestAllowed))
}

// askPrimary returns where the WAL begins that the primary has yet to archive.
func (k *Keeper) askPrimary(ctx context.Context, s server) (pgwal.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	conn, err := k.Inst.DialPartner(ctx, k.Pair.PartnerAddress(), k.Inst.Cfg.Database, false)
	if err != nil {
		return 0, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	rows, err := sqlconn.Query(ctx, conn, primarySQL, slots.Unarchived)
	if err != nil {
		return 0, err
	}
	if len(rows) == 0 {
		return 0, errors.New("the partner has not finished its promotion")
	}
	row := rows[0]
	at, err := pgwal.ParseLSN(row.Text(1))
	var files []walFile
	if row.Bool(0) { // Otherwise the archive begins with this host's promotion.
		files = parseListing(strings.Fields(row.Text(3)), strings.Fields(row.Text(4)), s.segmentSize)
	}
	end := pgwal.Point{Timeline: uint32(pgconf.WholeNumber(row.Text(2))), At: at}
	return findUnarchived(files, end, s.segmentSize), err
}
