package cli

import (
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestRestartOmitsPendingRestart(t *testing.T) {
	p := nodetest.Pair("sales")
	p.Hosts[1].Report.Engine.Warnings = []*witnessv1.Warning{
		{Code: "restart_pending", Host: "db2", Text: "needs a restart", Command: "witnessctl pair restart sales"},
		{Code: "archive_failing", Host: "db2", Text: "archive_command fails"},
	}
	withHarness(t, func(c *harness) {
		c.setPair(p)
		c.Say("Restart", &witnessv1.RestartResponse{Procedure: "0a1b2c3d-13"})
		c.expect("pair restart sales --wait=false", exitDone, "archive_failing")
		if strings.Contains(c.allOutput(), "restart_pending") {
			t.Errorf("pair restart advises pair restart:\n%s", c.allOutput())
		}
		c.run("pair switchover sales --wait=false")
		if !strings.Contains(c.allOutput(), "restart_pending") {
			t.Errorf("a switchover hides the pending restart:\n%s", c.allOutput())
		}
	})
}
