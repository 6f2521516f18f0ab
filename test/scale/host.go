package main

import (
	"context"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/reporting"
	"github.com/witnessd/witnessd/proto/identity"
)

const (
	// heartbeat, lease and guard are those of the default profile.
	heartbeat, lease, guard = 500 * time.Millisecond, 3 * time.Second, 300 * time.Millisecond
	// promotionTime is from a new primary's first lease until its database serves, as with a small PostgreSQL.
	promotionTime = 200 * time.Millisecond
)

// host simulates an agent. It uses real sessions (agent/link), its databases are always healthy, and it reads its
// partner's state from memory.
type host struct {
	name      string
	number    int
	keeper    *identity.Keeper
	endpoints []string
	partner   *host
	books     *books

	mu        sync.Mutex
	link      *link.Witness // nil while the host is lost
	stop      context.CancelFunc
	ended     chan struct{}
	alarms    uint64 // timers started so far; only the last is valid
	cameAt    time.Time
	lostAt    time.Time
	missedAt  time.Time // when its partner notices the loss
	sequence  uint64
	sent      [64]time.Time // by sequence; zero: answered
	term      uint64
	schedule  reporting.Schedule[time.Duration] // since cameAt
	interval  time.Duration                     // as the witness named it last
	up        map[string]bool                   // sessions
	instances []instance
}

// instance is a host's part in one pair. All of a host's are with the same partner, and in the same role.
type instance struct {
	pair  string
	says  hold.WitnessSays // the witness's last response
	lease time.Time        // end of the witness's lease, as its holder counts it; zero: it has none to lose
	// missed is the last epoch in which the host reported that its promise to a lost primary had expired. That
	// primary may be back when the response arrives.
	missed hold.Epoch
	// servingFrom is when a primary starts to accept writes; zero while its promotion waits for a lease.
	serves time.Time
}

func instanceName(n int) string { return "db" + strconv.Itoa(n) }

// start starts the agent.
func (h *host) come(ctx context.Context) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ctx, h.stop = context.WithCancel(ctx)
	h.cameAt = time.Now()
	h.schedule = reporting.Schedule[time.Duration]{}
	h.sequence, h.term, h.sent, h.interval, h.up = 0, 0, [64]time.Time{}, 0, map[string]bool{}
	for n := range h.instances {
		h.instances[n].lease = time.Time{}
	}
	witness := link.NewWitness(link.WitnessOptions{
		Host: h.name, AgentID: h.name, Start: time.Now().Format(time.RFC3339Nano), Endpoints: h.endpoints,
		Identity: h.keeper, Dial: h.dial, NewClient: newWire, OnAnswer: h.answered, OnNudge: h.say,
		OnState: func(s link.SessionState) {
			h.mu.Lock()
			if delete(h.up, s.Endpoint); s.Up {
				h.up[s.Endpoint] = true
			}
			h.mu.Unlock()
			if s.Up {
				h.say()
			}
		},
	})
	ended := make(chan struct{})
	h.link, h.ended = witness, ended
	go func() {
		defer close(ended)
		if err := witness.Run(ctx); err != nil {
			panic(err)
		}
	}()
	h.alarm(heartbeat)
	time.AfterFunc(heartbeat, h.partner.say) // a host reports that its partner is back
}

// dial gives each host its own source address, because nodes enforce limits per address.
func (h *host) dial(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1+byte(h.number>>16), byte(h.number>>8), byte(h.number))}}
	h.books.count(calls)
	return d.DialContext(ctx, "tcp", address)
}

// cutPower makes the host unreachable without closing its connections.
func (h *host) lose() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link != nil {
		h.link, h.lostAt = nil, time.Now()
		// The partner misses the next heartbeat, and reports again when its promise ends.
		h.missedAt = h.lostAt.Add(2*heartbeat - rand.N(heartbeat))
		time.AfterFunc(time.Until(h.missedAt), h.partner.say)
		time.AfterFunc(lease, h.partner.say)
	}
}

// stopAgent stops the agent of a lost host and closes its connections.
func (h *host) leave() {
	h.mu.Lock()
	h.stop()
	ended := h.ended
	h.mu.Unlock()
	<-ended
}

// partnerView is a host's state as its partner observes it.
type seen struct {
	lostAt  time.Time // zero: it is there
	heard   bool      // within one lease
	follows bool
	overdue bool // it has missed a heartbeat
}

func (h *host) seen() seen {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link == nil {
		return seen{lostAt: h.lostAt, heard: time.Since(h.lostAt) < lease, overdue: !time.Now().Before(h.missedAt)}
	}
	return seen{heard: true, follows: h.instances[0].says.Mirror == h.name}
}

// sendHeartbeat sends a heartbeat and schedules the next.
func (h *host) say() {
	partner := h.partner.seen()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link == nil {
		return
	}
	now := time.Now()
	h.look(now, partner)
	announce, overdue := h.schedule.Send(now.Sub(h.cameAt), h.cadence(partner), rand.Float64())
	h.sequence++
	h.sent[h.sequence%64] = now
	reports := make([]link.PairReport, 0, 4) // on the stack
	for n := range h.instances {
		reports = append(reports, h.report(n, now, partner))
	}
	h.link.Send(link.Heartbeat{Sequence: h.sequence, TermHeard: h.term, Pairs: reports, ReportInterval: announce}, overdue)
	if len(h.up) > 0 {
		h.alarm(h.left(partner))
	}
}

// scheduleLocked sends a heartbeat after a delay, unless it has been postponed by then. Timers are never reset,
// because the runtime would scan those of all agents each time.
func (h *host) alarm(after time.Duration) {
	h.alarms++
	this := h.alarms
	time.AfterFunc(after, func() {
		partner := h.partner.seen()
		h.mu.Lock()
		counts, left := this == h.alarms && h.link != nil, h.left(partner)
		if counts && left > 0 {
			h.alarm(left)
		}
		h.mu.Unlock()
		if counts && left <= 0 {
			h.say()
		}
	})
}

func (h *host) sayIfDue() {
	partner := h.partner.seen()
	h.mu.Lock()
	due := h.link != nil && h.left(partner) <= 0
	h.mu.Unlock()
	if due {
		h.say()
	}
}

// untilHeartbeat returns the time until the next heartbeat.
func (h *host) left(partner seen) time.Duration {
	return h.schedule.Next(h.cadence(partner)) - time.Since(h.cameAt)
}

func (h *host) cadence(partner seen) (c reporting.Cadence) {
	policy := reporting.Policy{Heartbeat: heartbeat, Lease: lease, Guard: guard}
	for n := range h.instances {
		c = c.Merge(policy.Cadence(h.interval, !h.calm(&h.instances[n], partner)))
	}
	return c
}

func (h *host) primary(i *instance) bool { return i.says.Epoch > 0 && i.says.Primary == h.name }

// calm stands in for hold.State.Urgent, which needs a database and a link to the partner.
func (h *host) calm(i *instance, partner seen) bool {
	switch {
	case i.says.Epoch == 0:
		return false
	case h.primary(i) && i.says.Right == hold.RightSole:
		return !partner.follows // else it asks to arm
	}
	return !partner.overdue
}

// look counts the primaries that stop because both of their leases have run out.
func (h *host) look(now time.Time, partner seen) {
	for n := range h.instances {
		i := &h.instances[n]
		if !h.primary(i) || i.says.Right != hold.RightLeased || i.lease.IsZero() || now.Before(i.lease) {
			continue
		}
		// A mirror's last promise was asked for up to a heartbeat before its loss.
		const partnerLeaseLeft = lease - heartbeat - guard
		if !partner.lostAt.IsZero() && now.Sub(partner.lostAt) > partnerLeaseLeft {
			i.lease = time.Time{}
			h.books.count(stopped)
		}
	}
}

func (h *host) report(n int, now time.Time, partner seen) link.PairReport {
	i := &h.instances[n]
	s := &i.says
	r := link.PairReport{
		Member: link.Member{Host: h.name, Instance: instanceName(n), LinkAddress: h.name + ":7410",
			ServiceAddress: h.name + ":5432", Engine: "postgres", SystemID: "7"},
		FenceLevel: "kernel",
	}
	r.Pair, r.Known, r.Epoch, r.Primary = i.pair, i.pair != "", s.Epoch, s.Primary
	r.Revision, r.Longest, r.Calm = s.Revision, s.Longest, h.calm(i, partner)
	r.Engine = hold.Look{Running: true, Run: "1", SystemID: "7", Timeline: 1, Position: 1}
	if s.Epoch > 0 {
		r.Engine.Position = uint64(now.UnixMilli()) // clients write
	}
	if !h.primary(i) {
		// A mirror grants leases to a reachable primary. Its promise to a lost primary must expire, and after a
		// restart it must assume one.
		r.HearsPartner, r.Promise = partner.heard, s.Timing.Lease-time.Duration(now.UnixNano())%heartbeat
		if !partner.lostAt.IsZero() {
			promised := partner.lostAt
			if promised.Before(h.cameAt) {
				promised = h.cameAt
			}
			if r.Promise = max(0, promised.Add(s.Timing.Lease).Sub(now)); r.Promise == 0 {
				i.missed = s.Epoch
			}
		}
		r.Engine.Role, r.Engine.Following, r.Engine.Promotable = hold.RoleMirror, partner.lostAt.IsZero(), true
		return r
	}
	r.AskLease, r.ServesFor, r.HearsPartner = true, max(0, i.lease.Sub(now)), partner.heard
	if r.Serving = !i.serves.IsZero() && !now.Before(i.serves); !r.Serving {
		r.Engine.Role, r.Engine.Promotable = hold.RoleMirror, true
		return r
	}
	if s.Right == hold.RightSole {
		r.ServesFor = -1
	}
	r.Engine.Role, r.Engine.MirrorAttached, r.Engine.Commits = hold.RolePrimary, partner.follows, hold.CommitsHeld
	r.RequestRevision = s.Revision
	switch gone := !partner.lostAt.IsZero() && now.Sub(partner.lostAt) > s.Timing.MirrorTimeout; {
	case s.Right == hold.RightSole && partner.follows:
		r.Request = hold.RequestArm
	case s.Right == hold.RightLeased && gone:
		r.Request, r.RequestCause = hold.RequestExpose, "its mirror is silent"
	}
	return r
}

func (h *host) answered(a link.Answer) {
	partner := h.partner.seen()
	h.mu.Lock()
	defer h.mu.Unlock()
	now, sent := time.Now(), h.sent[a.Sequence%64]
	if h.link == nil || sent.IsZero() || a.Sequence+64 <= h.sequence {
		return // already answered on another session, or too old
	}
	h.sent[a.Sequence%64] = time.Time{}
	h.schedule.Answered(sent.Sub(h.cameAt))
	h.books.note(now.Sub(sent))
	news, promotes := h.term != a.Term, false
	h.term, h.interval = a.Term, a.ReportInterval
	h.look(now, partner)
	for _, p := range a.Pairs {
		n, _ := strconv.Atoi(p.Instance[len("db"):])
		i := &h.instances[n]
		news = news || i.pair != p.Pair || p.Says.Revision > i.says.Revision
		i.pair = p.Pair
		if p.Mute || p.Says.Revision < i.says.Revision {
			continue
		}
		if p.Says.Epoch != i.says.Epoch || i.says.Right != hold.RightLeased {
			i.lease = time.Time{}
		}
		if i.says.Epoch > 0 && i.says.Mirror == h.name && p.Says.Primary == h.name && i.missed != i.says.Epoch {
			h.books.count(moved)
		}
		if p.Says.Epoch != i.says.Epoch {
			i.serves = time.Time{}
		}
		i.says = p.Says
		if ends := sent.Add(p.Says.Lease - p.Says.Timing.Guard); ends.After(now) && ends.After(i.lease) {
			i.lease = ends
		}
		promotes = h.promote(i, now) || promotes
	}
	if promotes {
		time.AfterFunc(promotionTime, h.say)
	}
	if news {
		go h.say()
		go h.partner.sayIfDue() // it may have a mirror to arm with now
	} else {
		h.alarm(h.left(partner))
	}
}

// promoteIfLeased promotes a new primary once it has a lease, and reports whether the promotion starts now.
func (h *host) promote(i *instance, now time.Time) bool {
	switch {
	case !h.primary(i) || !i.serves.IsZero():
	case i.says.Epoch == 1:
		i.serves = now
	case now.Before(i.lease):
		i.serves = now.Add(promotionTime)
		return true
	}
	return false
}

// hostStatus summarizes a host over all its pairs.
type standing struct {
	primary  bool
	alone    bool // its commits need no mirror; a new primary asks for that when it serves
	armed    bool // and leased
	sessions int
	term     uint64
}

func (h *host) standing() standing {
	h.mu.Lock()
	defer h.mu.Unlock()
	there := h.link != nil
	s := standing{primary: there, alone: there, armed: there, sessions: len(h.up), term: h.term}
	for n := range h.instances {
		i := &h.instances[n]
		s.primary = s.primary && h.primary(i)
		s.alone = s.alone && s.primary && i.says.Right == hold.RightSole
		s.armed = s.armed && s.primary && !i.lease.IsZero() && i.says.Right == hold.RightLeased
	}
	return s
}
