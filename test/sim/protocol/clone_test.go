package protocol

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// bootClone boots a copy of the host's disk beside it (rule R17). The copy has an address of its own, the host's name
// with a prime, so its links are cut separately. Partners call only the original.
func (a *agent) bootClone() *agent {
	c := newAgent(a.e, a.name)
	a.clones++
	c.address, c.site, c.kernel, c.boots = a.name+"'", a.site, a.kernel, 1000*a.clones
	for _, h := range a.parts {
		part := &host{agent: c, w: h.w, slow: 1, file: h.file, known: h.known}
		part.db = &database{h: part, run: 1, held: true, system: h.db.system, data: h.db.data, log: slices.Clone(h.db.log)}
		c.parts, h.w.copies = append(c.parts, part), append(h.w.copies, part)
	}
	a.e.logf("a copy of %s boots", a.name)
	c.boot()
	return c
}

// knowsItIsCopy reports whether a copy has detected, for all of its pairs, that it is a copy.
func (a *agent) knowsItIsCopy() bool {
	return !slices.ContainsFunc(a.parts, func(h *host) bool { return !h.file.Duplicate })
}

// isRecognizable reports whether the witness and every running partner have recently answered the original.
// Otherwise they cannot distinguish a copy from a reboot (docs/known-limits.md).
func (a *agent) isRecognizable() bool {
	e := a.e
	for _, h := range a.parts {
		recent := func(at time.Duration) bool { return e.now-at < min(h.file.Timing.Lease, h.w.record.Policy.Lease)/2 }
		_, member := h.w.record.Host(h.id())
		partner := h.w.hosts[h.file.Peer.Host]
		switch {
		case !a.alive || !h.known || !member || h.file.Epoch == 0 || partner == nil:
			return false
		case h.file.Override: // its disk alone lets it serve
			return false
		case e.leadership != nil && !recent(h.witnessAnswered):
			return false
		case partner.alive && !recent(h.partnerAnswered):
			return false
		}
	}
	return true
}

// cloneHost runs a copy of a host for a while, and reboots it once. An undetected copy is switched off as soon as
// detection becomes impossible. A detected copy must always stay fenced.
func cloneHost(s *schedule, r *rand.Rand) {
	a, length := s.anyAgent(r), randomMillis(r, 1000, 20_000)
	if !a.isRecognizable() {
		return
	}
	c, end := a.bootClone(), s.now+length
	s.after(length/2, func() {
		if c.alive {
			c.powerOff()
			c.boot()
		}
	})
	var watch func()
	watch = func() {
		if s.now >= end || !c.knowsItIsCopy() && !a.isRecognizable() {
			c.powerOff()
			return
		}
		s.after(tick, watch)
	}
	watch()
}

// checkCopies checks that no copy of a host accepts writes while another primary does.
func (w *world) checkCopies(open int) {
	for _, c := range w.copies {
		if c.db.isOpen() && open > 0 {
			w.violate("G1: a copy of %s runs as primary beside another", c.name)
			w.queue = nil
		}
	}
}

// isFencedCopy reports whether a copy has detected and reported that it is one, and runs no database.
func (h *host) isFencedCopy() bool {
	return h.file.Duplicate && !h.db.running && h.report().Complaint == lease.DuplicateMessage
}
