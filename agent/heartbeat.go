package agent

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/reporting"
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
	last           hold.Instant
	answered       hold.Instant // when the latest answered heartbeat was sent
	schedule       reporting.Schedule[hold.Instant]
	reportInterval time.Duration           // from the latest answer
	reported       []link.PairReport       // in the last heartbeat
	sent           map[uint64]hold.Instant // unanswered, by sequence
	sendNow        bool                    // send without waiting for the schedule
	sendPartners   bool
	linked         hold.Instant // last send to partners; extra reports to the witness must not delay the next
	reply          hold.PartnerMessage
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
	sent       map[uint64]hold.Instant
	roundTrips roundTrips

	answered, called hold.Instant // when its latest answer and its latest own request arrived; 0: never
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
	if answer.ReportInterval == 0 && answer.Slower > 0 {
		// With a large fleet, an older witness asks for few reports, but considers a host unreachable after one
		// lease.
		b.reportInterval, b.keepReporting = reporting.MaxInterval, true
	}
}

// reportCadence returns how often the host must report to the witness now.
func (a *Agent) reportCadence(now hold.Instant) (c reporting.Cadence) {
	for _, i := range a.instances {
		if t := i.state.File.Timing; i.managed && t.Heartbeat > 0 {
			policy := reporting.Policy{Heartbeat: t.Heartbeat, Lease: t.Lease, Guard: t.Guard}
			c = c.Merge(policy.Cadence(a.heartbeat.reportInterval, a.heartbeat.keepReporting || i.state.Urgent(now)))
		}
	}
	c = cmp.Or(c, reporting.Unpaired().Cadence(a.heartbeat.reportInterval, a.heartbeat.keepReporting))
	return a.addClusterCadence(c)
}

// sameState reports whether a report has no changes for the witness. Hook results are resent until they are
// recorded.
func sameState(a, b link.PairReport) bool {
	if !a.SameState(&b.Report) || a.Pair != b.Pair || len(b.Hooks) > 0 || summarizeReplica(&a) != summarizeReplica(&b) {
		return false
	}
	a.Report, b.Report, a.Lag, a.Delays = hold.Report{}, hold.Report{}, b.Lag, b.Delays
	a.GateSessions = b.GateSessions // the next scheduled report is soon enough
	return reflect.DeepEqual(a, b)  // also covers fields that are added later
}

// sendDue sends the heartbeats that are scheduled or were requested by a decision.
func (a *Agent) sendDue(now hold.Instant) {
	b := &a.heartbeat
	every, cadence := a.heartbeatInterval(), a.reportCadence(now)
	witness, partners := b.schedule.Next(cadence), b.linked.Add(every)
	// When one heartbeat is due, also send the other if it is nearly due, so that the schedules converge.
	soon := now
	if min(witness, partners) <= now {
		soon = now.Add(every / 2)
	}
	if partners <= soon && b.schedule.Relaxed() && !slices.EqualFunc(b.reported, a.buildReports(now), sameState) {
		b.sendNow = true
	}
	if witness <= soon || b.sendNow && now.Sub(b.last) >= minSendInterval {
		a.sendWitness(now, cadence)
	}
	if partners > soon && !b.sendPartners {
		return
	}
	b.sendPartners, b.linked = false, now
	a.sendPartners(now)
	for _, i := range a.instances {
		i.mayIdle.Store(every >= probeInterval &&
			i.state.File.Timing.MirrorTimeout >= minChecksPerTimeout*min(every, idleInterval))
		select {
		case i.beats <- struct{}{}:
		default:
		}
	}
}

// nextSendTime returns when sendDue next has something to send, barring new events.
func (a *Agent) nextSendTime(now hold.Instant) hold.Instant {
	b := &a.heartbeat
	if b.sendNow {
		return b.last.Add(minSendInterval)
	}
	return min(b.schedule.Next(a.reportCadence(now)), b.linked.Add(a.heartbeatInterval()))
}

// sendWitness sends one heartbeat without waiting. The answer returns through link.WitnessOptions.OnAnswer as a
// witnessAnswer event, which the loop passes to handleAnswer.
func (a *Agent) sendWitness(now hold.Instant, cadence reporting.Cadence) {
	b := &a.heartbeat
	if b.sent == nil {
		b.sent = map[uint64]hold.Instant{}
	}
	announce, overdue := b.schedule.Send(now, cadence, rand.Float64())
	b.sendNow, b.last = false, now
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

func forgetOld(sent map[uint64]hold.Instant, newest uint64) {
	for seq := range sent {
		if seq+maxUnanswered < newest {
			delete(sent, seq)
		}
	}
}

func (a *Agent) buildReports(now hold.Instant) []link.PairReport {
	var reports []link.PairReport
	for _, i := range a.instances {
		if i.drill.isSilent(now) {
			continue
		}
		level, note := a.fenceLevel(i)
		r := link.PairReport{
			Member: a.describeMember(i), FenceLevel: string(level), FenceNote: note, Watchdog: a.watchdog.Limit() > 0,
			Hooks: i.hooks.unconfirmedResults(i.pairFile()), Shared: i.shared.currentState(), Addresses: i.vip.Show(),
			Drill:   i.drill.State(),
			Program: a.programs.currentState(), StopsIfFrozen: a.checkWatchdog(i) == "", Delays: a.readDelays(i, now),
		}
		r.GateSessions, r.Starting, r.Risks = i.router.countSessions(), i.isStarting(), i.warnings.risks
		r.GateAddress, r.SessionsCut = i.router.address, i.sessionsCut()
		if len(r.Hooks) == 0 { // one of them may be an earlier agent process's report of lost commits
			r.Examination = i.examiner.readResult()
		}
		_, r.CanReclone = i.engine.(engine.Recloner)
		_, r.CanUpgrade = i.engine.(engine.Upgrader)
		r.Engine = i.state.Report(now).Engine
		if i.managed {
			r.Report = i.state.Report(now)
			r.Task = cmp.Or(i.upgrade.currentResult(), r.Task)
			if r.Request == hold.RequestArm && !i.mayArm() {
				r.Request = hold.RequestNone // retried with the next heartbeat
			}
			if r.SiteRequest == hold.SiteRequestArm && !i.mayArm() {
				r.SiteRequest = hold.SiteRequestNone
			}
			if i.state.IsReplica() {
				r.Lag = i.measureLag(&r.Engine, now)
			}
		} else {
			r.Engine, r.Duplicate = i.lastSeen, a.isCopy
		}
		r.Engine = i.warnings.withWarnings(r.Engine)
		if step := i.step.get(); step != "" {
			r.Engine.Step = step
		}
		reports = append(reports, r)
		for _, other := range i.others {
			r.Report = hold.Report{Pair: other, Engine: r.Engine}
			r.OtherRight = i.state.OtherRight(now)
			r.Complaint = "instance " + i.name + " belongs to pair " + i.state.File.Name + " already; remove that pair first"
			reports = append(reports, r)
		}
	}
	for _, pair := range slices.Sorted(maps.Keys(a.heartbeat.unknown)) {
		u := a.heartbeat.unknown[pair]
		reports = append(reports, link.PairReport{
			Member: link.Member{Host: a.config.Host, Instance: u.instance},
			Report: hold.Report{Pair: pair, Complaint: "agent of " + a.config.Host + " has no instance named " +
				u.instance + "; add it to the agent's configuration, or create the pair with host=instance"},
		})
	}
	return reports
}

func (a *Agent) describeMember(i *instance) link.Member {
	return link.Member{
		Host: a.config.Host, Instance: i.name, LinkAddress: a.config.Link.Advertise,
		ServiceAddress: i.engine.Address(), Engine: i.engine.Kind(), SystemID: i.systemID, Place: a.place,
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
func (a *Agent) sendPartners(now hold.Instant) {
	says := map[string][]hold.PartnerMessage{}
	for _, i := range a.instances {
		if !i.managed || i.drill.isSilent(now) {
			continue
		}
		message := i.addRoutingInfo(i.state.PartnerMessage(), now)
		for _, peer := range i.state.Callees() {
			if peer.LinkAddress != "" {
				says[peer.Host] = append(says[peer.Host], message)
			}
		}
	}
	a.partners.SetPeers(a.partnerAddresses())
	for host, list := range says {
		p := a.peers[host]
		if p == nil {
			p = &partnerRequests{sent: map[uint64]hold.Instant{}}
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
