package protocol

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestRestartDuringPromotion: "no loss is known" needs a server that has kept running until it accepts writes.
func TestRestartDuringPromotion(t *testing.T) {
	const none, unknown = "no loss is known", "lost an unknown number"
	check := func(fault func(*host), want string) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			b := w.hosts["b"]
			w.run(time.Second)
			w.hosts["a"].powerOff()
			for limit := w.now + time.Minute; b.op.Op != lease.OpPromote && w.now < limit; {
				w.run(time.Millisecond)
			}
			if w.record.Cost.LossMore {
				t.Fatal("the loss is unknown before the fault")
			}
			fault(b)
			w.run(time.Minute)
			if c, last := w.record.Cost, w.record.Last; !c.Served || c.LossMore == (want == none) ||
				last.Done && !strings.Contains(last.Detail, want) {
				t.Errorf("cost %+v, outcome %q, want %q", c, last.Detail, want)
			}
		}
	}
	runScenarios(t, []scenario{
		{"none", check(func(*host) {}, none)},
		{"a crash", check((*host).crash, unknown)},
		{"a clean stop", check((*host).stopByHand, unknown)},
		{"a reboot that outlasts the procedure", check(func(h *host) {
			h.powerOff()
			h.w.run(20 * time.Second)
			h.boot()
		}, unknown)},
		{"a crash and a new leader", check(func(h *host) {
			h.crash()
			h.w.electLeader(time.Second)
		}, unknown)},
	})
}
