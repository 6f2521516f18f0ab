//go:build linux

package demo

import (
	"errors"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestDrill checks that a drill's rows reach the mirror, that the mirror rejects writes, and that no rows are
// left behind.
func TestDrill(t *testing.T) {
	a, b := newPair(t)
	c := dialClient(t, a)
	a.must(c.setKey("mine"))
	primary, mirror := a.DrillAt(a.Address(), "1"), a.DrillAt(b.Address(), "1")
	defer primary.Close(a.ctx())
	defer mirror.Close(a.ctx())
	a.must(primary.Write(a.ctx(), 7))
	a.must(primary.Write(a.ctx(), 9))
	if err := mirror.Write(a.ctx(), 8); !errors.Is(err, engine.ErrNoPrimary) {
		t.Errorf("a mirror returned %v", err)
	}
	for _, at := range []engine.DrillTable{primary, mirror} {
		rows, err := at.Rows(a.ctx())
		a.must(err)
		if slices.Sort(rows); !slices.Equal(rows, []int64{7, 9}) {
			t.Errorf("%v", rows)
		}
	}
	a.must(primary.Drop(a.ctx()))
	if rows, err := primary.Rows(a.ctx()); len(rows) > 0 || err != nil {
		t.Errorf("left %v, %v", rows, err)
	}
	if answer, err := c.sendRequest("GET mine"); answer != "VALUE 1" {
		t.Errorf("%s, %v", answer, err)
	}
}
