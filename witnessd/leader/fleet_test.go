package leader_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func (c *testLeader) changeLeader(agents ...*agent) {
	c.endTerm()
	o := c.startTerm()
	for _, a := range agents {
		a.join(o)
	}
}

func (c *testLeader) askSales(request pair.AdminRequest) error {
	o, _ := c.Term()
	_, err := o.Ask(c.t.Context(), leader.AdminRequest{Pair: "sales", Request: request})
	return err
}

func drainOf(host pair.HostID) campaign.Campaign {
	return campaign.Campaign{Kind: campaign.Drain, Hosts: []pair.HostID{host}, KeepSynchronous: true}
}

// TestDrainBindsUntilTheReboot: a new leader or a new agent process does not show that the maintenance is over.
func TestDrainBindsUntilTheReboot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b, _ := newPairWithSpare(t)
		policy := c.readPair(o, "sales").Record.Policy
		policy.Strict = true
		strict := pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}}
		restart := func(start, boot string) {
			b.who.Start, b.who.Incarnation = start, boot
			c.changeLeader(a, b)
			reportFor(10*time.Second, a, b)
		}
		restart("2", "first")
		c.startCampaign(drainOf("b"))
		reportFor(time.Second, a, b)
		if o := c.getCampaign().Outcome; o == nil || !o.Done {
			t.Fatalf("the drain ended as %+v", o)
		}
		restart("3", "first")
		wantRefusal(t, c.askSales(strict), campaign.ReasonDrained)
		restart("4", "second")
		if err := c.askSales(strict); err != nil {
			t.Errorf("after the reboot: %v", err)
		}
	})
}

func TestDrainedReplicaReplacesALostMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, _, s := newPairWithSpare(t)
		c.startCampaign(drainOf("s"))
		a.sendHeartbeat(requestExpose)
		reportFor(time.Second, s)
		a.sendHeartbeat(func(r *pair.Report) { r.Request, r.Sole = 0, true })
		reportFor(10*time.Second, a, s)
		if err := c.askSales(pair.ExchangeRequest{Host: "s"}); err != nil {
			t.Fatal(err)
		}
		reportFor(time.Second, a, s)
		if r := c.ledger.Pairs()[0]; r.Mirror != "s" {
			t.Errorf("the mirror is %s: %+v", r.Mirror, r.Procedure)
		}
	})
}

// TestScriptRespectsALaterPause: also under a leader that has not seen the pause begin.
func TestScriptRespectsALaterPause(t *testing.T) {
	for orderedAfter, want := range map[int64]campaign.State{-1: campaign.Waiting, 1: campaign.Begun} {
		synctest.Test(t, func(t *testing.T) {
			c, _, a, b, _ := newPairWithSpare(t)
			if err := c.askSales(pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}); err != nil {
				t.Fatal(err)
			}
			paused := c.ledger.Pairs()[0].Changed
			reportFor(time.Second, a, b)
			if err := c.askSales(pair.CommandRequest{Body: pair.RemoveReplica{Host: "s"}}); err != nil {
				t.Fatal(err)
			}
			c.startCampaign(campaign.Campaign{Kind: campaign.Run, Program: "patch", Started: paused + orderedAfter,
				Steps: []campaign.Step{{Host: "b", State: campaign.Waiting}}})
			c.changeLeader(a, b)
			reportFor(5*time.Second, a, b)
			if got := c.getCampaign().Steps[0].State; got != want {
				t.Errorf("ordered %d ms after the pause: the script is %v, want %v", orderedAfter, got, want)
			}
		})
	}
}

func TestDrainedClusterKeepsItsVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		c.startCampaign(drainOf("b"))
		reportVotes(time.Second, a, b)
		wantRefusal(t, c.changeCluster("pve", cluster.Remove{Force: true}), campaign.ReasonDrained)
		c.mustCommit(ledger.EncodeStartCampaign(campaign.Campaign{
			ID: "y", Kind: campaign.Undrain, Hosts: []pair.HostID{"b"}, AtOnce: 1,
		}))
		if err := c.changeCluster("pve", cluster.Remove{Force: true}); err != nil {
			t.Error(err)
		}
	})
}

func TestScheduleSkipsAPause(t *testing.T) {
	for pause, skipped := range map[time.Duration]bool{2 * time.Second: false, 12 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			c, _, a, b, _ := newPairWithSpare(t)
			setMode := func(m pair.Mode) {
				if err := c.askSales(pair.CommandRequest{Body: pair.SetMode{Mode: m}}); err != nil {
					t.Fatal(err)
				}
			}
			setMode(pair.ModeManual)
			r := c.ledger.Pairs()[0]
			c.startCampaign(campaign.Campaign{Kind: campaign.Switchover, To: "host=b", At: r.Changed + 10_000,
				Steps: []campaign.Step{{Pair: r.ID, Host: "a", State: campaign.Waiting}}})
			reportFor(pause, a, b)
			setMode(pair.ModeAutomatic)
			reportFor(12*time.Second, a, b)
			if got := c.getCampaign(); (got.Steps[0].Reason == pair.ReasonNotAutomatic) != skipped {
				t.Errorf("after a pause of %v: %+v", pause, got)
			}
		})
	}
}

func (c *testLeader) startRun(host pair.HostID) {
	c.mustCommit(ledger.EncodeStartCampaign(campaign.Campaign{
		ID: "run-" + string(host), Kind: campaign.Run, Program: "patch", AtOnce: 1,
		Steps: []campaign.Step{{Host: host, State: campaign.Waiting}},
	}))
}

// TestTwoRunsTakeTurns: both find their host safe in the same round, before either start is recorded.
func TestTwoRunsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		c.startRun("a")
		c.startRun("b")
		time.Sleep(250 * time.Millisecond)
		reportVotes(time.Second, a, b)
		if running := campaign.Drained(c.ledger.Campaigns()); len(running) != 1 {
			t.Errorf("the script runs on %d of the cluster's nodes", len(running))
		}
	})
}

// TestRunAwaitsAStoppedRunsScript: stopping a campaign does not end its script.
func TestRunAwaitsAStoppedRunsScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b, _ := newPairWithSpare(t)
		c.startRun("b")
		reportFor(time.Second, a, b)
		b.program = campaign.Program{Campaign: "run-b"}
		reportFor(time.Second, a, b)
		c.mustCommit(ledger.EncodeEndCampaign("run-b", campaign.Outcome{Reason: pair.ReasonAborted}, nil))
		c.startRun("a")
		for _, ended := range []bool{false, true} {
			b.program.Ended = ended
			reportFor(time.Second, a, b)
			if moves := len(c.ledger.Campaigns()[1].Steps) > 1; moves != ended {
				t.Errorf("the script on b has ended: %t; the primary moves there: %t", ended, moves)
			}
		}
	})
}

func TestSwitchoverAwaitsAStoppedRunsScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b, _ := newPairWithSpare(t)
		b.program = campaign.Program{Campaign: "stopped"}
		reportFor(time.Second, a, b)
		wantRefusal(t, c.askSales(pair.SwitchoverRequest{}), campaign.ReasonDrained)
		if got := c.readPair(o, "sales").Scripted; len(got) != 1 || got[0] != "b" {
			t.Errorf("a dry run sees scripts on %v", got)
		}
		b.program.Ended = true
		reportFor(time.Second, a, b)
		if err := c.askSales(pair.SwitchoverRequest{}); err != nil {
			t.Errorf("after the script: %v", err)
		}
	})
}

func TestCreateInADrainedPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b, _ := newPairWithSpare(t)
		drain, x := drainOf("b"), c.newAgent(o, "x", "id-x", "1")
		drain.Place, x.pairReport.Member.Place = "rack=1", "rack=1"
		c.startCampaign(drain)
		reportFor(time.Second, a, b, x)
		_, err := o.Create(t.Context(), pairSpec("crm", "x", "y"))
		wantRefusal(t, err, campaign.ReasonDrained)
		if _, err := o.Create(t.Context(), pairSpec("crm", "y", "x")); err != nil {
			t.Errorf("with the mirror there: %v", err)
		}
	})
}

// TestLoadingIsProgress: a node that is slow to load a large fleet must not be taken for stuck, or each new leader would
// step down in turn.
func TestLoadingIsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pairs = 50
		c := newLeader(t)
		o := c.startTerm()
		for i := range pairs {
			name := "p" + strconv.Itoa(i)
			if _, err := o.Create(t.Context(), pairSpec(name, pair.HostID(name+"a"), pair.HostID(name+"b"))); err != nil {
				t.Fatal(err)
			}
		}
		c.endTerm()
		before := c.Steps()
		c.startTerm()
		if steps := c.Steps() - before; steps < pairs {
			t.Errorf("loading %d pairs counted as %d steps", pairs, steps)
		}
	})
}
