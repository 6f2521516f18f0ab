package cli

import (
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestCreateWaitUnknownHost checks that --wait names an unknown host, and waits for it as long as it was told.
func TestCreateWaitUnknownHost(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("CreatePair", &witnessv1.CreatePairResponse{Created: true, Pair: nodetest.Pair("sales", withUnknownMirror)})
		booted := time.Now().Add(3 * time.Minute)
		c.servePair(func() *witnessv1.Pair {
			if time.Now().Before(booted) {
				return nodetest.Pair("sales", withUnknownMirror)
			}
			return nodetest.Pair("sales")
		})
		c.expect("pair create sales --host db1 --host bd2 --wait=1m", exitRefused, "not armed within", "nothing of bd2 yet")
		if c.took < time.Minute || c.took > time.Minute+arrivalTimeout {
			t.Errorf("took %v, want a minute", c.took)
		}
		c.expect("pair create sales --host db1 --host bd2 --wait=3m", exitDone, "sales: armed")
	})
}
