package protocol

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// agent is the process on a host, for all pairs there. Its clock is the world's with an offset and a rate of its
// own.
type agent struct {
	e       *env
	name    string
	address string // on the network; a copy of the host has another one
	site    string // empty in a world without sites
	boots   int    // how often the machine was lost: each boot is another incarnation
	clones  int    // how many copies were made of it
	reverts int    // how often its disks went back
	alive   bool
	frozen  bool
	queued  []func() // what arrived while it was frozen
	start   int
	offset  lease.Instant
	rate    float64
	// kernel means that the fence is independent of the agent (docs/reference/fencing.md, level kernel): it blocks
	// the port, and the database may keep running. Otherwise the agent kills the database.
	kernel bool

	parts         []*host
	sequence      uint64
	startName     string
	linkAddress   string
	schedule      timing.Schedule[lease.Instant]
	namedInterval time.Duration // as last announced by the witness
	muted         bool          // the last answer withheld a pair
	termHeard     uint64        // in the answer to the latest answered heartbeat, which was sent at termSent
	termSent      lease.Instant
	lastBeat      time.Duration
	lastLink      time.Duration
	due           bool // a heartbeat was asked for
	dueLink       bool
	program       struct { // the last script that it ran for a campaign
		of    string
		start int
		ends  time.Duration
	}
}

func newAgent(e *env, name string) *agent {
	return &agent{e: e, name: name, address: name, rate: 1, offset: lease.Instant(name[0]-'a'+1) * 1e11}
}

func (a *agent) instant(t time.Duration) lease.Instant {
	return a.offset + lease.Instant(float64(t)*a.rate)
}
func (a *agent) now() lease.Instant { return a.instant(a.e.now) }

func (a *agent) incarnation() string { return fmt.Sprint(a.name, a.boots) }

// toWorldTime converts a duration from the agent's clock to the simulation's clock.
func (a *agent) toWorldTime(d time.Duration) time.Duration { return time.Duration(float64(d) / a.rate) }

// boot starts the agent.
func (a *agent) boot() {
	a.start++
	a.startName, a.linkAddress = fmt.Sprint(a.start), fmt.Sprintf("%s:%d", a.name, a.start)
	a.alive, a.frozen, a.queued, a.due, a.dueLink = true, false, nil, false, false
	a.schedule, a.namedInterval, a.termHeard, a.termSent = timing.Schedule[lease.Instant]{}, 0, 0, 0
	for _, h := range a.parts {
		h.handleAgentStart()
	}
	a.tickLoop(a.start)
	a.observeLoop(a.start)
}

// killAgent kills the agent and leaves its databases running.
func (a *agent) killAgent() {
	for _, h := range a.parts {
		h.cancelOp()
	}
	a.alive = false
	a.start++
	a.e.logf("agent of %s killed", a.name)
}

// powerOff kills everything on the host.
func (a *agent) powerOff() {
	a.killAgent()
	for _, h := range a.parts {
		h.db.kill()
		h.mark, h.answered = lease.Mark{}, false
		h.fenceAt, h.endless = 0, false
	}
	a.boots++
	a.e.logf("host %s lost", a.address)
}

func (a *agent) freeze() { a.frozen = true; a.e.logf("agent of %s frozen", a.name) }

func (a *agent) thaw() {
	if a.frozen {
		a.e.logf("agent of %s goes on", a.name)
	}
	a.frozen = false
	queued := a.queued
	a.queued = nil
	for _, do := range queued {
		do()
	}
}

// receive delivers an event now, or when the frozen agent resumes.
func (a *agent) receive(do func()) {
	start := a.start
	if !a.frozen {
		do()
		return
	}
	a.queued = append(a.queued, func() {
		if a.start == start && a.alive {
			do()
		}
	})
}

func (a *agent) tickLoop(start int) {
	if a.start != start {
		return
	}
	if !a.frozen {
		for _, h := range a.parts {
			h.step(lease.Tick{})
		}
		partnersDue := a.e.now-a.lastLink >= a.heartbeatInterval()
		if a.reportDue() || partnersDue && a.schedule.Relaxed() && a.stateChanged() {
			a.sendHeartbeat()
		}
		if partnersDue {
			a.beatPartners()
		}
	}
	a.e.after(durationOr(a.e.ticks, tick), func() { a.tickLoop(start) })
}

// heartbeatInterval returns the shortest heartbeat interval of the agent's pairs.
func (a *agent) heartbeatInterval() time.Duration {
	shortest := time.Duration(0)
	for _, h := range a.parts {
		if d := h.state.File.Timing.Heartbeat; h.managed && d > 0 && (shortest == 0 || d < shortest) {
			shortest = d
		}
	}
	if shortest == 0 {
		return 500 * time.Millisecond
	}
	return shortest
}

// isScripted reports whether heartbeats keep an exact rhythm, to which the faults of a scenario are timed.
func (a *agent) isScripted() bool { return a.e.ticks == nil && a.e.reportInterval == 0 }

func (a *agent) reportDue() bool {
	if a.isScripted() {
		return a.e.now-a.lastBeat >= a.heartbeatInterval()
	}
	return a.now() >= a.schedule.Next(a.cadence())
}

// cadence returns how often the agent must currently report to the witness.
func (a *agent) cadence() (c timing.Cadence) {
	for _, h := range a.parts {
		if t := h.state.File.Timing; h.managed && t.Heartbeat > 0 {
			policy := timing.ReportPolicy{Heartbeat: t.Heartbeat, Lease: t.Lease, Guard: t.Guard}
			c = c.Merge(policy.Cadence(a.namedInterval, a.muted || h.state.Urgent(a.now())))
		}
	}
	return cmp.Or(c, timing.Unpaired().Cadence(a.namedInterval, a.muted))
}

// stateChanged reports whether anything has changed since the last heartbeat.
func (a *agent) stateChanged() bool {
	return slices.ContainsFunc(a.parts, func(h *host) bool {
		report := h.report()
		return !h.isMuted() && !report.SameState(&h.reported)
	})
}

// leaderChanged delivers the nudge that the nodes broadcast after an election.
func (a *agent) leaderChanged() {
	if !a.isScripted() && !a.schedule.Relaxed() {
		a.scheduleHeartbeat()
	}
}

func (a *agent) observeLoop(start int) {
	if a.start != start {
		return
	}
	if !a.frozen {
		for _, h := range a.parts {
			if h.judgeHealth(); h.db.hung {
				h.step(lease.ObservationFailed{})
				continue
			}
			h.step(lease.EngineObserved{Engine: h.observe()})
		}
	}
	a.e.after(observeInterval, func() { a.observeLoop(start) })
}

// scheduleHeartbeat sends one heartbeat for all requests made in the same millisecond.
func (a *agent) scheduleHeartbeat() {
	if !a.due {
		a.due = true
		a.e.after(time.Millisecond, func() { a.due = false; a.sendHeartbeat() })
	}
}

func (a *agent) sendHeartbeat() {
	if !a.alive || a.frozen {
		return
	}
	a.sequence++
	a.lastBeat = a.e.now
	announce, _ := a.schedule.Send(a.now(), a.cadence(), float64(a.sequence*7%10)/10)
	reports := make([]hostReport, 0, len(a.parts))
	for _, h := range a.parts {
		if !h.isMuted() {
			h.reported = h.report()
			report := h.convertReport(h.reported)
			report.Interval = announce
			reports = append(reports, hostReport{h, report})
		}
	}
	a.e.deliverHeartbeat(a, reports)
}

// acknowledgeTerm takes the term of any answer, also of one that withholds every pair, as the real agent does.
func (a *agent) acknowledgeTerm(term uint64, sent lease.Instant) {
	if sent < a.termSent {
		return
	}
	if term != a.termHeard {
		a.scheduleHeartbeat()
	}
	a.termHeard, a.termSent = term, sent
}

func (a *agent) schedulePartnerHeartbeats() {
	if !a.dueLink {
		a.dueLink = true
		a.e.after(time.Millisecond, func() { a.dueLink = false; a.beatPartners() })
	}
}

// partnerMessage is one pair's message to the partner's agent.
type partnerMessage struct {
	h   *host // of the agent that asks
	msg lease.PartnerMessage
}

// beatPartners sends each partner host a heartbeat for the pairs that they share.
func (a *agent) beatPartners() {
	if !a.alive || a.frozen {
		return
	}
	a.lastLink = a.e.now
	callees := make([][]lease.Peer, 0, 4)
	for _, h := range a.parts {
		callees = append(callees, h.state.Callees())
	}
	for _, p := range a.e.agents {
		var words []partnerMessage
		for i, h := range a.parts {
			calls := slices.ContainsFunc(callees[i], func(c lease.Peer) bool { return c.Host == p.name })
			if p != a && h.managed && !h.isMuted() && calls {
				words = append(words, partnerMessage{h, h.state.PartnerMessage()})
			}
		}
		if len(words) > 0 {
			a.askPartner(p, words)
		}
	}
}

func (a *agent) askPartner(p *agent, words []partnerMessage) {
	sent, start, sentAt := a.now(), a.start, a.e.now
	a.e.send(a.address, p.name, func() {
		if !p.alive {
			return
		}
		p.receive(func() {
			replies := make([]partnerMessage, 0, len(words))
			for i := range words {
				if h := words[i].h.w.hosts[p.name]; h != nil && h.managed && !h.isMuted() {
					h.replies = nil
					h.measureLag(&words[i].msg)
					h.step(lease.PartnerRequest{Host: a.name, Message: words[i].msg})
					if h.replies != nil {
						replies = append(replies, partnerMessage{words[i].h, *h.replies})
						if asker := words[i].h; asker.releasedAt > sentAt && h.replies.Epoch <= asker.released {
							continue // a frozen agent answers late, and the release has ended the lease in advance
						}
						if h.replies.Lease > 0 {
							h.promise.add(h.replies.Epoch, a.e.now+h.toWorldTime(h.replies.Lease))
							h.promisedTo, h.promisedAt = a.name, a.e.now
						}
					}
				}
			}
			a.e.send(p.name, a.address, func() {
				if a.start == start {
					a.receive(func() { a.handlePartnerReplies(p.name, replies, sent) })
				}
			})
		})
	})
}

func (a *agent) handlePartnerReplies(partner string, replies []partnerMessage, sent lease.Instant) {
	for i := range replies {
		if h := replies[i].h; !h.isMuted() {
			if replies[i].msg.Epoch > 0 && partner == h.file.Peer.Host {
				h.partnerAnswered = max(h.partnerAnswered, a.e.now-a.toWorldTime(a.now().Sub(sent)))
			}
			h.step(lease.PartnerResponse{Sent: sent, Host: partner, Message: replies[i].msg})
		}
	}
}
