package main

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/sim/direct"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The pair's timing in steps of one second, as short as the rules allow. A heartbeat is sent in each step, and a
// fence may take its whole guard.
const (
	step       = time.Second
	leaseTicks = 3 * step
	guard      = 1 * step
	origin     = 1000 * step // no instant is 0, which means "never"
	maxLate    = 3           // delayed messages in flight at once
	oldest     = 6 * step    // longest delay of a message; longer than any lease
	maxLog     = 2           // writes on one copy only; more show nothing new
)

func policy(lease time.Duration) pair.Policy {
	return pair.Policy{Profile: "model", Heartbeat: step, Lease: lease, Guard: guard, MirrorTimeout: 2 * step,
		ReleaseTimeout: 4 * step, PromoteTimeout: 6 * step}
}

// side is one of the hosts. The third exists only in start states with a replica.
type side uint8

const (
	a side = iota
	b
	third
	maxHosts = 3
)

// other returns the partner in a pair without a replica.
func (x side) other() side    { return 1 - x }
func (x side) String() string { return [...]string{"a", "b", "c"}[x] }

func sideOf(h string) side { return side(h[0] - 'a') }

// The directed links, as bits of state.cuts.
const (
	aToWitness = 1 << iota
	bToWitness
	witnessToA
	witnessToB
	aToB
	bToA
	thirdWitness // both directions
	thirdHosts   // both directions, to a and b
)

func toWitness(x side) uint8   { return [...]uint8{aToWitness, bToWitness, thirdWitness}[x] }
func fromWitness(x side) uint8 { return [...]uint8{witnessToA, witnessToB, thirdWitness}[x] }

func linkOf(from, to side) uint8 {
	if from == third || to == third {
		return thirdHosts
	}
	return aToB << from
}

func (s *state) connected(x, y side) bool { return s.cuts&(linkOf(x, y)|linkOf(y, x)) == 0 }

// state is one instant of the witness, the hosts and the messages in flight. An explored state is never
// modified, and its successors share the unchanged parts.
type state struct {
	now    time.Duration
	record *pair.Record
	leader *leaderState // nil: no quorum
	stale  *leaderState // deposed, and does not know it yet
	term   pair.Term
	hosts  [maxHosts]*host
	count  side           // of hosts
	owned  [maxHosts]bool // hosts that this state may still change in place

	queue []*item // what happens at this instant, in order
	late  []*item // delayed items, which may arrive at any time or never
	cuts  uint8
	moves int // moves within this instant; too many indicate a livelock

	faults    int  // remaining fault budget
	stall     bool // replication to the mirror is stalled
	off       int8 // the host that an operator keeps off, -1: none
	backup    *pair.Record
	clone     *clone         // nil: none runs
	snapshots *[2]lease.File // nil: no histories are reported, and no disk goes back
	// glassBroken is set while the host that is off is kept so for a break glass.
	glassBroken bool

	acked    uint32 // acknowledged writes that are not on both copies
	forgiven uint32 // writes whose loss an operator has accepted
	written  uint64 // writes that both copies have

	// lackingSince is since when the site standby has lacked an acknowledged write; 0: it lacks none.
	lackingSince time.Duration

	violation string
	note      func(format string, args ...any) // only in a replay
}

// leaderState is the volatile state of a node that is, or believes to be, the leader.
type leaderState struct {
	term   pair.Term
	watch  pair.Watch
	record *pair.Record
}

// host is an agent with its database.
type host struct {
	side     side
	alive    bool // the agent runs
	frozen   bool
	managed  bool
	start    int
	boots    int // how often the machine was lost: each boot is another incarnation
	sequence uint64
	state    lease.State
	file     lease.File // on disk
	known    bool
	mark     lease.Mark
	fence    lease.Instant // when the kernel closes the port; 0: closed
	endless  bool
	op       lease.Do // the running operation
	// waiting holds the first item of each kind that arrived while the agent was frozen.
	waiting  [exit + 1]*item
	db       database
	answered bool // the witness has answered in this boot
}

// kind is the type of an item.
type kind uint8

const (
	report  kind = iota // a heartbeat on its way to the leader
	confirm             // a heartbeat that awaits a quorum round trip (R2)
	answer              // the leader's answer on its way back
	asking              // a partner heartbeat on its way
	reply               // its answer
	commit              // a command on its way into the log
	done                // an engine operation finishes
	exit                // the notification that a database has exited
)

// item is a message or an operation in flight. It is never modified.
type item struct {
	kind       kind
	born       time.Duration
	host       side // the sender or the recipient; for partner messages, the requester
	start      int
	sent       lease.Instant
	receipt    pair.Instant
	term       pair.Term
	asks       bool // for a lease
	report     *pair.Report
	answer     *lease.WitnessResponse
	refusal    *lease.Contested // instead of answer
	partnerMsg *lease.PartnerMessage
	propose    *pair.Propose
	do         lease.Do
	end        *lease.EngineDone // the result, if the operation has finished
	twice      bool              // a duplicate of an item that was already delivered
	to         side              // the recipient of a partner request
}

func (i *item) String() string {
	switch i.kind {
	case report:
		return fmt.Sprintf("heartbeat of %v", i.host)
	case confirm:
		return fmt.Sprintf("confirmation for %v", i.host)
	case answer:
		if i.refusal != nil {
			return fmt.Sprintf("refusal of the incarnation of %v", i.host)
		}
		return fmt.Sprintf("answer to %v (revision %d, epoch %d, lease %v)", i.host, i.answer.Revision, i.answer.Epoch,
			i.answer.Lease)
	case asking:
		return fmt.Sprintf("partner heartbeat of %v to %v", i.host, i.to)
	case reply:
		return fmt.Sprintf("partner's answer to %v (epoch %d, lease %v)", i.host, i.partnerMsg.Epoch, i.partnerMsg.Lease)
	case commit:
		return fmt.Sprintf("%T", i.propose.Command.Body)
	case done:
		return fmt.Sprintf("%v on %v", i.do.Op, i.host)
	case exit:
		return fmt.Sprintf("exit notification of the database of %v", i.host)
	}
	return "?"
}

// successor returns a shallow copy to apply a move to.
func (s *state) successor() *state {
	n := *s
	n.owned = [maxHosts]bool{}
	n.queue, n.late = slices.Clone(s.queue), slices.Clone(s.late)
	return &n
}

// mutableHost returns a host that this state may change.
func (s *state) mutableHost(x side) *host {
	if !s.owned[x] {
		h := *s.hosts[x]
		s.hosts[x], s.owned[x] = &h, true
	}
	return s.hosts[x]
}

func (s *state) logf(format string, args ...any) {
	if s.note != nil {
		s.note(format, args...)
	}
}

func (s *state) violate(format string, args ...any) {
	if s.violation == "" {
		s.violation = fmt.Sprintf(format, args...)
	}
}

func (s *state) hostNow() lease.Instant   { return lease.Instant(s.now) }
func (s *state) witnessNow() pair.Instant { return pair.Instant(s.now) }

// enqueueItem queues something for this instant, unless the link it takes is cut.
func (s *state) enqueueItem(i *item) {
	i.born = s.now
	switch i.kind {
	case report:
		if s.cuts&toWitness(i.host) != 0 {
			return
		}
	case answer:
		if s.cuts&fromWitness(i.host) != 0 {
			return
		}
	case asking:
		if s.cuts&linkOf(i.host, i.to) != 0 {
			return
		}
	case reply:
		if s.cuts&linkOf(i.to, i.host) != 0 {
			return
		}
	case confirm, commit, done, exit:
	}
	if i.kind == report || i.kind == asking {
		// A heartbeat that has not left the host yet is replaced by the current one.
		s.queue = slices.DeleteFunc(s.queue, func(o *item) bool {
			return o.kind == i.kind && o.host == i.host && o.to == i.to
		})
	}
	s.queue = append(s.queue, i)
}

// delayItem keeps an item for later. If too many are delayed, the oldest is lost.
func (s *state) delayItem(i *item) {
	if len(s.late) == maxLate {
		s.late = s.late[1:]
	}
	s.late = append(s.late, i)
}

func hostID(x side) pair.HostID { return pair.HostID(x.String()) }

func memberOf(x side) pair.Member {
	return pair.Member{Host: hostID(x), Instance: "db", LinkAddress: x.String() + ":1", ServiceAddress: x.String() + ":2",
		Engine: "model", SystemID: "x"}
}

// newState returns a pair that is about to form, with data on a and none on b.
func newState() *state {
	create := pair.Command{Pair: "p1", Body: pair.Create{Name: "sales", Members: [2]pair.Member{
		{Host: hostID(a), Instance: "db"}, {Host: hostID(b), Instance: "db"}}, Primary: hostID(a), Mode: pair.ModeAutomatic,
		Policy: pair.DefaultPolicy()}}
	record, _, err := pair.Record{}.Apply(create, 0)
	if err != nil {
		panic(err)
	}
	record.Policy, record.LongestLease = policy(leaseTicks), leaseTicks
	s := &state{now: origin, record: &record, backup: &record, off: -1, count: 2, written: 1000}
	for x := range s.count {
		s.hosts[x] = &host{side: x, db: database{data: x == a, held: true, run: 1, peer: x.other()}}
		s.owned[x] = true
	}
	s.mutableHost(a).db.running = true
	s.electLeader(false)
	for x := range s.count {
		s.startAgent(x)
	}
	return s
}

// startAgent starts the agent of a host.
func (s *state) startAgent(x side) {
	h := s.mutableHost(x)
	h.start++
	h.alive, h.frozen, h.managed, h.waiting = true, false, h.known, [exit + 1]*item{}
	h.state, h.op = lease.State{}, lease.Do{}
	if h.known {
		h.state = lease.New(x.String(), h.file, true, h.mark, s.hostNow())
	}
	if h.answered {
		h.state = h.state.Answered()
	}
	h.state.Incarnation = h.incarnation()
}

func (h *host) incarnation() string { return h.side.String() + strconv.Itoa(h.boots) }

// killAgent kills a host's agent, and leaves its database and its kernel fence untouched.
func (s *state) killAgent(x side) {
	h := s.mutableHost(x)
	h.alive, h.frozen, h.waiting = false, false, [exit + 1]*item{}
	h.start++
	h.state, h.op = lease.State{}, lease.Do{}
}

// loseEpochFile restarts a host's agent without its epoch file.
func (s *state) loseEpochFile(x side) {
	s.killAgent(x)
	s.mutableHost(x).known = false
	s.startAgent(x)
}

// loseHost powers a host off.
func (s *state) loseHost(x side) {
	s.killAgent(x)
	h := s.mutableHost(x)
	h.db.kill()
	h.mark, h.fence, h.endless = lease.Mark{}, 0, false
	h.answered = false
	h.boots++
}

// thawAgent resumes a frozen agent.
func (s *state) thawAgent(x side) {
	h := s.mutableHost(x)
	h.frozen = false
	for _, i := range h.waiting {
		if i != nil {
			s.queue = append(s.queue, i)
		}
	}
	h.waiting = [exit + 1]*item{}
}

// deferUntilThaw keeps an item for a frozen agent.
func (s *state) deferUntilThaw(x side, i *item) {
	if s.hosts[x].waiting[i.kind] == nil {
		s.mutableHost(x).waiting[i.kind] = i
	}
}

// partner returns the host that the database of x waits for or replicates from.
func (s *state) partner(x side) *host { return s.hosts[s.hosts[x].db.peer] }

// sendHeartbeat sends a heartbeat to the witness.
func (s *state) sendHeartbeat(x side) {
	h := s.mutableHost(x)
	if !h.alive || h.frozen {
		return
	}
	h.sequence++
	content := lease.Report{Engine: s.observeEngine(x)}
	if h.managed {
		content = h.state.Report(s.hostNow())
	}
	r := direct.Report(direct.Sender{Host: x.String(), Start: strconv.Itoa(h.start), Sequence: h.sequence,
		Incarnation: h.incarnation(), TermHeard: h.state.TermHeard, Member: s.placedMember(x)}, content)
	r.StopsIfFrozen = true
	r.Member.SystemID = content.Engine.SystemID
	s.enqueueItem(&item{kind: report, host: x, start: h.start, sent: s.hostNow(), asks: r.AskLease, report: &r})
}

// beatPartner sends a heartbeat to the partner and the replica.
func (s *state) beatPartner(x side) {
	h := s.hosts[x]
	if !h.alive || h.frozen || !h.managed {
		return
	}
	msg := h.state.PartnerMessage()
	for _, to := range h.state.Callees() {
		s.enqueueItem(&item{kind: asking, host: x, to: sideOf(to.Host), start: h.start, sent: s.hostNow(), partnerMsg: &msg})
	}
}
