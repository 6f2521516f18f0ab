//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"strings"
)

// Sequences maps the quoted name of each sequence to the end of its reserved values, as arguments of SETVAL.
type Sequences map[string]string

// ReadSequences returns the state of all sequences.
func (s *Session) ReadSequences(ctx context.Context) (Sequences, error) {
	const noSuchTable, notInEngine = 1146, 1932
	rows, err := s.Query(ctx, `select table_schema as db, table_name as name from information_schema.tables
		where table_type = 'SEQUENCE' and table_schema not in `+systemSchemas)
	if err != nil {
		return nil, fmt.Errorf("list the sequences: %w", err)
	}
	all := Sequences{}
	for _, found := range rows {
		name := QuoteName(found["db"]) + "." + QuoteName(found["name"])
		row, err := s.QueryRow(ctx, "select next_not_cached_value, cycle_count from "+name)
		switch {
		case HasCode(err, noSuchTable, notInEngine): // It is dropped or broken, and hands out nothing.
		case err != nil:
			return nil, fmt.Errorf("read sequence %s: %w", name, err)
		default:
			all[name] = row["next_not_cached_value"] + ", 1, " + row["cycle_count"]
		}
	}
	return all, nil
}

// RelogStatement returns a statement that writes each sequence which has changed since before to the binlog again, or
// "". It skips the reserved values, as a restart does. If clients have reserved more meanwhile, it changes nothing.
func (now Sequences) RelogStatement(before Sequences) string {
	var calls []string
	for name, end := range now {
		if before[name] != end {
			calls = append(calls, "setval("+name+", "+end+")")
		}
	}
	if calls == nil {
		return ""
	}
	return "do " + strings.Join(calls, ", ")
}
