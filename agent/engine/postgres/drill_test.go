//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/engine"
)

// TestDrill checks that a drill's writer sees a failover as clients do, finds every row, and cleans up.
func TestDrill(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for range 2 { // Leftovers of an earlier drill must not matter.
		check(t, a.OpenDrill(timeoutContext(t, eventTimeout), "rows"))
	}
	tables := map[string]engine.DrillTable{"a": b.DrillAt(a.Address(), "rows"), "b": b.DrillAt(b.Address(), "rows")}
	w := drill.NewWriter(t.Context(), tables)
	<-w.Began()
	a.crashServer()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	last := b.queryValue("select max(n) from witness_drill.rows")
	eventually(t, "the writer continues on b", func() error {
		if b.queryValue("select max(n) from witness_drill.rows") == last {
			return errors.New("no row yet")
		}
		return nil
	})
	result, err := w.Count(timeoutContext(t, eventTimeout))
	check(t, err)
	if result.Rows == 0 || result.Lost != 0 || result.Twice != 0 || len(result.Outages) != 1 {
		t.Errorf("%+v", result)
	}
	if n := b.queryValue("select count(*) from pg_namespace where nspname = 'witness_drill'"); n != "0" {
		t.Errorf("the drill's table is still there")
	}
}

func tableOf(t *testing.T, h *host) engine.DrillTable {
	table := h.DrillAt(h.Address(), "rows")
	t.Cleanup(func() { table.Close(context.Background()) })
	return table
}

// TestDrillAtMirror checks that the client reads from a standby but never attempts an insert there.
func TestDrillAtMirror(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, a.OpenDrill(timeoutContext(t, eventTimeout), "rows"))
	primary, mirror := tableOf(t, a), tableOf(t, b)
	check(t, primary.Write(timeoutContext(t, eventTimeout), 7))
	eventually(t, "b has the row", func() error {
		rows, err := mirror.Rows(context.Background())
		if err == nil && !slices.Equal(rows, []int64{7}) { // The mirror flushes rows before they become visible.
			return fmt.Errorf("rows %v", rows)
		}
		return err
	})
	if err := mirror.Write(timeoutContext(t, eventTimeout), 8); !errors.Is(err, engine.ErrNoPrimary) {
		t.Errorf("a write to the mirror returned %v", err)
	}
	check(t, primary.Drop(timeoutContext(t, eventTimeout)))
}
