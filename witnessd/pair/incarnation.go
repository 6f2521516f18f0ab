package pair

import (
	"cmp"
	"fmt"
	"time"
)

// Rule R17: a right belongs to one incarnation of a host, which is one boot of one machine. The leader accepts
// reports only from the incumbent, so a copy of a host gets no lease and no record, and influences no decision.

// Duplicate is a second machine that runs under a host's name.
type Duplicate struct {
	Address   string // the copy's source address
	Incumbent string // the original's source address; empty if it has not reported to this leader

	incarnation string
	reportedAt  Instant
	noted       bool // the event is in the history
}

// challenge obtains proof that an incumbent still runs. A report alone is no proof, because it may have been
// delayed in the network. The leader sends the instant at which it refused another incarnation or learned of a break
// glass, and the incumbent echoes it.
type challenge struct{ sent, answered Instant }

// trackChallenge records the echo in an admitted report. It must run before the report is stored.
func trackChallenge(r Record, w *Watch, rep *Report) {
	h := w.hostState(&r, rep.Host)
	switch c := h.challenge; {
	case rep.Incarnation != h.seen.Report.Incarnation:
		*c = challenge{}
	case Instant(rep.Challenge) == c.sent:
		c.answered = c.sent
	}
}

// duplicateLeases is how long a duplicate is still displayed after its last report, in leases.
const duplicateLeases = 3

// sameIncarnation is also true if either is unknown.
func sameIncarnation(a, b string) bool { return a == b || a == "" || b == "" }

// matchesIncarnation reports whether an incarnation needs no admission: it sent this report, or its agent names none.
func (s *LastReport) matchesIncarnation(incarnation string) bool {
	return incarnation == "" || (s.Heard && sameIncarnation(s.Report.Incarnation, incarnation))
}

// incumbentOf returns the incarnation for which a host's name is reserved; empty: any may take the name.
func incumbentOf(r Record, w *Watch, h HostID, now Instant) string {
	own := w.lastKnown(r, h)
	silence := now.Sub(own.At) - own.Report.Interval
	if own.Heard && (silence <= r.LongestLease || w.Fresh(r, h, now)) {
		return own.Report.Incarnation
	}
	// A host that cannot reach the witness may still be serving on its partner's lease.
	if other := r.Partner(h); w.Fresh(r, other, now) {
		if p := w.lastKnown(r, other); p.Report.PartnerIncarnation != "" && p.Report.Epoch == r.Epoch {
			return p.Report.PartnerIncarnation
		}
	}
	// The mirror has every acknowledged commit, and a newcomer may be an older image of the primary, so the
	// failover goes first. The wait is bounded, because a mirror of an earlier release would grant the newcomer
	// leases forever.
	failoverDue := silence <= 2*r.LongestLease || w.Waiting() == PriorityPromotion
	if own.Heard && h == r.Primary && failoverDue && mayFailOverOnLoss(r, *w, now) {
		return own.Report.Incarnation
	}
	return ""
}

// Admits reports whether the leader accepts the incarnation that sent a report.
func Admits(r Record, w *Watch, rep *Report, now Instant) bool {
	own := w.lastKnown(r, rep.Host)
	switch {
	case rep.Duplicate:
		return false
	case own.matchesIncarnation(rep.Incarnation):
		return true
	}
	if holder := incumbentOf(r, w, rep.Host, now); holder != "" {
		return holder == rep.Incarnation
	}
	if rep.Established || r.Stage == StageForming {
		return true
	}
	// A new leader does not know the incumbent, nor does a partner's agent that has just started, so the incumbent gets
	// one lease beyond its report interval. A rebooted host waits a lease after its start anyway (rule R7), so this
	// delays it mostly if the leader or the partner came up after it.
	if other := r.Partner(rep.Host); w.Host(&r, other, now).Current().PartnerUnknown {
		return false
	}
	return own.Heard || now >= w.Since.Add(r.LongestLease+w.InitialInterval)
}

// refuseIncarnation returns the refusal for an incarnation that is not admitted, or false if it is admitted.
func refuseIncarnation(r Record, w *Watch, e Confirmed) (Answer, bool) {
	own := w.lastKnown(r, e.Host)
	if own.matchesIncarnation(e.Incarnation) {
		return Answer{}, false
	}
	a := Answer{Host: e.Host, Mute: true, Refused: ReasonGrace}
	holder := incumbentOf(r, w, e.Host, e.Receipt)
	if sameIncarnation(holder, e.Incarnation) {
		return a, true
	}
	a.Refused = ReasonDuplicateHost
	if c := w.challengeOf(r, e.Host); c.answered != 0 && holder == own.Report.Incarnation {
		a.IncumbentAge = max(1, e.Receipt.Sub(c.answered))
	}
	return a, true
}

func (w *Watch) challengeOf(r Record, h HostID) challenge {
	return *w.hostState(&r, h).challenge
}

// handleDuplicate handles a report that was not admitted. It challenges the incumbent, and records an event once
// the refused machine has concluded that it is a copy.
func handleDuplicate(r Record, w Watch, e *ReportReceived) (Watch, []Action) {
	rep := &e.Report
	h := w.hostState(&r, rep.Host)
	own := h.seen
	d := h.duplicate
	c := h.challenge
	if !rep.Duplicate {
		*h.refusedAt = e.Receipt
		if c.sent == c.answered {
			c.sent = e.Receipt
		}
		return w, nil
	}
	if _, shown := w.DuplicateOf(r, rep.Host, e.Receipt); !shown {
		*d = Duplicate{incarnation: rep.Incarnation}
	}
	if d.incarnation != rep.Incarnation {
		return w, nil // one at a time, or two copies would fill the history
	}
	d.Address = rep.Address
	d.reportedAt = e.Receipt
	if own.Report.Incarnation != rep.Incarnation {
		d.Incumbent = own.Report.Address
	}
	if d.noted || w.Pending.Active || (!own.Heard && e.Receipt < w.Since.Add(r.LongestLease+w.InitialInterval)) {
		return w, nil
	}
	d.noted = true
	return propose(r, w, Note{Kind: FactDuplicateHost, Host: rep.Host, Cause: d.Describe(rep.Host)}, 0, nil)
}

// awaitsAdmission reports whether a host's latest heartbeat came from an incarnation that is not admitted yet.
func (w *Watch) awaitsAdmission(r Record, h HostID, now Instant) bool {
	i := r.memberIndex(h)
	return i >= 0 && w.refusedAt[i] > w.Seen[i].At && now.Sub(w.refusedAt[i]) <= r.LongestLease
}

// duplicateDropped causes duplicate notes to be proposed again, because the dropped command may have been one.
// Recording the event twice is better than losing it.
func duplicateDropped(w Watch) Watch {
	w.duplicates[0].noted, w.duplicates[1].noted = false, false
	for i := range w.replicas {
		w.replicas[i].duplicate.noted = false
	}
	return w
}

// DuplicateOf returns the second machine that runs under a host's name, if there is one.
func (w *Watch) DuplicateOf(r Record, h HostID, now Instant) (Duplicate, bool) {
	d := *w.hostState(&r, h).duplicate
	return d, d.incarnation != "" && now.Sub(d.reportedAt) <= time.Duration(duplicateLeases)*r.LongestLease
}

// Describe names both machines.
func (d Duplicate) Describe(h HostID) string {
	return fmt.Sprintf("two machines run as %s: the one at %s was first; the copy at %s is fenced", h,
		cmp.Or(d.Incumbent, "an address unknown to this leader"), cmp.Or(d.Address, "an unknown address"))
}
