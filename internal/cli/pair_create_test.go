package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestCreateWaitUnknownHost: --wait allows a starting host a few seconds, and waits no longer for a misspelled
// one.
func TestCreateWaitUnknownHost(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("CreatePair", &witnessv1.CreatePairResponse{Created: true, Pair: nodetest.Pair("sales", withUnknownMirror)})
		c.setPair(nodetest.Pair("sales", withUnknownMirror))
		c.expect("pair create sales --host db1 --host bd2 --wait", exitRefused, "created, but not armed", "nothing of bd2")
		if c.took > 20*time.Second {
			t.Errorf("took %v", c.took)
		}

		known := time.Now().Add(10 * time.Second)
		c.Do("GetPair", func(_ nodetest.Call, send func(proto.Message) error) error {
			if time.Now().Before(known) {
				return send(&witnessv1.GetPairResponse{Pair: nodetest.Pair("sales", withUnknownMirror)})
			}
			return send(&witnessv1.GetPairResponse{Pair: nodetest.Pair("sales")})
		})
		c.Say("WatchPairs", &witnessv1.WatchPairsResponse{Pairs: []*witnessv1.Pair{nodetest.Pair("sales")}})
		c.expect("pair create sales --host db1 --host bd2 --wait", exitDone)
	})
}
