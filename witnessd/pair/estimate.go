package pair

import (
	"fmt"
	"time"
)

// Estimate is what it would cost clients if the primary's host were lost now.
type Estimate struct {
	Outage Guess // how long nobody would serve, from the loss on; while nobody serves, from when that began
	Loss   Guess // how much time's worth of acknowledged commits would be lost
}

// Guess is a length of time as far as it can be told.
type Guess struct {
	AtLeast time.Duration
	// Open says why it may be more; empty: it is not.
	Open string
}

// promotionTime is from the end of the last lease to the first commit of a small database (docs/timing.md). What a
// mirror has to apply before comes on top.
const promotionTime = 500 * time.Millisecond

// EstimateOf looks at a pair whose Obstacle at that moment is blocked.
func EstimateOf(r Record, w Watch, now Instant, blocked *Precondition) Estimate {
	e := Estimate{Outage: Guess{AtLeast: outage(r, w, now)}}
	switch {
	case blocked == nil:
	case blocked.Reason == ReasonCheckFailed:
		e.Outage.Open = "a failover would be attempted, but a readiness check fails: " + blocked.Detail
	default:
		e.Outage = Guess{AtLeast: unserved(r, w, now), Open: "there would be no failover: " + blocked.Detail}
	}
	lost, open := loss(r, w)
	e.Loss = Guess{AtLeast: lost, Open: open.text(r)}
	return e
}

// lastServed is the last moment at which the primary, or one before it, could serve; 0: not known to this leader.
func (w *Watch) lastServed(r Record) Instant {
	if s := w.seen(r, r.Primary); s.Heard && s.Report.Serving && s.Report.Epoch == r.Epoch {
		return later(w.served, s.At)
	}
	return w.served
}

// servedBefore is up to when clients were served, as far as a host's new word ends what its last one said: 0 if it ends
// nothing. A primary says at once that it has stopped; one that comes back after a silence had stopped before. And one
// that only its mirror hears has served for as long as it has asked the mirror for leases.
func servedBefore(r Record, last Seen, e *Heard) Instant {
	switch {
	case !last.Heard:
		return 0
	case e.Report.Host == r.Primary && last.Report.Serving && !e.Report.Serving:
		if last.due != 0 && last.Report.Start == e.Report.Start {
			return min(e.Receipt, last.due)
		}
		return min(e.Receipt, last.At.Add(r.Policy.Heartbeat))
	case e.Report.Host == r.Mirror && last.Report.Promise > 0 && e.Report.Promise <= 0:
		return min(e.Receipt, last.At.Add(last.Report.Promise-r.Policy.Lease))
	}
	return 0
}

// servedBetweenReports returns when a serving primary with a long report interval last renewed its lease with the
// mirror that sent e; 0: e does not tell.
func (w *Watch) servedBetweenReports(r Record, e *Heard) Instant {
	p, m := w.seen(r, r.Primary), &e.Report
	if m.Host != r.Mirror || !m.HearsPartner || m.Promise <= 0 || p.due == 0 || !p.Report.Serving {
		return 0
	}
	return min(e.Receipt, e.Receipt.Add(m.Promise-r.Policy.Lease))
}

// unserved is for how long nobody was known to serve; 0 while the primary does.
func unserved(r Record, w Watch, now Instant) time.Duration {
	s := w.seen(r, r.Primary)
	if s.Report.Serving && s.Report.Epoch == r.Epoch && w.Fresh(r, r.Primary, now) {
		return 0
	}
	return now.Sub(w.unservedSince(r))
}

// unservedSince is the same moment as lastServed; if that is not known, the beginning of this leader's term.
func (w *Watch) unservedSince(r Record) Instant {
	if since := w.lastServed(r); since != 0 {
		return since
	}
	return w.Since
}

// outage is how long nobody would serve if the mirror may take over. It rests on nothing that changes with each
// heartbeat of a healthy pair.
func outage(r Record, w Watch, now Instant) time.Duration {
	gone, rest := unserved(r, w, now), max(0, w.LeaseUntil.Sub(now))
	switch {
	case gone == 0:
		rest = max(rest, r.Policy.Lease)
	case w.released(r):
		rest = 0
	}
	return gone + rest + w.seen(r, r.Mirror).Report.Engine.ServeIn + promotionTime
}

// doubt is why a loss may be more than is known.
type doubt int

const (
	doubtNone   doubt = iota
	doubtSilent       // this leader has not heard the primary
	doubtUntold       // the primary does not say what its mirror lacks
	doubtOlder        // it says so only from the start of its agent on
)

func (d doubt) text(r Record) string {
	switch d {
	case doubtSilent:
		return fmt.Sprintf("%s has not been heard by this leader", r.Primary)
	case doubtUntold:
		return fmt.Sprintf("%s does not say what %s lacks", r.Primary, r.Mirror)
	case doubtOlder:
		return fmt.Sprintf("%s had fallen behind before the agent of %s started", r.Mirror, r.Primary)
	default:
		return ""
	}
}

// outageLong is when an outage that goes on becomes longer than its target even if the mirror takes over at once.
func (w *Watch) outageLong(r Record) Instant {
	return w.unservedSince(r).Add(r.Policy.RTO - w.seen(r, r.Mirror).Report.Engine.ServeIn - promotionTime)
}

// loss is how much time's worth of commits the mirror lacks at least, and why it may be more.
func loss(r Record, w Watch) (time.Duration, doubt) {
	p, m := w.seen(r, r.Primary), w.seen(r, r.Mirror).Report.Engine
	switch {
	case w.released(r) && (w.ReleasedEverything || r.Right == RightLeased):
		return 0, doubtNone
	case r.Right == RightLeased && m.NeedsRelease:
		return 0, doubtNone // it would not be promoted
	case r.Right == RightLeased:
		return m.LossBound, doubtNone
	case !p.Heard:
		return 0, doubtSilent
	case p.Report.Engine.Commits == "held":
		return 0, doubtNone
	case p.Report.Engine.Lacks == 0:
		return 0, doubtUntold
	case p.Report.Engine.LacksMore:
		return p.Report.Engine.Lacks, doubtOlder
	}
	return p.Report.Engine.Lacks, doubtNone
}

// risk is whether a failover would miss a target, since when that is so, and what the history says of it.
type risk struct {
	over, told bool
	since      Instant
}

// riskMoment is how long an estimate must be beyond its target, or within it again, to be worth a line.
const riskMoment = 30 * time.Second

// follow takes the present estimate in; true: the history should say now that the target is at risk.
func (k *risk) follow(over bool, now Instant) bool {
	if over != k.over {
		k.over, k.since = over, now
	}
	if over == k.told || now.Sub(k.since) < riskMoment {
		return false
	}
	k.told = over
	return over
}

// due is when time alone makes follow say something; 0: it does not.
func (k risk) due() Instant {
	if k.over == k.told {
		return 0
	}
	return k.since.Add(riskMoment)
}

// warn tells, once each time, that a failover would miss a target. A pair that an operator has paused is his business.
func warn(r Record, w Watch, now Instant) (Watch, Note) {
	takes, automatic := outage(r, w, now), r.Mode == ModeAutomatic
	lost, _ := loss(r, w)
	// Without a failover only the time counts that is over already.
	long := takes > r.Policy.RTO && (unserved(r, w, now) > r.Policy.RTO || mayFailOverOnLoss(r, w, now))
	if w.risks[0].follow(automatic && long, now) {
		text := "a failover would take about %v, and the RTO is %v"
		if gone := unserved(r, w, now); gone > r.Policy.RTO {
			takes, text = gone, "nobody is known to have served for %v, and the RTO is %v"
		}
		return w, Note{Kind: FactTargetAtRisk, Cause: fmt.Sprintf(text, seconds(takes), r.Policy.RTO)}
	}
	if w.risks[1].follow(automatic && lost > r.Policy.RPO, now) {
		return w, Note{Kind: FactTargetAtRisk, Cause: fmt.Sprintf("%s alone has the commits of %v, and the RPO is %v",
			r.Primary, seconds(lost), r.Policy.RPO)}
	}
	return w, Note{}
}

// seconds is an estimate as people want it.
func seconds(d time.Duration) time.Duration { return d.Round(time.Second) }
