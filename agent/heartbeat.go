package agent

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/health"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// firstInterval is the heartbeat interval until a pair's policy is known.
const firstInterval = 500 * time.Millisecond

// minSendInterval limits the rate of immediate heartbeats, so that a burst of changes is batched.
const minSendInterval = 5 * time.Millisecond

// maxUnanswered limits how many unanswered heartbeats are tracked. An answer to an older one could only grant a
// lease that has nearly expired.
const maxUnanswered = 64

// heartbeatState schedules heartbeats to the witness and tracks their answers. The loop owns it.
type heartbeatState struct {
	sequence       uint64
	term           uint64 // from the newest answer; not the highest term, which a restore can lower
	termOf         uint64 // sequence number of that answer
	last           lease.Instant
	answered       lease.Instant // when the latest answered heartbeat was sent
	schedule       timing.Schedule[lease.Instant]
	reportInterval time.Duration            // from the latest answer
	reported       []link.PairReport        // in the last heartbeat
	sent           map[uint64]lease.Instant // unanswered, by sequence
	sendNow        bool                     // send without waiting for the schedule
	sendPartners   bool
	linked         lease.Instant // last send to partners; extra reports to the witness must not delay the next
	linkedExtra    lease.Instant // last send to partners for rule R30, which must not delay the next either
	reply          lease.PartnerMessage
	unknown        map[string]unknownPair // pairs that name an instance this agent does not have
	keepReporting  bool                   // report as often as an urgent host; see followInterval
	warnedUnpaired bool                   // warnIfUnpaired has logged its warning
	refused        map[string]string      // by endpoint: why the session is refused
	roundTrips     roundTrips
}

type unknownPair struct{ name, instance string }

// partnerRequests tracks the unanswered requests to one partner host.
type partnerRequests struct {
	sequence   uint64
	sent       map[uint64]lease.Instant
	roundTrips roundTrips
	contact    health.Contact
}

// findContact reports false for a host that this agent has not called yet.
func (a *Agent) findContact(host string) (health.Contact, bool) {
	if p := a.peers[host]; p != nil {
		return p.contact, true
	}
	return health.Contact{}, false
}

// heartbeatInterval returns the shortest heartbeat interval among the host's pairs.
func (a *Agent) heartbeatInterval() time.Duration {
	shortest := time.Duration(0)
	for _, i := range a.instances {
		if h := i.state.File.Timing.Heartbeat; i.managed && h > 0 && (shortest == 0 || h < shortest) {
			shortest = h
		}
	}
	return cmp.Or(shortest, firstInterval)
}

// followInterval takes the report interval from the latest answer.
func (b *heartbeatState) followInterval(answer link.Answer) {
	b.reportInterval = answer.ReportInterval
	// The witness sends no nudge when it stops withholding a pair.
	b.keepReporting = slices.ContainsFunc(answer.Pairs, func(p link.PairAnswer) bool { return p.Mute })
}

// reportCadence returns how often the host must report to the witness now.
func (a *Agent) reportCadence(now lease.Instant) (c timing.Cadence) {
	for _, i := range a.instances {
		if t := i.state.File.Timing; i.managed && t.Heartbeat > 0 {
			policy := timing.ReportPolicy{Heartbeat: t.Heartbeat, Lease: t.Lease, Guard: t.Guard}
			c = c.Merge(policy.Cadence(a.heartbeat.reportInterval, a.heartbeat.keepReporting || i.state.Urgent(now)))
		}
	}
	c = cmp.Or(c, timing.Unpaired().Cadence(a.heartbeat.reportInterval, a.heartbeat.keepReporting))
	return a.addClusterCadence(c)
}

// sendDue sends the heartbeats that are scheduled or were requested by a decision.
func (a *Agent) sendDue(now lease.Instant) {
	b := &a.heartbeat
	every := a.heartbeatInterval()
	cadence := a.reportCadence(now)
	witness := b.schedule.Next(cadence)
	partners := b.linked.Add(every)
	// When one heartbeat is due, also send the other if it is nearly due, so that the schedules converge.
	soon := now
	if min(witness, partners) <= now {
		soon = now.Add(every / 2)
	}
	if partners <= soon && b.schedule.Relaxed() && !slices.EqualFunc(b.reported, a.buildReports(now), sameState) {
		b.sendNow = true
	}
	if witness <= soon || (b.sendNow && now.Sub(b.last) >= minSendInterval) {
		a.sendWitness(now, cadence)
	}
	if partners > soon && !b.sendPartners {
		return
	}
	b.sendPartners = false
	b.linked = now
	a.sendPartners(now)
	for _, i := range a.instances {
		i.health.NoteHeartbeat(every, i.state.File.Timing.MirrorTimeout)
	}
}

// updateWithholding applies rule R30 to all instances. It follows sendDue, so that a scheduled heartbeat makes an
// extra one unnecessary.
func (a *Agent) updateWithholding(ctx context.Context, now lease.Instant) {
	b := &a.heartbeat
	for _, i := range a.instances {
		last := lease.LastRequests{Partner: max(b.linked, b.linkedExtra), Witness: b.last}
		askPartner, askWitness := i.fences.UpdateWithholding(ctx, &i.state, last, now)
		if askPartner {
			a.sendPartners(now)
			b.linkedExtra = now
		}
		if askWitness {
			a.sendWitness(now, a.reportCadence(now))
		}
	}
}

// nextSendTime returns when sendDue next has something to send, barring new events.
func (a *Agent) nextSendTime(now lease.Instant) lease.Instant {
	b := &a.heartbeat
	if b.sendNow {
		return b.last.Add(minSendInterval)
	}
	return min(b.schedule.Next(a.reportCadence(now)), b.linked.Add(a.heartbeatInterval()))
}

// sendWitness sends one heartbeat without waiting. The answer returns through link.WitnessOptions.OnAnswer as a
// witnessAnswer event, which the loop passes to handleAnswer.
func (a *Agent) sendWitness(now lease.Instant, cadence timing.Cadence) {
	b := &a.heartbeat
	if b.sent == nil {
		b.sent = map[uint64]lease.Instant{}
	}
	announce, overdue := b.schedule.Send(now, cadence, rand.Float64())
	b.sendNow = false
	b.last = now
	b.sequence++
	// R1: read the clock before building any part of the message.
	b.sent[b.sequence] = now
	forgetOld(b.sent, b.sequence)
	b.reported = a.buildReports(now)
	a.metrics.Heartbeats.Inc()
	h := link.Heartbeat{Sequence: b.sequence, TermHeard: b.term, Pairs: b.reported, ReportInterval: announce}
	if server := a.cluster.Load(); server != nil {
		h.Cluster = server.BuildReport(b.sequence)
	}
	a.witness.Send(h, overdue)
}

func forgetOld(sent map[uint64]lease.Instant, newest uint64) {
	for seq := range sent {
		if seq+maxUnanswered < newest {
			delete(sent, seq)
		}
	}
}

// partnerAddresses returns the link address of each host that shares a pair with this one. The address is empty if it
// is unknown, or if this host has nothing to send there; that host may still connect to this one.
func (a *Agent) partnerAddresses() map[string]string {
	addresses := map[string]string{}
	add := func(host, address string) { addresses[host] = cmp.Or(address, addresses[host]) }
	for _, i := range a.instances {
		for _, h := range i.state.File.Hosts.All() {
			add(h.Host, "")
		}
		for _, peer := range i.state.Callees() {
			add(peer.Host, peer.LinkAddress)
		}
	}
	delete(addresses, a.config.Host)
	return addresses
}

// sendPartners sends each partner host the state of the pairs shared with it.
func (a *Agent) sendPartners(now lease.Instant) {
	messages := map[string][]lease.PartnerMessage{}
	for _, i := range a.instances {
		if !i.managed || i.operations.IsSilent(now) {
			continue
		}
		message := i.routes.AddToMessage(&i.state, i.state.PartnerMessage(), now)
		for _, peer := range i.state.Callees() {
			if peer.LinkAddress != "" {
				messages[peer.Host] = append(messages[peer.Host], message)
			}
		}
	}
	a.partners.SetPeers(a.partnerAddresses())
	for host, list := range messages {
		p := a.peers[host]
		if p == nil {
			p = &partnerRequests{sent: map[uint64]lease.Instant{}}
			a.peers[host] = p
		}
		p.sequence++
		p.sent[p.sequence] = now // R1: the lease counts from before the request is sent
		forgetOld(p.sent, p.sequence)
		a.partners.Send(host, p.sequence, list)
	}
}

// sortedNames keeps logs and output deterministic.
func sortedNames(m map[string]unknownPair) []string {
	var names []string
	for _, u := range m {
		names = append(names, u.name)
	}
	slices.Sort(names)
	return names
}
