package protocol

import (
	"slices"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file checks the invariants of a pair with replicas. I1, at most one writer among all hosts, is checkOnePrimary.
// I3, that replicas hold nothing up, is recoverMembers and TestReplicasCostNoTime.

// checkAck checks an acknowledged write against invariant I2 and rule R26.
func (w *world) checkAck(id int, by *host) {
	r := &w.record
	if by.file.Override || r.Stage != pair.StageReady {
		return
	}
	holders := 0
	for _, h := range w.parts {
		if h.db.hasWrite(id) {
			holders++
		} else if r.Right == pair.RightLeased && h.id() == r.Mirror {
			w.violate("I2: %s acknowledges a write that the mirror of the armed pair lacks", by.name)
		}
	}
	if w.strictInForce && holders < 2 {
		w.violate("strict: %s acknowledges a write that no other host has", by.name)
	}
}

// trackStrict notes when a strict policy has taken effect: the primary knows of it and holds commits.
func (w *world) trackStrict() {
	r, p := &w.record, w.primary()
	switch {
	case !r.Policy.Strict || r.Stage != pair.StageReady || r.Procedure != nil && r.Procedure.Kind == pair.KindRemove,
		p.file.Override:
		w.strictInForce = false
	case p.file.Revision == r.Revision && p.op.Op == lease.OpNone && p.db.held && p.db.isOpen():
		w.strictInForce = true
	}
}

// checkReplicaCommand checks an accepted command against invariants I2 and I4, and records any accepted loss.
func (w *world) checkReplicaCommand(before *pair.Record, body pair.Body) {
	w.trackStrict()
	switch b := body.(type) {
	case pair.Arm:
		overtaken := slices.ContainsFunc(w.parts, (*host).hasUnrecordedOverride) // proposed before that break glass
		if db := w.hosts[string(before.Mirror)].db; db.data && !w.reverted && !overtaken && len(w.missingWrites(db)) > 0 {
			w.violate("I2: armed although %s lacks acknowledged writes", before.Mirror)
		}
	case pair.ExchangeMirror:
		w.counts["member by "+moveCause(before)]++
		c, _ := before.Replicas.Find(b.Host)
		local := c.Place.Site() == before.SiteOf(before.Primary) || c.Place.Site() == before.SiteOf(before.Mirror)
		if span := before.Policy.Sites; span.Primary != span.Mirror {
			local = local || c.Place.Site() == "site="+span.Primary || c.Place.Site() == "site="+span.Mirror
		}
		if c.Delay > 0 || before.Procedure == nil && !(c.Spare && local && before.Mode == pair.ModeAutomatic) {
			w.violate("R20: %s must not become the mirror", b.Host)
		}
	case pair.PromoteReplica:
		w.counts["member by "+moveCause(before)]++
		db := w.hosts[string(b.To)].db
		lost := w.missingWrites(db)
		if before.Procedure.Kind == pair.KindSiteFailover && len(lost) > 0 && db.data {
			if span := w.firstLost(lost[len(lost)-1:]).at - w.firstLost(lost).at; span > before.Policy.SiteLimit {
				w.violate("I4: the site failover loses the writes of %v", span)
			}
		}
		w.acceptLoss(lost)
	}
}

func moveCause(r *pair.Record) string {
	if r.Procedure == nil {
		return "spare"
	}
	return r.Procedure.Kind.String()
}

// checkFollow checks the agent's part of invariant I5. A replica that connects before the new primary has prepared its
// slot may find its WAL gone, and would be cloned.
func (w *world) checkFollow(h *host, do lease.Do) {
	p := w.hosts[do.Peer.Host]
	connects := do.Async && do.Task.Kind != protocol.TaskRevert // that task only renames directories
	if connects && p.file.Epoch == h.file.Epoch && p.db.primary && w.now < p.db.slotsAt {
		w.violate("I5: %s connects before %s is ready for replicas", h.name, p.name)
	}
}

// recoveryBlocker returns what keeps invariant I6 from holding, or "".
func (w *world) recoveryBlocker() string {
	r, p := &w.record, w.primary().db
	if !w.isSettled() || w.leader == nil || p.attachedMirror() == nil || w.strictInForce != r.Policy.Strict {
		return "the pair does not serve, armed"
	}
	for _, c := range r.Replicas.All() {
		d := w.hosts[string(c.Host)].db
		if d.streamSource() != p || !d.isPrefixOf(p) || !d.async || d.delay != c.Delay {
			return string(c.Host) + " does not replicate as recorded"
		}
		if c.Delay == 0 && !pair.ReplicaUsable(*r, w.leader.watch, c.Host, w.witnessNow()) {
			return string(c.Host) + " is not usable"
		}
	}
	remote := slices.ContainsFunc(r.Replicas.All(), func(c pair.Replica) bool {
		return c.Spare && c.Place.Site() != r.SiteOf(r.Primary) && c.Place.Site() != r.SiteOf(r.Mirror)
	})
	if remote && r.Policy.SiteLimit > 0 && r.SiteStandby == "" {
		return "the pair is not site-armed"
	}
	return ""
}

// checkNext checks that an agent which sleeps until lease.State.Next misses nothing.
func (h *host) checkNext(ev lease.Event, acts []lease.Action) {
	_, isTick := ev.(lease.Tick)
	if isTick && len(acts) > 0 && h.now() < h.idleUntil {
		h.w.violate("Next: a tick of %s does %T %v early", h.name, acts[0], h.idleUntil.Sub(h.now()))
	}
	if h.idleUntil = 0; isTick && len(acts) == 0 {
		h.idleUntil = h.state.Next(h.now())
	}
}

// checkDue checks that a leader which sleeps until pair.Due misses nothing.
func (w *world) checkDue(l *leader, r *pair.Record, ev pair.Event, acts []pair.Action) {
	_, isTick := ev.(pair.Tick)
	if isTick && len(acts) > 0 && l.instant() < l.idleUntil {
		w.violate("Due: a tick does %+v %v early", acts[0], l.idleUntil.Sub(l.instant()))
	}
	if l.idleUntil = 0; isTick && len(acts) == 0 {
		l.idleUntil = pair.Due(*r, l.watch, l.instant())
	}
}
