package pair_test

import (
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestAdviceForSickDisks(t *testing.T) {
	slowDisk := func(r *pair.Report) {
		r.Health, r.Engine.Critical = hosthealth.Verdict{State: hosthealth.Sick, Disk: hosthealth.DiskSlow}, "slow disk"
		r.Engine.Primary = r.Host == "a"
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

func TestSymptomsOfASickDiskDoNotBlockTheWayOut(t *testing.T) {
	timedOut := func(disk hosthealth.Disk) func(*pair.Report) {
		return func(r *pair.Report) {
			r.Health.Disk, r.Engine.SwitchoverBlocked, r.Engine.OnlyTimedOut = disk, "checks are stale", true
			r.Engine.Primary = true
		}
	}
	l := armedLeader(t)
	l.sendReport("a", timedOut(hosthealth.DiskSlow))
	l.wantAdvice(noFacts, "leave_sick_primary a>b", "enable_leave_sick")

	for name, c := range map[string]struct {
		l    *leader
		disk hosthealth.Disk
	}{"well disk": {armedLeader(t), hosthealth.DiskWell}, "exposed": {formedLeader(t), hosthealth.DiskSlow}} {
		c.l.sendReports("b")
		c.l.sendReport("a", timedOut(c.disk))
		if bad := c.l.submitRequest(pair.SwitchoverRequest{}); bad == nil || bad.Reason != pair.ReasonCheckFailed {
			t.Errorf("%s: got %v, want a refusal, because the primary would have to hand over", name, bad)
		}
	}
}

// TestSickPrimaryIsLeftOnlyWithoutLoss: it stops without a handover, so nothing may be in doubt.
func TestSickPrimaryIsLeftOnlyWithoutLoss(t *testing.T) {
	l := formedLeader(t)
	wantRefusal(t, l.submitRequest(pair.SwitchoverRequest{LeavesSick: true}), pair.ReasonExposed)

	l = armedLeader(t)
	l.sendReport("a", withFindings(protocol.DurabilityFindings{Unconfirmed: "lowered"}))
	wantRefusal(t, l.submitRequest(pair.SwitchoverRequest{LeavesSick: true}), pair.ReasonLossNotExcluded)

	l = armedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.Engine.Primary = true })
	l.mustSubmit(pair.SwitchoverRequest{LeavesSick: true})
}
