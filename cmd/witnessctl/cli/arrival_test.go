package cli

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// withUnknownMirror makes a new pair whose agent on db1 is connected, and whose host bd2 is unknown.
func withUnknownMirror(p *witnessv1.Pair) {
	p.Stage, p.Epoch, p.EpochChanged, p.Changed = witnessv1.Stage_STAGE_FORMING, 0, nil, nodetest.Ago(0)
	p.Members[1].Host, p.Mirror, p.Hosts[1].Host = "bd2", "bd2", "bd2"
	nodetest.NeverHeard(p)
	p.Hosts[0].Arrival = &witnessv1.Arrival{Detail: "its agent is connected"}
	p.Hosts[1].Arrival = &witnessv1.Arrival{Reason: "HOST_UNKNOWN", Detail: "the witness has never heard of bd2",
		Do: "install its agent", Similar: []string{"db2"}}
}

// TestCreateReportsUnknownHost checks that a misspelled host and a missing instance are reported promptly.
func TestCreateReportsUnknownHost(t *testing.T) {
	withHarness(t, func(c *harness) {
		start := time.Now()
		c.Say("CreatePair", &witnessv1.CreatePairResponse{Created: true, Pair: nodetest.Pair("sales", withUnknownMirror)})
		c.Do("GetPair", func(_ nodetest.Call, send func(proto.Message) error) error {
			p := nodetest.Pair("sales", withUnknownMirror)
			if time.Since(start) > time.Second {
				p.Hosts[0].Heard, p.Hosts[0].Report = true, &witnessv1.PairReport{Complaint: "db1 has no instance named mian"}
			}
			return send(&witnessv1.GetPairResponse{Pair: p})
		})
		c.expectGolden("create-unknown", "pair create sales --host db1=mian --host bd2")
		if c.took > 2*time.Second {
			t.Errorf("took %v", c.took)
		}
		c.expect("pair create sales --host db1=mian --host bd2 -o json", exitDone, `"reason": "HOST_UNKNOWN"`, `"db2"`)
		c.Fail("GetPair", errNoLeader)
		c.expect("pair create sales --host db1=mian --host bd2", exitDone, "its agent is connected")
		if c.took > 3*time.Second {
			t.Errorf("took %v to report the result", c.took)
		}
	})
}

// TestCreateAgain checks that a repeated create reports how the existing pair differs.
func TestCreateAgain(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("CreatePair", &witnessv1.CreatePairResponse{Pair: nodetest.Pair("sales")})
		c.expect("pair create sales --host db1 --host db2 --primary db2", exitDone, "its primary is db1, not db2")
		if c.run("pair create sales --host db1 --host db2"); strings.Contains(c.out.String(), "its primary is") {
			t.Errorf("the pair is as it was asked for:\n%s", c.out)
		}
	})
}

// TestExplainReportsUnknownHost checks that explain also reports the unknown host.
func TestExplainReportsUnknownHost(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: nodetest.Pair("sales", withUnknownMirror)})
		c.expect("pair explain sales", exitDone, "never heard of bd2", "Did you mean")
		c.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: nodetest.Pair("sales")})
		if c.run("pair explain sales"); strings.Contains(c.out.String(), "instance") {
			t.Errorf("unexpected note about hosts that have announced themselves:\n%s", c.out)
		}
	})
}
