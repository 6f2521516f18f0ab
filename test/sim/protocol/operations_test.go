package protocol

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file has the operators' commands of allActions.

// submitRequest sends an operator's request if a leader is available. A refusal is acceptable; it appears in the trace.
func (s *schedule) submitRequest(w *world, req pair.AdminRequest) {
	if w.leader == nil || w.leader.frozen {
		return
	}
	w.logf("operator asks: %T%+[1]v", req)
	w.submitRequest(req)
}

func (s *schedule) submitCommand(w *world, body pair.Body) {
	s.submitRequest(w, pair.CommandRequest{Body: body})
}

func (s *schedule) resume(w *world) {
	if w.record.Mode != pair.ModeAutomatic {
		s.submitCommand(w, pair.SetMode{Mode: pair.ModeAutomatic})
	}
}

func askSwitchover(s *schedule, r *rand.Rand) {
	s.submitRequest(s.anyPair(r), pair.SwitchoverRequest{})
}

func askRemoval(s *schedule, r *rand.Rand) { s.submitRequest(s.anyPair(r), pair.RemoveRequest{}) }

func askMode(s *schedule, r *rand.Rand) {
	w, paused := s.anyPair(r), pick(r, pair.ModeManual, pair.ModeObserve)
	s.submitCommand(w, pair.SetMode{Mode: pick(r, pair.ModeAutomatic, paused)})
}

func askForced(s *schedule, r *rand.Rand) {
	s.submitRequest(s.anyPair(r), pair.ForcedFailoverRequest{AcceptLoss: r.IntN(3) == 0})
}

// forceOff switches the primary off, forces a failover, and keeps the host off until that ends.
func forceOff(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	p := w.primary()
	s.keepOff(p.agent, func() bool { return w.record.Procedure != nil && w.record.Procedure.HostOff == p.id() })
	s.submitRequest(w, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: p.id()})
}

func fenceByPower(h *host) bool { h.powerOff(); return true }

func forceFenced(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	w.fences = pick(r, fenceByPower, func(*host) bool { return false })
	s.submitRequest(w, pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true})
}

// forceReplica models an operator whose word is true when it is given. The members may boot right afterwards.
func forceReplica(s *schedule, r *rand.Rand) {
	w := s.pairs[0]
	if w.record.Replicas == nil || !w.mayPromoteReplica() {
		return
	}
	req := promotionRequest(pick(r, w.record.Replicas.All()...).Host)
	if req.CanFence = r.IntN(3) == 0; req.CanFence {
		w.fences = fenceByPower
		s.isolateHosts(w.memberNames()...)
	} else {
		req.HostsOff = []pair.HostID{w.record.Primary, w.record.Mirror}
		w.powerOffHosts(w.memberNames()...)
	}
	s.run(w.record.Policy.Lease + 2*time.Second)
	s.submitRequest(w, req)
}

// mayPromoteReplica reports whether an operator may declare both members off. The manual keeps a host with an
// unrecorded break glass off the network until its epoch file is deleted, which the random boots would not respect.
// TestSiteLostAfterBreakGlass follows those steps.
func (w *world) mayPromoteReplica() bool {
	return !slices.ContainsFunc(w.parts, (*host).hasUnrecordedOverride)
}

// breakGlass models a truthful operator (rule R18): the hosts that the command names stay off until the witness has
// recorded the override. Commits may be lost only if the host was not a member of an armed pair.
func breakGlass(s *schedule, r *rand.Rand) {
	h := s.anyMember(r)
	w := h.w
	if !h.alive || h.frozen || !h.known || h.file.Epoch == 0 || slices.ContainsFunc(s.agents, s.isKeptOff) {
		return
	}
	pick(r, s.loseWitness, func() { s.cut(h.name, "w") })()
	named := h.state.OverrideHosts()
	for _, name := range named {
		s.keepOff(s.agentOf(name), h.hasUnrecordedOverride)
	}
	s.run(h.file.Longest + 2*time.Second)
	if !slices.Equal(named, h.state.OverrideHosts()) || h.wasReplaced() || h.missedBreakGlass() {
		return
	}
	if h.step(lease.Override{}); h.state.OverridePending() {
		s.counts["break glass"]++
		if _, member := w.record.Member(h.id()); !member || !w.record.Armed() || w.reverted {
			w.acceptLoss(w.missingWrites(h.db))
		}
	}
}

// wasReplaced reports whether an operator has taken h out of the pair, has tried to without an answer, or has promoted
// a host that h knows neither as its partner nor as a spare. In each case, break-glass.md says to stop.
func (h *host) wasReplaced() bool {
	r := &h.w.record
	if _, member := r.Member(h.id()); !member && !r.IsReplica(h.id()) {
		return true
	}
	if p := h.w.proposed; p != nil && r.Mirror == h.id() {
		if _, replaces := p.Command.Body.(pair.ReplaceMirror); replaces {
			return true
		}
	}
	return slices.ContainsFunc(h.w.parts, func(o *host) bool {
		return o.file.Primary == o.name && o.file.Epoch > h.file.Epoch && !slices.Contains(h.state.OverrideHosts(), o.name)
	})
}

// missedBreakGlass reports whether h knows nothing of a recorded break glass, so that its own epoch may be the lower one.
// Here too, break-glass.md says to stop.
func (h *host) missedBreakGlass() bool {
	recorded := max(h.w.record.Epoch, h.w.unrestored.Epoch) // The operator remembers what a restore has forgotten.
	return recorded >= h.file.Epoch+1_000_000
}

func (h *host) hasUnrecordedOverride() bool {
	recorded := h.file.Epoch <= h.w.record.Epoch || // or before a restore:
		slices.ContainsFunc(h.w.parts, func(o *host) bool { return !o.file.Override && o.file.Epoch > h.file.Epoch })
	return h.alive && h.managed && h.state.OverridePending() || h.file.Override && !recorded
}

func changeProfile(s *schedule, r *rand.Rand) {
	w, policy := s.anyPair(r), anyProfile(r)
	policy.Protection = w.record.Policy.Protection
	s.submitCommand(w, pair.SetPolicy{Policy: policy})
}

func changeProtection(s *schedule, r *rand.Rand) {
	w := s.pairs[0]
	lease := w.record.Policy.Lease
	limit := max(siteLimit, 5*lease)
	s.submitRequest(w, w.protectionRequest(pair.Protection{
		Strict: r.IntN(4) == 0, SpareAfter: pick(r, max(lease, 3*time.Second), 12*time.Second, pair.SpareOff),
		SiteLimit: pick(r, 0, limit, limit, limit, 2*limit),
	}))
}

func changeReplica(s *schedule, r *rand.Rand) { s.drawRole(pick(r, s.pairs[0].parts...), r) }

// drawRole makes a host a spare, a read replica, a delayed replica, or no replica.
func (s *schedule) drawRole(h *host, r *rand.Rand) {
	switch role := r.IntN(9); role {
	case 0:
		s.submitCommand(h.w, pair.RemoveReplica{Host: h.id()})
	case 1:
		s.submitRequest(h.w, h.w.replicaRequest(h.name, false, time.Hour))
	default:
		s.submitRequest(h.w, h.w.replicaRequest(h.name, role > 2, 0))
	}
}

// replaceMirror puts another host in the mirror's place, if the pair is paused or exposed.
func replaceMirror(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	others := slices.DeleteFunc(s.hostNames(), func(name string) bool { return slices.Contains(w.memberNames(), name) })
	// The break glass of a removed host is never recorded, so its partner could not be started again.
	if len(others) == 0 || slices.ContainsFunc(w.parts, (*host).hasUnrecordedOverride) {
		return
	}
	if !w.primary().db.data { // The operator would take the last copy out of the pair.
		return
	}
	name := pick(r, others...)
	if w.hosts[name] == nil {
		newHost(w, name)
	}
	s.submitCommand(w, pair.ReplaceMirror{Member: pair.Member{Host: pair.HostID(name), Instance: "db"}})
}

func askExchange(s *schedule, r *rand.Rand) {
	w := s.pairs[0]
	s.submitRequest(w, pair.ExchangeRequest{Host: pick(r, w.parts...).id()})
}

func askCampaign(kind campaign.Kind) func(*schedule, *rand.Rand) {
	return func(s *schedule, r *rand.Rand) {
		h := s.anyPart(r)
		o := campaign.Order{Kind: kind, Program: "p", AtOnce: 1 + r.IntN(2), KeepSynchronous: r.IntN(2) == 0}
		switch kind {
		case campaign.Restart, campaign.Switchover:
			o.Pairs = []pair.ID{h.w.record.ID}
		case campaign.SiteSwitch:
			o.Pairs, o.To = []pair.ID{h.w.record.ID}, "site="+h.site
		default:
			o.Hosts = []pair.HostID{h.id()}
		}
		if s.fleet.startCampaign(o) && kind == campaign.Switchover {
			s.fleet.all[len(s.fleet.all)-1].At = (s.now + randomMillis(r, 1, 5000)).Milliseconds()
		}
	}
}

// failSiteOver switches the primary's site off, and keeps it off while the campaign runs.
func failSiteOver(s *schedule, _ *rand.Rand) {
	w := s.pairs[0]
	if !w.mayPromoteReplica() {
		return
	}
	from := w.primary().site
	running := func(c campaign.Campaign) bool { return c.Kind == campaign.SiteFailover && c.UnderWay() }
	for _, a := range s.agents {
		if a.site == from {
			s.keepOff(a, func() bool { return slices.ContainsFunc(s.fleet.all, running) })
		}
	}
	s.run(w.record.Policy.Lease + 2*time.Second)
	s.fleet.startCampaign(campaign.Order{
		Kind: campaign.SiteFailover, Pairs: []pair.ID{w.record.ID}, SiteOff: "site=" + from, AtOnce: 1,
		To: map[string]string{"north": "site=south", "south": "site=north"}[from],
	})
}

func askDrill(s *schedule, r *rand.Rand) {
	s.submitRequest(s.anyPair(r), pair.DrillRequest{Degree: pick(r, pair.DegreeSwitchover, pair.DegreePlug)})
}

// askFailback prefers the mirror, in an open window. It backdates the pair's last change and brings the leader's scan
// forward, because a failback waits for minutes of calm.
func askFailback(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	policy := w.record.Policy
	policy.Preference = pair.Preference{Host: w.record.Mirror, Window: "daily 00:00-23:59"}
	s.submitCommand(w, pair.SetPolicy{Policy: policy})
	if s.run(time.Second); w.leader == nil || w.record.Procedure != nil {
		return
	}
	if w.record.Changed -= time.Hour.Milliseconds(); w.record.Last != nil {
		w.record.Last = new(*w.record.Last)
		w.record.Last.Ended -= time.Hour.Milliseconds()
	}
	w.leader.orders.schedule.Next = w.leader.instant()
	s.runUntil(time.Second, func() bool { return w.record.Procedure != nil })
	if p := w.record.Procedure; p != nil && strings.HasPrefix(p.Reason, "failback") {
		s.counts["failback"]++
	}
}

func askStopDrill(s *schedule, r *rand.Rand) { s.submitRequest(s.anyPair(r), pair.StopDrillRequest{}) }

func askCancel(s *schedule, r *rand.Rand) { s.submitRequest(s.anyPair(r), pair.CancelRequest{}) }

// askReclone sometimes starts a clone that takes half a minute.
func askReclone(s *schedule, r *rand.Rand) {
	h := s.anyPart(r)
	h.db.cloneTime = pick(r, 0, 30*time.Second)
	s.submitRequest(h.w, pair.RecloneRequest{Host: h.id()})
}

// askUpgrade upgrades a pair once, because the simulated database has two versions.
func askUpgrade(s *schedule, r *rand.Rand) {
	if w := s.anyPair(r); w.primary().db.system != upgradedSystem {
		s.submitRequest(w, upgradeRequest(r.IntN(3) == 0))
	}
}

func (s *schedule) decideUpgrade(w *world, r *rand.Rand) {
	if p := w.record.Procedure; p != nil && p.Step == pair.StepConfirm {
		s.submitRequest(w, w.decision(r.IntN(2) == 0))
	}
}

func askRestart(s *schedule, r *rand.Rand) {
	h := s.anyPart(r)
	req := pair.RestartRequest{Interrupt: h == h.w.primary()}
	if h.w.record.IsReplica(h.id()) {
		req.Replica = h.id()
	}
	s.submitRequest(h.w, req)
}

func askConfigure(s *schedule, r *rand.Rand) {
	s.submitCommand(s.anyPair(r), pair.Share{Settings: []pair.Setting{{Name: "work_mem", Value: pick(r, "4MB", "8MB")}}})
}
