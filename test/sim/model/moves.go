package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// move is one transition between states.
type move struct {
	what verb
	arg  uint8
}

type verb uint8

const (
	// Moves that do not count against the fault budget.
	proceed verb = iota // the next item of this instant happens
	arrive              // a delayed item arrives (arg: its index)
	tick                // the queue is empty, and time advances
	heal                // all links work again
	wake                // frozen agents resume
	bootUp              // agents that were dead start (arg: host)
	vote                // a witness that was lost has a leader again
	keepUp              // the mirror resumes replication

	// Faults and operators' actions. Each uses one unit of the budget.
	delay      // the next item is delayed, possibly forever
	double     // the next item is duplicated
	dieFirst   // its agent dies just before it writes its epoch file
	dieThen    // ... just after
	failOp     // the operation of the database fails
	election   // another leader; what the former one proposed is lost
	outlived   // another leader; what the former one proposed is in the log
	noQuorum   // no leader
	cut        // arg: bits of the links
	stop       // an agent dies (arg: host)
	restart    // an agent restarts
	forgets    // an agent restarts without its epoch file
	crash      // a database dies
	reboot     // a host dies
	revert     // a host dies, and its disks go back to a snapshot
	freeze     // an agent freezes
	lag        // replication to the mirror stalls
	osStart    // the operating system starts a dead database
	cloned     // a copy of a host boots beside it
	breakGlass // an operator makes a host serve alone
	switchover
	force
	forceLoss
	forceOff
	exchange     // the replica becomes the mirror
	forceReplica // both members are switched off, and the replica is promoted
	pause
	resume
	shorter // a policy with a shorter lease
	longer  // a policy with a longer one
	restore // the witness is restored from the initial backup
)

// family is a set of faults that are tried in every combination up to a budget.
type family struct {
	name   string
	about  string
	starts []string // names of start states
	budget int
	verbs  []verb
	cuts   []uint8
	// narrow keeps a search of several faults small enough to finish. Its faults end all together, at any step (see
	// findDeadEnd), and only the first of them may hit a single message or operation.
	narrow bool
	// onlyReplica limits faults to the third host, and requires that the pair does not notice them.
	onlyReplica bool
}

var words = map[verb]string{
	tick: "time advances one step", heal: "all links work again", wake: "frozen agents resume", vote: "a new leader",
	keepUp: "the mirror resumes replication", election: "ANOTHER LEADER; what was proposed is lost",
	outlived: "ANOTHER LEADER; what was proposed is in the log", noQuorum: "THE WITNESS IS LOST",
	lag: "REPLICATION STALLS", switchover: "OPERATOR: SWITCHOVER", force: "OPERATOR: FORCED FAILOVER",
	forceLoss: "OPERATOR: FORCED FAILOVER, LOSS ACCEPTED",
	forceOff:  "OPERATOR: FORCED FAILOVER, LOSS ACCEPTED, THE PRIMARY'S HOST IS OFF AND STAYS OFF",
	pause:     "OPERATOR: PAUSE", resume: "OPERATOR: RESUME", shorter: "OPERATOR: A SHORTER LEASE",
	longer: "OPERATOR: A LONGER LEASE", restore: "THE WITNESS IS RESTORED FROM A BACKUP",
	exchange: "OPERATOR: THE REPLICA BECOMES THE MIRROR", forceReplica: "OPERATOR: BOTH HOSTS OFF, PROMOTE THE REPLICA",
}

var hostWords = map[verb]string{
	bootUp: "agent of %v starts", stop: "AGENT OF %v DIES", restart: "AGENT OF %v RESTARTS",
	forgets: "AGENT OF %v RESTARTS WITHOUT ITS EPOCH FILE", crash: "DATABASE OF %v DIES", reboot: "HOST %v DIES",
	freeze: "AGENT OF %v FREEZES", osStart: "THE OPERATING SYSTEM STARTS THE DATABASE OF %v",
	revert: "HOST %v DIES, AND ITS DISKS GO BACK TO A SNAPSHOT",
	cloned: "A COPY OF HOST %v BOOTS", breakGlass: "OPERATOR: BREAK GLASS ON %v, THE PARTNER IS OFF AND STAYS OFF",
}

// describe returns the move's line in a trace.
func (m move) describe(s *state) string {
	switch m.what {
	case proceed:
		return s.queue[0].String()
	case arrive:
		return "late: " + s.late[m.arg].String()
	case delay:
		return "DELAYED: " + s.queue[0].String()
	case double:
		return "TWICE: " + s.queue[0].String()
	case dieFirst:
		return "DEATH BEFORE THE EPOCH FILE IS WRITTEN, at: " + s.queue[0].String()
	case dieThen:
		return "DEATH AFTER THE EPOCH FILE IS WRITTEN, at: " + s.queue[0].String()
	case failOp:
		return "FAILS: " + s.queue[0].String()
	case cut:
		return "CUT: " + linkNames(m.arg)
	default:
		if w, ok := hostWords[m.what]; ok {
			return fmt.Sprintf(w, side(m.arg))
		}
		return words[m.what]
	}
}

func linkNames(bits uint8) string {
	names := [...]string{"a>witness", "b>witness", "witness>a", "witness>b", "a>b", "b>a", "c-witness", "c-hosts"}
	var out []string
	for k, n := range names {
		if bits&(1<<k) != 0 {
			out = append(out, n)
		}
	}
	return strings.Join(out, ", ")
}

// appendMoves appends every move that is possible in a state.
func (f *family) appendMoves(s *state, out []move) []move {
	if s.lateItemsMayArrive() {
		for k := range s.late {
			out = append(out, move{arrive, uint8(k)})
		}
	}
	if len(s.queue) > 0 {
		out = append(out, move{what: proceed})
		if s.faults > 0 && (!f.narrow || s.faults == f.budget) {
			out = f.appendItemFaults(s, out)
		}
		return out
	}
	out = append(out, move{what: tick})
	if !f.narrow {
		out = s.appendRecoveries(out)
	}
	if s.faults == 0 {
		return out
	}
	for _, v := range f.verbs {
		switch v {
		case cut:
			for _, bits := range f.cuts {
				if bits&^s.cuts != 0 {
					out = append(out, move{cut, bits})
				}
			}
		case stop, restart, forgets, crash, reboot, revert, freeze, osStart, cloned, breakGlass:
			for x := range s.count {
				if s.isEnabled(v, x) && (x == third || !f.onlyReplica) {
					out = append(out, move{v, uint8(x)})
				}
			}
		case delay, double, dieFirst, dieThen, failOp:
		default:
			if s.isEnabled(v, a) {
				out = append(out, move{what: v})
			}
		}
	}
	return out
}

// lateItemsMayArrive reports whether delayed items are tried now: between time steps, at the start of a step, and
// between a decision, request or operation and its outcome. Anywhere else they would only swap places with
// independent items.
func (s *state) lateItemsMayArrive() bool {
	if len(s.queue) == 0 || s.moves == 0 {
		return true
	}
	next := s.queue[0].kind
	return next == commit || next == confirm || next == done
}

// appendItemFaults appends the faults that can affect the next item.
func (f *family) appendItemFaults(s *state, out []move) []move {
	i := s.queue[0]
	message := i.kind == report || i.kind == answer || i.kind == asking || i.kind == reply
	for _, v := range f.verbs {
		switch v {
		case delay:
			if i.kind != exit {
				out = append(out, move{what: v})
			}
		case double:
			if (message || i.kind == commit) && !i.twice {
				out = append(out, move{what: v})
			}
		case dieFirst, dieThen:
			if i.kind == answer || i.kind == asking || i.kind == reply || i.kind == done || i.kind == exit {
				out = append(out, move{what: v})
			}
		case failOp:
			if i.kind == done {
				out = append(out, move{what: v})
			}
		case election:
			if s.leader != nil {
				out = append(out, move{what: v})
			}
		case outlived:
			if s.leader != nil && i.kind == commit {
				out = append(out, move{what: v})
			}
		default: // see appendMoves
		}
	}
	return out
}

// appendRecoveries appends the moves that end a fault.
func (s *state) appendRecoveries(out []move) []move {
	if s.cuts != 0 {
		out = append(out, move{what: heal})
	}
	if slices.ContainsFunc(s.hosts[:s.count], func(h *host) bool { return h.frozen }) {
		out = append(out, move{what: wake})
	}
	for x := range s.count {
		if !s.hosts[x].alive && s.off != int8(x) {
			out = append(out, move{bootUp, uint8(x)})
		}
	}
	if s.leader == nil {
		out = append(out, move{what: vote})
	}
	if s.stall {
		out = append(out, move{what: keepUp})
	}
	return out
}

// isEnabled reports whether a fault or an operator's action is possible now.
func (s *state) isEnabled(v verb, x side) bool {
	h := s.hosts[x]
	switch v {
	case stop, restart, forgets, freeze:
		return h.alive && !h.frozen
	case crash:
		return h.db.running
	case reboot:
		return h.alive || h.db.running
	case revert:
		return !s.hosts[a].db.reverted && !s.hosts[b].db.reverted && s.record.Marks.Since == 1
	case osStart:
		return !h.db.running && h.db.data
	case cloned:
		return s.clone == nil && h.known && h.file.Epoch > 0 && s.isRecognizable(x)
	case breakGlass:
		return s.mayBreakGlass(x)
	case noQuorum, election:
		return s.leader != nil
	case outlived:
		return false // see appendItemFaults
	case lag:
		return !s.stall
	case switchover, force, forceLoss, forceOff, exchange, forceReplica:
		return s.leader != nil && s.record.Procedure == nil && s.record.Stage == pair.StageReady
	case pause:
		return s.leader != nil && s.record.Mode == pair.ModeAutomatic
	case resume:
		return s.leader != nil && s.record.Mode != pair.ModeAutomatic
	case shorter:
		return s.leader != nil && s.record.Policy.Lease > leaseTicks
	case longer:
		return s.leader != nil && s.record.Policy.Lease == leaseTicks
	case restore:
		return s.record.Revision.Generation() == 0
	default:
		return true
	}
}

// stateAfter returns the state after a move, or nil if the move is impossible.
func (f *family) stateAfter(s *state, m move) *state {
	n := s.successor()
	if m.what >= delay {
		n.faults--
	}
	n.moves++
	if ok := n.applyMove(m); !ok {
		return nil
	}
	n.finishMove()
	if f.onlyReplica && !(n.isOpen(a) && n.record.Armed() && n.isReplicating(a)) {
		n.violate("R19: a fault of the replica has affected the pair")
	}
	return n
}

// finishMove runs the clients and cleans up after every move.
func (s *state) finishMove() {
	s.runClients()
	if s.off >= 0 && s.record.Procedure == nil && !s.keptOffForOverride() {
		s.off, s.glassBroken = -1, false
	}
	s.dropClone()
	ofStale := func(i *item) bool { return i.term == s.stale.term && i.kind == confirm }
	if s.stale != nil && !slices.ContainsFunc(s.late, ofStale) && !slices.ContainsFunc(s.queue, ofStale) {
		s.stale = nil
	}
	s.late = slices.DeleteFunc(s.late, s.isObsolete)
	if s.moves > 300 {
		s.violate("livelock: messages trigger each other endlessly")
	}
}

// isObsolete reports whether a delayed item is lost or can no longer have an effect.
func (s *state) isObsolete(i *item) bool {
	if s.now-i.born > oldest && i.kind != commit && i.kind != done {
		return true
	}
	switch i.kind {
	case answer, reply, exit:
		return i.start != s.hosts[i.host].start
	case confirm:
		return !(s.leader != nil && s.leader.term == i.term || s.stale != nil && s.stale.term == i.term)
	case asking, report, commit, done:
	}
	return false
}

func (s *state) popItem() *item {
	i := s.queue[0]
	s.queue = s.queue[1:]
	return i
}

func (s *state) applyMove(m move) bool {
	x := side(m.arg)
	switch m.what {
	case proceed:
		return s.processItem(s.popItem(), survives)
	case arrive:
		i := s.late[m.arg]
		s.late = slices.Delete(s.late, int(m.arg), int(m.arg)+1)
		return s.processItem(i, survives)
	case delay:
		s.delayItem(s.popItem())
	case double:
		i := s.popItem()
		twin := *i
		twin.twice = true
		s.delayItem(&twin)
		return s.processItem(i, survives)
	case dieFirst:
		return s.processItem(s.popItem(), beforeSave)
	case dieThen:
		return s.processItem(s.popItem(), afterSave)
	case failOp:
		s.failOperation(s.popItem())
	case tick:
		s.advanceTime()
	case heal:
		s.cuts = 0
	case wake:
		for x := range s.count {
			if s.hosts[x].frozen {
				s.thawAgent(x)
			}
		}
	case keepUp:
		s.stall = false
	case lag:
		s.stall = true
	case cut:
		s.cuts |= m.arg
	case bootUp:
		s.startAgent(x)
	case stop:
		s.killAgent(x)
	case restart:
		s.killAgent(x)
		s.startAgent(x)
	case forgets:
		s.loseEpochFile(x)
	case crash:
		s.crashDatabase(x)
	case reboot:
		s.loseHost(x)
	case revert:
		s.revertDisks(x)
	case freeze:
		s.mutableHost(x).frozen = true
	case osStart:
		s.mutableHost(x).db.startByItself()
	case cloned:
		return s.cloneIncumbent(x)
	case breakGlass:
		s.breakGlass(x)
	case vote, election, outlived:
		s.electLeader(m.what == outlived)
	case noQuorum:
		s.leader, s.stale = nil, nil
	default:
		s.submitRequest(m.what)
	}
	return true
}
