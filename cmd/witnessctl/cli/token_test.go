package cli

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestTokenRightAfterInit: a new witness refuses tokens briefly; a witness with an older node keeps refusing them.
func TestTokenRightAfterInit(t *testing.T) {
	withHarness(t, func(c *harness) {
		behind := nodetest.Refusal(codes.FailedPrecondition, "NODE_BEHIND", "not every node knows tokens", "")
		ready := time.Now().Add(4 * time.Second)
		c.Do("CreateToken", func(_ nodetest.Call, send func(proto.Message) error) error {
			if time.Now().Before(ready) {
				return behind
			}
			return send(&witnessv1.CreateTokenResponse{Token: "the-token"})
		})
		c.expect("token create --host db1", exitDone, "the-token")
		c.Fail("CreateToken", behind)
		c.expect("token create --host db1", exitRefused, "NODE_BEHIND")
	})
}
