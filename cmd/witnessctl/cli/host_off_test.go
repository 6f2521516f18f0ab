package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

var errHostOff = nodetest.Refusal(codes.FailedPrecondition, "HOST_OFF_NOT_CONFIRMED",
	"db1 serves alone by right and does not answer: it may still be serving clients",
	"make sure that db1 is off or cut from its clients, then add --host-off db1")

// requireHostOff refuses a forced failover until the request confirms that db1 is off.
func (c *harness) requireHostOff() {
	c.setPair(nodetest.Pair("sales", nodetest.Exposed, nodetest.Silent("db1", time.Minute)))
	c.scriptProcedure("ForceFailover", &witnessv1.ForceFailoverResponse{Procedure: procedureID}, &procedureScript{kind: forced,
		steps: []stepAt{{0, release}, {4 * time.Second, withhold}, {5 * time.Second, promote}}, end: 6 * time.Second,
		outcome: doneOutcome("db2 serves epoch 8")})
	force := c.Answering("ForceFailover")
	c.Do("ForceFailover", func(call nodetest.Call, send func(proto.Message) error) error {
		if call.Request.(*witnessv1.ForceFailoverRequest).GetHostOff() == "" {
			return errHostOff
		}
		return force(call, send)
	})
}

func TestForcedFailover(t *testing.T) {
	const line = "pair failover sales --force --epoch 7 --accept-loss --reason 'db1 burnt down'"
	t.Run("stated by a flag", func(t *testing.T) {
		withHarness(t, func(c *harness) {
			c.requireHostOff()
			c.expectGolden("failover", line+" --host-off db1")
			want := &witnessv1.ForceFailoverRequest{Pair: "sales-0a1b2c3d", ExpectedEpoch: 7, AcceptLoss: true,
				HostOff: "db1", By: "ann@desk", Reason: "db1 burnt down"}
			if got := c.lastRequest("ForceFailover"); !proto.Equal(got, want) {
				t.Errorf("asked for %v, want %v", got, want)
			}
		})
	})
	t.Run("no terminal", func(t *testing.T) {
		withHarness(t, func(c *harness) {
			c.requireHostOff()
			c.expectGolden("failover-no-terminal", line)
			if n := len(c.Calls("ForceFailover")); c.code != exitRefused || n != 1 {
				t.Errorf("exit code %d after %d requests", c.code, n)
			}
		})
	})
	for typed, code := range map[string]int{"db1": exitDone, "": exitFailed, "yes": exitFailed, "db2": exitFailed} {
		t.Run(fmt.Sprintf("typed %q", typed), func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.requireHostOff()
				c.useTerminal(typed)
				c.expect(line, code, "Type its name to confirm")
				requests := map[int]int{exitDone: 2, exitFailed: 1}
				if n := len(c.Calls("ForceFailover")); n != requests[code] {
					t.Errorf("%d requests", n)
				}
				if code == exitFailed && !strings.Contains(c.err.String(), "nothing was changed") {
					t.Errorf("%s", c.allOutput())
				}
			})
		})
	}
	t.Run("another refusal asks nothing", func(t *testing.T) {
		withHarness(t, func(c *harness) {
			c.setPair(nodetest.Pair("sales"))
			c.useTerminal("db1")
			c.Fail("ForceFailover", nodetest.Refusal(codes.Aborted, "STALE_EPOCH", "decided on epoch 7", ""))
			c.expect(line, exitRefused, "STALE_EPOCH")
			if strings.Contains(c.allOutput(), "Type its name") {
				t.Errorf("%s", c.allOutput())
			}
		})
	})
}

func TestRemoveConfirmed(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales", nodetest.Silent("db1", time.Minute)))
		c.Do("RemovePair", func(call nodetest.Call, send func(proto.Message) error) error {
			if call.Request.(*witnessv1.RemovePairRequest).GetHostOff() != "db1" {
				return errHostOff
			}
			return send(&witnessv1.RemovePairResponse{})
		})
		c.useTerminal("db1")
		c.expect("pair remove sales", exitDone, "sales is removed")
	})
}

func TestAdopt(t *testing.T) {
	restored := nodetest.Pair("sales", func(p *witnessv1.Pair) {
		p.Stage = witnessv1.Stage_STAGE_RESTORED
		p.GetHosts()[1].GetReport().FileKnown = false
	})
	for typed, code := range map[string]int{"db2": exitDone, "db1": exitFailed} {
		withHarness(t, func(c *harness) {
			c.setPair(restored)
			c.Say("AdoptPair", &witnessv1.AdoptPairResponse{Pair: restored})
			c.useTerminal(typed)
			c.expect("pair adopt sales", code, "db2 has reported no epoch file")
			if code == exitDone && c.lastRequest("AdoptPair").(*witnessv1.AdoptPairRequest).GetHost() != "db2" {
				t.Error("did not waive the epoch file of db2")
			}
		})
	}
	withHarness(t, func(c *harness) {
		c.setPair(restored)
		c.Say("AdoptPair", &witnessv1.AdoptPairResponse{Pair: restored})
		c.expect("pair adopt sales --host db2", exitDone, "sales no longer waits for the epoch file of db2")
	})
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales", nodetest.NeverHeard))
		c.useTerminal("db2")
		c.expect("pair adopt sales", exitUsage, "2 hosts of sales have reported no epoch file", "--host HOST")
	})
}
