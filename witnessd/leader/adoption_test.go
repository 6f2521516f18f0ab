package leader_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestUnlistedHostSupersedesBreakGlass restores a backup that lacks s, which took over after a had broken glass.
func TestUnlistedHostSupersedesBreakGlass(t *testing.T) {
	for name, hosts := range map[string][]protocol.EpochHost{
		"without replicas": nil,
		"with replicas":    {{Host: "s", Instance: "db"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, o, a, b := newArmedPair(t)
				runAndSettle(func() { c.mustCommit(ledger.EncodeRestore(1, 1)) })
				s := c.newAgent(o, "s", "id-s", "1")
				s.id, s.pairReport.Epoch, s.pairReport.EpochPrimary, s.pairReport.EpochMirror = a.id, 1_000_004, "s", "a"
				a.sendHeartbeat(func(r *pair.Report) {
					r.Epoch, r.EpochMirror, r.EpochHosts = 1_000_002, "s", hosts
					r.Override, r.Serving, r.HearsPartner = true, true, false
				})
				reportFor(20*time.Second, a, b, s)
				r := c.readPair(o, "sales").Record
				if hosts == nil && r.Stage != pair.StageRestored || hosts != nil && r.Primary != "s" {
					t.Errorf("pair is %v, in epoch %d of %s", r.Stage, r.Epoch, r.Primary)
				}
			})
		})
	}
}

// TestFormingRecordSupersedesNoHost removes a pair that had not begun at the time of the backup.
func TestFormingRecordSupersedesNoHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLeader(t)
		o := c.startTerm()
		c.createPair(o)
		b := c.newAgent(o, "b", "id-b", "1")
		b.id = c.readPair(o, "sales").Record.ID
		if _, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.RemoveRequest{By: "me"}}); err != nil {
			t.Fatal(err)
		}
		runAndSettle(func() { b.sendHeartbeat(func(r *pair.Report) { r.Epoch, r.EpochPrimary, r.Serving = 2, "b", true }) })
		if answer, _ := b.lastAnswer(); len(answer.Removed) != 1 || len(answer.Superseded) != 0 {
			t.Errorf("the serving primary received %+v", answer)
		}
	})
}

func TestStalledPrimaryIsStoppedOnlyForAReadyMirror(t *testing.T) {
	for _, notReady := range []string{"", "the disk is full"} {
		synctest.Test(t, func(t *testing.T) {
			c, o, a, b := newArmedPair(t)
			before := c.readPair(o, "sales").Record
			a.pairReport.Serving, a.pairReport.HungFor, a.pairReport.Engine.RestartBlocked = false, time.Minute, "full"
			b.pairReport.Engine.NotReady = notReady
			reportFor(before.Policy.PromoteTimeout+2*time.Second, a, b)
			if r := c.readPair(o, "sales").Record; (r.Procedure != nil || r.Epoch > before.Epoch) != (notReady == "") {
				t.Errorf("mirror reports %q: epoch %d, procedure %+v", notReady, r.Epoch, r.Procedure)
			}
		})
	}
}

func TestAdoptionWithoutAnyReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _, _ := newArmedPair(t)
		runAndSettle(func() { c.mustCommit(ledger.EncodeRestore(1, 1)) })
		c.endTerm()
		o := c.startTerm()
		time.Sleep(time.Hour)
		for _, host := range []pair.HostID{"a", "b"} {
			if err := c.askSales(pair.WaiveEpochFileRequest{Host: host}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		if stage := c.readPair(o, "sales").Record.Stage; stage != pair.StageReady {
			t.Errorf("the pair is %v after both hosts were given up, want ready", stage)
		}
	})
}
