package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestSetHealthPolicy(t *testing.T) {
	withHarness(t, func(c *harness) {
		p, minute := nodetest.Pair("sales"), durationpb.New(time.Minute)
		p.Policy.LeaveSick, p.Policy.MirrorLagTimeout = new(true), minute
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: p})
		for flags, want := range map[string]*witnessv1.Policy{
			"--leave-sick":            {LeaveSick: new(true)},
			"--leave-sick=false":      {LeaveSick: new(false)},
			"--mirror-lag-timeout 1m": {MirrorLagTimeout: minute},
			"--profile fast":          {Profile: "fast"},
		} {
			c.expect("pair set sales "+flags, exitDone)
			c.expectRequest("SetPolicy", &witnessv1.SetPolicyRequest{Pair: "sales", Policy: want, By: "ann@desk"})
		}
	})
}

func TestShowWhyASickPrimaryIsKept(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales")
		p.LeaveSickBlocked = &witnessv1.Precondition{Reason: "MIRROR_NOT_WELL", Detail: "db2 is unwell"}
		c.Say("GetPair", &witnessv1.GetPairResponse{Pair: p})
		c.expect("pair show sales", exitDone, "is NOT being left: db2 is unwell")
	})
}

func TestZeroDurationIsNotSilent(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: nodetest.Pair("sales")})
		for _, command := range []string{"pair set sales", "pair create sales --host db1 --host db2"} {
			c.expect(command+" --rto 1m --mirror-lag-timeout 0s", exitUsage, "--mirror-lag-timeout must be positive")
		}
		if len(c.Calls("SetPolicy"))+len(c.Calls("CreatePair")) > 0 {
			t.Error("a refused command was sent")
		}
		c.expect("pair set sales --rto 1m --mirror-timeout 0s", exitDone, "--mirror-timeout 0s is ignored")
		c.expect("pair set sales --rpo 0", exitUsage, "--rpo 0s is ignored", "nothing to set")
	})
}
