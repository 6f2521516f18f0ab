package ledger

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// writeHealth sets the policy for sick hosts, and fails an attempt to leave one.
func (n *node) writeHealth() {
	n.applyEntry(EncodeRaise(levelHealth))
	n.createReadyPair("id-sick", "sick")
	policy := pair.DefaultPolicy()
	policy.Health = pair.HealthPolicy{LeaveSick: true, MirrorLagTimeout: time.Minute}
	n.mustApply("id-sick", pair.SetPolicy{Policy: policy, By: "ann"})
	n.mustApply("id-sick", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "s1", Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 1, Target: "beta", LeavesSick: true,
		Started: 1_700_000_000_000,
	}})
	n.mustApply("id-sick", pair.EndProcedure{ID: "s1", Reason: pair.ReasonTimedOut})
}

func TestHealthPolicyAndLastAttemptAreStored(t *testing.T) {
	n := newNode(t)
	n.writeHealth()
	r, _ := restoreFrom(t, n.snapshotBytes()).Pair("id-sick")
	if want := (pair.HealthPolicy{LeaveSick: true, MirrorLagTimeout: time.Minute}); r.Policy.Health != want {
		t.Errorf("policy %+v, want %+v", r.Policy.Health, want)
	}
	if r.LeftSick != 1_700_000_000_000 {
		t.Errorf("the failed attempt is dated %d", r.LeftSick)
	}
	events := n.Events(EventFilter{})
	if cause := events[len(events)-3].Fact.Cause; !strings.HasSuffix(cause, ", leave sick on, mirror lag timeout 1m0s") {
		t.Errorf("the change of the policy is recorded as %q", cause)
	}
}
