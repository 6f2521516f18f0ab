package pair

import (
	"cmp"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// An outage that ends with a change of primary is recorded as that change's [Cost]. This file records all other
// outages, in which the same host resumes serving. No decision depends on them.

// outageWatch is what the leader knows of a gap in the primary's service.
type outageWatch struct {
	run string // the database run that the primary last reported while serving
	// alive is the latest instant at which the mirror's reports show that an unreachable primary was running.
	// partnerLost is set if the mirror has lost contact since.
	alive       Instant
	partnerLost bool

	open  bool
	since Instant
	more  bool // the gap began before the primary first reported to this leader
	// cause is why clients are known to have been refused; empty: they may have noticed nothing, because a restarted
	// agent does not report service until it has checked a database that kept running.
	cause string
	// expected means that the gap precedes the first service of a new primary, and is no outage of its own.
	expected     bool
	lossAccepted bool // the gap ends with a primary that may be older than the pair
	reported     bool // FactPrimaryDown was proposed
	ended        Note // the note that awaits recording, if any

	waitingSince Instant // since when the commits of a strict pair wait for a mirror; 0: they do not
}

// trackOutage detects gaps in the primary's service. It must run before the report replaces the host's previous
// report.
func trackOutage(r Record, w Watch, e *ReportReceived) Watch {
	o := &w.outage
	report := &e.Report
	switch {
	case r.Stage != StageReady:
		return w
	case report.Host != r.Primary:
		if !w.Fresh(r, r.Primary, e.Receipt) {
			o.partnerLost = o.partnerLost || !report.HearsPartner
			if !o.partnerLost && report.Engine.Following {
				o.alive = e.Receipt.Add(-r.Policy.Lease) // HearsPartner lasts for one lease
			}
		}
		return w
	case report.Override, o.expected && report.Serving && report.Epoch < r.Epoch:
		// The host has yet to enter the recorded epoch, and may stop for a moment when it does. That gap is part of the
		// event that began the epoch.
		return w
	}
	o.partnerLost = false
	trackCommitWait(&r, &w, e)
	restarted := o.run != "" && report.Engine.Run != "" && report.Engine.Run != o.run
	if !o.open && (!report.Serving || restarted) {
		o.open, o.since, o.more = true, max(w.outageStart(r), o.alive), w.lastServed(r) == 0
		// A pair that has never armed may still be on its way to its first service.
		o.expected = o.expected || (o.more && r.Epoch == 1 && r.Right == RightSole)
	}
	if o.open && (o.cause == "" || o.cause == causeUnexplained) {
		o.cause = cmp.Or(outageCause(r, w, e, restarted), o.cause)
	}
	if o.open && report.Engine.Run != o.run { // a host repeats the acceptance for the whole run that it has opened
		o.lossAccepted = o.lossAccepted || report.Engine.acceptsLoss()
	}
	if report.Serving && (!o.open || o.ended.Kind == "") {
		*o = outageWatch{run: report.Engine.Run, ended: o.closingNote(r, e), waitingSince: o.waitingSince}
	}
	return w
}

// trackCommitWait records the wait of a strict pair's commits as an outage, if it is longer than that of any other
// pair. The duration is a lower bound, because the primary may take the mirror timeout to notice.
func trackCommitWait(r *Record, w *Watch, e *ReportReceived) {
	o := &w.outage
	end := e.Receipt
	if e.Report.CommitsWait {
		o.waitingSince = cmp.Or(o.waitingSince, e.Receipt)
		return
	}
	if !e.Report.Serving {
		end = w.served // the rest belongs to the next outage
	}
	if waited := end.Sub(o.waitingSince); o.waitingSince != 0 && waited > r.Policy.MirrorTimeout {
		o.ended = Note{Kind: FactOutage, Host: r.Primary, Impact: &Impact{Outage: waited, OutageMore: true},
			Cause: fmt.Sprintf("commits waited at least %v for a mirror, because the pair is strict", round(waited))}
	}
	o.waitingSince = 0
}

// outageStart returns when clients could last write. A hung primary is reported as serving until its agent stops it, so
// the hang is added to the outage.
func (w *Watch) outageStart(r Record) Instant { return w.unservedSince(r).Add(-w.hungFor) }

// causeUnexplained stands until a later report shows a better cause.
const causeUnexplained = "it did not accept writes"

// outageCause returns what proves that clients were refused during an open gap; empty: nothing does yet.
func outageCause(r Record, w Watch, e *ReportReceived, restarted bool) string {
	stopped := !e.Report.Serving
	mirror := w.Host(&r, r.Mirror, e.Receipt)
	promised := mirror.Current().Promise > 0 || mirror.Contact == Awaited
	leasesExpired := r.Right == RightLeased && e.Receipt >= w.LeaseUntil && !promised
	switch {
	case stopped && leasesExpired:
		return "its lease ran out, and it was fenced"
	case e.Report.Released == r.Epoch:
		return "its database stopped, and it stepped down"
	case restarted:
		return "its database was restarted"
	case e.Report.Starting:
		return "" // however long its first check takes, the database may be accepting writes
	case stopped && w.outage.more:
		return "it had stopped before it first reported to this leader"
	case w.isKnownDown(r, e.Receipt):
		return causeUnexplained
	}
	return ""
}

// isKnownDown reports whether the primary has not been reported as serving for a lease, and its agent has checked.
func (w *Watch) isKnownDown(r Record, now Instant) bool {
	return w.idle && now.Sub(w.idleSince) >= r.Policy.Lease && !w.lastKnown(r, r.Primary).Report.Starting
}

// closingNote returns the note to record once the primary serves again, or the zero Note.
func (o *outageWatch) closingNote(r Record, e *ReportReceived) Note {
	promoting := r.Procedure != nil && r.Procedure.Step == StepPromote
	awaitsFirstService := r.Cost != nil && !r.Cost.Served
	if o.cause == "" || o.expected || promoting || awaitsFirstService {
		return o.ended
	}
	t := &Impact{Outage: e.Receipt.Sub(o.since), OutageMore: o.more, LossMore: o.lossAccepted}
	if e.Report.canHaveLocalData() && e.Report.Engine.Run != o.run { // It has restarted, or this leader cannot tell.
		t.Discarded = "a restart empties any unlogged tables"
	}
	cause := fmt.Sprintf("%s serves again, without a failover: %s; %s", r.Primary, t.outageText(), o.cause)
	if o.lossAccepted {
		cause += "; an operator accepted the loss of any commits that it lacks"
	}
	return Note{Kind: FactOutage, Host: r.Primary, Impact: t, Cause: cause}
}

// outageApplied updates the outage state after a command. It nudges a primary whose request was dropped while the
// note was pending.
func outageApplied(r Record, w Watch, body Body) (Watch, []Action) {
	switch b := body.(type) {
	case Begin, Adopt, Promote, PromoteReplica:
		w.outage = outageWatch{expected: true, ended: w.outage.ended}
		if a, ok := b.(Adopt); ok && a.Override {
			w.outage.ended = Note{} // recorded after the break glass, it would become the last cost
		}
	case Reinstate:
		w.outage.lossAccepted = w.outage.lossAccepted || r.beganWithLoss()
	case Note:
		if b.Kind != FactOutage {
			break
		}
		w.outage.ended = Note{}
		if w.lastKnown(r, r.Primary).Report.Request != protocol.RequestNone {
			return w, []Action{Nudge{Host: r.Primary}}
		}
	}
	return w, nil
}

// minDownDelay is how long a primary must be down before that is an event of its own. Shorter outages are recorded only
// when they end.
const minDownDelay = 10 * time.Second

// downDue returns when FactPrimaryDown is due for a primary that does not serve.
func (w *Watch) downDue(r Record) Instant {
	return max(w.unservedSince(r), w.outage.alive, w.Since.Add(w.InitialInterval)).Add(max(minDownDelay, 2*r.Policy.Lease))
}

// outageDue returns the note of an outage that has ended, or of one that lasts; zero: there is nothing to record.
func outageDue(r Record, w Watch, now Instant) (Watch, Note) {
	if w.outage.ended.Kind != "" || w.outage.reported || now < w.downDue(r) {
		return w, w.outage.ended
	}
	p := &w.lastKnown(r, r.Primary).Report
	m := &w.lastKnown(r, r.Mirror).Report
	var why string
	switch hasReport := w.Fresh(r, r.Primary, now); {
	case hasReport && !p.Serving && w.isKnownDown(r, now):
		why = "does not accept writes: " + cmp.Or(p.Complaint, p.Engine.NotPromotable, "its agent gives no reason")
	case !hasReport && w.Fresh(r, r.Mirror, now) && !m.HearsPartner && !m.Engine.Following:
		why = fmt.Sprintf("is unreachable from the witness and from %s", r.Mirror)
	default:
		return w, Note{}
	}
	if blocked := FailoverBlocker(r, w, now); blocked != nil {
		why += "; no failover: " + blocked.Detail
	}
	w.outage.reported = true
	return w, Note{Kind: FactPrimaryDown, Cause: fmt.Sprintf("%s %s", r.Primary, why)}
}
