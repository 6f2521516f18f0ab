package main

import (
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// database models one copy of the data, with the operations of agent/engine. It stores only the writes that are
// not yet on all copies.
type database struct {
	data      bool // a usable copy
	running   bool
	primary   bool
	following bool
	held      bool
	opened    bool // clients have been let in since it became the primary
	draining  bool
	run       int
	log       []uint8 // ids of writes; never changed in place
	settled   int     // how many writes in log no client is waiting for
	peer      side    // a primary's synchronous standby, or a standby's upstream
	behind    bool    // it lacks writes that mergeWrites has dropped
	reverted  bool    // it lacks commits from before the start state
}

func (d *database) kill() {
	d.running, d.primary, d.following, d.held, d.opened, d.draining = false, false, false, true, false, false
	d.settled = len(d.log)
	d.run++
}

// startByItself models a start by the operating system: the database comes up unable to serve (R10).
func (d *database) startByItself() {
	d.running, d.primary, d.following, d.run = true, false, false, d.run+1
}

// cutOff disconnects all clients. Their pending commits are never acknowledged.
func (d *database) cutOff() { d.settled, d.opened = len(d.log), false }

// isReplicating reports whether the mirror's database receives the changes of x.
func (s *state) isReplicating(x side) bool { return s.isStreaming(x, s.hosts[x].db.peer) }

func (s *state) isStreaming(from, to side) bool {
	p, m := &s.hosts[from].db, &s.hosts[to].db
	return p.running && p.primary && m.running && m.following && m.peer == from && s.connected(from, to) &&
		isPrefix(m.log, p.log) && m.reverted == p.reverted
}

// awaitsWrites reports whether a standby would receive something now.
func (s *state) awaitsWrites(from, to side) bool {
	return to < s.count && !s.stall && s.isStreaming(from, to) && len(s.hosts[to].db.log) < len(s.hosts[from].db.log)
}

func (s *state) positionOf(d *database) uint64 {
	if d.behind {
		return 1
	}
	return s.written + uint64(len(d.log))
}

// isPrefix reports whether one log is a prefix of the other.
func isPrefix(part, whole []uint8) bool {
	return len(part) <= len(whole) && slices.Equal(part, whole[:len(part)])
}

func (s *state) observeEngine(x side) lease.Observation {
	d := &s.hosts[x].db
	e := lease.Observation{Began: s.hostNow(), Running: d.running, Run: strconv.Itoa(d.run),
		Timeline: 1, Position: s.positionOf(d), Promotable: d.data, History: s.historyOf(d)}
	if d.data {
		e.SystemID = "x"
	} else {
		e.NotPromotable = "no usable data"
	}
	if !d.running {
		return e
	}
	e.Role, e.Following = lease.RoleMirror, s.isStreaming(d.peer, x)
	if d.primary {
		e.Role, e.Following, e.Commits = lease.RolePrimary, false, lease.CommitsAlone
		if d.held {
			e.Commits = lease.CommitsHeld
		}
		if s.isReplicating(x) {
			e.MirrorAttached, e.MirrorFlushed = true, s.positionOf(&s.partner(x).db)
			e.Confirmed = s.historyOf(&s.partner(x).db).End()
		}
	}
	return e
}

// isOpen reports whether clients can reach a primary on x. A kernel fence may take the whole guard to close.
func (s *state) isOpen(x side) bool {
	h := s.hosts[x]
	port := h.endless || h.fence != 0 && s.hostNow() < h.fence.Add(guard)
	return h.db.running && h.db.primary && port
}

// runClients writes to every open primary and collects acknowledgments. It checks for two primaries (G1) and for
// commits that a new primary lacks (G2).
func (s *state) runClients() {
	for x := range s.count {
		for y := range x {
			if s.isOpen(x) && s.isOpen(y) {
				s.violate("G1: %v and %v are both open", y, x)
			}
		}
	}
	for x := range s.count {
		if d := &s.hosts[x].db; !d.running || !d.primary || s.isQuiescent(x) {
			continue
		}
		h := s.mutableHost(x)
		if !s.isOpen(x) {
			h.db.cutOff()
			continue
		}
		if !h.db.opened {
			h.db.opened = true
			s.checkOpened(h)
		}
		if !h.db.draining && len(h.db.log) < s.logLimit(x) {
			h.db.log = append(slices.Clip(h.db.log), s.freshWrite())
		}
		s.flushLog(x)
	}
	s.forgetShared()
	if s.count > third {
		s.mergeWrites()
		s.checkReplicaInvariants()
	}
}

// isQuiescent reports whether runClients would change nothing on this primary.
func (s *state) isQuiescent(x side) bool {
	d := &s.hosts[x].db
	if !s.isOpen(x) {
		return !d.opened && d.settled == len(d.log)
	}
	full := d.draining || len(d.log) >= s.logLimit(x)
	behind := s.awaitsWrites(x, a) || s.awaitsWrites(x, b) || s.awaitsWrites(x, third)
	return d.opened && full && d.settled == len(d.log) && !behind
}

// checkOpened checks that a primary that has just opened has every acknowledged write (G2).
func (s *state) checkOpened(h *host) {
	if lost := s.missingWrites(h.side); lost != 0 || h.db.reverted {
		s.violate("G2: %v opens without acknowledged writes", h.side)
	}
	s.logf("%v is open to clients", h.side)
}

// missingWrites returns the acknowledged writes that a copy lacks.
func (s *state) missingWrites(x side) uint32 {
	lost := s.acked &^ s.forgiven
	for _, id := range s.hosts[x].db.log {
		lost &^= 1 << id
	}
	return lost
}

// freshWrite returns an unused write id.
func (s *state) freshWrite() uint8 {
	used := s.acked
	for _, h := range s.hosts[:s.count] {
		for _, id := range h.db.log {
			used |= 1 << id
		}
	}
	for id := range uint8(32) {
		if used&(1<<id) == 0 {
			return id
		}
	}
	panic("too many writes are remembered")
}

// flushLog sends the log to the mirror and acknowledges the writes that need not wait any longer.
func (s *state) flushLog(x side) {
	h := s.mutableHost(x)
	n := h.db.settled
	for y := range s.count {
		if s.awaitsWrites(x, y) {
			d := &s.mutableHost(y).db
			d.log, d.behind = h.db.log, false
		}
	}
	switch {
	case !s.isOpen(x):
		h.db.cutOff()
		return
	case !h.db.held:
		n = len(h.db.log)
	case s.isReplicating(x):
		n = max(n, len(s.partner(x).db.log))
	}
	for _, id := range h.db.log[h.db.settled:n] {
		s.acked |= 1 << id
	}
	h.db.settled = n
}

// forgetShared drops the common prefix of all logs, which can no longer be lost.
func (s *state) forgetShared() {
	la, n := s.hosts[a].db.log, 0
	for n < len(la) && s.settledCopies(la[:n+1]) == int(s.count) {
		n++
	}
	if n == 0 {
		return
	}
	for _, id := range la[:n] {
		s.acked &^= 1 << id
		s.forgiven &^= 1 << id
	}
	for x := range s.count {
		d := &s.mutableHost(x).db
		d.log, d.settled = slices.Clone(d.log[n:]), max(0, d.settled-n)
	}
	s.written += uint64(n)
}

// settledCopies counts the logs that begin with these writes, and in which no client waits for them.
func (s *state) settledCopies(writes []uint8) (n int) {
	for _, h := range s.hosts[:s.count] {
		if isPrefix(writes, h.db.log) && len(writes) <= h.db.settledWrites() {
			n++
		}
	}
	return n
}

// settledWrites returns how many writes of the log no client is waiting for.
func (d *database) settledWrites() int {
	if d.running && d.primary {
		return d.settled
	}
	return len(d.log)
}

// opBlocked reports whether an operation cannot finish now, like a call to a real engine that does not return.
func (s *state) opBlocked(x side, do lease.Do) bool {
	if do.Op != lease.OpHandOver {
		return false
	}
	h := s.mutableHost(x)
	h.db.draining = true
	s.flushLog(x)
	return s.isReplicating(x) && len(s.partner(x).db.log) < len(h.db.log)
}

// executeOp applies the effect of an engine operation.
func (s *state) executeOp(x side, do lease.Do) (failure string, everything bool) {
	h := s.mutableHost(x)
	d, p := &h.db, &s.partner(x).db
	switch do.Op {
	case lease.OpNone, lease.OpLetGo, lease.OpTask:
	case lease.OpFollow:
		from := sideOf(do.Peer.Host)
		if p = &s.hosts[from].db; !s.connected(x, from) || !p.running || !p.primary {
			return "partner's database cannot be reached", false
		}
		if lineage.WouldDiscard(s.historyOf(d), s.historyOf(p), do.Keep[:]...) ||
			do.Joined && s.historyOf(p).Lacks(s.historyOf(d).End()) {
			return failedKeeps, false
		}
		if p.reverted && !d.reverted {
			s.violate("R28: %v discards acknowledged writes", x)
		}
		d.reverted = p.reverted
		if !d.running {
			d.run++
		}
		d.running, d.primary, d.following, d.held, d.data, d.opened, d.draining = true, false, true, true, true, false, false
		if !isPrefix(d.log, p.log) {
			d.log, d.behind = p.log, false
		}
		d.peer = from
		d.settled = len(d.log)
	case lease.OpPromote:
		if !d.data {
			return "no usable data", false
		}
		if !d.primary && s.historyOf(d).Lacks(do.Mark) {
			return failedOlder, false
		}
		if !d.running {
			d.run++
		}
		if !d.primary {
			d.settled, d.opened = len(d.log), false
		}
		d.running, d.primary, d.following, d.held, d.draining = true, true, false, !do.KeepReleased, false
		d.peer, d.behind = sideOf(do.Peer.Host), false
	case lease.OpHold:
		d.held = true
	case lease.OpReleaseCommits:
		d.held = false
		s.flushLog(x)
	case lease.OpHandOver:
		everything = s.isReplicating(x) && len(p.log) == len(d.log)
		d.kill()
	case lease.OpStop:
		d.kill()
	}
	return "", everything
}
