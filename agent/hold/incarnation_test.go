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
	wantUnprovenRefusal(t, a.step(contestedRequest("c")))
}

// TestRefusalProvesNoCopy: a rebooted host that lacks its epoch file answers without naming its incarnation.
func TestRefusalProvesNoCopy(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), hold.Mark{})
	a.step(hold.PartnerResponse{Host: "b", Sent: a.now, Says: hold.PartnerMessage{Pair: "p1", Refused: "NO_EPOCH_FILE"}})
	wantUnprovenRefusal(t, a.step(contestedRequest("b")))
}

func contestedRequest(host string) hold.PartnerRequest {
	return hold.PartnerRequest{Host: host, Says: hold.PartnerMessage{Pair: "p1", Incarnation: host + "2", Contested: true}}
}

func wantUnprovenRefusal(t *testing.T, acts []hold.Action) {
	t.Helper()
	if !slices.ContainsFunc(acts, func(act hold.Action) bool {
		reply, ok := act.(hold.ReplyPartner)
		return ok && reply.Says.Refused == hold.RefusedDuplicate && reply.Says.IncumbentAge == 0
	}) {
		t.Errorf("got %+v, want a refusal without an incumbent's age", acts)
	}
}
