package protocol

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// wantSiteFailover cuts the north off. The invariants check that a stops first, and that the loss is within the limit.
func (w *world) wantSiteFailover(t *testing.T) {
	t.Helper()
	from := w.now
	w.isolateHosts(north...)
	w.run(siteLimit + 5*time.Second)
	w.servedBy(t, "s", from, siteLimit+2*time.Second)
	w.wantRoles(t, "s", "t")
	w.wantRecovery(t)
}

// TestRevertedSiteStandby loses the north just as the standby's disks go back by more than the limit.
func TestRevertedSiteStandby(t *testing.T) {
	play := func(w *world) {
		revert := w.hosts["s"].snapshotDisks()
		w.run(3 * siteLimit)
		revert()
		w.powerOffHosts(north...)
		w.bootHosts("s")
		w.run(3 * siteLimit)
	}
	reconnect := func(t *testing.T, w *world, stall time.Duration) {
		t.Helper()
		w.powerOffHosts("t")
		s := w.hosts["s"]
		revert := s.snapshotDisks()
		w.run(3 * siteLimit)
		revert()
		s.db.stalled = w.now + stall
		s.boot()
		w.waitFor(t, siteLimit, "s streams", func() bool { return s.db.streamSource() != nil })
		w.run(time.Second) // any longer, and the primary would give up a stalled standby
		w.powerOffHosts(north...)
	}
	wantOperator := func(t *testing.T, w *world, target pair.HostID) {
		t.Helper()
		w.wantRoles(t, "a", "b")
		if no := pair.SiteVerdict(w.record, w.leader.watch, w.witnessNow()).Refusal(); no == nil ||
			no.Reason != pair.ReasonNotFollowing {
			t.Errorf("explained with %v", no)
		}
		w.mustSubmit(t, pair.PromoteReplicaRequest{Target: target, AcceptLoss: true, HostsOff: []pair.HostID{"a", "b"}, By: "op"})
		w.waitFor(t, time.Minute, "it serves", w.hosts[string(target)].db.isOpen)
		if c := w.record.Cost; !c.LossMore {
			t.Errorf("got the cost %+v, want a loss without a limit", c)
		}
	}
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"another spare has more: an operator decides", func(t *testing.T, w *world) {
			play(w)
			wantOperator(t, w, "t")
		}},
		{"no other copy is left: an operator decides", func(t *testing.T, w *world) {
			w.powerOffHosts("t")
			play(w)
			wantOperator(t, w, "s")
		}},
		{"the leader is lost with the site: an operator decides", func(t *testing.T, w *world) {
			w.powerOffHosts("t")
			w.after(3*siteLimit, func() { w.electLeader(election) })
			play(w)
			wantOperator(t, w, "s")
		}},
		{"it has reconnected, but not caught up", func(t *testing.T, w *world) {
			reconnect(t, w, time.Hour)
			if plan := pair.PlanReplicaPromotion(w.record, w.leader.watch, "s", w.witnessNow()); plan.LossLimit != 0 {
				t.Errorf("a forced failover promises to lose at most %v", plan.LossLimit)
			}
			w.run(3 * siteLimit)
			wantOperator(t, w, "s")
		}},
		{"it has caught up: the limit holds again", func(t *testing.T, w *world) {
			reconnect(t, w, 0)
			w.run(3 * siteLimit)
			if c := w.record.Cost; w.record.Primary != "s" || c.LossMore || c.Loss != siteLimit {
				t.Errorf("%s is the primary at a cost of %+v, want s within the limit", w.record.Primary, c)
			}
		}},
	})
}

// TestFaultDuringSitePromotion: the witness has decided on the data that the standby had before the fault.
func TestFaultDuringSitePromotion(t *testing.T) {
	play := func(t *testing.T, w *world, fault func()) {
		t.Helper()
		w.run(3 * siteLimit)
		w.powerOffHosts(north...)
		w.waitFor(t, 3*siteLimit, "s is promoted", func() bool { return w.record.Primary == "s" })
		fault()
		w.bootHosts("s")
		w.run(3 * siteLimit)
	}
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"a reboot: the loss is unknown", func(t *testing.T, w *world) {
			play(t, w, w.hosts["s"].powerOff)
			if c := w.record.Cost; !c.Served || !c.LossMore || c.Loss != 0 {
				t.Errorf("got the cost %+v", c)
			}
		}},
		{"a revert: it stays closed, and an operator promotes the other spare", func(t *testing.T, w *world) {
			play(t, w, w.hosts["s"].snapshotDisks())
			w.wantClosed(t, "s")
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"})
			w.waitFor(t, time.Minute, "t serves", w.hosts["t"].db.isOpen)
		}},
		{"a revert that an operator accepts: the loss is unknown", func(t *testing.T, w *world) {
			w.powerOffHosts("t")
			play(t, w, w.hosts["s"].snapshotDisks())
			w.mustSubmit(t, pair.PromoteReplicaRequest{Target: "s", AcceptLoss: true, By: "op"})
			w.waitFor(t, time.Minute, "s serves", w.hosts["s"].db.isOpen)
			if c := w.record.Cost; !c.LossMore || c.Loss != 0 {
				t.Errorf("got the cost %+v", c)
			}
		}},
	})
}

// TestSiteFailover checks rule R24.
func TestSiteFailover(t *testing.T) {
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"armed site cut off: its primary stops first", func(t *testing.T, w *world) { w.wantSiteFailover(t) }},
		{"exposed site cut off: its primary stops first", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.wantSiteFailover(t)
		}},
		{"at the longest report interval", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.wantSiteFailover(t)
		}},
		{"agent freezes at the last moment: its watchdog has a lease of time", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			w.isolateHosts(north...)
			w.waitFor(t, siteLimit, "a is about to stop", func() bool { return a.fenceAt.Sub(a.now()) < 2*tick })
			a.freeze()
			w.after(w.record.Policy.Lease+lease.FenceTime, a.db.kill)
			if w.waitFor(t, siteLimit, "s serves", w.hosts["s"].db.isOpen); a.db.running {
				t.Error("programs on the mirror's host can still write on a")
			}
		}},
		{"standby grants again after it reported no promise", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			w.isolateHosts(north...)
			request := lease.PartnerRequest{Host: "a", Message: a.state.PartnerMessage()}
			waitForProposal[pair.StartProcedure](t, w)
			w.hosts["s"].step(request) // delayed in the network
			w.wantNoWrites(t, siteLimit)
			waitForProposal[pair.PromoteReplica](t, w)
			if w.hosts["s"].step(request); w.hosts["s"].replies.SiteLease > 0 {
				t.Error("s grants a site lease while it is being promoted")
			}
			w.run(time.Second)
			w.wantRoles(t, "s", "t")
		}},
		{"standby restarts: it reports the promise that it may have given, and does not take over", func(t *testing.T, w *world) {
			s := w.hosts["s"]
			w.isolateHosts(north...)
			s.restart()
			if got := s.report().SitePromise; got < siteLimit {
				t.Errorf("it reports a site lease of %v, want %v", got, siteLimit)
			}
			w.run(3 * siteLimit)
			w.wantRoles(t, "a", "b")
			w.wantRecovery(t)
		}},
		{"standby loses its epoch file: no other spare is promoted", func(t *testing.T, w *world) {
			w.isolateHosts(north...)
			w.hosts["s"].loseFile()
			w.hosts["s"].restart()
			w.run(3 * siteLimit)
			w.wantRoles(t, "a", "b")
			w.wantRecovery(t)
		}},
		{"standby's epoch file goes back to when it was the primary: its site lease still runs", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.run(10 * time.Second)
			s := w.hosts["s"]
			s.file.Epoch, s.file.Followed, s.file.Primary, s.file.Mirror = 1, 1, "s", "t"
			w.isolateHosts("s")
			s.restart()
			if got := s.report().SitePromise; got < siteLimit {
				t.Errorf("it reports a site lease of %v, want %v", got, siteLimit)
			}
			clear(w.cuts)
			w.wantRecovery(t)
		}},
		{"primary returns just before the promotion: nothing is lost", func(t *testing.T, w *world) {
			w.isolateHosts(north...)
			waitForProposal[pair.StartProcedure](t, w)
			w.heal("a", "w")
			w.hosts["a"].sendHeartbeat()
			w.run(2 * time.Second)
			w.wantRecovery(t)
			w.wantRoles(t, "a", "b")
		}},
		{"primary returns during the promotion: it stays closed", func(t *testing.T, w *world) {
			w.isolateHosts(north...)
			waitForProposal[pair.PromoteReplica](t, w)
			w.heal("a", "w")
			w.hosts["a"].sendHeartbeat()
			w.wantRecovery(t)
			w.wantRoles(t, "s", "t")
		}},
		{"primary reaches only its mirror: the mirror takes over without loss", func(t *testing.T, w *world) {
			w.cutBetween([]string{"a"}, "c", "s", "t", "w")
			w.run(siteLimit + 5*time.Second)
			w.wantRoles(t, "b", "a")
			w.wantRecovery(t)
		}},
		{"exposed primary lost while its mirror reports: an operator decides", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.run(5 * time.Second)
			w.powerOffHosts("a")
			if w.runUntil(2*siteLimit, func() bool { return w.record.Procedure != nil || w.record.Last != nil }) {
				t.Error("a site failover has begun")
			}
		}},
		{"new primary lost before it is site-armed: no site failover", func(t *testing.T, w *world) {
			w.powerOffHosts("a")
			w.waitFor(t, 5*time.Second, "b serves", w.hosts["b"].db.isOpen)
			w.powerOffHosts("b")
			w.wantNoWrites(t, 2*siteLimit)
			if no := pair.SiteVerdict(w.record, w.leader.watch, w.witnessNow()).Refusal(); no.Reason != pair.ReasonNotSiteArmed {
				t.Errorf("explained with %v", no)
			}
		}},
		{"standby becomes the mirror: its site promise delays no failover", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.ExchangeRequest{Host: "s"})
			w.wantRecovery(t)
			from := w.now
			w.powerOffHosts("a")
			w.run(5 * time.Second)
			w.servedBy(t, "s", from, 3500*time.Millisecond)
		}},
		{"leader lost with the site: the next one states the loss", func(t *testing.T, w *world) {
			w.hosts["s"].db.trails, w.hosts["t"].db.trails = 200, 200
			w.run(5 * time.Second)
			w.powerOffHosts(north...)
			w.electLeader(election)
			w.wantSiteFailover(t)
			if c := w.record.Cost; c.Log < 100 || c.Log > uint64(len(w.forgiven)) || c.Loss != siteLimit || c.Outage < siteLimit {
				t.Errorf("stated %+v; %d writes are lost", c.Impact, len(w.forgiven))
			}
		}},
		{"site lost during a switchover", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.wantSiteFailover(t)
		}},
	})
}

// TestSiteLease checks rule R23 for a pair that is site-armed.
func TestSiteLease(t *testing.T) {
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"only the link, the other site or the witness fails: no commit waits", func(t *testing.T, w *world) {
			from := w.now
			for _, w.reportInterval = range []time.Duration{0, timing.MaxReportInterval} {
				for _, fault := range []func(){
					func() { w.cutBetween(north, south...) }, func() { w.powerOffHosts(south...) }, w.loseWitness,
				} {
					fault()
					w.run(siteLimit + 5*time.Second)
					w.electLeader(0)
					w.wantRecovery(t)
				}
			}
			w.wantSteady(t, from, 1)
		}},
		{"witness and standby lost: stops as predicted, until the witness is back", func(t *testing.T, w *world) {
			lost := pair.Lost{Witness: true, Hosts: map[pair.HostID]bool{"s": true, "t": true}}
			if p := pair.Predict(w.record, w.leader.watch, w.witnessNow(), lost); p.Fate != pair.FateDown {
				t.Errorf("predicted %+v", p)
			}
			w.loseWitness()
			w.powerOffHosts(south...)
			w.run(siteLimit)
			w.wantNoWrites(t, 5*time.Second)
			w.electLeader(0)
			w.run(2 * time.Second)
			w.servedBy(t, "a", w.now-time.Second, stall)
		}},
		{"limit lowered: the predicted outage includes the longer site lease", func(t *testing.T, w *world) {
			for _, limit := range []time.Duration{time.Minute, siteLimit} {
				w.mustSubmit(t, w.protectionRequest(pair.Protection{SiteLimit: limit}))
				w.run(5 * time.Second)
			}
			lost := pair.Lost{Hosts: map[pair.HostID]bool{"a": true, "b": true}}
			if p := pair.Predict(w.record, w.leader.watch, w.witnessNow(), lost); p.Outage < 50*time.Second {
				t.Errorf("predicted %+v", p)
			}
		}},
		{"standby answers but receives nothing: the loss stays within the limit", func(t *testing.T, w *world) {
			w.hosts["s"].db.stalled, w.hosts["t"].db.stalled = time.Hour, time.Hour
			w.cutBetween(north, "w")
			w.run(8 * time.Second)
			w.wantSiteFailover(t)
		}},
		{"standby stalls: another spare takes its place", func(t *testing.T, w *world) {
			from := w.now
			w.hosts["s"].db.stalled = time.Hour
			w.waitFor(t, siteLimit, "t is the site standby", func() bool { return w.record.SiteStandby == "t" })
			w.wantSteady(t, from, 1)
		}},
		{"agents restart without the witness: the primary serves on", func(t *testing.T, w *world) {
			from := w.now
			w.loseWitness()
			for _, name := range []string{"a", "s"} {
				w.hosts[name].restart()
				w.run(siteLimit)
			}
			w.wantSteady(t, from, 1)
		}},
		{"database restarts in place on another timeline: the site lease goes on", func(t *testing.T, w *world) {
			w.hosts["s"].db.trails = 100
			w.loseMirror(t)
			w.hosts["a"].crash()
			if w.runUntil(siteLimit, func() bool { return w.record.SiteStandby != "s" }) {
				t.Error("disarmed")
			}
		}},
		{"primary loses its epoch file", func(t *testing.T, w *world) {
			w.hosts["a"].loseFile()
			w.hosts["a"].restart()
			w.run(5 * time.Second)
			w.wantRecovery(t)
			w.wantSiteFailover(t)
		}},
		{"paused: the primary needs neither the witness nor the standby", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(time.Second)
			w.isolateHosts(north...)
			w.run(2 * siteLimit)
			w.wantSteady(t, from, 1)
		}},
		{"none is predicted while a drill keeps the mirror away", func(t *testing.T, w *world) {
			w.isolateHosts("b")
			w.run(5 * time.Second)
			r, lost := w.record, pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}
			for _, want := range []pair.Fate{pair.FateMoves, pair.FateUnknown} {
				if p := pair.Predict(r, w.leader.watch, w.leader.instant(), lost); p.Fate != want {
					t.Errorf("with drill %v: %+v", r.Drill, p)
				}
				r.Drill = &pair.Drill{Degree: pair.DegreePlug, Step: pair.DrillReturn}
			}
		}},
		{"break glass is refused while a spare answers", func(t *testing.T, w *world) {
			w.cut("a", "w")
			w.powerOffHosts("b")
			w.run(5 * time.Second)
			w.hosts["a"].step(lease.Override{})
			w.run(2 * siteLimit)
			if w.hosts["a"].file.Override {
				t.Error("a serves alone, although the witness may promote s")
			}
		}},
	})
}

// TestSiteArming checks that the primary is bound from the moment it asks to arm (rule R23).
func TestSiteArming(t *testing.T) {
	// askToArm returns an answer that a had not received when it asked. It receives no later one.
	askToArm := func(t *testing.T, w *world) lease.WitnessResponse {
		t.Helper()
		w.mustSubmit(t, w.protectionRequest(pair.Protection{SiteLimit: siteLimit}))
		waitForProposal[pair.ArmSite](t, w)
		w.isolateHosts(north...)
		return w.hosts["a"].witnessResponse(&w.record, w.leader, pair.Answer{})
	}
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"the answer is lost", func(t *testing.T, w *world) {
			askToArm(t, w)
			w.wantSiteFailover(t)
		}},
		{"rows may reach no standby", func(t *testing.T, w *world) {
			w.mustSubmit(t, w.protectionRequest(pair.Protection{SiteLimit: siteLimit}))
			isSiteArmed := func() bool { return w.record.SiteStandby != "" }
			w.waitFor(t, 3*siteLimit, "site-armed", isSiteArmed)
			w.hosts["a"].db.unfitUntil = w.now + 3*siteLimit
			if w.run(2 * siteLimit); isSiteArmed() {
				t.Error("the pair is still site-armed")
			}
			w.waitFor(t, 3*siteLimit, "site-armed again", isSiteArmed)
		}},
		{"an older answer arrives", func(t *testing.T, w *world) {
			w.hosts["a"].step(askToArm(t, w))
			w.wantSiteFailover(t)
		}},
		{"the agent restarts", func(t *testing.T, w *world) {
			askToArm(t, w)
			w.hosts["a"].restart()
			w.wantSiteFailover(t)
		}},
		{"the epoch file is lost while the request is being committed", func(t *testing.T, w *world) {
			a, older := w.hosts["a"], askToArm(t, w)
			a.loseFile()
			a.restart()
			older.Sent = a.now()
			a.handleAnswer(answer{response: older})
			w.wantSiteFailover(t)
		}},
		{"the request is lost, and the agent restarts: it asks again", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			link := a.linkAddress
			a.editReport = func(r *pair.Report) { r.SiteRequest = protocol.SiteRequestNone }
			w.mustSubmit(t, w.protectionRequest(pair.Protection{SiteLimit: siteLimit}))
			w.waitFor(t, siteLimit, "a asks to arm", func() bool { return a.file.Site.Standby != "" })
			w.cut("a", "w")
			a.restart()
			a.editReport, a.linkAddress = nil, link // nothing else raises the revision
			w.run(2 * time.Second)
			w.wantRecovery(t)
		}},
		{"no watchdog: not armed", func(t *testing.T, w *world) {
			w.hosts["a"].editReport = func(r *pair.Report) { r.StopsIfFrozen = false }
			w.mustSubmit(t, w.protectionRequest(pair.Protection{SiteLimit: siteLimit}))
			if w.runUntil(siteLimit, func() bool { return w.record.SiteStandby != "" }) {
				t.Error("site-armed")
			}
		}},
	})
}

// TestSiteDisarmNeedsNoSlot loses the second site of several pairs while the leader has no slot free, as in a fleet of
// thousands. Each pair must be disarmed before its primary stops.
func TestSiteDisarmNeedsNoSlot(t *testing.T) {
	e := newEnv()
	for range 20 {
		newPair(e, "a", "b", pair.DefaultPolicy()).layOutSites()
	}
	e.rhythm, e.ticks = 40*time.Millisecond, func() time.Duration { return 100 * time.Millisecond }
	e.startAll()
	e.run(8 * time.Second)
	for _, w := range e.pairs {
		w.mustSubmit(t, w.replicaRequest("s", true, 0))
	}
	e.run(3 * time.Second)
	for _, w := range e.pairs {
		w.mustSubmit(t, w.protectionRequest(pair.Protection{SiteLimit: siteLimit}))
	}
	e.run(5 * time.Second)
	if slices.ContainsFunc(e.pairs, func(w *world) bool { return w.record.SiteStandby == "" }) {
		t.Fatal("a pair is not site-armed")
	}
	from := e.now
	e.slots, e.reportInterval = 0, timing.MaxReportInterval
	e.electLeader(election)
	e.agentOf("s").powerOff()
	e.run(siteLimit)
	for _, w := range e.pairs {
		w.wantSteady(t, from, 1)
	}
	if len(e.faults) > 0 {
		t.Errorf("violations: %v", e.faults)
	}
}
