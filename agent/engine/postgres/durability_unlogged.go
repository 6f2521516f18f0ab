//go:build linux

package postgres

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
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

// unloggedWarnings names tables whose rows never reach the mirror. It is not critical, because their owner has chosen
// to lose them in a crash, but may not expect that of a switchover.
func (e *Engine) unloggedWarnings(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select datname, pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_updated(oid) +
			pg_stat_get_db_tuples_deleted(oid)
		from pg_database where datallowconn and not datistemplate and datconnlimit <> -2 and not pg_is_in_recovery()
		order by 1`)
	if err != nil {
		return nil, err
	}
	scans := map[string]unloggedScan{}
	for _, row := range rows {
		scans[row.text(0)] = e.traps.unlogged[row.text(0)]
	}
	e.traps.unlogged = scans
	due := slices.DeleteFunc(slices.Clone(rows), func(row values) bool {
		last := scans[row.text(0)]
		return last.writes == row.text(1) || since(last.at) < unloggedScanInterval
	})
	slices.SortStableFunc(due, func(a, b values) int { return scans[a.text(0)].at.Compare(scans[b.text(0)].at) })
	for _, row := range due[:min(len(due), unloggedScansPerRound)] {
		tables, err := column(e.queryIn(ctx, r, row.text(0), `select format('%s.%I', relnamespace::regnamespace, relname)
			from pg_class where relpersistence = 'u' and relkind = 'r' order by 1`))
		if err != nil {
			last := scans[row.text(0)]
			scans[row.text(0)] = unloggedScan{at: now(), tables: last.tables} // Other databases come first next time.
			return nil, fmt.Errorf("database %s: %w", row.text(0), err)
		}
		scans[row.text(0)] = unloggedScan{at: now(), writes: row.text(1), tables: tables}
	}
	var all []engine.Warning
	for _, row := range rows {
		if tables := scans[row.text(0)].tables; len(tables) > 0 {
			all = append(all, engine.Warning{
				Code: "unlogged_tables", Severity: engine.SeverityWarning,
				Text: fmt.Sprintf("database %s has unlogged tables (%s), which are empty after a failover or switchover",
					row.text(0), few(tables)),
				Remedy: "run ALTER TABLE ... SET LOGGED for those whose rows matter",
			})
		}
	}
	return limitWarnings(all, "databases have unlogged tables"), nil
}
