package protocol

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file checks that a stated loss is never less than the real one: in the estimate, in the cost of a promotion, and
// when a rejoin confirms that cost. It also has the two ways in which a database acknowledges a write too early.

// earlyAcks is the part of a database that acknowledges writes before the mirror has them.
type earlyAcks struct {
	loweredUntil time.Duration // no commit waits for the mirror until then, as with synchronous_commit = local
	canceled     int           // the last write whose wait was canceled; 0: none
	// unfitUntil is until when it has a subscription that does not wait for the mirror.
	unfitUntil time.Duration
}

// lossLedger is what the stated losses are compared with.
type lossLedger struct {
	// early has the writes that were acknowledged only in one of those ways. G2 does not cover them.
	early []ack
	// warnedTerm is the term of a leader to which the running primary's latest report has warned of them; 0: none.
	warnedTerm pair.Term
	// warnedAtDecision is whether that was so when the latest command was proposed.
	warnedAtDecision bool
	promotion        promotionLoss
	leaderTicks      int
	hasCanceled      bool // a wait was canceled, so a mark may be ahead of the mirror
}

// promotionLoss is what the latest promotion has really lost.
type promotionLoss struct {
	procedure   string
	opened      bool // the lists are final
	warned      bool // the leader that decided it had been warned
	lost, early []ack
}

func lowerDurability(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	w.primary().db.loweredUntil = s.now + randomMillis(r, 500, 15_000)
	w.loseEarlyAcks(s, r)
}

func cancelWaits(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	s.after(randomMillis(r, 100, 1200), func() { w.primary().db.cancelWaits() })
	w.loseEarlyAcks(s, r)
}

// loseEarlyAcks stalls replication, and often takes the primary away before the pair is exposed.
func (w *world) loseEarlyAcks(s *schedule, r *rand.Rand) {
	p := w.primary()
	w.hosts[string(w.record.Mirror)].db.stalled = s.now + randomMillis(r, 500, 4000)
	s.run(randomMillis(r, 200, 1800))
	pick(r, p.crash, p.powerOff, func() {})()
}

func (d *database) cancelWaits() {
	if d.isOpen() && !d.hung && d.done < len(d.log) {
		d.canceled = d.log[len(d.log)-1]
		d.h.w.hasCanceled = true
		if !d.h.withholdAnswer(d.canceled) {
			d.ackEarly(d.log[d.done:]...)
		}
	}
}

func (d *database) ackEarly(ids ...int) {
	for _, id := range ids {
		d.h.w.early = append(d.h.w.early, ack{id: id, host: d.h.name, at: d.h.w.now})
	}
}

// listWarnings returns the warnings of a running primary.
func (d *database) listWarnings() (list []lease.Warning) {
	if d.h.w.now < d.unfitUntil {
		list = append(list, lease.Warning{
			Code: "subscription_not_synchronous", Severity: lease.SeverityCritical, Text: "a subscription does not wait",
		})
	}
	if d.h.w.now < d.loweredUntil {
		list = append(list, lease.Warning{
			Code: "commits_not_synchronous", Severity: lease.SeverityCritical, Text: "commits do not wait",
		})
	}
	if d.hasCanceledWaits() {
		list = append(list, lease.Warning{Code: "canceled_waits", Severity: lease.SeverityWarning, Text: "a wait was canceled"})
	}
	return list
}

// examine stands in for the agent's examiner. It is called before a rejoin changes the copy.
func (h *host) examine(do lease.Do, primary *database) {
	if h.examined.Epoch == uint64(h.opEpoch) {
		return
	}
	h.examined = lineage.Examination{Epoch: uint64(h.opEpoch), Followed: uint64(h.file.Followed)}
	onlyHere := func(a ack) bool { return h.db.hasWrite(a.id) && !primary.hasWrite(a.id) }
	hasLost := func(acks []ack) bool { return slices.ContainsFunc(acks, onlyHere) }
	lost := !h.db.isPrefixOf(primary) && (hasLost(h.w.early) || hasLost(h.w.promotion.early) || hasLost(h.w.acked))
	fromPrimary := do.Joined || h.db.following || h.db.history().End().Branch == primary.branch
	h.foundNoLoss = h.db.data && !fromPrimary && !lost
}

func (h *host) examination() lineage.Examination {
	if !h.foundNoLoss || !h.db.following {
		return lineage.Examination{}
	}
	return h.examined
}

// trackWarning notes what the primary's latest report has told a leader.
func (w *world) trackWarning(l *leader) {
	report, _, _ := l.watch.SeenOf(w.record, w.record.Primary, 0)
	switch {
	case l.deposed || report.Engine.Stopped:
	case report.Engine.Durability.Unconfirmed != "":
		w.warnedTerm = l.term
	default:
		w.warnedTerm = 0
	}
}

// findAcks returns the acknowledgments of some writes.
func (w *world) findAcks(ids []int) (found []ack) {
	if len(ids) == 0 {
		return nil
	}
	for _, a := range w.acked {
		if _, lost := slices.BinarySearch(ids, a.id); lost {
			found = append(found, a)
		}
	}
	return found
}

// beginPromotion notes what a new primary lacks, before an operator's acceptance of the loss excuses it.
func (w *world) beginPromotion(before, after *pair.Record) {
	former := w.hosts[string(before.Primary)]
	w.promotion = promotionLoss{
		procedure: after.Procedure.ID, warned: w.warnedAtDecision,
		lost:  w.findAcks(w.missingWrites(w.hosts[string(after.Primary)].db)),
		early: slices.DeleteFunc(w.early, func(a ack) bool { return !former.db.hasWrite(a.id) }),
	}
	w.early, w.warnedTerm = nil, 0
}

// finishPromotion drops what the new primary has received in the meantime.
func (w *world) finishPromotion(d *database) {
	if p := &w.promotion; !p.opened && d.h == w.primary() {
		received := func(a ack) bool { return d.hasWrite(a.id) }
		p.opened, p.lost, p.early = true, slices.DeleteFunc(p.lost, received), slices.DeleteFunc(p.early, received)
	}
}

// checkStatedLoss checks the cost of a promotion when it is complete, and again when a rejoin has confirmed it.
func (w *world) checkStatedLoss(before, after *pair.Record) {
	c, p := after.Cost, &w.promotion
	if c == nil || c == before.Cost || !c.Served || c.Procedure != p.procedure || !p.opened || w.asIs {
		return
	}
	switch span := measureSpan(slices.Concat(p.lost, p.early)); {
	case c.LossMore:
		w.counts["loss stated as unknown"]++
	case len(p.lost)+len(p.early) == 0:
		if c.Examined {
			w.counts["no loss confirmed"]++
		}
	case c.Loss > 0 && span <= c.Loss:
		w.counts["loss within its stated bound"]++
	case len(p.lost) == 0 && c.Former != "" && !c.Examined && !p.warned:
		w.counts["loss not known before the rejoin"]++
	case c.Examined && len(p.lost) == 0 && w.hosts[string(c.Former)].db.damagedAt > 0:
		// The former primary's disk had gone back, so the only evidence is gone.
	default:
		w.violate("stated loss: %+v, but %d writes and %d early ones of %v are lost", c.Impact, len(p.lost), len(p.early), span)
	}
	if c.LossMore && p.warned && len(p.early) > 0 {
		w.counts["loss unknown after a warning"]++
	}
}

// measureSpan returns the time from the first acknowledgment to the last.
func measureSpan(acks []ack) time.Duration {
	if len(acks) == 0 {
		return 0
	}
	first, last := acks[0].at, acks[0].at
	for _, a := range acks {
		first, last = min(first, a.at), max(last, a.at)
	}
	return last - first
}

// checkEstimate checks the estimated loss from time to time. It describes the moment of the primary's last health
// check, and the mirror's disk as last reported.
func (w *world) checkEstimate(l *leader) {
	if w.leaderTicks++; w.leaderTicks%8 != 0 || l.deposed || w.asIs || w.record.Stage != pair.StageReady {
		return
	}
	r, now := w.record, l.instant()
	estimate := pair.EstimateOf(r, l.watch, now, nil).Loss
	mirror := w.hosts[string(r.Mirror)]
	if estimate.Open != "" || mirror.db.bound > 0 || wasDamagedSinceReport(l, &r, mirror) {
		return
	}
	asOf := observedAt(l, &r, r.Primary)
	lost := slices.DeleteFunc(w.findAcks(w.missingWrites(mirror.db)), func(a ack) bool { return a.at >= asOf })
	if len(lost) > 0 && (estimate.AtLeast == 0 || measureSpan(lost) > estimate.AtLeast) {
		w.violate("estimated loss: %v, but %s lacks %d writes of %v", estimate.AtLeast, r.Mirror, len(lost), measureSpan(lost))
	}
}

// wasDamagedSinceReport reports whether a host's disk was wiped or reverted after the health check that the leader has
// last received. The last check of one boot, a revert and the first check of the next boot can share an instant.
func wasDamagedSinceReport(l *leader, r *pair.Record, h *host) bool {
	report, _, _ := l.watch.SeenOf(*r, h.id(), 0)
	observed := observedAt(l, r, h.id())
	return h.db.damagedAt > observed || h.db.damagedAt == observed && report.Incarnation != h.incarnation()
}

// observedAt returns when a host made the health check that the leader has last received.
func observedAt(l *leader, r *pair.Record, h pair.HostID) time.Duration {
	report, _, _ := l.watch.SeenOf(*r, h, 0)
	at, _ := report.Shown.(time.Duration)
	return at
}

// TestWarningOutlastsCrash: the report in which a crashed primary steps down has no warnings.
func TestWarningOutlastsCrash(t *testing.T) {
	w := armedWorld(t)
	w.hosts["a"].db.loweredUntil, w.hosts["b"].db.stalled = w.now+time.Hour, w.now+time.Hour
	w.run(time.Second)
	w.hosts["a"].crash()
	w.run(time.Second)
	if c := w.record.Cost; c == nil || !c.Served || !c.LossMore || len(w.promotion.early) == 0 {
		t.Errorf("cost %+v, with %d writes lost; want an unknown loss", c, len(w.promotion.early))
	}
}

// TestEstimateOfRevertedFormerPrimary: the first report of such a mirror has neither a mark nor the pair's epoch.
func TestEstimateOfRevertedFormerPrimary(t *testing.T) {
	w := armedWorld(t)
	a := w.hosts["a"]
	revert := a.snapshotDisks()
	w.mustSubmit(t, pair.SwitchoverRequest{})
	w.run(10 * time.Second)
	w.hosts["b"].powerOff()
	revert()
	a.boot()
	isReported := func() bool {
		report, _, _ := w.leader.watch.SeenOf(w.record, "a", 0)
		return report.Epoch == 1 && report.Engine.Promotable
	}
	if !w.runUntil(10*time.Second, isReported) {
		t.Fatal("a has not reported its earlier epoch")
	}
	if loss := pair.EstimateOf(w.record, w.leader.watch, w.witnessNow(), nil).Loss; loss.Open == "" {
		t.Errorf("the estimate is %+v, although a lacks %d writes", loss, len(w.missingWrites(a.db)))
	}
}
