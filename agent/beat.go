package agent

import (
	"cmp"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/clock"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
)

// firstInterval is the heartbeat of an agent that has not heard any pair's policy yet.
const firstInterval = 500 * time.Millisecond

// minGap bounds how often "now" may be said: a burst of changes is told in a few heartbeats.
const minGap = 5 * time.Millisecond

// sentKept bounds the memory of unanswered heartbeats. An answer to an older one could grant only a lease that
// is nearly over.
const sentKept = 64

// beat is the rhythm of the heartbeats to the witness. It is owned by the loop.
type beat struct {
	sequence uint64
	term     uint64 // of the answer to the heartbeat termOf, the newest that was answered;
	termOf   uint64 // not the highest one: a restored witness counts from lower
	last     moment
	sent     map[uint64]hold.Instant // unanswered, by sequence
	waiting  hold.Instant            // since when an answer is owed; 0: none is
	now      bool                    // send without waiting for the beat
	partners bool
	linked   moment // when partners were last sent to; news for the witness must not put that off
	reply    hold.Says
	unknown  map[string]unknownPair // pairs that name an instance this agent does not have
	told     bool                   // the operator was told that the host is in no pair
	slower   int                    // percent, as the witness asked last
	rest     bool                   // see hold.Standing, as the witness said last
	refused  map[string]string      // by endpoint: why the session is refused
}

// moment is when heartbeats were sent.
type moment struct {
	at   hold.Instant
	wall time.Time
}

// next is when those after them are due.
func (b *beat) next(after moment, pause time.Duration) hold.Instant {
	return after.at.Add(hold.InStep(pause, after.wall, b.slower))
}

type unknownPair struct{ name, instance string }

// peerBeat is the rhythm towards one partner host.
type peerBeat struct {
	sequence uint64
	sent     map[uint64]hold.Instant
}

// interval is the heartbeat of the pair that has the shortest one.
func (a *Agent) interval() time.Duration {
	return a.shortest(func(i *instance) time.Duration { return i.state.File.Timing.Heartbeat })
}

// toWitness is the same for the witness, which may have too much to do for that.
func (a *Agent) toWitness(now hold.Instant) time.Duration {
	owed := time.Duration(0)
	if a.beat.waiting != 0 {
		owed = now.Sub(a.beat.waiting)
	}
	return a.shortest(func(i *instance) time.Duration { return i.state.Pace(a.beat.slower, a.beat.rest, owed, now) })
}

func (a *Agent) shortest(of func(*instance) time.Duration) time.Duration {
	shortest := time.Duration(0)
	for _, i := range a.instances {
		if h := of(i); i.managed && h > 0 && (shortest == 0 || h < shortest) {
			shortest = h
		}
	}
	if shortest == 0 {
		return firstInterval
	}
	return shortest
}

// sendDue sends what is due: the beat's, or at once what a decision asked for.
func (a *Agent) sendDue(now hold.Instant) {
	b := &a.beat
	every, toWitness := a.interval(), a.toWitness(now)
	witness, partners := b.next(b.last, toWitness), b.next(b.linked, every)
	// Whoever is due takes along who is nearly due, so that both beats come to fall together.
	soon := now
	if min(witness, partners) <= now {
		soon = now.Add(every / 2)
	}
	if witness <= soon || b.now && now.Sub(b.last.at) >= minGap {
		a.sendWitness(now, toWitness)
	}
	if partners > soon && !b.partners {
		return
	}
	b.partners, b.linked = false, moment{now, clock.Wall()}
	a.sendPartners(now)
	for _, i := range a.instances {
		i.mayRest.Store(i.state.File.Timing.MirrorTimeout >= restfulLooks*min(every, calmInterval))
		select {
		case i.beats <- struct{}{}:
		default:
		}
	}
}

// nextBeat is when sendDue has something to send, if nothing happens before.
func (a *Agent) nextBeat(now hold.Instant) hold.Instant {
	b := &a.beat
	if b.now {
		return b.last.at.Add(minGap)
	}
	return min(b.next(b.last, a.toWitness(now)), b.next(b.linked, a.interval()))
}

func (a *Agent) sendWitness(now hold.Instant, every time.Duration) {
	b := &a.beat
	if b.sent == nil {
		b.sent = map[uint64]hold.Instant{}
	}
	late := b.waiting != 0 && now.Sub(b.waiting) >= hold.InStep(every, b.last.wall, b.slower)
	b.now, b.last = false, moment{now, clock.Wall()}
	b.sequence++
	// R1: the instant is taken before anything of the message is built.
	b.sent[b.sequence] = now
	forgetOld(b.sent, b.sequence)
	if b.waiting == 0 {
		b.waiting = now
	}
	a.metrics.heartbeats.Inc()
	a.witness.Send(link.Heartbeat{Sequence: b.sequence, TermHeard: b.term, Pairs: a.reports(now)}, late)
}

func forgetOld(sent map[uint64]hold.Instant, newest uint64) {
	for seq := range sent {
		if seq+sentKept < newest {
			delete(sent, seq)
		}
	}
}

func (a *Agent) reports(now hold.Instant) []link.PairReport {
	var reports []link.PairReport
	for _, i := range a.instances {
		if i.silent(now) {
			continue
		}
		level, note := a.level(i)
		r := link.PairReport{
			Member: a.member(i), FenceLevel: string(level), FenceNote: note, Watchdog: a.watchdog.Limit() > 0,
			Hooks: a.hookResults(i), Shared: i.shared.say(), Addresses: i.vip.Show(), Drill: i.drill.Say(),
			Program: a.programs.say(),
		}
		r.Engine = i.state.Report(now).Engine
		if i.managed {
			r.Report = i.state.Report(now)
			if r.Request == hold.RequestArm && !i.mayArm() {
				r.Request = hold.RequestNone // with the next beat
			}
		} else {
			r.Engine, r.Duplicate = i.lastSeen, a.isCopy
		}
		r.Engine = i.withWarnings(r.Engine)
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
	for pair, u := range a.beat.unknown {
		reports = append(reports, link.PairReport{
			Member: link.Member{Host: a.config.Host, Instance: u.instance},
			Report: hold.Report{Pair: pair, Complaint: "agent of " + a.config.Host + " has no instance named " +
				u.instance + "; add it to the agent's configuration, or create the pair with host=instance"},
		})
	}
	return reports
}

func (a *Agent) member(i *instance) link.Member {
	return link.Member{
		Host: a.config.Host, Instance: i.name, LinkAddress: a.config.Link.Advertise,
		ServiceAddress: i.engine.Address(), Engine: i.engine.Kind(), SystemID: i.systemID, Place: a.place,
	}
}

// partnerAddresses are the hosts that share a pair with this one, and how they are called; empty: nobody knows yet, and
// they may call.
func (a *Agent) partnerAddresses() map[string]string {
	addresses := map[string]string{}
	for _, i := range a.instances {
		if peer := i.state.File.Peer; i.managed && peer.Host != "" {
			addresses[peer.Host] = cmp.Or(peer.LinkAddress, addresses[peer.Host])
		}
	}
	return addresses
}

// sendPartners sends each partner host what concerns the pairs shared with it.
func (a *Agent) sendPartners(now hold.Instant) {
	says := map[string][]hold.Says{}
	for _, i := range a.instances {
		if peer := i.state.File.Peer; i.managed && !i.silent(now) && peer.LinkAddress != "" && peer.Host != "" {
			says[peer.Host] = append(says[peer.Host], i.tell(i.state.Says(), now))
		}
	}
	a.partners.SetPeers(a.partnerAddresses())
	for host, list := range says {
		p := a.peers[host]
		if p == nil {
			p = &peerBeat{sent: map[uint64]hold.Instant{}}
			a.peers[host] = p
		}
		p.sequence++
		p.sent[p.sequence] = now // R1, as above
		forgetOld(p.sent, p.sequence)
		a.partners.Send(host, p.sequence, list)
	}
}

// sortedNames keeps logs and screens the same from run to run.
func sortedNames(m map[string]unknownPair) []string {
	var names []string
	for _, u := range m {
		names = append(names, u.name)
	}
	slices.Sort(names)
	return names
}
