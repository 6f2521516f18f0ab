package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// reportRun lets host a report a run of its database.
func (l *leader) reportRun(run string, serving bool) {
	l.sendReport("a", func(r *pair.Report) { r.Engine.Run, r.Serving = run, serving })
	l.requestLease("a")
}

// advanceTime lets time pass while only the mirror reports.
func (l *leader) advanceTime(d time.Duration, mirror func(pair.HostID)) {
	for end := l.now.Add(d); l.now < end; mirror("b") {
		l.after(500 * ms)
	}
}

func (l *leader) factsOf(kind pair.FactKind) (causes []string) {
	for _, f := range l.facts {
		if f.Kind == kind {
			causes = append(causes, f.Cause)
		}
	}
	return causes
}

// TestOutages: every gap that clients notice is one event and the last cost, and no other gap is.
func TestOutages(t *testing.T) {
	for _, test := range []struct {
		name   string
		start  func(*testing.T) *leader
		story  func(l *leader, reportFrom func(pair.HostID))
		outage time.Duration // 0: none
		cause  string
	}{
		{"agent restart that clients do not notice", armedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.advanceTime(time.Second, reportFrom)
			l.reportRun("", false)
			l.reportRun("1", true)
		}, 0, ""},
		{"agent restart with a slow first check", armedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.startTerm()
			reportFrom("b")
			for range 24 {
				l.sendReport("a", func(r *pair.Report) { r.Serving, r.Starting = false, true })
				l.requestLease("a")
				l.advanceTime(500*ms, reportFrom)
			}
			l.reportRun("1", true)
			if down := l.factsOf(pair.FactPrimaryDown); len(down) > 0 {
				l.t.Errorf("events: %q", down)
			}
		}, 0, ""},
		{"reboot within the lease", armedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.advanceTime(2*time.Second, reportFrom)
			l.reportRun("", false)
			l.advanceTime(2*time.Second, reportFrom)
			l.reportRun("2", true)
		}, 3500 * ms, "restarted"},
		{"fenced while the mirror is lost too", armedLeader, func(l *leader, _ func(pair.HostID)) {
			l.after(8 * time.Second)
			l.reportRun("1", false)
			l.reportRun("1", true)
		}, 7500 * ms, "fenced"},
		{"crash of a sole primary", formedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Released = false, l.r.Epoch })
			l.advanceTime(time.Second, reportFrom)
			l.reportRun("2", true)
		}, time.Second, "stepped down"},
		{"restart of a hung database", formedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.after(9 * time.Second)
			l.sendReport("a", func(r *pair.Report) { r.Engine.Run, r.HungFor = "1", 9*time.Second })
			l.reportRun("", false)
			l.advanceTime(time.Second, reportFrom)
			l.reportRun("2", true)
		}, 10 * time.Second, "restarted"},
		{"restart after a hang has ended", formedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.sendReport("a", func(r *pair.Report) { r.Engine.Run, r.HungFor = "1", 5*time.Second })
			l.reportRun("1", true)
			l.reportRun("", false)
			l.advanceTime(time.Second, reportFrom)
			l.reportRun("2", true)
		}, time.Second, "restarted"},
		{"cut off from the witness only", armedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.advanceTime(time.Minute, reportFrom)
			l.reportRun("1", true)
		}, 0, ""},
		{"restart after a long time without the witness", formedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.advanceTime(time.Minute, reportFrom)
			l.reportRun("2", true)
		}, 3 * time.Second, "restarted"},
		{"agent and leader restart together", armedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.startTerm()
			reportFrom("b")
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.TermHeard, r.Starting = false, 0, true })
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Engine.Run, r.Starting = false, "1", true })
			l.reportRun("1", true)
		}, 0, ""},
		{"fenced under an earlier leader", armedLeader, func(l *leader, reportFrom func(pair.HostID)) {
			l.startTerm()
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.TermHeard = false, l.term-1 })
			l.advanceTime(time.Second, reportFrom)
			l.reportRun("2", true)
		}, time.Second, "at least"},
		{"a failover has its own cost", armedLeader, func(l *leader, _ func(pair.HostID)) {
			l.advanceTime(3500*ms, l.reportNoPromise)
			l.sendReport("b", func(r *pair.Report) { r.Serving = false })
			l.sendReport("b", func(r *pair.Report) { r.Engine.Run = "7" })
		}, 0, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := test.start(t)
			l.reportRun("1", true)
			test.story(l, func(h pair.HostID) { l.sendReports(h) })
			l.tick()
			got := l.factsOf(pair.FactOutage)
			if test.outage == 0 {
				if len(got) > 0 {
					t.Fatalf("events: %q", got)
				}
				return
			}
			if len(got) != 1 || !strings.Contains(got[0], test.cause) || !strings.Contains(got[0], test.outage.String()) {
				t.Fatalf("events: %q, want one of %v with %q", got, test.outage, test.cause)
			}
			if c := l.r.Cost; c == nil || c.Outage != test.outage || c.To != "a" || !c.Served {
				t.Errorf("last cost: %+v", c)
			}
		})
	}
}

// TestOutageEndsWithAcceptedLoss: a loss that was accepted on the host belongs to that outage, and to no later one.
func TestOutageEndsWithAcceptedLoss(t *testing.T) {
	l := formedLeader(t)
	l.reportRun("1", true)
	accepted := func(r *pair.Report) { r.Engine.Run, r.Engine.History.LossAccepted = "2", true }
	for i, want := range []bool{true, false} {
		l.advanceTime(5*time.Second, func(h pair.HostID) {
			l.sendReports(h)
			l.sendReport("a", holding(1, 50), accepted, func(r *pair.Report) { r.Serving = false })
		})
		l.sendReport("a", holding(1, 50), accepted)
		l.tick()
		got := l.factsOf(pair.FactOutage)
		if len(got) != i+1 || strings.Contains(got[i], "accepted the loss") != want || l.r.Cost.LossMore != want {
			t.Fatalf("outage %d: events %q, cost %+v, want a loss: %v", i, got, l.r.Cost, want)
		}
	}
}

// TestLongOutage: an ongoing outage is recorded once, and eventually misses its target.
func TestLongOutage(t *testing.T) {
	l := formedLeader(t)
	l.reportRun("1", true)
	l.advanceTime(6*time.Minute, func(h pair.HostID) {
		l.sendReport(h, func(r *pair.Report) { r.Promise, r.HearsPartner, r.Engine.Following = 0, false, false })
	})
	if got := l.factsOf(pair.FactPrimaryDown); len(got) != 1 || !strings.Contains(got[0], "no failover") {
		t.Errorf("events: %q", got)
	}
	l.reportRun("2", true)
	if len(l.factsOf(pair.FactOutage)) != 1 || len(l.factsOf(pair.FactTargetMissed)) != 1 {
		t.Errorf("events: %v", l.facts)
	}
}

func TestLongOutageDoesNotHideEmptiedTables(t *testing.T) {
	l := formedLeader(t)
	l.reportRun("1", true)
	l.advanceTime(6*time.Minute, func(h pair.HostID) {
		l.sendReport(h, func(r *pair.Report) { r.Promise, r.HearsPartner, r.Engine.Following = 0, false, false })
	})
	l.sendReport("a", withLocalData(protocol.LocalData{}), func(r *pair.Report) { r.Engine.Run, r.Serving = "2", true })
	const want = "lost no logged commit; a restart empties any unlogged tables"
	if got := l.factsOf(pair.FactTargetMissed); len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("events: %v", l.facts)
	}
}

// TestBreakGlassLeavesNoCost checks that neither an earlier outage nor the switch to the recorded epoch counts as
// the cost of a break glass, which is not measured.
func TestBreakGlassLeavesNoCost(t *testing.T) {
	l := armedLeader(t)
	l.reportRun("1", true)
	l.reportRun("2", true)
	if l.r.Cost == nil {
		t.Fatal("the restart has no cost")
	}
	l.after(20 * time.Second)
	epoch := l.r.Epoch + 1_000_000
	for range 2 { // the second report was sent before the host learned of the adoption
		l.sendReport("a", func(r *pair.Report) {
			r.Override, r.Epoch, r.EpochPrimary, r.Serving, r.Engine.Run = true, epoch, "a", true, "3"
		})
	}
	l.reportRun("", false)
	l.after(200 * ms)
	l.reportRun("4", true)
	l.tick()
	if len(l.factsOf(pair.FactBreakGlass)) != 1 || len(l.factsOf(pair.FactOutage)) != 1 || l.r.Cost != nil {
		t.Errorf("last cost %+v after the events %v", l.r.Cost, l.facts)
	}
	l.reportRun("5", true)
	if len(l.factsOf(pair.FactOutage)) != 2 {
		t.Errorf("a later outage was not recorded: %v", l.facts)
	}
}
