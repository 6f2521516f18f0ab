//go:build linux

package copycheck

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// checkCommits returns an ErrLostFile if this copy takes a sampled transaction for aborted that the primary has
// committed. Zeros in pg_xact raise no error: they only hide the transaction's rows.
func checkCommits(ctx context.Context, local, primary *pgconn.PgConn, settledXID uint32) error {
	rows, err := sqlconn.Query(ctx, local, "select pg_snapshot_xmin(pg_current_snapshot())")
	if err != nil {
		return err
	}
	end, _ := strconv.ParseUint(rows[0].Text(0), 10, 64) // It is always a number. All before it have ended here.
	if newer := int32(uint32(end) - settledXID); newer > 0 {
		end -= min(end, uint64(newer)) // Replay has rewritten the status of those.
	}
	rows, err = askPrimary(ctx, primary, `select coalesce(array_agg(x), '{}') from unnest($1::xid8[]) x
		where pg_xact_status(x) = 'committed'`, "{"+strings.Join(sampleXIDs(end), ",")+"}")
	if len(rows) == 0 {
		return err
	}
	rows, err = sqlconn.Query(ctx, local, `select x from unnest($1::xid8[]) x
		where pg_xact_status(x) = 'aborted' limit 1`, rows[0].Text(0))
	if len(rows) == 0 {
		return err
	}
	return fmt.Errorf("%w: pg_xact lacks the commit of transaction %s", ErrLostFile, rows[0].Text(0))
}

// sampleXIDs returns the last transactions before end, and those at both ends of each file that pg_xact can have.
func sampleXIDs(end uint64) (sample []string) {
	const recent, perEnd, perFile, maxAge = 256, 4, 1 << 20, 1 << 31
	add := func(from, to uint64) {
		for xid := from; xid < min(to, end); xid++ {
			sample = append(sample, strconv.FormatUint(xid, 10))
		}
	}
	add(end-min(end, recent), end)
	for start := end - end%perFile; start > 0 && end-start < maxAge; start -= perFile {
		add(start-perEnd, start+perEnd)
	}
	return sample
}

// multixactsSQL lists the directories of pg_multixact that are in use, but do not have one whole page.
const multixactsSQL = `select dir from pg_control_checkpoint(),
		unnest('{pg_multixact/offsets,pg_multixact/members}'::text[]) dir
	where (dir ~ 'offsets' or next_multi_offset::text::numeric > 1) and not exists (
		select from pg_ls_dir(dir, true, false) name
		where (pg_stat_file(dir || '/' || name, true)).size >= current_setting('block_size')::int)`

// checkMultixacts returns an ErrLostFile if only this copy has lost the pages of pg_multixact. A standby runs without
// them, but its promotion fails.
func checkMultixacts(ctx context.Context, local, primary *pgconn.PgConn) error {
	lost, err := sqlconn.Query(ctx, local, multixactsSQL)
	if len(lost) == 0 {
		return err
	}
	rows, err := askPrimary(ctx, primary, "select where not exists ("+multixactsSQL+")")
	if len(rows) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s has no pages", ErrLostFile, lost[0].Text(0))
}
