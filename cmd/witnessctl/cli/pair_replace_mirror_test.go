package cli

import (
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestReplaceMirrorAnswer: the witness answers before the primary has reported in the new epoch.
func TestReplaceMirrorAnswer(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.Say("ReplaceMirror", &witnessv1.ReplaceMirrorResponse{Pair: nodetest.Pair("sales", func(p *witnessv1.Pair) {
			p.GetHosts()[0].GetReport().Serving = false
		})})
		c.expect("pair replace-mirror sales --host db3", exitDone, "the agent of db2 stops the former mirror")
		if strings.Contains(c.allOutput(), "no primary serving") {
			t.Errorf("the primary has served all the time:\n%s", c.allOutput())
		}
	})
}
