package cli

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestWhatIf(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.expect("what-if", exitUsage, "--lose is required")
		answer := &witnessv1.ListPredictionsResponse{AsOf: nodetest.AsOf(), Hosts: []string{"db7"}, Nodes: []string{"w2"},
			VotersLeft: 2, VotersNeeded: 2, Pairs: []*witnessv1.Prediction{
				{Pair: "sales", Fate: witnessv1.Fate_FATE_DOWN, Reason: "HOSTS_LOST", Detail: "both hosts are lost"}}}
		c.Say("ListPredictions", answer)
		c.expectGolden("what-if", "what-if --lose host=db7,node=w2 --lose site=a")
		want := []string{"host=db7", "node=w2", "site=a"}
		if got := c.lastRequest("ListPredictions").(*witnessv1.ListPredictionsRequest).GetLost(); !slices.Equal(got, want) {
			t.Errorf("asked for %q, want %q", got, want)
		}
		c.expect("what-if --lose site=a --exit-code", exitRefused, "stays down")
		c.expect("what-if --lose site=a -o json", exitDone, `"fate": "FATE_DOWN"`, `"voters_left": 2`)
		answer.Pairs[0].Fate = witnessv1.Fate_FATE_MOVES
		c.expect("what-if --lose site=a --exit-code", exitDone, "1 fails over")
		c.Fail("ListPredictions", nodetest.Refusal(codes.InvalidArgument, "BAD_REQUEST",
			"no host of a pair and no node is in site=b", "known are site=a"))
		c.expect("what-if --lose site=b", exitRefused, "known are site=a")
	})
}

func TestMarkedPairIsNotReady(t *testing.T) {
	const (
		serving, split = witnessv1.ServiceState_SERVICE_STATE_SERVING, witnessv1.ServiceState_SERVICE_STATE_SPLIT
		ready, atRisk  = witnessv1.ProtectionState_PROTECTION_STATE_READY, witnessv1.ProtectionState_PROTECTION_STATE_AT_RISK
	)
	for condition, want := range map[*witnessv1.Condition]bool{
		{Service: serving, Protection: ready}:  true,
		{Service: split, Protection: ready}:    false,
		{Service: serving, Protection: atRisk}: false,
	} {
		p := &witnessv1.Pair{Stage: witnessv1.Stage_STAGE_READY, Condition: condition}
		if isReady(&witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{{Ready: true}}}) != want {
			t.Errorf("%v: want ready %t", condition, want)
		}
	}
}
