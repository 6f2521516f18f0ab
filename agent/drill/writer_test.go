package drill

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// database is a table that is writable on one of two hosts.
type database struct {
	mu      sync.Mutex
	primary string
	rows    []int64
	dropped bool
}

func (d *database) move(to string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.primary = to
}

type table struct {
	*database
	host string
}

func (t table) Write(_ context.Context, row int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.primary != t.host {
		return engine.ErrNoPrimary
	}
	t.rows = append(t.rows, row)
	return nil
}

func (t table) Rows(context.Context) ([]int64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.primary != t.host {
		return nil, errors.New("a mirror was asked")
	}
	return slices.Clone(t.rows), nil
}

func (t table) Drop(context.Context) error { t.dropped = true; return nil }
func (t table) Close(context.Context)      {}

func tablesOf(d *database) map[string]engine.DrillTable {
	return map[string]engine.DrillTable{"a": table{d, "a"}, "b": table{d, "b"}}
}

// TestWriter measures an outage to within the write interval, and finds each lost or duplicated row.
func TestWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &database{primary: "a"}
		w := NewWriter(t.Context(), tablesOf(d))
		<-w.Began()
		time.Sleep(time.Second)
		d.move("")
		time.Sleep(3 * time.Second)
		d.mu.Lock()
		d.rows = append(d.rows[:len(d.rows)-10], d.rows[0]) // the last ten are lost
		d.mu.Unlock()
		d.move("b")
		time.Sleep(time.Second)
		r, err := w.Count(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if r.Rows < 150 || r.Lost != 10 || r.Twice != 1 || r.Loss != 9*writeInterval || len(r.Outages) != 1 || !d.dropped {
			t.Errorf("%+v, dropped %v", r, d.dropped)
		}
		if o := r.Outages[0]; o < 3*time.Second || o > 3*time.Second+2*writeInterval {
			t.Errorf("%+v", o)
		}
	})
}

// TestCountAtOnce: the outage that a new primary has just ended is not missed.
func TestCountAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &database{primary: "a"}
		w := NewWriter(t.Context(), tablesOf(d))
		<-w.Began()
		d.move("b")
		if r, err := w.Count(t.Context()); err != nil || len(r.Outages) != 1 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// TestCountWithoutPrimary: Count fails at its deadline.
func TestCountWithoutPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &database{primary: "a"}
		w := NewWriter(t.Context(), tablesOf(d))
		<-w.Began()
		d.move("")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := w.Count(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}
