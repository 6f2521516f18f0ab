package leader_test

import (
	"cmp"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// clusterAgent is the agent of a cluster node. It reports only when the test says so.
type clusterAgent struct {
	*agent
	*corosynctest.Node
}

func newClusterAgent(o *leader.Term, host pair.HostID, id uint32, boot string) clusterAgent {
	a := clusterAgent{&agent{who: leader.Agent{Host: host, ID: "id", Start: boot, Incarnation: boot}}, corosynctest.NewNode(id)}
	a.session = o.Join(a.who, a)
	return a
}

// Answer relies on the sequence being the send time.
func (a clusterAgent) Answer(answer leader.Answer) {
	a.agent.Answer(answer)
	if answer.Cluster != nil {
		a.HandleAnswer(answer.Cluster.Answer, time.Unix(0, int64(answer.Sequence)))
	}
}

func (a clusterAgent) sendReport(r *leader.ClusterReport) {
	a.session.Heartbeat(leader.Heartbeat{Sequence: uint64(time.Now().UnixNano()), Cluster: r})
}

func (a clusterAgent) lastVote() *leader.ClusterAnswer {
	answer, _ := a.lastAnswer()
	return answer.Cluster
}

// reportVotes has the agents report every 100 ms.
func reportVotes(d time.Duration, agents ...clusterAgent) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		runAndSettle(func() {
			for _, a := range agents {
				a.sendReport(&leader.ClusterReport{Report: a.Report()})
			}
		})
	}
}

func (c *testLeader) changeCluster(name string, q cluster.Request) error {
	o, _ := c.Term()
	_, _, err := o.ChangeCluster(c.t.Context(), leader.ClusterRequest{Cluster: name, Request: q})
	return err
}

func (c *testLeader) clusterRecord() cluster.Record {
	r, _ := c.ledger.FindCluster("pve")
	return r
}

// newWholeCluster returns the cluster pve, whose nodes a and b share the vote.
func newWholeCluster(t *testing.T) (c *testLeader, o *leader.Term, a, b clusterAgent) {
	t.Helper()
	c = newLeader(t)
	c.raiseFormatLevel()
	o = c.startTerm()
	for _, host := range []pair.HostID{"a", "b"} {
		if err := c.changeCluster("pve", cluster.AddNode{Host: host}); err != nil {
			t.Fatal(err)
		}
	}
	a, b = newClusterAgent(o, "a", 1, "boot"), newClusterAgent(o, "b", 2, "boot")
	reportVotes(time.Second, a, b)
	if !a.HasVote() || !b.HasVote() {
		t.Fatalf("the cluster has not formed: %+v, %+v", a.lastVote(), b.lastVote())
	}
	return c, o, a, b
}

func splitCluster(a, b clusterAgent) {
	a.EnterRing(14, 1)
	b.EnterRing(14, 2)
}

func isRefusal(err error, reason pair.Reason) bool {
	refusal, ok := errors.AsType[*pair.Refusal](err)
	return ok && refusal.Reason == reason
}

func TestVoteWaitsForConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		c.log.set(func() { c.log.held = true })
		reportVotes(vote.DefaultTimeout.Lease(), a, b)
		if a.HasVote() || b.HasVote() {
			t.Error("an unconfirmed leader has renewed a vote")
		}
		c.log.set(func() { c.log.held = false })
		if reportVotes(time.Second, a, b); !a.HasVote() {
			t.Errorf("no vote after the confirmation: %+v", a.lastVote())
		}
	})
}

func TestOnlyNewsOfAVoteIsHurried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		hurries, nudges, index := c.log.hurries.Load(), a.nudges.Load(), c.ledger.AppliedIndex()
		reportVotes(time.Second, a, b)
		if c.log.hurries.Load() != hurries || a.nudges.Load() != nudges || c.ledger.AppliedIndex() != index {
			t.Error("a steady cluster causes extra rounds, nudges or log entries")
		}
		splitCluster(a, b)
		reportVotes(time.Second, a, b)
		if c.log.hurries.Load() == hurries || a.nudges.Load() == nudges || !a.HasVote() || b.HasVote() {
			t.Errorf("a split was not decided with a hurry and a nudge: %+v, %+v", a.lastVote(), b.lastVote())
		}
	})
}

// TestVoteMovesOnATimer: a new leader waits out a silent node's lease from the start of its term (rule R4).
func TestVoteMovesOnATimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _, b := newWholeCluster(t)
		time.Sleep(2 * time.Second)
		c.endTerm()
		b.session = c.startTerm().Join(b.who, b)
		due := time.Now().Add(vote.DefaultTimeout.Lease() + vote.DefaultTimeout.Guard())
		b.EnterRing(14, 2)
		reportVotes(vote.DefaultTimeout.Lease(), b)
		time.Sleep(time.Until(due) - time.Millisecond)
		nudges := b.nudges.Load()
		if holder := c.clusterRecord().Holder; holder != "" {
			t.Fatalf("%s has the vote while its partner may have a lease", holder)
		}
		time.Sleep(5 * time.Millisecond)
		if holder := c.clusterRecord().Holder; holder != "b" || b.nudges.Load() == nudges {
			t.Errorf("the holder is %q, want b with a nudge", holder)
		}
	})
}

// TestUnknownClusterOutcome: the change stays pending, and ends the term (rule R3).
func TestUnknownClusterOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		c.log.set(func() { c.log.fail = errLost })
		splitCluster(a, b)
		reportVotes(time.Second, a, b)
		c.log.set(func() { c.log.fail = nil })
		reportVotes(time.Second, a, b)
		if got := a.lastVote(); got.Vote != vote.Unchanged || got.Reason != pair.ReasonChangeUndecided {
			t.Errorf("got %+v, want no vote while the change is undecided", got)
		}
		time.Sleep(5 * time.Second)
		if o, _ := c.Term(); o != nil {
			t.Fatal("the term continues")
		}
		if err := <-c.ended; !errors.Is(err, leader.ErrOutcomeUnknown) {
			t.Errorf("the term ended with %v", err)
		}
		c.ended <- nil
	})
}

func TestDroppedClusterChangeBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		c.log.set(func() { c.log.fail = leader.ErrNotProposed })
		before := c.proposed.Load()
		splitCluster(a, b)
		reportVotes(3*time.Second, a, b)
		if n := c.proposed.Load() - before; n < 3 || n > 12 || a.HasVote() {
			t.Errorf("%d proposals in 3 s, want 3 to 12; answer %+v", n, a.lastVote())
		}
		c.log.set(func() { c.log.fail = nil })
		time.Sleep(time.Second)
		if holder := c.clusterRecord().Holder; holder != "a" {
			t.Errorf("the holder is %q, want a", holder)
		}
	})
}

func TestClusterChangeQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newWholeCluster(t)
		before := c.ledger.AppliedIndex()
		for i := range uint64(300) {
			a.EnterRing(11+i, 1, 2)
			reportVotes(100*time.Millisecond, a, b)
		}
		if n := c.ledger.AppliedIndex() - before; n < 80 || n > 91 || !b.HasVote() {
			t.Errorf("%d changes in 30 s, want the burst of 60 and one a second; partner: %+v", n, b.lastVote())
		}
		if err := c.changeCluster("pve", cluster.Set{Handover: new(cluster.HandoverAuto)}); err != nil {
			t.Errorf("an operator's change: %v", err)
		}
		if reportVotes(2*time.Second, a, b); c.clusterRecord().JointRing != 310 {
			t.Errorf("the last ring was not recorded: %+v", c.clusterRecord())
		}
	})
}

func TestMissedClusterChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newWholeCluster(t)
		c.log.set(func() { c.log.unseen = true })
		splitCluster(a, b)
		if reportVotes(time.Second, a, b); !a.HasVote() || b.HasVote() {
			t.Errorf("the split was not decided: %+v, %+v", a.lastVote(), b.lastVote())
		}
		err := errors.Join(c.changeCluster("pve", cluster.Remove{Force: true}), c.changeCluster("new", cluster.AddNode{Host: "a"}))
		if all, _ := o.ReadClusters(t.Context(), ""); err != nil || len(all) != 1 {
			t.Fatalf("%d clusters, want 1: %v", len(all), err)
		}
		if reportVotes(time.Second, a, b); a.lastVote().Name != "new" || b.lastVote() != nil {
			t.Errorf("got %+v and %+v, want cluster new and none", a.lastVote(), b.lastVote())
		}
	})
}

// TestCopyOfAClusterNode: a copy gets no vote and ends no session while the original reports (rule R17).
func TestCopyOfAClusterNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, a, b := newWholeCluster(t)
		clone := newClusterAgent(o, "a", 1, "other boot")
		for _, r := range []*leader.ClusterReport{nil, {Invalid: "test"}} {
			runAndSettle(func() { clone.sendReport(r) })
		}
		reportVotes(10*time.Second, a, b, clone)
		if a.ended != nil || !a.HasVote() || clone.HasVote() || clone.lastVote().Reason != pair.ReasonDuplicateHost {
			t.Fatalf("original: %+v, ended by %v; copy: %+v", a.lastVote(), a.ended, clone.lastVote())
		}
		if reportVotes(6*time.Second, b, clone); !clone.HasVote() {
			t.Errorf("a rebooted host gets no vote: %+v", clone.lastVote())
		}
	})
}

func TestNoVoteWithoutAValidReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, a, _ := newWholeCluster(t)
		for want, r := range map[pair.Reason]*leader.ClusterReport{
			cluster.ReasonClientDown: nil, cluster.ReasonInvalidReport: {Invalid: "test"},
		} {
			runAndSettle(func() { a.sendReport(r) })
			if got := a.lastVote(); got.Vote != vote.Unchanged || got.Reason != want || got.Name != "pve" || got.Partner != "b" {
				t.Errorf("got %+v, want only the names and %s", got, want)
			}
		}
	})
}

func TestIdleClusterHostIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, a, _ := newWholeCluster(t)
		a.session.Leave()
		time.Sleep(2 * time.Minute)
		a.session = o.Join(a.who, a)
		reportVotes(time.Second, a)
		if present, err := o.Present(t.Context()); a.lastVote() == nil || !present["a"] {
			t.Errorf("the host has lost its cluster: %v, %v", present, err)
		}
	})
}

func TestConcurrentClusterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newWholeCluster(t)
		var calls sync.WaitGroup
		var errs [4]error
		for i, q := range [][2]string{{"both", "x"}, {"both", "y"}, {"first", "z"}, {"second", "z"}} {
			calls.Go(func() { errs[i] = c.changeCluster(q[0], cluster.AddNode{Host: pair.HostID(q[1])}) })
		}
		calls.Wait()
		all, _ := o.ReadClusters(t.Context(), "")
		if errs[0] != nil || errs[1] != nil || !isRefusal(cmp.Or(errs[2], errs[3]), pair.ReasonHostConflict) || len(all) != 3 {
			t.Errorf("%d clusters, want 3 and one conflict: %v", len(all), errs)
		}
		_, _, err := o.ChangeCluster(t.Context(), leader.ClusterRequest{
			Cluster: "both", Request: cluster.Remove{}, Limits: []string{"team=ops"},
		})
		if !isRefusal(err, cluster.ReasonUnknownCluster) {
			t.Errorf("a caller with other labels: %v", err)
		}
	})
}
