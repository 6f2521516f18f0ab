package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Rule R27: the witness remembers how far a pair got, and tells every host with each answer. It compares no positions
// itself: the mirror's report is often older than the primary's mark, and waiting for the next would delay a failover.

// Marks returns the pair's marks, including those that are not in the log yet.
func (w *Watch) Marks(r *Record) lineage.Marks {
	m := r.Marks.Merge(w.marks)
	m.Since = max(m.Since, 1)
	return m
}

// trackMarks takes the marks of an admitted report. Only the log voids marks, so the host's Since is ignored.
func (w *Watch) trackMarks(r *Record, rep *Report) {
	if m := rep.Marks; rep.Epoch <= r.Epoch && m.Acknowledged.Epoch <= uint64(r.Epoch) {
		m.Since = 0
		w.marks = w.marks.Merge(m)
	}
}

// MarksAreUrgent reports whether the marks should be logged now instead of in the next batch, because no host may be
// left to repeat them to the next leader. logged is what the last batch contained.
func (w *Watch) MarksAreUrgent(r *Record, logged lineage.Marks, now Instant) bool {
	logged = logged.Merge(r.Marks)
	latest := logged.Merge(w.marks)
	commandFollows := w.Pending.Active || (r.Procedure != nil && !r.InMaintenance()) || w.Waiting() != PriorityNone
	if latest == logged || commandFollows {
		return false // that command carries them
	}
	relayed := w.Host(r, r.Mirror, now).Current().HearsPartner
	return latest.Timeline.Compare(logged.Timeline) > 0 || (!w.Fresh(*r, r.Primary, now) && !relayed)
}

// marksFor returns the marks that a command carries. An epoch that begins with an accepted loss voids earlier marks.
func (w *Watch) marksFor(r *Record, body Body) lineage.Marks {
	m := w.Marks(r)
	next := uint64(r.Epoch + 1)
	primary := w.lastKnown(*r, r.Primary)
	switch b := body.(type) {
	case Promote:
		if b.Forced || w.lastKnown(*r, b.To).Report.Engine.acceptsLoss() {
			m.Since = next
		}
	case PromoteReplica:
		m.Since = next
		// A site failover accepts only the loss of what its target lacks now, and not that of a later revert.
		// Only the primary's branch counts, because the promotion may remove a standby's own transactions.
		end := w.lastKnown(*r, b.To).Report.Engine.History.EndOf(m.Acknowledged.Point)
		if r.SiteLeasesWithheld() && !end.IsZero() {
			m.Acknowledged = lineage.Mark{Epoch: next, Point: end}
		}
	case Adopt:
		return m.Merge(w.adoptMarks(r, b)).Merge(w.markUnknownBranch(r, b))
	case Reinstate:
		if primary.Report.LacksMark || primary.Report.Engine.acceptsLoss() { // see planOlderPrimary
			m.Since = next
		}
	default:
		return m
	}
	// A new primary begins its promotion without waiting for another answer, so its announcement may have been lost.
	if m.Timeline.Number > 0 && primary.Report.Epoch < r.Epoch && r.Cost != nil && !r.Cost.Served {
		m.Timeline.Number++
		m.Timeline.Claim = 0
	}
	return m
}

// adoptMarks returns the hosts' marks for a witness that has missed epochs. It voids them after a break glass, and
// unless every host that stays in the pair can tell whether one of those epochs began with an accepted loss.
func (w *Watch) adoptMarks(r *Record, b Adopt) (m lineage.Marks) {
	adopted := *r
	adopted.adoptRoles(b)
	for _, h := range r.Hosts() {
		reported := w.lastKnown(*r, h.Host).Report.Marks
		if reported.Since == 0 && !adopted.hasHost(h.Host) {
			continue
		}
		if b.Override || reported.Since == 0 || max(reported.Since, reported.Acknowledged.Epoch) > uint64(b.Epoch) {
			reported = lineage.Marks{Since: uint64(b.Epoch), Timeline: reported.Timeline}
		}
		m = m.Merge(reported)
	}
	return m
}

// markUnknownBranch protects a host that has lost its epoch file, but has a branch of which the adopted primary has
// nothing, or more of that primary's last branch. The adopted one then counts as older than the pair.
func (w *Watch) markUnknownBranch(r *Record, b Adopt) (m lineage.Marks) {
	primary := &w.lastKnown(*r, b.Primary).Report
	if b.Override || primary.Serving {
		return m
	}
	for i := range w.hostCount() {
		rep := &w.reportAt(i).Report
		end := rep.Engine.History.End()
		own := primary.Engine.History
		hasOnlyData := !rep.FileKnown && !end.IsZero() && !rep.Engine.isOtherDatabase(&primary.Engine)
		// The rest of a branch that the primary has left was given up in a failover.
		givenUp := !own.EndOf(end).IsZero() && !end.SameBranch(own.End())
		if hasOnlyData && !own.Contains(end) && !givenUp {
			m = m.Merge(lineage.Marks{Acknowledged: lineage.Mark{Epoch: uint64(b.Epoch), Point: end}})
		}
	}
	return m
}

// isLossAccepted reports whether a forced failover that accepts a loss is ending the current epoch.
func (r *Record) isLossAccepted() bool {
	p := r.Procedure
	return p != nil && p.Kind == KindForced && p.Epoch == r.Epoch && p.AcceptLoss
}

// beganWithLoss reports whether the current epoch began with an accepted loss.
func (r *Record) beganWithLoss() bool { return r.Epoch > 1 && r.Marks.Since == uint64(r.Epoch) }

// applyMarks merges a command's marks. If a promotion that found older data goes on after all, it has lost commits.
func (r *Record) applyMarks(c Command) {
	r.Marks = r.Marks.Merge(c.Marks)
	if _, ok := c.Body.(Reinstate); ok && r.beganWithLoss() && r.Cost != nil && !r.Cost.Served {
		r.correctCost()
	}
}

// acceptsLoss reports whether an operator has overruled the marks on the host itself.
func (e Engine) acceptsLoss() bool { return e.History != nil && e.History.LossAccepted }

// mirrorWasComplete reports whether the mirror has confirmed every acknowledged commit.
func (w *Watch) mirrorWasComplete(r *Record) bool {
	return r.Right == RightLeased || (w.epochReleased(*r) && w.ReleasedEverything)
}

// checkMark refuses a mirror that is known to be older than the pair. Its engine checks again during the promotion.
func (q *checklist) checkMark(r *Record, w *Watch) {
	if !w.lastKnown(*r, r.Mirror).Report.LacksMark || !w.mirrorWasComplete(r) {
		return
	}
	q.require(r.isLossAccepted(), "mirror is not older than the pair", ReasonOlder, func() string {
		return fmt.Sprintf("%s is older than the pair: it lacks acknowledged commits", r.Mirror)
	})
}

// planOlderPrimary gives a new epoch to a primary that has stepped down because it is older than the pair.
func planOlderPrimary(r Record, w Watch, req PromoteReplicaRequest, now Instant) (Body, *Refusal) {
	switch primary := &w.lastKnown(r, r.Primary).Report; {
	case !w.Fresh(r, r.Primary, now):
		return nil, refuse(ReasonPrimarySilent, "bring its agent back", "%s", w.reportAgeText(r, r.Primary, now))
	case !primary.LacksMark || !w.epochReleased(r):
		return nil, refuse(ReasonAlreadyPrimary, "see witnessctl pair show "+r.Name,
			"%s is already the primary of pair %s, and has not stepped down over older data", r.Primary, r.Name)
	case !req.AcceptLoss:
		return nil, refuse(ReasonLossNotAccepted, "add --accept-loss if you accept that",
			"%s is older than the pair: it lacks acknowledged commits", r.Primary)
	}
	return Reinstate{Cause: fmt.Sprintf("%s accepted the loss of the acknowledged commits that it lacks: %s", req.By,
		orNone(req.Reason))}, nil
}

// withCorrection extends the note about a rejoin that has saved commits which may have been acknowledged.
func (n Note) withCorrection(r *Record) Note {
	switch c := r.Cost; {
	case c == nil || c.Loss > 0 || c.mayLackLoggedCommits():
	case c.Procedure == "" || c.To == n.Host: // the record no longer has the cost of that failover
		n.Cause += ". Correction: they may have been acknowledged, even if an earlier event reported no loss"
	default:
		n.Cause += fmt.Sprintf(". Correction: the %v to %s may have lost acknowledged commits", c.Kind, c.To)
		n.Impact = &Impact{LossMore: true}
	}
	return n
}

// correctCost withdraws the bound on the last loss. See [Record.Apply] before changing the wording.
func (r *Record) correctCost() {
	if r.Cost == nil {
		return
	}
	cost := *r.Cost
	cost.withdrawBound()
	r.Cost = &cost
	if r.Last != nil && r.Last.Done && r.Last.Procedure.ID == cost.Procedure {
		last := *r.Last
		last.Detail, r.Last = "corrected after a rejoin: "+r.costText(), &last
	}
}
