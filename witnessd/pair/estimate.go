package pair

import (
	"fmt"
	"time"
)

// Estimate is the expected cost to clients if the primary's host were lost now.
type Estimate struct {
	Outage DurationEstimate // write downtime, counted from the loss or from the start of an ongoing outage
	Loss   DurationEstimate // time span of acknowledged commits that would be lost
}

// DurationEstimate is an estimated duration, which may be only a lower bound.
type DurationEstimate struct {
	AtLeast time.Duration
	// Open explains why the duration may exceed AtLeast; empty if it does not.
	Open string
}

// promotionTime is the time from the end of the last lease to the first commit on a small database
// (docs/reference/timing.md). It excludes the mirror's replay time.
const promotionTime = 500 * time.Millisecond

// EstimateOf estimates the cost of losing the primary now. blocked is the result of [FailoverBlocker] at the same
// instant.
func EstimateOf(r Record, w Watch, now Instant, blocked *Precondition) Estimate {
	e := Estimate{Outage: DurationEstimate{AtLeast: estimateOutage(r, w, now)}}
	switch {
	case blocked == nil:
	case blocked.Reason == ReasonCheckFailed:
		e.Outage.Open = "a failover would be attempted, but a readiness check fails: " + blocked.Detail
	default:
		e.Outage = DurationEstimate{AtLeast: downtimeSoFar(r, w, now), Open: "there would be no failover: " + blocked.Detail}
	}
	l := w.lossIfPromoted(&r, r.Mirror, now)
	e.Loss = DurationEstimate{AtLeast: l.span, Open: l.describe(&r)}
	return e
}

// lastServed returns the last instant at which the primary or a predecessor could serve; 0: unknown to this
// leader.
func (w *Watch) lastServed(r Record) Instant {
	if s := w.lastKnown(r, r.Primary); s.hasServed(r.Epoch) {
		return max(w.served, s.At)
	}
	return w.served
}

// servedBefore returns when service ended, if a host's new report shows that it has ended since the previous
// report; otherwise 0. A primary reports a stop immediately, so after a gap in its reports the stop is dated to
// the start of the gap. A primary that only the mirror can reach has served for as long as it requested leases
// from the mirror.
func (w *Watch) servedBefore(r Record, last LastReport, e *ReportReceived) Instant {
	switch {
	case !last.Heard:
		return 0
	case e.Report.Host == r.Primary && last.Report.Serving && !e.Report.Serving:
		if last.due != 0 && last.Report.Start == e.Report.Start {
			return min(e.Receipt, last.due)
		}
		return min(e.Receipt, last.At.Add(r.Policy.Heartbeat))
	case e.Report.Host == r.Mirror && last.Report.Promise > 0 && e.Report.Promise <= 0 && last.Report.HearsPartner:
		// Without HearsPartner, the promise is one that a restarted agent has only assumed.
		granted := min(e.Receipt, last.At.Add(last.Report.Promise-r.Policy.Lease))
		if w.idle && w.idleSince <= granted && granted <= w.lastKnown(r, r.Primary).freshUntil(&r.Policy) {
			return 0 // A primary that cannot start requests leases too.
		}
		return granted
	}
	return 0
}

// servedBetweenReports returns when a serving primary with a long report interval last renewed its lease with the
// mirror that sent e; 0: e does not tell.
func (w *Watch) servedBetweenReports(r Record, e *ReportReceived) Instant {
	p := w.lastKnown(r, r.Primary)
	m := &e.Report
	mirrorGrants := m.Host == r.Mirror && m.HearsPartner && m.Promise > 0
	if !mirrorGrants || p.due == 0 || !p.Report.Serving {
		return 0
	}
	return min(e.Receipt, e.Receipt.Add(m.Promise-r.Policy.Lease))
}

// downtimeSoFar returns how long no primary is known to have served; 0 while the primary serves.
func downtimeSoFar(r Record, w Watch, now Instant) time.Duration {
	if w.Host(&r, r.Primary, now).Serves() {
		return 0
	}
	return now.Sub(w.unservedSince(r))
}

// unservedSince returns lastServed, or the start of this leader's term if that is unknown.
func (w *Watch) unservedSince(r Record) Instant {
	if since := w.lastServed(r); since != 0 {
		return since
	}
	return w.Since
}

// estimateOutage returns the expected write downtime, assuming that the mirror may take over. The result is
// stable across the heartbeats of a healthy pair.
func estimateOutage(r Record, w Watch, now Instant) time.Duration {
	gone := downtimeSoFar(r, w, now)
	rest := max(0, w.LeaseUntil.Sub(now))
	if m := w.lastKnown(r, r.Mirror); m.Report.Promise > r.Policy.Lease { // it dates from an earlier policy
		rest = max(rest, m.Report.Promise-now.Sub(m.At))
	}
	switch {
	case gone == 0:
		rest = max(rest, r.Policy.Lease)
	case w.epochReleased(r):
		rest = 0
	}
	mirror := &w.lastKnown(r, r.Mirror).Report.Engine
	if mirror.Warning != "" { // its replay may be paused or stalled until the promotion
		return gone + rest + mirror.ServeIn + promotionTime
	}
	// The mirror replays its backlog while the lease runs out.
	return gone + max(rest, mirror.ServeIn) + promotionTime
}

// rtoDeadline returns the instant after which an ongoing outage exceeds the RTO even if the mirror takes over
// immediately.
func (w *Watch) rtoDeadline(r Record) Instant {
	return w.unservedSince(r).Add(r.Policy.RTO - w.lastKnown(r, r.Mirror).Report.Engine.ServeIn - promotionTime)
}

// risk debounces the warning that a failover would miss a target. over is the current state, since is when that
// state began, and reported is the debounced state.
type risk struct {
	over, reported bool
	since          Instant
}

// riskReportDelay is how long an estimate must stay above its target, or below it again, before the change counts.
const riskReportDelay = 30 * time.Second

// updateEstimate records the current state and reports whether a TARGET_AT_RISK event is due.
func (k *risk) updateEstimate(over bool, now Instant) bool {
	if over != k.over {
		k.over = over
		k.since = now
	}
	if over == k.reported || now.Sub(k.since) < riskReportDelay {
		return false
	}
	k.reported = over
	return over
}

// nextDeadline returns when the current state will have lasted for riskReportDelay; 0: no change is pending.
func (k risk) nextDeadline() Instant {
	if k.over == k.reported {
		return 0
	}
	return k.since.Add(riskReportDelay)
}

// checkTargets returns a note, once per episode, when a failover would miss the RTO or the RPO. Paused pairs get
// no note.
func checkTargets(r Record, w Watch, now Instant) (Watch, Note) {
	takes := estimateOutage(r, w, now)
	automatic := r.Mode == ModeAutomatic
	lost := w.boundMirrorLoss(&r).span
	// If no failover is possible, only the downtime so far counts.
	long := takes > r.Policy.RTO && (downtimeSoFar(r, w, now) > r.Policy.RTO || mayFailOverOnLoss(r, w, now))
	if w.risks[0].updateEstimate(automatic && long, now) {
		text := "a failover would take about %v, and the RTO is %v"
		if gone := downtimeSoFar(r, w, now); gone > r.Policy.RTO {
			takes = gone
			text = "no primary is known to have accepted writes for %v, and the RTO is %v"
		}
		return w, Note{Kind: FactTargetAtRisk, Cause: fmt.Sprintf(text, roundToSeconds(takes), r.Policy.RTO)}
	}
	if w.risks[1].updateEstimate(automatic && lost > r.Policy.RPO, now) {
		return w, Note{Kind: FactTargetAtRisk, Cause: fmt.Sprintf("%s has %v of unreplicated commits, and the RPO is %v",
			r.Primary, roundToSeconds(lost), r.Policy.RPO)}
	}
	return w, Note{}
}

// roundToSeconds rounds an estimate for display.
func roundToSeconds(d time.Duration) time.Duration { return d.Round(time.Second) }
