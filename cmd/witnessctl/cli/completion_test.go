package cli

import (
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestCompletion(t *testing.T) {
	pairs := []*witnessv1.Pair{
		nodetest.Pair("sales"), nodetest.Pair("stock", nodetest.UnderWay(switchover, release)), nodetest.Pair("hr"),
	}
	tests := []struct{ line, want string }{
		{"pair show ''", "sales\tarmed, primary db1|stock\tswitching over, primary db1|hr\tarmed, primary db1"},
		{"pair show s", "sales\tarmed, primary db1|stock\tswitching over, primary db1"},
		{"pair show sales ''", ""},
		{"pair switchover sales --to ''", "db1\tprimary|db2\tmirror"},
		{"pair switchover sales --to db2", "db2\tmirror"},
		{"pair failover hr --host-off ''", "db1\tprimary|db2\tmirror"},
		{"pair switchover --to ''", ""},
		{"events --pair h", "hr\tarmed, primary db1"},
		{"procedure wait ''", "0a1b2c3d-12\tswitchover of stock"},
		{"node remove ''", "w1|w2"},
		{"node transfer --to w2", "w2"},
		{"pair list -o ''", "table|json|yaml"},
		{"pair set sales --profile ''", "lan\tlease 0.8 s, for one data center|" +
			"fast\tlease 1 s|default\tlease 3 s|" +
			"patient\tlease 12 s, for slow hosts"},
		{"pair list ''", ""},
		{"pair re", "reclone\treplace the data of a mirror or replica with a new clone|" +
			"reload\treload the database configuration on every host|" +
			"remove\tremove a pair; its primary keeps running|" +
			"replace-mirror\treplace the mirror with another host|restart\trestart a pair's databases, one at a time|" +
			"resume\tturn automatic failover back on"},
	}
	for _, tt := range tests {
		t.Run(tt.line, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: pairs, AsOf: nodetest.AsOf()})
				c.Say("GetStatus", &witnessv1.GetStatusResponse{Nodes: []*witnessv1.NodeStatus{{Id: "w1"}, {Id: "w2"}}})
				c.expect("__complete "+tt.line, exitDone)
				lines := strings.Split(strings.TrimSpace(c.out.String()), "\n")
				if got := strings.Join(lines[:len(lines)-1], "|"); got != tt.want || lines[len(lines)-1] != ":4" {
					t.Errorf("got %q, %s\nwant %q, :4", got, lines[len(lines)-1], tt.want)
				}
			})
		})
	}
}

// TestCompletionUnreached checks that completion gives up silently after a second.
func TestCompletionUnreached(t *testing.T) {
	withHarness(t, func(c *harness) {
		for _, a := range []string{"w1:7401", "w2:7401", "w3:7401"} {
			c.Freeze(a)
		}
		c.expect("__complete pair show ''", exitDone)
		if got := c.out.String(); got != ":4\n" || c.took > completionTimeout {
			t.Errorf("after %v: %q", c.took, got)
		}
	})
}

func TestCompletionScripts(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		withHarness(t, func(c *harness) { c.expect("completion "+shell, exitDone, "witnessctl") })
	}
}
