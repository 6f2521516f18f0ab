package drill

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

type driller struct {
	engine.Engine
	db *database
}

func (driller) Kind() string                                  { return "fake" }
func (driller) OpenDrill(context.Context, string) error       { return nil }
func (d driller) DrillAt(address, _ string) engine.DrillTable { return table{d.db, address} }

// TestAbortedAtStart checks that a drill without rows ends soon, and drops its table if that has been created.
func TestAbortedAtStart(t *testing.T) {
	for _, before := range []Task{None, Write} {
		for _, createdOn := range []string{"", "a"} {
			synctest.Test(t, func(t *testing.T) {
				d, hosts := &database{}, map[string]string{"a": "a", "b": "b"}
				p := NewPart(driller{db: d}, slog.New(slog.DiscardHandler), func() {})
				go p.Run(t.Context())
				for _, task := range []Task{before, Count} {
					p.SetOrder(Order{Drill: "d1", Task: task}, hosts)
					time.Sleep(time.Second)
				}
				d.move(createdOn)
				time.Sleep(30 * time.Second)
				if s := p.State(); !s.Counted || s.Trouble == "" || d.dropped != (createdOn != "") {
					t.Errorf("after task %d, with a table on %q: %+v, dropped %t", before, createdOn, s, d.dropped)
				}
			})
		}
	}
}
