package protocol

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// replication is the part of a database that only pairs with replicas use. It has the less convenient behavior of each
// engine: as in MariaDB, a replica acknowledges nothing until its agent has made it the mirror, and as in PostgreSQL, a
// diverged replica appears to stream, and acknowledges commits that it lacks if the primary names it as its mirror.
type replication struct {
	timeline uint64 // as in MariaDB, another one at each start of a primary, in no order
	async    bool
	delay    time.Duration
	trails   int           // by how many writes a replica is behind a primary that keeps writing
	slotsAt  time.Duration // when a new primary is ready for replicas
	rebuilds int           // rewinds and clones
	saved    []int         // writes that only this copy had when it rejoined
}

// slotDelay is how long a new primary takes to prepare its replicas' slots.
const slotDelay = 400 * time.Millisecond

// modelsReplicas reports whether the databases need that part. After a restore, the advice can add a replica to any pair.
func (w *world) modelsReplicas() bool { return w.sites || w.record.Replicas != nil }

// streamSource returns the primary that this copy is connected to, or nil. Only the mirror's host passes a closed fence.
func (d *database) streamSource() *database {
	p := d.h.w.hosts[d.upstream]
	if p == nil || !d.running || !d.following || d.hung || !d.canReach(p) || d.isForeign(p.db) ||
		!p.db.isOpen() && p.db.peer != d.h.name {
		return nil
	}
	return p.db
}

// feedReplicas sends the log to every connected copy other than the mirror.
func (d *database) feedReplicas() {
	w := d.h.w
	for _, h := range w.parts {
		c := h.db
		if c.streamSource() == d && c != d.attachedMirror() && c.isPrefixOf(d) && w.now >= c.stalled {
			c.log, c.timeline = slices.Clip(d.log[:max(len(c.log), len(d.log)-c.trails)]), d.timeline
		}
	}
}

// observeReplication adds what only pairs with replicas need to a health check.
func (d *database) observeReplication(e *lease.Observation) {
	e.Timeline, e.MaxReplicas, e.Async = d.timeline+1, pair.MaximumReplicas, d.async
	e.ReplicasWait = d.primary && d.h.w.now < d.slotsAt
	p := d.streamSource()
	e.Following = p != nil && (d.async || d.isPrefixOf(p))
}

// needsRebuild reports whether OpFollow rewinds or clones the copy. A replica that appears to stream is compared with
// the primary only on request.
func (d *database) needsRebuild(do lease.Do, p *database) bool {
	trusted := d.async && !do.Verify && d.streamSource() == p
	return !d.data || !trusted && !d.isPrefixOf(p)
}

// rebuildFrom saves the writes that the primary lacks, and replaces the log.
func (d *database) rebuildFrom(p *database) {
	for _, id := range d.log {
		if !p.hasWrite(id) {
			d.saved = append(d.saved, id)
		}
	}
	d.log, d.timeline = slices.Clip(p.log), p.timeline
	d.rebuilds++
}

func (d *database) hasWrite(id int) bool {
	_, found := slices.BinarySearch(d.log, id)
	return found
}

// lagMeter stands in for the agent's measurement of a replica's lag.
type lagMeter struct {
	contact   time.Duration // when the primary last reported that it runs
	missing   uint64        // a position of the primary that the replica lacked
	missingAt time.Duration
}

// measureLag processes a message from another host.
func (h *host) measureLag(msg *lease.PartnerMessage) {
	if m := &h.meter; msg.Engine.Role == lease.RolePrimary {
		if m.contact = h.w.now; m.missing <= uint64(len(h.db.log)) || m.missing > msg.Engine.Position {
			m.missing, m.missingAt = msg.Engine.Position, h.w.now
		}
	}
}

// addReplicaFields adds what the agent contributes to a report beside package lease.
func (h *host) addReplicaFields(r *pair.Report) {
	r.Member.Place, r.StopsIfFrozen = pair.Place("site="+h.site), true
	if m := h.meter; h.state.IsReplica() && m.contact != 0 {
		r.Lag.Replayed = h.w.now - m.missingAt + hop + h.db.delay
		if r.Lag.Contact = h.w.now - m.contact; m.missing > r.Engine.Position {
			r.Lag.Missing = h.w.now - m.missingAt
		}
	}
}
