//go:build linux

package postgres

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Finding unlogged tables takes a connection to each database. So a database is scanned again only after rows were
// written in it, and only a few are scanned in one round.
const (
	unloggedScanInterval  = 30 * time.Second
	unloggedScansPerRound = 3
)

type unloggedScan struct {
	at     time.Time
	writes string // the database's count of written rows at that time
	tables []string
}

// unloggedWarnings reports tables whose rows never reach the mirror. The warning is not critical: their owner
// accepts losing them in a crash, but may not expect the same from a switchover.
func (e *Engine) unloggedWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select datname, pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_updated(oid) +
			pg_stat_get_db_tuples_deleted(oid)
		from pg_database where datallowconn and not datistemplate and datconnlimit <> -2 and not pg_is_in_recovery()
		order by 1`)
	if err != nil {
		return nil, err
	}
	scans := map[string]unloggedScan{}
	for _, row := range rows {
		scans[row.Text(0)] = e.checkCache.unlogged[row.Text(0)]
	}
	e.checkCache.unlogged = scans
	due := slices.DeleteFunc(slices.Clone(rows), func(row sqlconn.Row) bool {
		last := scans[row.Text(0)]
		return last.writes == row.Text(1) || clock.Since(last.at) < unloggedScanInterval
	})
	slices.SortStableFunc(due, func(a, b sqlconn.Row) int { return scans[a.Text(0)].at.Compare(scans[b.Text(0)].at) })
	for _, row := range due[:min(len(due), unloggedScansPerRound)] {
		tables, err := sqlconn.Column(e.inst.QueryIn(ctx, r, row.Text(0),
			`select format('%s.%I', relnamespace::regnamespace, relname)
			from pg_class where relpersistence = 'u' and relkind = 'r' order by 1`))
		if err != nil {
			last := scans[row.Text(0)]
			scans[row.Text(0)] = unloggedScan{at: clock.Now(), tables: last.tables} // Other databases come first next time.
			return nil, fmt.Errorf("database %s: %w", row.Text(0), err)
		}
		scans[row.Text(0)] = unloggedScan{at: clock.Now(), writes: row.Text(1), tables: tables}
	}
	var all []engine.Warning
	for _, row := range rows {
		if tables := scans[row.Text(0)].tables; len(tables) > 0 {
			all = append(all, warning.UnloggedTables.With(
				fmt.Sprintf("database %s has unlogged tables (%s), which are empty after a failover or switchover",
					row.Text(0), engine.JoinFew(tables)), "run ALTER TABLE ... SET LOGGED for those whose rows matter"))
		}
	}
	return checks.LimitWarnings(all, "databases have unlogged tables"), nil
}
