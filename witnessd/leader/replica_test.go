package leader_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// reportFor has the agents report every 100 ms.
func reportFor(d time.Duration, agents ...*agent) {
	for range d / (100 * time.Millisecond) {
		runAndSettle(func() {
			for _, a := range agents {
				a.sendHeartbeat(nil)
			}
		})
	}
}

func (c *testLeader) mustCommit(entry []byte) {
	c.t.Helper()
	if result, err := c.log.Propose(c.t.Context(), entry); err != nil || result.(ledger.Result).Refusal != nil {
		c.t.Fatal(result, err)
	}
}

func (c *testLeader) addSpare(o *leader.Term, host pair.HostID) error {
	_, err := o.Ask(c.t.Context(), leader.AdminRequest{Pair: "sales",
		Request: pair.AddReplicaRequest{Replica: pair.Replica{Member: pair.Member{Host: host}, Spare: true}}})
	return err
}

func supportReplicas(r *pair.Report) {
	r.Engine.MaxReplicas, r.Followed = pair.MaximumReplicas, 1
	r.Member.SystemID = r.Engine.SystemID
}

// newPairWithSpare is newArmedPair with a usable spare on host s.
func newPairWithSpare(t *testing.T) (c *testLeader, o *leader.Term, a, b, s *agent) {
	t.Helper()
	c, o, a, b = newArmedPair(t)
	c.raiseFormatLevel()
	s = c.newAgent(o, "s", "id-s", "1")
	s.pairReport.Member.ServiceAddress, s.pairReport.HearsPartner, s.pairReport.PrimaryPosition = "s:5432", true, 1
	s.pairReport.Lag.Replayed = time.Second
	for _, host := range []*agent{a, b, s} {
		runAndSettle(func() { host.sendHeartbeat(supportReplicas) })
	}
	if err := c.addSpare(o, "s"); err != nil {
		t.Fatal(err)
	}
	reportFor(time.Second, a, b, s)
	if l := c.readPair(o, "sales"); pair.NextSpare(l.Record, l.Watch, l.Now) != "s" || l.ReplicaAgents["s"].ID != "id-s" {
		t.Fatalf("%v, agents %v", pair.SpareVerdict(l.Record, l.Watch, l.Now).Refusal(), l.ReplicaAgents)
	}
	return c, o, a, b, s
}

// TestReplicaHoldsItsInstance: also under the next leader, until it is removed and told so.
func TestReplicaHoldsItsInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _, _, s := newPairWithSpare(t)
		c.endTerm()
		o := c.startTerm()
		s.join(o)
		reportFor(time.Second, s)
		_, err := o.Create(t.Context(), pairSpec("crm", "s", "t"))
		wantRefusal(t, err, pair.ReasonHostConflict)
		if err := c.addSpare(o, "s"); err != nil {
			t.Errorf("added again without an instance: %v", err)
		}

		nudges := s.nudges.Load()
		remove := pair.CommandRequest{Body: pair.RemoveReplica{Host: "s"}}
		if _, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: remove}); err != nil {
			t.Fatal(err)
		}
		reportFor(time.Second, s)
		if answer, _ := s.lastAnswer(); len(answer.Removed) != 1 || len(answer.Pairs) != 0 || s.nudges.Load() == nudges {
			t.Errorf("after the removal: %+v, %d nudges", answer, s.nudges.Load()-nudges)
		}
		if _, err := o.Create(t.Context(), pairSpec("crm", "s", "t")); err != nil {
			t.Error(err)
		}
	})
}

// TestRefusedReplicasStayFree: neither a disconnected agent nor a concurrent change leaves an instance reserved.
func TestRefusedReplicasStayFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _, _ := newPairWithSpare(t)
		var last *agent
		for _, host := range []string{"w", "x", "y", "z"} {
			last = c.newAgent(o, host, host, "1")
			runAndSettle(func() { last.sendHeartbeat(supportReplicas) })
		}
		runAndSettle(last.session.Leave)
		wantRefusal(t, c.addSpare(o, "z"), pair.ReasonHostSilent)

		c.log.set(func() { c.log.delay = 500 * time.Millisecond })
		added := make(chan error)
		runAndSettle(func() { go func() { added <- c.addSpare(o, "w") }() })
		wantRefusal(t, c.addSpare(o, "x"), pair.ReasonChangeUndecided)
		wantRefusal(t, c.addSpare(o, "y"), pair.ReasonChangeUndecided)
		if err := <-added; err != nil {
			t.Fatal(err)
		}
		if _, err := o.Create(t.Context(), pairSpec("crm", "x", "z")); err != nil {
			t.Error(err)
		}
	})
}

func TestDrainedReplicaIsNoSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b, s := newPairWithSpare(t)
		c.mustCommit(ledger.EncodeStartCampaign(campaign.Campaign{
			ID: "drain-1", Kind: campaign.Drain, Hosts: []pair.HostID{"s"}, AtOnce: 1,
		}))
		_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.ExchangeRequest{Host: "s"}})
		wantRefusal(t, err, campaign.ReasonDrained)
		reportFor(time.Second, a, b, s)
		if l := c.readPair(o, "sales"); pair.NextSpare(l.Record, l.Watch, l.Now) != "" {
			t.Error("a drained host is the next spare")
		}
	})
}

// TestPromotionFencesBothMembers: the mirror's host also has a pair that a caller with labels may not access.
func TestPromotionFencesBothMembers(t *testing.T) {
	payroll := []string{"team=payroll"}
	for name, tt := range map[string]struct {
		limits      []string
		off, fenced []pair.HostID
	}{
		"no labels":                     {fenced: []pair.HostID{"a", "b"}},
		"labels":                        {limits: payroll},
		"labels, and the mirror is off": {limits: payroll, off: []pair.HostID{"b"}, fenced: []pair.HostID{"a"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, o, _, _, s := newPairWithSpare(t)
				var fenced []pair.HostID
				c.fence = func(_ context.Context, h pair.HostID, _ pair.Procedure) error {
					fenced = append(fenced, h)
					return nil
				}
				crm := pairSpec("crm", "b", "c")
				crm.Members[0].Instance = "crm"
				if _, err := o.Create(t.Context(), crm); err != nil {
					t.Fatal(err)
				}
				c.mustCommit(ledger.EncodeSetLabels(c.readPair(o, "sales").Record.ID, payroll))
				s.sendHeartbeat(func(r *pair.Report) { r.HearsPartner = false })
				c.endTerm() // the leader is lost with both members
				o = c.startTerm()
				s.join(o)
				reportFor(4*time.Second, s)
				_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Limits: tt.limits,
					Request: pair.PromoteReplicaRequest{Target: "s", AcceptLoss: true, HostsOff: tt.off}})
				if tt.fenced == nil {
					wantRefusal(t, err, pair.ReasonHostOffUnconfirmed)
				}
				reportFor(time.Second, s)
				if primary := c.readPair(o, "sales").Record.Primary; !slices.Equal(fenced, tt.fenced) || (primary == "s") != (tt.fenced != nil) {
					t.Errorf("fenced %v, want %v; the primary is %s; %v", fenced, tt.fenced, primary, err)
				}
			})
		})
	}
}

// TestAdoptionOfUnknownReplica restores a backup without replicas, after which s became the primary. No former primary
// may be adopted instead (rule R25).
func TestAdoptionOfUnknownReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		runAndSettle(func() { c.mustCommit(ledger.EncodeRestore(1, 1)) })
		s := c.newAgent(o, "s", "id-s", "1")
		s.id, s.pairReport.Epoch, s.pairReport.EpochPrimary = a.id, 3, "s"
		for _, host := range []*agent{a, b, s} {
			host.pairReport.EpochMirror = "b"
			for _, name := range []string{"a", "b", "s"} {
				listed := protocol.EpochHost{Host: name, Instance: "db", Spare: true}
				host.pairReport.EpochHosts = append(host.pairReport.EpochHosts, listed)
			}
		}
		reportFor(12*time.Second, a, b, s)
		if r := c.readPair(o, "sales").Record; r.Stage != pair.StageReady || r.Primary != "s" || !r.IsReplica("a") {
			t.Errorf("adopted as %+v", r)
		}
	})
}

// TestRestoreLeavesTheLastCopyRunning restores a backup from before s was added, after the loss of both members.
func TestRestoreLeavesTheLastCopyRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		runAndSettle(func() { c.mustCommit(ledger.EncodeRestore(1, 1)) })
		s := c.newAgent(o, "s", "id-s", "1")
		s.id, s.pairReport.Epoch, s.pairReport.EpochPrimary = a.id, 1, "a"
		s.pairReport.EpochHosts = []protocol.EpochHost{{Host: "s", Instance: "db"}}
		for _, h := range []pair.HostID{"a", "b"} {
			if _, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.WaiveEpochFileRequest{Host: h}}); err != nil {
				t.Fatal(err)
			}
		}
		isToldToLeave := func(agents ...*agent) bool {
			for range 100 {
				reportFor(100*time.Millisecond, agents...)
				if answer, _ := s.lastAnswer(); len(answer.Removed) > 0 {
					return true
				}
			}
			return false
		}
		if isToldToLeave(s) {
			t.Fatal("the last copy is told that it was removed")
		}
		if r := c.readPair(o, "sales").Record; r.Stage != pair.StageReady || r.IsReplica("s") {
			t.Fatalf("adopted as %+v", r)
		}
		if !isToldToLeave(a, s) {
			t.Error("s keeps running beside the adopted primary")
		}
	})
}

// TestOperatorAddsPrimaryAfterRestore restores a backup from before s replaced b and became the primary.
func TestOperatorAddsPrimaryAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		runAndSettle(func() { c.mustCommit(ledger.EncodeRestore(1, 1)) })
		c.raiseFormatLevel()
		s := c.newAgent(o, "s", "id-s", "1")
		for _, h := range []*agent{a, s} {
			h.id, h.pairReport.Epoch, h.pairReport.EpochPrimary, h.pairReport.EpochMirror = a.id, 3, "s", "a"
		}
		reportFor(5*time.Second, a, b, s)
		add := pair.AddReplicaRequest{Replica: pair.Replica{Member: pair.Member{Host: "s"}}}
		if _, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: add}); err != nil {
			t.Fatal(err)
		}
		reportFor(2*time.Second, a, b, s)
		if r := c.readPair(o, "sales").Record; r.Primary != "s" || r.Mirror != "a" || r.Replicas != nil {
			t.Errorf("adopted as %+v", r)
		}
	})
}

// TestRepeatedExchangeKeepsInstance: the second request names a host that is already the mirror.
func TestRepeatedExchangeKeepsInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _, _ := newPairWithSpare(t)
		runAndSettle(func() {
			a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
		})
		_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales",
			Request: pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "b"}}}})
		if m, _ := c.readPair(o, "sales").Record.Member("b"); err != nil || m.Instance != "db" {
			t.Errorf("the mirror is %+v: %v", m, err)
		}
	})
}
