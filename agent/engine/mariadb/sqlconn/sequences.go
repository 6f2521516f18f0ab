//go:build linux

package sqlconn

import (
	"context"
	"fmt"
)

// isMissingSequence reports whether a sequence was dropped or renamed, is broken, or does not exist yet.
func isMissingSequence(err error) bool {
	const noSuchDatabase, noSuchTable, notInEngine, notSequence = 1049, 1146, 1932, 4089
	return HasCode(err, noSuchDatabase, noSuchTable, notInEngine, notSequence)
}

// ReadSequences returns how far each sequence has reserved its values, as the arguments of SETVAL.
func (s *Session) ReadSequences(ctx context.Context) (all []string, err error) {
	const limited = "set statement lock_wait_timeout = 60 for "
	rows, err := s.Query(ctx, limited+`select table_schema as db, table_name as name from information_schema.tables
		where table_type = 'SEQUENCE' and table_schema not in `+systemSchemas+" order by 1, 2")
	if err != nil {
		return nil, fmt.Errorf("list the sequences: %w", err)
	}
	for _, found := range rows {
		name := QuoteName(found["db"]) + "." + QuoteName(found["name"])
		// SETVAL takes no value beyond the bounds, so a sequence that has reserved everything has "used" its bound.
		row, err := s.QueryRow(ctx, limited+`select concat_ws(', ',
			least(greatest(next_not_cached_value, minimum_value), maximum_value),
			next_not_cached_value not between minimum_value and maximum_value, cycle_count) as state from `+name)
		if err == nil {
			all = append(all, name+", "+row["state"])
		} else if !isMissingSequence(err) {
			return nil, fmt.Errorf("read sequence %s: %w", name, err)
		}
	}
	return all, nil
}

// AdvanceSequences applies another server's ReadSequences, without the binlog. No sequence goes back.
func (s *Session) AdvanceSequences(ctx context.Context, all []string) error {
	for _, arguments := range all {
		if err := s.ExecAll(ctx, unlogged+"do setval("+arguments+")"); err != nil && !isMissingSequence(err) {
			return fmt.Errorf("advance sequence %s: %w", arguments, err)
		}
	}
	return nil
}
