//go:build linux

package mariadb

import (
	"errors"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestDrill: a drill's writer is refused by the mirror, and finds its rows there after a failover.
func TestDrill(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	const name = "drill `1`"
	check(t, a.OpenDrill(timeoutContext(t, eventTimeout), name))
	here, there := a.DrillAt(a.Address(), name), a.DrillAt(b.Address(), name)
	defer here.Close(t.Context())
	defer there.Close(t.Context())
	for n := range int64(3) {
		check(t, here.Write(timeoutContext(t, eventTimeout), n))
	}
	eventually(t, "refused by the mirror", func() error {
		if err := there.Write(timeoutContext(t, eventTimeout), 7); !errors.Is(err, engine.ErrNoPrimary) {
			return errors.Join(errors.New("not refused"), err)
		}
		return nil
	})
	a.crash()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, there.Write(timeoutContext(t, eventTimeout), 3))
	rows, err := there.Rows(timeoutContext(t, eventTimeout))
	if slices.Sort(rows); err != nil || !slices.Equal(rows, []int64{0, 1, 2, 3}) {
		t.Errorf("rows %v (%v)", rows, err)
	}
	check(t, there.Drop(timeoutContext(t, eventTimeout)))
}
