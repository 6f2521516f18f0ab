package health

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func TestHungStateDiskIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var background sync.WaitGroup
		defer background.Wait()
		thawed, began := make(chan struct{}), time.Now()
		d := stateDisk{
			dir: "/state", spawn: background.Go, checkSync: func() { <-thawed },
			checkSave: func() (bool, error) { return false, nil },
			clock:     func() lease.Instant { return lease.Instant(time.Since(began)) },
		}
		poll := func() (text string) {
			for range 10 {
				time.Sleep(500 * time.Millisecond)
				text = lease.JoinWarnings(d.pollWarnings(t.Context()))
			}
			return text
		}
		if text := poll(); !strings.Contains(text, "state_dir (/state) hangs") || d.readStall() < stateSyncTimeout {
			t.Errorf("stalled for %v: %q", d.readStall(), text)
		}
		close(thawed)
		if text := poll(); text != "" || d.readStall() != 0 {
			t.Errorf("after the thaw: stalled for %v: %q", d.readStall(), text)
		}
		if worst := (&Monitor{disk: &d}).WorstSync(d.clock()); worst < stateSyncTimeout {
			t.Errorf("the slow write is not among the delays: %v", worst)
		}
	})
}
