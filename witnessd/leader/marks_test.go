package leader_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestMarksAreLogged: marks enter the log in a slow batch and when the hosts fall silent, never per heartbeat.
func TestMarksAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		mark := lineage.Mark{Epoch: 1, Point: lineage.Point{Branch: 1}}
		write := func(heartbeats int) {
			for range heartbeats {
				mark.Offset++
				runAndSettle(func() {
					a.sendHeartbeat(func(r *pair.Report) { r.Marks.Acknowledged = mark })
					b.sendHeartbeat(nil)
				})
				time.Sleep(400 * time.Millisecond)
			}
		}
		logged := func() lineage.Marks {
			r, _ := c.ledger.Pair(a.id)
			return r.Marks
		}

		first := c.ledger.AppliedIndex()
		write(50)
		entries, lag := c.ledger.AppliedIndex()-first, mark.Offset-logged().Acknowledged.Offset
		if entries > 6 || lag > 13 {
			t.Errorf("50 heartbeats caused %d entries, and the log lags by %d", entries, lag)
		}

		for batch := logged(); logged() == batch; {
			write(1)
		}
		write(1)
		time.Sleep(3 * time.Second)
		if got := logged().Acknowledged; got != mark {
			t.Errorf("after a lease of silence, the log has %+v, want %+v", got, mark)
		}
	})
}
