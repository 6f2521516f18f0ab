package protocol

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file checks rule R32 as clients see it. If a host is lost for good during an operation, writes resume and a
// spare steps in as soon as they would without that operation, apart from the exceptions that the table declares.

// plannedOperations start from a healthy pair. The first starts nothing, and so checks the limits themselves.
func plannedOperations() []func(*schedule, *rand.Rand) {
	return []func(*schedule, *rand.Rand){
		func(*schedule, *rand.Rand) {}, askSwitchover, askForced, askExchange, askExchange, askConfigure, askRemoval,
		askDrill, askDrill, askDrill, askReclone, askReclone, askReclone, askRestart, askRestart, askRestart,
		askUpgrade, askUpgrade, askUpgrade, askCampaign(campaign.Restart), askCampaign(campaign.SiteSwitch), askFailback,
	}
}

// loseDuringOperations loses a host at some step of an operation. It repeats that, because a round costs less than a
// new schedule.
func (s *schedule) loseDuringOperations() {
	for range 3 {
		s.fleet.endAll(pair.ReasonAborted)
		if s.recoverAll(); len(s.faults)+len(s.stalls) > 0 {
			return
		}
		w := s.pairs[0]
		if p := w.record.Policy.Protection; w.sites && p.SpareAfter == 0 { // the default is minutes
			p.SpareAfter = max(spareAfter, w.record.Policy.Lease)
			s.submitRequest(w, w.protectionRequest(p))
		}
		if s.run(time.Second + s.reportInterval); !w.isSettled() || slices.ContainsFunc(w.parts, (*host).isLeaving) {
			continue
		}
		// The database of an agent that has lost its epoch file runs out its lease, which is an outage of its own.
		if !w.primary().report().Serving {
			continue
		}
		s.target = w
		lost := pick(s.r, s.anyMember, s.anyPart)(s.r)
		pick(s.r, plannedOperations()...)(s, s.r)
		running := w.record.Activities()
		for n := s.r.IntN(1 + s.r.IntN(8)); n > 0 && w.awaitNextStep() && w.currentStep() != ""; n-- {
			running = w.record.Activities()
		}
		step := w.currentStep()
		s.runUntil(s.upTo(pick(s.r, tick, time.Second, 5*time.Second)), func() bool { return w.currentStep() != step })
		if w.checkLoss(lost, running); w.record.Stage == pair.StageRemoved {
			return
		}
	}
}

// isLeaving reports whether a reboot that the plan has begun is still under way.
func (h *host) isLeaving() bool { return !h.alive || h.report().ShuttingDown }

// hostLoss is what is known about the loss of a host.
type hostLoss struct {
	host   pair.HostID
	at     time.Duration
	before pair.Record
	// The leader's claims just before it: a failover would follow, and a spare would replace this host.
	ready, hasSpare bool
	// operations holds the rows of the table that applied then or afterwards, and whether each declares an exception.
	operations map[string]bool
	protected  bool          // the condition was "ready", which leaves no room for an exception
	queueing   time.Duration // behind the other pairs, if the leader has a single slot
	promised   time.Duration // the rest of the mirror's promise, under a policy that a restored witness has forgotten
	assumed    time.Duration // the rest of the promise that the mirror's agent assumed at its start; no release ends it
	wasMember  bool          // then or afterwards
	wasFuture  bool          // an operation was to promote it
}

// checkLoss switches a host off and judges what follows. recent is what ran a moment ago, and may just have ended.
func (w *world) checkLoss(h *host, recent []pair.Activity) {
	r, watch, now := w.record, w.leader.watch, w.witnessNow()
	l := &hostLoss{
		host: h.id(), at: w.now, before: r, operations: map[string]bool{},
		ready:     h.id() == r.Primary && pair.FailoverBlocker(r, watch, now) == nil,
		hasSpare:  h.id() == r.Mirror && pair.SpareVerdict(r, watch, now).OK(),
		protected: pair.ConditionOf(r, watch, now, nil).Protection == pair.ProtectionReady,
	}
	if slices.ContainsFunc(w.fleet.all, campaign.Campaign.UnderWay) {
		l.protected = false // its next step can begin before the loss is detected
	}
	mirror := w.hosts[string(r.Mirror)]
	l.assumed = max(0, mirror.assumedEnd-w.now)
	if r.Revision.Generation() > 0 {
		l.promised = mirror.promise.until - w.now
	}
	if w.slots == 1 {
		l.queueing = time.Duration(len(w.pairs)-1) * stopTime
	}
	l.track(&r, append(recent, r.Activities()...))
	for name := range l.operations {
		w.counts["loss during "+name]++
	}
	h.powerOff()
	for w.now-l.at < l.spareLimit(w)+2*time.Second && len(w.faults) == 0 {
		w.runUntil(time.Second, func() bool { l.track(&w.record, w.record.Activities()); return false })
		if p := w.record.Procedure; p != nil && p.Step == pair.StepConfirm && w.submitRequest(w.decision(false)) != nil {
			w.submitRequest(w.decision(true))
		}
	}
	l.judge(w)
	if w.record.Drill != nil {
		w.submitRequest(pair.StopDrillRequest{})
	}
}

func (l *hostLoss) track(r *pair.Record, running []pair.Activity) {
	l.wasMember = l.wasMember || r.Primary == l.host || r.Mirror == l.host
	for _, a := range running {
		if a.Name != "promotion" || a.Host == l.host || len(l.operations) == 0 && r.Epoch == l.before.Epoch {
			l.operations[a.Name] = a.Exception != "" // any other promotion is the repair, or ends a switchover
		}
		l.wasFuture = l.wasFuture || a.FuturePrimary == l.host || a.Name == "promotion" && a.Host == l.host
	}
}

// isExcusedBy reports whether one of these operations has run, and the table declares an exception for it.
func (l *hostLoss) isExcusedBy(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return l.operations[name] })
}

// stopTime is how long the simulated database needs to stop and to serve again, on either host.
const stopTime = time.Second

// outageLimit returns the longest write downtime of a pair that is not strict.
func (l *hostLoss) outageLimit() time.Duration {
	p, limit := l.before.Policy, 200*time.Millisecond+l.queueing
	switch {
	case l.host == l.before.Primary:
		limit += max(l.before.LongestLease, l.promised, l.assumed) + stopTime
	case l.wasMember:
		limit += p.MirrorTimeout + stopTime
	}
	if l.protected && l.wasMember {
		return limit
	}
	if l.isExcusedBy("switchover", "forced failover", "promotion", "drill") {
		if limit += stopTime; l.wasFuture {
			limit += l.before.LongestLease
		} else if l.host != l.before.Primary && l.host != l.before.Mirror {
			limit += l.assumed
		}
	}
	if d := l.before.Drill; l.isExcusedBy("drill") && l.wasMember && d != nil && d.Degree == pair.DegreePlug {
		limit += l.before.Silence()
	}
	if l.isExcusedBy("restart of the primary", "restart of the mirror") || p.Strict && l.isExcusedBy("mirror exchange") {
		limit += stopTime
	}
	if l.isExcusedBy("upgrade (converting)", "upgrade (starting)") {
		limit += 3 * stopTime // with the operator's decision
	}
	if l.isExcusedBy("removal") && l.host == l.before.Primary {
		limit += p.ReleaseTimeout
	}
	return limit
}

// spareLimit returns when the pair must be armed again if it has a spare.
func (l *hostLoss) spareLimit(w *world) time.Duration {
	limit := l.outageLimit() + stopTime
	if l.wasMember && l.before.Replicas != nil {
		limit += l.before.Policy.SpareTimeout()
	}
	if p := l.before.Procedure; p != nil && l.wasMember && l.isExcusedBy("reclone of a replica", "restart of a replica") {
		if c, _ := l.before.Replicas.Find(p.Target); l.before.MayReplaceMirror(c) && !l.hasSpare {
			limit += w.hosts[string(c.Host)].db.cloneTime + stopTime
		}
	}
	return limit
}

// needsOperator reports whether the primary was lost while an operation had exposed the pair.
func (l *hostLoss) needsOperator(r *pair.Record) bool {
	d := l.before.Drill
	// After the drill's promotions; the step may not have been recorded yet.
	rejoining := d != nil && (d.Step == pair.DrillReturn || d.Step == pair.DrillCount || l.before.Right == pair.RightSole)
	return r.Primary == l.host && r.Right == pair.RightSole && !l.ready && (rejoining || l.isExcusedBy(
		"mirror exchange", "reclone of the mirror", "restart of the mirror", "promotion", "removal",
		"upgrade (checking)", "upgrade (converting)", "upgrade (starting)", "upgrade (cloning)"))
}

// expectsSpare reports whether a spare should have replaced the lost mirror by now.
func (l *hostLoss) expectsSpare(w *world) bool {
	r := &w.record
	drained := campaign.Drained(w.fleet.all)
	isSpare := func(c pair.Replica) bool {
		_, isDrained := drained[c.Host]
		return r.MayReplaceMirror(c) && c.Host != l.host && !isDrained
	}
	return l.hasSpare || r.Policy.SpareAfter != pair.SpareOff && slices.ContainsFunc(r.Replicas.All(), isSpare)
}

func (l *hostLoss) judge(w *world) {
	r, limit := &w.record, l.outageLimit()
	if r.Policy.Strict && l.wasMember {
		limit = l.spareLimit(w)
	}
	switch gap := w.longestGap(l.at); {
	case l.needsOperator(r):
		w.counts["loss needs an operator"]++
		l.forceFailover(w)
	case r.Mirror == l.host && r.Stage == pair.StageReady && l.expectsSpare(w):
		w.stall("no spare steps in", "%v; %s", l, w.summary())
	case r.Mirror == l.host && r.Stage == pair.StageReady && r.Policy.Strict: // commits wait, as without the operation
	case gap > limit:
		w.stall("outage too long", "%v, limit %v; %v; %s", gap, limit, l, w.summary())
	case l.ready:
		w.counts["ready, and failed over"]++
	case l.hasSpare:
		w.counts["spare stepped in as announced"]++
	}
}

// forceFailover checks that the operator can end the outage at once, if the mirror has a copy to promote.
func (l *hostLoss) forceFailover(w *world) {
	r := w.record
	if r.Stage == pair.StageRemoved || r.IsOutdated(r.Mirror) {
		return
	}
	bad := w.submitWithRetry(pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: l.host, Target: r.Mirror})
	if all := r.Replicas.All(); bad != nil && bad.Reason == pair.ReasonPrimarySilent && len(all) > 0 {
		bad = w.submitWithRetry(promotionRequest(all[len(all)-1].Host, l.host)) // the former mirror, as the refusal advises
	}
	if !w.runUntil(2*r.LongestLease+2*stopTime, func() bool { return w.primary().db.isOpen() }) {
		w.stall("forced failover fails", "%v; %s; refusal: %v", l, w.summary(), bad)
	}
}

// submitWithRetry repeats a request once if the refusal says to try again.
func (w *world) submitWithRetry(req pair.AdminRequest) *pair.Refusal {
	if bad := w.submitRequest(req); bad == nil || bad.Reason != pair.ReasonChangeUndecided {
		return bad
	}
	return w.submitRequest(req)
}

func (l *hostLoss) String() string {
	r := l.before
	return fmt.Sprintf("%s lost at %v during %v (primary %s, mirror %s, %s, %+v, ready %t, spare %t)", l.host, l.at,
		l.operations, r.Primary, r.Mirror, r.Policy.Profile, r.Policy.Protection, l.ready, l.hasSpare)
}

// TestLossDuringOperation has the cases that must not depend on a seed.
func TestLossDuringOperation(t *testing.T) {
	lose := func(name string, req pair.AdminRequest, step string) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			w.fleet = &fleet{s: &schedule{env: w.env}}
			w.hosts["t"].db.cloneTime = time.Hour
			w.run(2 * time.Second)
			w.mustSubmit(t, req)
			w.waitFor(t, 10*time.Second, step, func() bool { return w.currentStep() == step })
			w.run(2 * time.Second)
			w.checkLoss(w.hosts[name], nil)
		}
	}
	runSiteScenarios(t, pair.Protection{Strict: true, SpareAfter: spareAfter}, []scenario{
		{"mirror during a drill", lose("a", pair.DrillRequest{Degree: pair.DegreeSwitchover}, "drill/return")},
		{"primary during the reclone of a replica", lose("a", pair.RecloneRequest{Host: "t"}, "reclone/clone")},
		{"mirror during the reclone of a replica", lose("b", pair.RecloneRequest{Host: "t"}, "reclone/clone")},
	})
	runSiteScenarios(t, pair.Protection{SpareAfter: spareAfter}, []scenario{
		{"mirror during an upgrade, in a large fleet", func(t *testing.T, w *world) {
			w.hosts["b"].editReport = func(r *pair.Report) { r.Interval = time.Minute }
			lose("b", upgradeRequest(true), "upgrade/confirm")(t, w)
		}},
	})
}
