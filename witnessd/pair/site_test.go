package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

const siteLimit = 15 * time.Second

// leaderWithSiteLimit leads a pair with site failover and the remote spare s, which is not the site standby yet.
func leaderWithSiteLimit(t *testing.T) *leader {
	t.Helper()
	l := leaderWithSpare(t, "s")
	l.mustSubmit(l.protectionRequest(pair.Protection{SiteLimit: siteLimit}))
	l.sendAllReports()
	return l
}

func siteArmedLeader(t *testing.T, spares ...pair.HostID) *leader {
	t.Helper()
	l := leaderWithSiteLimit(t)
	for _, h := range spares {
		l.mustSubmit(l.spareRequest(h))
	}
	wantRefusal(t, l.applyCommand(pair.ArmSite{Standby: "s"}), pair.ReasonNone)
	l.sendAllReports()
	return l
}

func TestWhyThereIsNoSiteStandby(t *testing.T) {
	for want, change := range map[string]func(*leader){
		"site failover is off":     func(l *leader) { l.mustSubmit(l.protectionRequest(pair.Protection{})) },
		"no watchdog would stop a": func(l *leader) { l.sendReport("a", withReplicaFields, withoutWatchdog) },
		"waiting until s has":      func(*leader) {},
		"s is not replicating":     func(l *leader) { l.sendReport("s", withReplicaFields, complaining) },
		"reclone":                  func(l *leader) { l.mustSubmit(pair.RecloneRequest{Host: "s"}) },
		"remove":                   func(l *leader) { l.applyCommand(startOf(pair.KindRemove, pair.StepUnmanage, "")) },
	} {
		l := leaderWithSiteLimit(t)
		change(l)
		if got := pair.SiteVerdict(l.r, l.w, l.now).Refusal(); !strings.Contains(got.Detail, want) {
			t.Errorf("got %q, want %q", got.Detail, want)
		}
	}
}

func withoutWatchdog(r *pair.Report) { r.StopsIfFrozen = false }

func TestSiteStandbyNeedsAWatchdog(t *testing.T) {
	l := siteArmedLeader(t)
	l.sendReport("a", withReplicaFields, withoutWatchdog, func(r *pair.Report) { r.RequestRevision = l.r.Revision })
	if l.r.SiteStandby != "" {
		t.Errorf("%s is still the site standby", l.r.SiteStandby)
	}
}

func TestExplainAsksAboutSpareAndSite(t *testing.T) {
	l := siteArmedLeader(t)
	verdicts := pair.Explain(l.r, l.w, l.now)
	spare, site := verdicts[3], verdicts[4]
	if spare.Asked != pair.QuestionSpare || site.Asked != pair.QuestionSiteFailover {
		t.Fatalf("asked %s and %s", spare.Asked, site.Asked)
	}
	if v := spare.WithQuorum(l.r, l.w, l.now, votersOn("b b x")); len(v.Preconditions) != len(spare.Preconditions)+1 {
		t.Errorf("the mirror's machine has the quorum: %v", v)
	}
}

func TestSiteLossIsUnknownAmidChange(t *testing.T) {
	both := pair.Lost{Hosts: map[pair.HostID]bool{"a": true, "b": true}}
	for name, tt := range map[string]struct {
		change func(*leader)
		lost   pair.Lost
		want   pair.Reason
	}{
		"steady":      {func(*leader) {}, both, pair.ReasonNone},
		"a procedure": {func(l *leader) { l.applyCommand(startOf(pair.KindRestart, pair.StepRestart, "b")) }, both, pair.ReasonProcedureUnderWay},
		"cut off": {func(l *leader) {
			l.sendReport("s", withReplicaFields, func(r *pair.Report) { r.HearsPartner = false })
		}, both, pair.ReasonPrimarySilent},
		"a spare is due": {func(l *leader) {
			l.mustSubmit(l.protectionRequest(pair.Protection{SiteLimit: siteLimit, SpareAfter: l.r.Policy.Lease}))
			l.applyCommand(pair.ArmSite{Standby: "s"})
			l.sendAllReports()
			l.sendReport("b", withReplicaFields, complaining)
			l.sendReport("a", withReplicaFields, func(r *pair.Report) { r.Engine.MirrorDetached = true })
			l.after(time.Second)
		}, both, pair.ReasonChangeUndecided},
		"the primary is only silent": {func(l *leader) {
			l.applyCommand(pair.Arm{Host: "a"})
			l.requestLease("a")
			l.after(2 * time.Second)
			l.sendReport("b", withReplicaFields, func(r *pair.Report) { r.Promise, r.HearsPartner = 0, false })
			l.sendReport("s", withReplicaFields)
			l.after(2 * time.Second)
		}, pair.Lost{Hosts: map[pair.HostID]bool{"b": true}}, pair.ReasonPrimarySilent},
		"a new leader misses the mirror": {func(l *leader) {
			l.r.LongestLease = time.Minute
			l.startTerm()
			l.sendAllReports()
			l.after(5 * time.Second)
			l.sendReport("a", withReplicaFields)
			l.sendReport("s", withReplicaFields)
		}, pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}, pair.ReasonGrace},
	} {
		t.Run(name, func(t *testing.T) {
			l := siteArmedLeader(t, "c")
			tt.change(l)
			if got := pair.Predict(l.r, l.w, l.now, tt.lost); got.Reason != tt.want {
				t.Errorf("got %+v, want %s", got, tt.want)
			}
		})
	}
}

func TestRestartedSiteStandbyDoesNotTakeOver(t *testing.T) {
	restarted := func(r *pair.Report) { r.OnlyMarksChecked = true }
	both := pair.Lost{Hosts: map[pair.HostID]bool{"a": true, "b": true}}
	l := siteArmedLeader(t)
	l.sendReport("s", withReplicaFields, restarted)
	if pair.SiteVerdict(l.r, l.w, l.now).Ready() {
		t.Error("the pair is ready for a site failover")
	}
	if got := pair.Predict(l.r, l.w, l.now, both); got.Fate != pair.FateDown {
		t.Errorf("predicted %+v", got)
	}
	for range 60 {
		l.after(time.Second)
		l.reportCutOff("s", holding(1, 10), restarted)
	}
	if l.r.Primary != "a" || l.r.Procedure != nil || l.r.Last != nil {
		t.Errorf("primary %s, procedure %+v, outcome %+v", l.r.Primary, l.r.Procedure, l.r.Last)
	}
}

// TestSiteFailoverTimesOut: a spare that does not confirm the procedure may still grant leases.
func TestSiteFailoverTimesOut(t *testing.T) {
	unconfirmed := func(r *pair.Report) { r.Revision = 1 }
	same := func(*pair.Report) {}
	for name, tt := range map[string]struct {
		standby func(*pair.Report)
		want    pair.HostID
	}{
		"the standby":    {unconfirmed, "a"},
		"a better spare": {same, "s"},
	} {
		t.Run(name, func(t *testing.T) {
			l := siteArmedLeader(t, "c")
			l.r.Marks.Since = 1
			for ended := false; !ended && l.now < l.base.Add(time.Minute); ended = l.r.Last != nil || l.r.Epoch > 1 {
				l.after(time.Second)
				l.reportCutOff("c", holding(1, 20), unconfirmed)
				l.reportCutOff("s", holding(1, 10), tt.standby)
				if a := l.r.Activities(); l.r.SiteLeasesWithheld() && !strings.Contains(a[0].WaitsFor, "no more site leases") {
					t.Errorf("waits until %s", a[0].WaitsFor)
				}
			}
			if l.r.Primary != tt.want || tt.want == "a" && (l.r.Last == nil || l.r.Last.Reason != pair.ReasonTimedOut) {
				t.Errorf("primary %s, outcome %+v", l.r.Primary, l.r.Last)
			}
		})
	}
}

func TestSharedPlaces(t *testing.T) {
	r := soleRecord()
	r.Members[0].Place, r.Members[1].Place = "rack=1,room=2,site=north", "rack=1,room=3,site=north"
	if got := r.SharedPlaces(); len(got) != 1 || got[0] != "rack=1" {
		t.Errorf("they share %q", got)
	}
	if r.Members[1].Place = "rack=1,site=south"; len(r.SharedPlaces()) > 0 {
		t.Errorf("in different sites, they share %q", r.SharedPlaces())
	}
}
