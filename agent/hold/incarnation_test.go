package hold_test

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
)

// TestFormerMirrorProvesNoCopy checks that the responses of a replaced mirror do not count for its successor. If that
// has just rebooted, it would take them for another machine with its name, and stay fenced (rule R17).
func TestFormerMirrorProvesNoCopy(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), hold.Mark{})
	a.step(hold.PartnerResponse{Host: "b", Sent: a.now, Says: hold.PartnerMessage{Pair: "p1", Incarnation: "b1"}})
	a.witnessResponds(newEpoch("a"), func(r *hold.WitnessResponse) { r.Mirror, r.Peer.Host = "c", "c" })
	acts := a.step(hold.PartnerRequest{Host: "c", Says: hold.PartnerMessage{Pair: "p1", Incarnation: "c2", Contested: true}})
	if !slices.ContainsFunc(acts, func(act hold.Action) bool {
		reply, ok := act.(hold.ReplyPartner)
		return ok && reply.Says.Refused == hold.RefusedDuplicate && reply.Says.IncumbentAge == 0
	}) {
		t.Errorf("got %+v, want a refusal without an incumbent's age", acts)
	}
}
