package pair_test

import (
	"testing"

	"github.com/witnessd/witnessd/internal/hosthealth"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestAdviceForSickDisks(t *testing.T) {
	slowDisk := func(r *pair.Report) {
		r.Health, r.Engine.Critical = hosthealth.Verdict{State: hosthealth.Sick, Disk: hosthealth.DiskSlow}, "slow disk"
	}
	l := armedLeader(t)
	l.sendReport("a", slowDisk)
	l.wantAdvice(noFacts, "leave_sick_primary a>b", "enable_leave_sick")
	if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Protection != pair.ProtectionAtRisk || c.Blocked != nil {
		t.Errorf("got %+v, want a pair that is at risk and can still fail over", c)
	}
	l.sendReport("b", slowDisk)
	l.wantAdvice(noFacts, "repair_disk a")

	l = armedLeader(t)
	l.sendReport("b", slowDisk)
	l.wantAdvice(noFacts, "repair_disk b", "drain_sick_mirror b")

	l = formedLeader(t)
	l.sendReport("b", slowDisk)
	l.wantAdvice(noFacts, "repair_disk b")
}
