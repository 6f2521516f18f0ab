package main

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// The search is breadth-first, so the first violation found has a shortest trace. States are stored as 64-bit
// fingerprints. The chance of a collision among ten million states is about 1 in 400,000, and a collision can
// hide a state but not invent one.

const shards = 64

// edge records how a state was first reached.
type edge struct {
	parent uint64
	move   move
}

type visited struct {
	shard [shards]struct {
		sync.Mutex
		states map[uint64]edge
	}
}

func newVisited() *visited {
	v := &visited{}
	for k := range v.shard {
		v.shard[k].states = map[uint64]edge{}
	}
	return v
}

// add reports whether the state is new.
func (v *visited) add(mark uint64, how edge) bool {
	s := &v.shard[mark%shards]
	s.Lock()
	defer s.Unlock()
	if _, old := s.states[mark]; old {
		return false
	}
	s.states[mark] = how
	return true
}

func (v *visited) has(mark uint64) bool {
	s := &v.shard[mark%shards]
	s.Lock()
	defer s.Unlock()
	_, ok := s.states[mark]
	return ok
}

func (v *visited) edgeTo(mark uint64) (edge, bool) {
	s := &v.shard[mark%shards]
	h, ok := s.states[mark]
	return h, ok
}

func (v *visited) count() int {
	n := 0
	for k := range v.shard {
		s := &v.shard[k]
		s.Lock()
		n += len(s.states)
		s.Unlock()
	}
	return n
}

// node is a state that was not explored yet.
type node struct {
	state *state
	mark  uint64
}

// result summarizes a search.
type result struct {
	family   string
	start    string
	budget   int
	states   int
	moves    int
	depth    int
	complete bool // every state within the budget was seen
	took     time.Duration
	// violation is the first violation found, and trace is the path to it. Both are empty if there is none.
	violation string
	trace     string
}

func (r result) String() string {
	how := "complete"
	if r.violation != "" {
		how = "failed"
	} else if !r.complete {
		how = "inconclusive"
	}
	return fmt.Sprintf("%-10s from %-21s %d faults  %9d states  %10d moves  depth %4d  %-8s %6.1f s", r.family, r.start,
		r.budget, r.states, r.moves, r.depth, how, r.took.Seconds())
}

// search explores the states that a family of faults can reach from one start state.
type search struct {
	family  *family
	limit   int // of states
	workers int
	visited *visited
	good    *visited // fault-free states from which the pair is known to recover

	mu    sync.Mutex
	found *finding
	moves int
}

type finding struct {
	what string
	at   uint64
	last *move // from at, if the violation is in the move itself
}

func (q *search) run(start *state, name string, progress io.Writer) result {
	began := time.Now()
	q.visited = newVisited()
	start.faults = q.family.budget
	var e encoder
	first := node{start, e.fingerprint(start)}
	q.visited.add(first.mark, edge{})
	level, depth := []node{first}, 0
	told := began
	for len(level) > 0 && q.found == nil && (q.limit == 0 || q.visited.count() < q.limit) {
		level = q.expandLevel(level)
		depth++
		if time.Since(told) > 2*time.Second && progress != nil {
			told = time.Now()
			_, _ = fmt.Fprintf(progress, "\r  %s from %s: depth %d, %d states, %d to explore ...\x1b[K",
				q.family.name, name, depth, q.visited.count(), len(level))
		}
	}
	if progress != nil {
		_, _ = fmt.Fprint(progress, "\r\x1b[K")
	}
	r := result{family: q.family.name, start: name, budget: q.family.budget, states: q.visited.count(), moves: q.moves,
		depth: depth, complete: len(level) == 0, took: time.Since(began)}
	if q.found != nil {
		r.violation, r.complete = q.found.what, false
		r.trace = q.formatTrace(start, first.mark)
	}
	return r
}

// expandLevel explores the states of one level, and returns those of the next.
func (q *search) expandLevel(level []node) []node {
	next := make([][]node, q.workers)
	var wait sync.WaitGroup
	for w := range q.workers {
		wait.Go(func() {
			var e encoder
			var moves []move
			tried := 0
			for k := w; k < len(level); k += q.workers {
				n := level[k]
				level[k].state = nil // free this level while the next one grows
				moves = q.family.appendMoves(n.state, moves[:0])
				for _, m := range moves {
					s := q.family.stateAfter(n.state, m)
					if s == nil {
						continue
					}
					tried++
					if s.violation != "" {
						q.reportFinding(&finding{what: s.violation, at: n.mark, last: &m})
						return
					}
					mark := e.fingerprint(s)
					if q.visited.add(mark, edge{n.mark, m}) {
						next[w] = append(next[w], node{s, mark})
					}
				}
				if len(n.state.queue) > 0 {
					continue
				}
				if why := q.findDeadEnd(n.state, &e); why != "" {
					q.reportFinding(&finding{what: why, at: n.mark})
					return
				}
			}
			q.mu.Lock()
			q.moves += tried
			q.mu.Unlock()
		})
	}
	wait.Wait()
	var all []node
	for _, part := range next {
		all = append(all, part...)
	}
	return all
}

func (q *search) reportFinding(f *finding) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.found == nil {
		q.found = f
	}
}

// recoverySteps is how long a pair may take to arm again after all faults have ended: two procedure timeouts and
// the longest waits of a restored witness.
const recoverySteps = 60

// findDeadEnd returns why the pair would not end up serving and armed if all faults stopped now, or "".
func (q *search) findDeadEnd(s *state, e *encoder) string {
	n := s.successor()
	n.endFaults()
	var path []uint64
	for range recoverySteps {
		n.drainQueue()
		if n.violation != "" {
			return "when all faults have ended: " + n.violation
		}
		mark := e.fingerprint(n)
		if n.isHealthy() || q.good.has(mark) {
			for _, p := range append(path, mark) {
				q.good.add(p, edge{})
			}
			return ""
		}
		path = append(path, mark)
		n.actAsOperator()
		n.advanceTime()
		n.finishMove()
	}
	return "dead end: the pair does not recover when all faults have ended"
}

// endFaults ends all faults. Delayed messages are lost; pending engine operations and commands complete.
func (s *state) endFaults() {
	s.faults, s.cuts, s.stall, s.clone, s.moves = 0, 0, false, nil, 0
	if !s.keptOffForOverride() {
		s.off, s.glassBroken = -1, false
	}
	for _, i := range s.late {
		if i.kind == commit || i.kind == done {
			s.queue = append(s.queue, i)
		}
	}
	s.late = nil
	for x := range s.count {
		switch h := s.hosts[x]; {
		case h.frozen:
			s.thawAgent(x)
		case !h.alive && s.off != int8(x):
			s.startAgent(x)
		}
	}
	if s.leader == nil {
		s.electLeader(false)
	}
	s.stale = nil
	s.finishMove()
}

// drainQueue processes all items of the current instant.
func (s *state) drainQueue() {
	for len(s.queue) > 0 && s.violation == "" {
		s.moves++
		s.processItem(s.popItem(), survives)
		s.finishMove()
		s.queue = append(s.queue, s.late...)
		s.late = nil
	}
}

// actAsOperator does what a waiting pair needs from an operator: it resumes the pair and waives lost epoch files.
func (s *state) actAsOperator() {
	for x := range s.count {
		if !s.hosts[x].alive && s.off != int8(x) {
			s.startAgent(x) // it was kept off until the witness had been told
		}
	}
	switch {
	case s.record.Stage == pair.StageRestored:
		for x := range s.count {
			if h := s.hosts[x]; !h.known || h.file.Epoch == 0 {
				s.stepLeader(pair.AdminCall{Request: pair.WaiveEpochFileRequest{Host: hostID(x), By: "op"}})
			}
		}
	case s.needsForcedFailover():
		s.submitRequest(forceLoss)
	case s.record.Mode != pair.ModeAutomatic && s.record.Procedure == nil:
		s.submitRequest(resume)
	}
}

// isHealthy reports whether the pair serves, is armed, and has lost nothing.
func (s *state) isHealthy() bool {
	p := sideOf(string(s.record.Primary))
	if !s.record.Armed() || s.record.Procedure != nil || !s.isOpen(p) {
		return false
	}
	if s.missingWrites(p) != 0 {
		s.violate("G2: acknowledged writes are lost")
		return false
	}
	for _, c := range s.record.Replicas.All() {
		if !s.isStreaming(p, sideOf(string(c.Host))) {
			return false
		}
	}
	return s.isReplicating(p) && s.hosts[p].db.held
}

// formatTrace replays the path to the violation and returns it as text.
func (q *search) formatTrace(start *state, first uint64) string {
	var path []move
	if q.found.last != nil {
		path = append(path, *q.found.last)
	}
	for at := q.found.at; at != first; {
		how, ok := q.visited.edgeTo(at)
		if !ok {
			return "the path to the violation was lost"
		}
		path = append(path, how.move)
		at = how.parent
	}
	t := &tracer{}
	s := start.successor()
	for _, m := range slices.Backward(path) {
		t.writeMove(s, m)
		n := q.family.stateAfter(s, m)
		if n == nil {
			return t.String() + "the path to the violation cannot be replayed"
		}
		s = n
		t.writeState(s)
	}
	if s.violation == "" {
		t.writeLine(s, "all faults end")
		s = s.successor()
		s.endFaults()
		for range recoverySteps {
			s.drainQueue()
			t.writeState(s)
			if s.violation != "" || s.isHealthy() {
				break
			}
			s.actAsOperator()
			s.advanceTime()
			s.finishMove()
		}
	}
	t.writeLine(s, "VIOLATION: "+q.found.what)
	return t.String()
}
