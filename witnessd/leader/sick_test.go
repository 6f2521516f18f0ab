package leader_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// newPairThatLeavesSick returns an armed pair with the policy, and with hosts that are well.
func newPairThatLeavesSick(t *testing.T) (c *testLeader, a, b *agent) {
	t.Helper()
	c, o, a, b := newArmedPair(t)
	c.raiseFormatLevel()
	policy := c.readPair(o, "sales").Record.Policy
	policy.Health.LeaveSick = true
	if err := c.askSales(pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}}); err != nil {
		t.Fatal(err)
	}
	a.reportDisk(hosthealth.DiskWell)
	b.reportDisk(hosthealth.DiskWell)
	reportFor(5*time.Second, a, b)
	return c, a, b
}

func (a *agent) reportDisk(d hosthealth.Disk) {
	a.sendHeartbeat(func(r *pair.Report) {
		r.Health = hosthealth.Judge(hosthealth.Evidence{Running: true, Answers: true, Disk: d})
		r.Engine.Primary = r.Serving
	})
}

// wantKept fails unless the pair is idle, and its snapshot gives that reason for keeping the sick primary.
func (c *testLeader) wantKept(why pair.Reason) {
	c.t.Helper()
	o, _ := c.Term()
	if l := c.readPair(o, "sales"); l.Record.Procedure != nil || l.LeaveSickBlocked == nil ||
		l.LeaveSickBlocked.Reason != why {
		c.t.Fatalf("procedure %+v, blocked by %v; want none and %s", l.Record.Procedure, l.LeaveSickBlocked, why)
	}
}

// TestSickPrimaryIsLeft: it stops as in a crash, and either releases without proof or lets its lease expire.
func TestSickPrimaryIsLeft(t *testing.T) {
	for _, released := range []protocol.Epoch{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			c, a, b := newPairThatLeavesSick(t)
			a.reportDisk(hosthealth.DiskSlow)
			reportFor(time.Second, a, b)
			if p := c.ledger.Pairs()[0].Procedure; p == nil || !strings.Contains(p.Reason, "a disk of a is slow") {
				t.Fatalf("a second after the report, the procedure is %+v", p)
			}
			a.sendHeartbeat(func(r *pair.Report) { r.Serving, r.AskLease, r.Released = false, false, released })
			reportFor(time.Second, a, b)
			if released == 0 {
				reportFor(3*time.Second, a, b)
			}
			if r := c.ledger.Pairs()[0]; r.Primary != "b" {
				t.Errorf("after a release of epoch %d, the primary is %s: %v", released, r.Primary, c.eventKinds())
			}
		})
	}
}

func TestFailedAttemptCountsUnderTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := newPairThatLeavesSick(t)
		a.reportDisk(hosthealth.DiskSlow)
		reportFor(35*time.Second, a, b) // a ignores the order
		if !c.hasEvent(pair.FactProcedureFailed) {
			t.Fatal(c.eventKinds())
		}
		c.endTerm()
		time.Sleep(59 * time.Minute)
		o := c.startTerm()
		a.join(o)
		b.join(o)
		reportFor(10*time.Second, a, b)
		c.wantKept(pair.ReasonLeftRecently)
		if reportFor(20*time.Second, a, b); c.ledger.Pairs()[0].Procedure == nil {
			t.Error("no attempt after an hour")
		}
	})
}

// TestSharedStorageMovesNothing: the other hosts cross the limit later than the first.
func TestSharedStorageMovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := newPairThatLeavesSick(t)
		b.reportDisk(hosthealth.DiskSuspect)
		a.reportDisk(hosthealth.DiskSlow)
		reportFor(5*time.Second, a, b)
		c.wantKept(pair.ReasonMirrorNotWell)

		o, _ := c.Term()
		if _, err := o.Create(t.Context(), pairSpec("other", "x", "y")); err != nil {
			t.Fatal(err)
		}
		x := c.newAgent(o, "x", "id-x", "1")
		runAndSettle(func() { x.reportDisk(hosthealth.DiskSuspect) })
		b.reportDisk(hosthealth.DiskWell)
		reportFor(5*time.Second, a, b, x)
		c.wantKept(pair.ReasonManyHostsSick)
	})
}

// TestRareReportsAreRefreshedBeforeLeaving: the mirror may have been lost since it reported that it is well.
func TestRareReportsAreRefreshedBeforeLeaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := newPairThatLeavesSick(t)
		b.interval = 15 * time.Second
		reportFor(time.Second, a, b)
		reportFor(5*time.Second, a)
		nudges := b.nudges.Load()
		a.reportDisk(hosthealth.DiskSlow)
		if reportFor(time.Second, a); c.ledger.Pairs()[0].Procedure != nil || b.nudges.Load() == nudges {
			t.Fatalf("the mirror was not asked first: %v", c.eventKinds())
		}
		if reportFor(300*time.Millisecond, a, b); c.ledger.Pairs()[0].Procedure == nil {
			t.Error("no switchover after the mirror's report")
		}
	})
}
