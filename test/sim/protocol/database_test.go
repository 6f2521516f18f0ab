package protocol

import (
	"slices"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// database is a replicated log with the behaviour that agent/engine asks for, and with the faults that a real
// one has: it can hang, lag as a mirror, lose its data, and be interrupted half way through a clone.
type database struct {
	h       *host
	data    bool // the data is complete; false: no data, or an unfinished clone
	system  string
	running bool
	primary bool
	run     int
	log     []int // the ids of the writes, in order
	done    int   // how many of them were acknowledged or need not be
	held    bool
	peer    string // the host whose copy a held commit waits for
	alone   bool   // commits wait, but for no particular mirror: the primary is new

	following bool
	upstream  string
	stalled   time.Duration // as a mirror it receives nothing until then
	draining  bool          // handing over: accepts no new writes
	hung      bool          // neither answers nor commits
	opened    bool          // clients have written since it became the primary
	refuses   bool          // rejects its agent's login but serves clients

	stoppedWaiting bool // at the last OpStop, commits were waiting for a missing mirror

	// bound is the loss bound of an engine that stops holding commits by itself; 0: it holds them. With strict, a
	// promotion requires the primary's release.
	bound  time.Duration
	strict bool

	branch        uint64 // the last that it began
	usedElsewhere uint64 // lease.Do.UsedTimeline of its last promotion
	opaque        bool   // its history is unknown while it is stopped

	damagedAt time.Duration // when it was last wiped or reverted

	disk disk
	earlyAcks
	replication
	maintenance

	savedWrites bool // a rejoin has saved writes that a site failover lost
}

// attachedMirror returns the copy that is receiving this primary's changes, or nil.
func (d *database) attachedMirror() *database {
	p := d.h.w.hosts[d.peer]
	if p == nil || !d.running || !d.primary || d.hung || d.h.w.linkCut(d.h.name, d.peer) {
		return nil
	}
	m := p.db
	if !m.running || !m.following || m.hung || m.upstream != d.h.name || m.isForeign(d) {
		return nil
	}
	if diverged := !m.isPrefixOf(d); diverged != m.async { // see replication
		return nil
	}
	return m
}

// isPrefixOf reports whether this log is a prefix of the other. Each id is written on one host only, so comparing
// the last id is enough.
func (d *database) isPrefixOf(other *database) bool {
	n := len(d.log)
	return n <= len(other.log) && (n == 0 || d.log[n-1] == other.log[n-1])
}

// observeState returns the result of a health check.
func (d *database) observeState() lease.Observation {
	e := lease.Observation{
		Began: d.h.now(), Running: d.running, Run: strconv.Itoa(d.run), Position: uint64(len(d.log)),
		Promotable: d.data, LossBound: d.bound, NeedsRelease: d.strict, UpgradePending: d.pending,
	}
	if d.data {
		e.SystemID = d.system
	} else {
		e.NotPromotable = "no usable data"
	}
	d.observeData(&e)
	if !d.running {
		return e
	}
	e.Role = lease.RoleMirror
	if p := d.h.w.hosts[d.upstream]; p != nil {
		e.Following = d.following && p.db.attachedMirror() == d
	}
	if d.primary {
		e.Role, e.Following = lease.RolePrimary, false
		if m := d.attachedMirror(); m != nil {
			e.MirrorAttached, e.MirrorFlushed = true, uint64(len(m.log))
		}
		e.Commits, e.Warnings = lease.CommitsAlone, d.listWarnings()
		e.Waiting, e.CanceledWaits = d.listWaiting(), d.hasCanceledWaits()
		switch {
		case d.alone:
			e.Commits = lease.CommitsUnknown
		case d.held:
			e.Commits = lease.CommitsHeld
		}
	}
	if d.h.w.modelsReplicas() {
		d.observeReplication(&e)
	}
	if d.refuses {
		e = lease.Observation{
			Began: e.Began, Running: true, Run: e.Run, Role: e.Role, SystemID: e.SystemID,
			Refused: "password authentication failed", LossBound: e.LossBound, NeedsRelease: e.NeedsRelease,
		}
	}
	return e
}

// isOpen reports whether clients can reach a primary here.
func (d *database) isOpen() bool {
	h := d.h
	return d.running && d.primary && (!h.kernel || h.letGo || h.endless || h.fenceAt != 0 && h.now() < h.fenceAt)
}

// cutOff disconnects all clients. Their pending commits are never acknowledged.
func (d *database) cutOff() { d.done, d.opened = len(d.log), false }

// write tries one write.
func (d *database) write() {
	if d.isOpen() && !d.draining && !d.hung && !d.disk.hangs() {
		d.appendWrite()
		if d.h.w.now < d.loweredUntil {
			d.ackEarly(d.h.w.wrote)
		}
	}
	d.flush()
}

// flush sends the log to the mirror and acknowledges the writes that need not wait any longer.
func (d *database) flush() {
	if !d.running || !d.primary || d.hung {
		return
	}
	n := d.done
	m := d.attachedMirror()
	if m == nil && d.bound > 0 && d.held && d.isOpen() {
		d.held, d.h.w.aloneAt = false, d.h.w.now
	}
	if d.h.w.modelsReplicas() {
		d.feedReplicas()
	}
	if m != nil && !m.async && d.h.w.now >= m.stalled {
		m.timeline = d.timeline
		m.log = slices.Clip(d.log) // shares memory; an append to either reallocates or writes past the other's end
	}
	switch {
	case !d.isOpen():
		d.cutOff()
		return
	case !d.held:
		n = len(d.log)
	case m != nil && !d.alone:
		n = max(n, min(len(m.log), len(d.log)))
	}
	for _, id := range d.log[d.done:n] {
		d.h.w.ack(id, d.h.name)
	}
	d.done = n
}

// kill kills the process and keeps the log.
func (d *database) kill() {
	d.running, d.primary, d.following, d.held, d.draining, d.hung = false, false, false, true, false, false
	d.done = len(d.log)
	d.run++
}

// wipe kills the process and deletes its data.
func (d *database) wipe() {
	d.kill()
	d.log, d.done, d.data, d.damagedAt = nil, 0, false, d.h.w.now
	d.h.w.logf("data of %s wiped", d.h.name)
}

// opBlocked reports whether an operation cannot finish yet, like a call to a real engine that does not return.
func (d *database) opBlocked(op lease.Op, peer string) bool {
	if d.disk.blocks(op) {
		return true
	}
	switch op {
	case lease.OpHold, lease.OpReleaseCommits, lease.OpPromote:
		return d.hung && d.running
	case lease.OpHandOver:
		if d.hung {
			return true
		}
		d.draining, d.peer = true, peer
		d.flush()
		m := d.attachedMirror()
		return m != nil && len(m.log) < len(d.log)
	default:
		return false
	}
}

// beginOp starts an operation. A clone or a rewind makes the copy unusable until it finishes.
func (d *database) beginOp(do lease.Do) {
	d.beginTask(do.Task)
	p := d.h.w.hosts[do.Peer.Host]
	if do.Op != lease.OpFollow || p == nil || !d.canReach(p) || d.isForeign(p.db) || !d.needsRebuild(do, p.db) ||
		d.refusesRejoin(do, p.db) {
		return
	}
	d.h.w.checkDiscard(do, d, p.db)
	d.h.examine(do, p.db)
	d.kill()
	d.data = false
}

func (d *database) canReach(p *host) bool {
	return !d.h.w.linkCut(d.h.name, p.name) && p.db.running && p.db.primary && !p.db.hung
}

func (d *database) isForeign(other *database) bool { return d.data && d.system != other.system }

// executeOp applies the effect of an operation.
func (d *database) executeOp(do lease.Do) (failure string, everything, foreign bool) {
	op, peer := do.Op, do.Peer.Host
	p := d.h.w.hosts[peer]
	if d.pending && (op == lease.OpFollow || op == lease.OpPromote) {
		return "an upgrade is pending", false, false
	}
	if d.refuses && (op == lease.OpFollow || op == lease.OpPromote || op == lease.OpHold) {
		return "the login is refused", false, false
	}
	switch op {
	case lease.OpNone, lease.OpLetGo:
	case lease.OpTask:
		return d.finishTask(do), false, false
	case lease.OpFollow:
		switch {
		case p == nil || !d.canReach(p):
			return "partner's database cannot be reached", false, false
		case d.isForeign(p.db):
			return "data of another database", false, true
		case d.refusesRejoin(do, p.db):
			return failedKeeps, false, false
		}
		d.h.examine(do, p.db)
		if !d.running {
			d.run++
		}
		if d.needsRebuild(do, p.db) {
			d.h.w.checkDiscard(do, d, p.db)
			d.rebuildFrom(p.db)
		}
		d.running, d.primary, d.following, d.upstream, d.held = true, false, true, peer, true
		d.async, d.delay = do.Async, do.Delay
		d.data, d.system, d.done = true, p.db.system, len(d.log)
	case lease.OpPromote:
		if !d.data {
			return "no usable data", false, false
		}
		if d.refusesPromotion(do) {
			return failedOlder, false, false
		}
		d.usedElsewhere = do.UsedTimeline
		if !d.running {
			d.run++
		}
		alone, released := do.Alone && !d.primary, do.KeepReleased && d.primary
		d.promote(peer)
		d.alone, d.held = alone, !released
	case lease.OpHold:
		d.held, d.peer, d.alone = true, peer, false
	case lease.OpReleaseCommits:
		d.held, d.alone = false, false
		d.flush()
	case lease.OpHandOver:
		m := d.attachedMirror()
		everything = m != nil && len(m.log) == len(d.log)
		d.kill()
	case lease.OpStop:
		d.stoppedWaiting = d.running && d.primary && (d.held || d.alone) && d.attachedMirror() == nil
		d.kill()
	}
	return "", everything, false
}

// promote makes it the primary, with commits held for the peer.
func (d *database) promote(peer string) {
	if d.upstream != "" {
		d.upstream, d.async, d.slotsAt = "", false, d.h.w.now+slotDelay
	}
	if !d.primary {
		d.done, d.opened = len(d.log), false
		d.beginBranch()
		d.timeline = uint64(d.h.w.seq) * 7919 % 100_003
	}
	d.running, d.primary, d.following, d.held, d.peer, d.draining, d.alone = true, true, false, true, peer, false, false
}
