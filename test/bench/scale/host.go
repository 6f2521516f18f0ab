//go:build linux

package main

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

const (
	// heartbeat, lease and guard are those of the default profile.
	heartbeat, leaseDuration, guard = 500 * time.Millisecond, 3 * time.Second, 300 * time.Millisecond
	// promotionTime is the time from a new primary's first lease until its database accepts writes, as with a
	// small PostgreSQL.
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
	stats     *recorder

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
	schedule  timing.Schedule[time.Duration] // since cameAt
	interval  time.Duration                  // as last set by the witness
	up        map[string]bool                // sessions
	instances []instance
}

// instance is a host's part in one pair. All instances of a host have the same partner and role.
type instance struct {
	pair  string
	last  lease.WitnessResponse // the witness's last response
	lease time.Time             // end of the witness's lease, as its holder counts it; zero: it has none to lose
	// missed is the last epoch in which the host reported that its promise to a lost primary had expired. That
	// primary may be back when the response arrives.
	missed protocol.Epoch
	// servingFrom is when a primary starts to accept writes; zero while its promotion waits for a lease.
	servingFrom time.Time
}

func instanceName(n int) string { return "db" + strconv.Itoa(n) }

// start starts the agent.
func (h *host) start(ctx context.Context) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ctx, h.stop = context.WithCancel(ctx)
	h.cameAt = time.Now()
	h.schedule = timing.Schedule[time.Duration]{}
	h.sequence, h.term, h.sent, h.interval, h.up = 0, 0, [64]time.Time{}, 0, map[string]bool{}
	for n := range h.instances {
		h.instances[n].lease = time.Time{}
	}
	witness := link.NewWitness(link.WitnessOptions{
		Host: h.name, AgentID: h.name, Start: time.Now().Format(time.RFC3339Nano), Endpoints: h.endpoints,
		Identity: h.keeper, Dial: h.dial, NewClient: newWire, OnAnswer: h.handleAnswer, OnNudge: h.sendHeartbeat,
		OnState: func(s link.SessionState) {
			h.mu.Lock()
			if delete(h.up, s.Endpoint); s.Up {
				h.up[s.Endpoint] = true
			}
			h.mu.Unlock()
			if s.Up {
				h.sendHeartbeat()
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
	h.scheduleLocked(heartbeat)
	time.AfterFunc(heartbeat, h.partner.sendHeartbeat) // a host reports that its partner is back
}

// dial gives each host its own source address, because nodes enforce limits per address.
func (h *host) dial(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1+byte(h.number>>16), byte(h.number>>8), byte(h.number))}}
	h.stats.count(calls)
	return d.DialContext(ctx, "tcp", address)
}

// cutPower makes the host unreachable without closing its connections.
func (h *host) cutPower() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link != nil {
		h.link, h.lostAt = nil, time.Now()
		// The partner misses the next heartbeat, and reports again when its promise ends.
		h.missedAt = h.lostAt.Add(2*heartbeat - rand.N(heartbeat))
		time.AfterFunc(time.Until(h.missedAt), h.partner.sendHeartbeat)
		time.AfterFunc(leaseDuration, h.partner.sendHeartbeat)
	}
}

// stopAgent stops the agent of a lost host and closes its connections.
func (h *host) stopAgent() {
	h.mu.Lock()
	h.stop()
	ended := h.ended
	h.mu.Unlock()
	<-ended
}

// partnerView is a host's state as its partner observes it.
type partnerView struct {
	lostAt    time.Time // zero: it is reachable
	reachable bool      // within one lease
	follows   bool
	overdue   bool // it has missed a heartbeat
}

func (h *host) asPartner() partnerView {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link == nil {
		return partnerView{lostAt: h.lostAt, reachable: time.Since(h.lostAt) < leaseDuration,
			overdue: !time.Now().Before(h.missedAt)}
	}
	return partnerView{reachable: true, follows: h.instances[0].last.Mirror == h.name}
}

// sendHeartbeat sends a heartbeat and schedules the next.
func (h *host) sendHeartbeat() {
	partner := h.partner.asPartner()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link == nil {
		return
	}
	now := time.Now()
	h.countExpired(now, partner)
	announce, overdue := h.schedule.Send(now.Sub(h.cameAt), h.cadence(partner), rand.Float64())
	h.sequence++
	h.sent[h.sequence%64] = now
	reports := make([]link.PairReport, 0, 4) // on the stack
	for n := range h.instances {
		reports = append(reports, h.buildReport(n, now, partner))
	}
	h.link.Send(link.Heartbeat{Sequence: h.sequence, TermHeard: h.term, Pairs: reports, ReportInterval: announce}, overdue)
	if len(h.up) > 0 {
		h.scheduleLocked(h.untilHeartbeat(partner))
	}
}

// scheduleLocked sends a heartbeat after a delay, unless it has been postponed by then. Timers are never reset,
// because the runtime would scan those of all agents each time.
func (h *host) scheduleLocked(after time.Duration) {
	h.alarms++
	this := h.alarms
	time.AfterFunc(after, func() {
		partner := h.partner.asPartner()
		h.mu.Lock()
		counts, left := this == h.alarms && h.link != nil, h.untilHeartbeat(partner)
		if counts && left > 0 {
			h.scheduleLocked(left)
		}
		h.mu.Unlock()
		if counts && left <= 0 {
			h.sendHeartbeat()
		}
	})
}

func (h *host) sendIfDue() {
	partner := h.partner.asPartner()
	h.mu.Lock()
	due := h.link != nil && h.untilHeartbeat(partner) <= 0
	h.mu.Unlock()
	if due {
		h.sendHeartbeat()
	}
}

// untilHeartbeat returns the time until the next heartbeat.
func (h *host) untilHeartbeat(partner partnerView) time.Duration {
	return h.schedule.Next(h.cadence(partner)) - time.Since(h.cameAt)
}

func (h *host) cadence(partner partnerView) (c timing.Cadence) {
	policy := timing.ReportPolicy{Heartbeat: heartbeat, Lease: leaseDuration, Guard: guard}
	for n := range h.instances {
		c = c.Merge(policy.Cadence(h.interval, !h.isIdle(&h.instances[n], partner)))
	}
	return c
}

func (h *host) isPrimary(i *instance) bool { return i.last.Epoch > 0 && i.last.Primary == h.name }

// isIdle stands in for lease.State.Urgent, which needs a database and a link to the partner.
func (h *host) isIdle(i *instance, partner partnerView) bool {
	switch {
	case i.last.Epoch == 0:
		return false
	case h.isPrimary(i) && i.last.Right == lease.RightSole:
		return !partner.follows // otherwise it requests arming
	}
	return !partner.overdue
}

// countExpired counts the primaries that stop because both of their leases have run out.
func (h *host) countExpired(now time.Time, partner partnerView) {
	for n := range h.instances {
		i := &h.instances[n]
		if !h.isPrimary(i) || i.last.Right != lease.RightLeased || i.lease.IsZero() || now.Before(i.lease) {
			continue
		}
		// A mirror's last promise was requested up to a heartbeat before its loss.
		const partnerLeaseLeft = leaseDuration - heartbeat - guard
		if !partner.lostAt.IsZero() && now.Sub(partner.lostAt) > partnerLeaseLeft {
			i.lease = time.Time{}
			h.stats.count(stopped)
		}
	}
}

func (h *host) buildReport(n int, now time.Time, partner partnerView) link.PairReport {
	i := &h.instances[n]
	s := &i.last
	r := link.PairReport{
		Member: link.Member{Host: h.name, Instance: instanceName(n), LinkAddress: h.name + ":7410",
			ServiceAddress: h.name + ":5432", Engine: "postgres", SystemID: "7"},
		FenceLevel: "kernel",
	}
	r.Pair, r.FileKnown, r.Epoch, r.EpochPrimary = i.pair, i.pair != "", s.Epoch, s.Primary
	r.Revision, r.LongestLease = s.Revision, s.Longest
	r.Urgent = r.FileKnown && !h.isIdle(i, partner)
	r.Engine = lease.Observation{Running: true, Run: "1", SystemID: "7", Timeline: 1, Position: 1}
	if s.Epoch > 0 {
		r.Engine.Position = uint64(now.UnixMilli()) // clients write
		addHistory(&r.Report, s)
	}
	if !h.isPrimary(i) {
		// A mirror grants leases to a reachable primary. Its promise to a lost primary must expire, and after a
		// restart it must assume one.
		r.HearsPartner, r.Promise = partner.reachable, s.Timing.Lease-time.Duration(now.UnixNano())%heartbeat
		if !partner.lostAt.IsZero() {
			promised := partner.lostAt
			if promised.Before(h.cameAt) {
				promised = h.cameAt
			}
			if r.Promise = max(0, promised.Add(s.Timing.Lease).Sub(now)); r.Promise == 0 {
				i.missed = s.Epoch
			}
		}
		r.Engine.Role, r.Engine.Following, r.Engine.Promotable = lease.RoleMirror, partner.lostAt.IsZero(), true
		return r
	}
	r.AskLease, r.ServesFor, r.HearsPartner = true, max(0, i.lease.Sub(now)), partner.reachable
	if r.Serving = !i.servingFrom.IsZero() && !now.Before(i.servingFrom); !r.Serving {
		r.Engine.Role, r.Engine.Promotable = lease.RoleMirror, true
		return r
	}
	if s.Right == lease.RightSole {
		r.ServesFor = -1
	}
	r.Engine.Role, r.Engine.MirrorAttached, r.Engine.Commits = lease.RolePrimary, partner.follows, lease.CommitsHeld
	r.RequestRevision = s.Revision
	switch gone := !partner.lostAt.IsZero() && now.Sub(partner.lostAt) > s.Timing.MirrorTimeout; {
	case s.Right == lease.RightSole && partner.follows:
		r.Request = protocol.RequestArm
	case s.Right == lease.RightLeased && gone:
		r.Request, r.RequestCause = protocol.RequestExpose, "its mirror is unreachable"
	}
	return r
}

// addHistory adds the longest history that an agent reports, and a mark at its end.
func addHistory(r *lease.Report, last *lease.WitnessResponse) {
	end := lineage.Point{Series: 7 << 60, Branch: uint64(last.Epoch) << 32, Offset: r.Engine.Position}
	r.Engine.History = &lineage.History{Ends: slices.Repeat([]lineage.Point{end}, lineage.MaxReported), Exact: true}
	if r.Marks = last.Marks; r.Marks.Since > 0 {
		r.Marks.Acknowledged = lineage.Mark{Epoch: uint64(last.Epoch), Revision: uint64(last.Revision), Point: end}
	}
}

func (h *host) handleAnswer(a link.Answer) {
	partner := h.partner.asPartner()
	h.mu.Lock()
	defer h.mu.Unlock()
	now, sent := time.Now(), h.sent[a.Sequence%64]
	if h.link == nil || sent.IsZero() || a.Sequence+64 <= h.sequence {
		return // already answered on another session, or too old
	}
	h.sent[a.Sequence%64] = time.Time{}
	h.schedule.Answered(sent.Sub(h.cameAt))
	h.stats.addLatency(now.Sub(sent))
	news, promotes := h.term != a.Term, false
	h.term, h.interval = a.Term, a.ReportInterval
	h.countExpired(now, partner)
	for _, p := range a.Pairs {
		n, _ := strconv.Atoi(p.Instance[len("db"):])
		i := &h.instances[n]
		news = news || i.pair != p.Pair || p.Message.Revision > i.last.Revision
		i.pair = p.Pair
		if p.Mute || p.Message.Revision < i.last.Revision {
			continue
		}
		if p.Message.Epoch != i.last.Epoch || i.last.Right != lease.RightLeased {
			i.lease = time.Time{}
		}
		if i.last.Epoch > 0 && i.last.Mirror == h.name && p.Message.Primary == h.name && i.missed != i.last.Epoch {
			h.stats.count(moved)
		}
		if p.Message.Epoch != i.last.Epoch {
			i.servingFrom = time.Time{}
		}
		i.last = p.Message
		if ends := sent.Add(p.Message.Lease - p.Message.Timing.Guard); ends.After(now) && ends.After(i.lease) {
			i.lease = ends
		}
		promotes = h.promoteIfLeased(i, now) || promotes
	}
	if promotes {
		time.AfterFunc(promotionTime, h.sendHeartbeat)
	}
	if news {
		go h.sendHeartbeat()
		go h.partner.sendIfDue() // it may have a mirror to arm with now
	} else {
		h.scheduleLocked(h.untilHeartbeat(partner))
	}
}

// promoteIfLeased promotes a new primary once it has a lease, and reports whether the promotion starts now.
func (h *host) promoteIfLeased(i *instance, now time.Time) bool {
	switch {
	case !h.isPrimary(i) || !i.servingFrom.IsZero():
	case i.last.Epoch == 1:
		i.servingFrom = now
	case now.Before(i.lease):
		i.servingFrom = now.Add(promotionTime)
		return true
	}
	return false
}

// hostStatus summarizes a host over all its pairs.
type hostStatus struct {
	primary  bool
	alone    bool // its commits need no mirror; a new primary asks for that when it serves
	armed    bool // and leased
	sessions int
	term     uint64
}

func (h *host) readStatus() hostStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	there := h.link != nil
	s := hostStatus{primary: there, alone: there, armed: there, sessions: len(h.up), term: h.term}
	for n := range h.instances {
		i := &h.instances[n]
		s.primary = s.primary && h.isPrimary(i)
		s.alone = s.alone && s.primary && i.last.Right == lease.RightSole
		s.armed = s.armed && s.primary && !i.lease.IsZero() && i.last.Right == lease.RightLeased
	}
	return s
}
