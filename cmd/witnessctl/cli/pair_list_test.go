package cli

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestListWithoutQuorum(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Do("ListPairs", func(call nodetest.Call, send func(proto.Message) error) error {
			if !call.Request.(*witnessv1.ListPairsRequest).GetStale() {
				return nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", "")
			}
			p := nodetest.Pair("sales", nodetest.Recorded)
			return send(&witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{p}, AsOf: nodetest.Stale()})
		})
		c.expect("pair list", exitUnreached, "STALE", "last recorded: armed", "1 pair: 1 unknown", "has no leader")
		for _, line := range []string{"pair list", "pair list -o json"} {
			if c.expect(line, exitUnreached); c.out.String() != "" {
				t.Errorf("%s: a script got stored state without asking for it:\n%s", line, c.out)
			}
		}

		var b strings.Builder
		r := &runner{environment: c.system, settings: &Settings{Endpoints: []string{"w1:7401"}, Timeout: defaultTimeout}}
		err := r.commandSource("pairs.txt", "pair list").Collect(c.ctx, &b)
		if err == nil || strings.Count(b.String(), "sales") != 1 {
			t.Errorf("a support bundle must have the list once, and an error; got %v:\n%s", err, &b)
		}
	})
}
