package workload

import (
	"context"
	"fmt"
	"reflect"
)

// Copy is what one host holds after a run.
type Copy struct {
	Host    string            `json:"host"`
	Earlier int64             `json:"earlier,omitempty"` // the number of transactions from before the run
	Effects map[int64]*Effect `json:"effects"`           // by the ID of the transaction
	Heads   map[int]int64     `json:"heads,omitempty"`   // the last value of each list
	Damage  string            `json:"damage,omitempty"`  // what amcheck or CHECK TABLE has found
}

// Effect is what a copy holds of one transaction.
type Effect struct {
	Row    bool          `json:"row,omitempty"`   // in the table acknowledged
	Prior  map[int]int64 `json:"prior,omitempty"` // the value that it follows, for each list that it is in
	Parts  int64         `json:"parts,omitempty"`
	Number int64         `json:"number,omitempty"` // from the sequence
	Table  bool          `json:"table,omitempty"`
}

// Has reports whether the transaction is committed in the copy.
func (c Copy) Has(id int64) bool { return c.Effects[id] != nil && c.Effects[id].Row }

// Equal reports whether two copies have the same data.
func (c Copy) Equal(o Copy) bool {
	o.Host, o.Damage = c.Host, c.Damage
	return reflect.DeepEqual(c, o)
}

// The first column of copySQL.
const (
	earlierRow = iota
	acknowledgedRow
	appendRow
	partsRow
	numberRow
	tableRow
	headRow
)

// copySQL is one statement, so that it reads one snapshot.
const copySQL = `select 0, 0, count(*), 0 from acknowledged t where t.row between 1 and %[1]d - 1
	union all select 1, t.row, 0, 0 from acknowledged t where t.row >= %[1]d
	union all select 2, id, list, prior from appends where id >= %[1]d
	union all select 3, id, count(*), 0 from parts where id >= %[1]d group by id
	union all select 4, id, drawn, 0 from numbers where id >= %[1]d
	union all select 5, cast(substr(table_name, 9) as integer), 0, 0 from information_schema.tables
		where table_name like 'created%%'
	union all select 6, 0, list, head from heads`

// ReadCopy reads the effects of the transactions from the ID first on, and has the server check its pages. On
// PostgreSQL it needs a superuser. The caller sets Host.
func (d *Dialect) ReadCopy(ctx context.Context, s Session, first int64) (Copy, error) {
	c := Copy{Effects: map[int64]*Effect{}, Heads: map[int]int64{}}
	var err error
	if c.Damage, err = d.verify(ctx, s); err != nil {
		return c, fmt.Errorf("check the pages: %w", err)
	}
	rows, err := s.Query(ctx, fmt.Sprintf(copySQL, first))
	if err != nil && c.Damage == "" {
		return c, fmt.Errorf("read the workload's tables: %w", err)
	}
	for _, row := range rows {
		n, err := parseNumbers(row)
		switch {
		case err != nil:
			return c, err
		case n[0] == earlierRow:
			c.Earlier = n[2]
		case n[0] == headRow:
			c.Heads[int(n[2])] = n[3]
		case n[1] >= first:
			if c.Effects[n[1]] == nil {
				c.Effects[n[1]] = &Effect{}
			}
			c.Effects[n[1]].addRow(n[0], n[2], n[3])
		}
	}
	return c, nil
}

func (e *Effect) addRow(kind, a, b int64) {
	switch kind {
	case acknowledgedRow:
		e.Row = true
	case appendRow:
		if e.Prior == nil {
			e.Prior = map[int]int64{}
		}
		e.Prior[int(a)] = b
	case partsRow:
		e.Parts = a
	case numberRow:
		e.Number = a
	case tableRow:
		e.Table = true
	}
}

// CopyOfRows returns the copy of a database that has only transactions of the kind Insert.
func CopyOfRows(rows map[int64]bool, first int64) Copy {
	c := Copy{Effects: map[int64]*Effect{}}
	for id := range rows {
		if id >= first {
			c.Effects[id] = &Effect{Row: true}
		} else if id > 0 {
			c.Earlier++
		}
	}
	return c
}
