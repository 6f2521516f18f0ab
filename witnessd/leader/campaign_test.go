package leader_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func (c *testLeader) startCampaign(o campaign.Campaign) {
	c.t.Helper()
	o.ID, o.AtOnce, o.By = "x", 1, "ann"
	for _, entry := range [][]byte{ledger.EncodeRaise(ledger.Level), ledger.EncodeStartCampaign(o)} {
		if result, err := c.log.Propose(c.t.Context(), entry); err != nil || result.(ledger.Result).Refusal != nil {
			c.t.Fatalf("%+v, %v", result, err)
		}
	}
}

func (c *testLeader) getCampaign() campaign.Campaign {
	all := c.ledger.Campaigns()
	return all[0]
}

// TestProgramIsOrderedOnce: the order to run a program is repeated, also by the next leader, until the host
// reports it.
func TestProgramIsOrderedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		both := func() {
			runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.AskLease = true }); b.sendHeartbeat(nil) })
		}
		ordered := func(from *agent) leader.ProgramOrder {
			answer, _ := from.lastAnswer()
			return answer.Pairs[0].Run
		}
		c.startCampaign(campaign.Campaign{Kind: campaign.Run, Program: "upgrade",
			Steps: []campaign.Step{{Host: "b", State: campaign.Waiting}}})
		both()
		both()
		want := leader.ProgramOrder{Campaign: "x", Program: "upgrade"}
		if got := ordered(b); got != want || ordered(a) != (leader.ProgramOrder{}) {
			t.Fatalf("b received %+v, a %+v", got, ordered(a))
		}
		c.endTerm()
		o := c.startTerm()
		a.join(o)
		b.join(o)
		both()
		both()
		if got := ordered(b); got != want {
			t.Fatalf("the next leader sent b %+v", got)
		}
		b.program = campaign.Program{Campaign: "x"}
		both()
		if got := ordered(b); got != (leader.ProgramOrder{}) || !c.getCampaign().UnderWay() {
			t.Errorf("b runs it already, but received %+v", got)
		}
		b.program.Ended, b.program.OK = true, true
		for range 3 { // the step ends, and then the campaign
			both()
		}
		if o := c.getCampaign().Outcome; o == nil || !o.Done {
			t.Errorf("the campaign ended as %+v", o)
		}
	})
}

// TestDrainedHostIsLeftAlone: planned changes never move a primary to a drained host, but a failover does.
func TestDrainedHostIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		c.startCampaign(campaign.Campaign{Kind: campaign.Drain, Hosts: []pair.HostID{"b"}})
		runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.AskLease = true }); b.sendHeartbeat(nil) })
		for _, adminRequest := range []pair.AdminRequest{pair.SwitchoverRequest{By: "me"}, pair.RestartRequest{By: "me"}} {
			_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: adminRequest})
			wantRefusal(t, err, campaign.ReasonDrained)
		}
		for range 12 { // a is silent
			time.Sleep(500 * time.Millisecond)
			runAndSettle(func() { b.sendHeartbeat(nil) })
		}
		if r := c.readPair(o, "sales").Record; r.Primary != "b" {
			t.Errorf("the primary is %s: no failover from a", r.Primary)
		}
	})
}
