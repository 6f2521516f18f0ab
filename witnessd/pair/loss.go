package pair

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// This file has the only judgment of what a promotion would lose. The estimate, the dry run, the ranking and the
// recorded cost all take it from lossIfPromoted. Only a proof bounds a loss, and every doubt withdraws the proof.

// loss is the time span of the acknowledged commits that a copy lacks. The zero value is an unknown loss.
type loss struct {
	proof proof
	span  time.Duration // with a proof, the most that is missing; without one, the least
	doubt doubt         // why there is no proof
}

// proof is what bounds a loss.
type proof int

const (
	unproved          proof = iota
	provedByHandover        // the primary has stopped, and the mirror had confirmed its whole WAL or binlog
	provedByArming          // commits wait for the mirror for as long as the pair is armed (rule R8)
	provedByWaiting         // the pair is not armed, but the primary reports that commits wait for the mirror
	provedBySiteLease       // the primary stops within the site limit of what the site standby has confirmed (rule R23)
)

// isProved reports whether span is an upper bound.
func (l loss) isProved() bool { return l.proof != unproved }

// hasHandedOver reports whether a handover has proved every logged commit, even if unlogged tables are in doubt.
func (l loss) hasHandedOver() bool { return l.proof == provedByHandover || l.doubt.onlyUnlogged }

// isSynchronous reports whether the copy is a mirror that has confirmed every acknowledged commit.
func (l loss) isSynchronous() bool { return l.proof == provedByHandover || l.proof == provedByArming }

// withdraw returns the loss without its proof. An upper bound is no lower bound, so it goes too.
func (l loss) withdraw(d doubt) loss {
	if l.isProved() {
		return loss{doubt: d}
	}
	return loss{span: l.span, doubt: d}
}

// doubt is the reason why a loss is unknown.
type doubt struct {
	kind   doubtKind
	host   HostID // for some kinds
	detail string // likewise
	// onlyUnlogged is set if a handover would have proved the loss but for warnings of unlogged tables.
	onlyUnlogged bool
}

type doubtKind int

const (
	noDoubt           doubtKind = iota
	recordOutdated              // the record may name the wrong primary
	noPrimaryReport             // the primary has not reported to this leader
	lagNotReported              // the primary does not report its mirror's lag
	notCaughtUp                 // the mirror may lack what was committed before commits were held
	lagPredatesAgent            // the lag began before the primary's agent started, or the mirror went back
	commitsAlone                // commits do not wait for the mirror
	mayCommitAlone              // a standalone primary may have committed without its mirror since its last report
	staleMirrorReport           // the mirror's copy is not confirmed by a fresh report
	unusableMirror              // the mirror cannot be promoted
	olderMirror                 // the mirror lacks the mark
	staleMark                   // the copy may have booted, and only a lagging mark is left
	divergedCopy                // a standby keeps acknowledged commits that the primary lacks
	unconfirmedRows             // see protocol.DurabilityFindings
	unreplicatedRows            // likewise
)

// isWarning reports whether the doubt comes from an agent's warning.
func (d doubt) isWarning() bool { return d.kind == unconfirmedRows || d.kind == unreplicatedRows }

// describe returns why the loss may exceed its span, or "" if it is proved not to.
func (l loss) describe(r *Record) string {
	if l.isProved() {
		return ""
	}
	switch d := l.doubt; d.kind {
	case recordOutdated:
		return d.detail
	case noPrimaryReport:
		return fmt.Sprintf("%s has not reported to this leader", r.Primary)
	case lagNotReported:
		return fmt.Sprintf("%s does not report the replication lag of %s", r.Primary, r.Mirror)
	case notCaughtUp:
		return fmt.Sprintf("%s is not known to have caught up with %s", r.Mirror, r.Primary)
	case lagPredatesAgent:
		return fmt.Sprintf("%s had fallen behind before the agent of %s started, or has lost data since",
			r.Mirror, r.Primary)
	case commitsAlone:
		return fmt.Sprintf("commits on %s do not wait for %s", r.Primary, r.Mirror)
	case mayCommitAlone:
		return fmt.Sprintf("%s may have committed alone since its last report", r.Primary)
	case staleMirrorReport:
		return fmt.Sprintf("%s is not reporting", r.Mirror)
	case unusableMirror:
		return fmt.Sprintf("%s cannot be promoted", r.Mirror)
	case olderMirror:
		return fmt.Sprintf("%s is older than the pair", r.Mirror)
	case staleMark:
		return fmt.Sprintf("%s has stopped or restarted, and may not have caught up with %s", r.Mirror, r.Primary)
	case divergedCopy:
		if d.host == r.Mirror {
			return fmt.Sprintf("%s lacks everything that %s has committed since the two diverged", r.Mirror, r.Primary)
		}
		return fmt.Sprintf("%s has acknowledged commits that %s lacks", d.host, r.Primary)
	case unconfirmedRows, unreplicatedRows:
		return fmt.Sprintf("rows may be missing (warning from %s: %s)", d.host, d.detail)
	default:
		return "nothing proves what the standby has"
	}
}

// warningText returns a clause for the history if a warning is why the loss is unknown, or else "".
func (l loss) warningText(r *Record) string {
	if !l.doubt.isWarning() {
		return ""
	}
	return "; " + l.describe(r)
}

// lossIfPromoted returns what clients would lose if the primary stopped now and a standby took over.
func (w *Watch) lossIfPromoted(r *Record, h HostID, now Instant) loss {
	if h != r.Mirror {
		return w.boundReplicaLoss(r, h)
	}
	l := w.boundMirrorLoss(r)
	if d := w.findContradiction(r, now); d.kind != noDoubt {
		return l.withdraw(d)
	}
	mirror := w.Host(r, r.Mirror, now)
	switch {
	case !l.isProved():
		return l
	case w.mayReleaseCommits(r, l) && !w.Fresh(*r, r.Primary, now):
		return l.withdraw(doubt{kind: mayCommitAlone})
	case mirror.Contact != Reporting:
		return l.withdraw(doubt{kind: staleMirrorReport})
	case !mirror.Current().Engine.Promotable:
		return l.withdraw(doubt{kind: unusableMirror})
	}
	// The checks of a failing primary fail too. That is no sign of a loss, but one that keeps committing is unobserved.
	if p := w.Host(r, r.Primary, now); p.Serves() && p.Current().Engine.Durability.Failing != "" {
		return l.withdraw(doubt{kind: unconfirmedRows, host: r.Primary, detail: p.Current().Engine.Durability.Failing})
	}
	return w.heedWarnings(r, l, r.Primary, r.Mirror)
}

// mayReleaseCommits reports whether a proof holds only for the moment of the primary's report. A standalone primary
// releases commits without asking the witness, and keeps accepting writes while it is unreachable.
func (w *Watch) mayReleaseCommits(r *Record, l loss) bool {
	return l.proof == provedByWaiting && !w.epochReleased(*r)
}

// boundMirrorLoss returns what the state of replication proves, however old the reports are.
func (w *Watch) boundMirrorLoss(r *Record) loss {
	p := w.lastKnown(*r, r.Primary)
	m := &w.lastKnown(*r, r.Mirror).Report
	released := w.epochReleased(*r)
	waiting := p.Report.Engine.Commits == "held"
	// An engine that releases commits by itself states a bound, or refuses a promotion without a release.
	bound := m.Engine.LossBound
	if released || m.Engine.NeedsRelease {
		bound = 0
	}
	switch {
	case released && w.ReleasedEverything:
		return w.trustMirror(r, loss{proof: provedByHandover})
	case r.Right == RightLeased:
		return w.trustMirror(r, loss{proof: provedByArming, span: bound})
	case !p.Heard:
		return loss{doubt: doubt{kind: noPrimaryReport}}
	case r.Policy.Strict:
		return loss{doubt: doubt{kind: lagNotReported}} // commits wait even for a new mirror that lacks earlier ones
	case waiting && !w.hasCaughtUp(r):
		return loss{doubt: doubt{kind: notCaughtUp}}
	case waiting:
		return w.trustMirror(r, loss{proof: provedByWaiting, span: bound})
	case p.Report.Engine.Lacks == 0:
		return loss{doubt: doubt{kind: lagNotReported}}
	case p.Report.Engine.LacksMore:
		return loss{span: p.Report.Engine.Lacks, doubt: doubt{kind: lagPredatesAgent}}
	}
	// The lag counts from what a mirror once confirmed. That may have been another host, or another disk.
	return loss{span: p.Report.Engine.Lacks, doubt: doubt{kind: commitsAlone}}
}

// hasCaughtUp reports whether the mirror of a standalone primary has all that was committed before commits began to
// wait, and nothing suggests that they are being released. A SQL Server primary may number the same data higher than
// its mirror, which errs toward an unknown loss.
func (w *Watch) hasCaughtUp(r *Record) bool {
	p := w.lastKnown(*r, r.Primary)
	m := &w.lastKnown(*r, r.Mirror).Report.Engine
	gap := lineage.Compare(lineage.Holding{Timeline: m.Timeline, Position: m.Position},
		lineage.Holding{Timeline: p.Report.Engine.Timeline, Position: p.heldFrom})
	releasing := p.Report.Engine.MirrorDetached || p.Report.Request == protocol.RequestExpose
	staysCaughtUp := w.epochReleased(*r) || (m.Following && !releasing)
	// In an earlier epoch, commits may have waited for another mirror.
	isCurrent := p.Report.Epoch == r.Epoch
	// Only the primary knows of commits that it released between two reports.
	return isCurrent && gap.Relation == lineage.HasAll && p.Report.Engine.Lacks == 0 && staysCaughtUp
}

// trustMirror withdraws a proof that rests on the mirror's confirmations, if the mirror may have lost data since.
func (w *Watch) trustMirror(r *Record, l loss) loss {
	mirror := w.lastKnown(*r, r.Mirror)
	p := w.lastKnown(*r, r.Primary)
	m := &mirror.Report
	mark := w.Marks(r).Acknowledged
	// A mark lags unless it comes from a serving primary, or with the release of a handover.
	isCurrent := m.HearsPartner && (p.Report.Serving || l.proof == provedByHandover)
	isOlderRelease := m.Epoch > 0 && m.Marks.Since == 0 && m.Engine.History == nil
	// An agent reports its restart only if it has a mark. Its disks may have gone back to before it saved one.
	knowsNoMark := mirror.Heard && !isOlderRelease && m.Marks.Acknowledged.IsZero() && !mark.IsZero()
	restarted := m.OnlyMarksChecked || knowsNoMark
	stoppedUnseen := m.Engine.History != nil && m.Engine.Stopped && !p.Heard
	switch {
	case m.LacksMark || m.Engine.acceptsLoss():
		return l.withdraw(doubt{kind: olderMirror})
	case isCurrent && m.Engine.History.Contains(mark.Point):
	case restarted || stoppedUnseen:
		return l.withdraw(doubt{kind: staleMark})
	}
	return l
}

// findContradiction returns a sign that the recorded primary does not have all of the pair's commits either.
func (w *Watch) findContradiction(r *Record, now Instant) doubt {
	if r.Stage == StageRestored {
		return doubt{kind: recordOutdated, detail: "the witness was restored, and has yet to learn which host is the primary"}
	}
	if why := agentAhead(*r, *w); why != "" {
		return doubt{kind: recordOutdated, detail: why}
	}
	var found doubt
	for i := range w.hostCount() {
		rep := &w.reportAt(i).Report
		if w.keepsCommits(*r, rep, now) && (found.kind == noDoubt || rep.Host == r.Mirror) {
			found = doubt{kind: divergedCopy, host: rep.Host}
		}
	}
	return found
}

// heedWarnings withdraws a proof if one of the hosts warns that rows may be missing. Warnings that concern the WAL or
// binlog come first, because the ranking compares only those.
func (w *Watch) heedWarnings(r *Record, l loss, hosts ...HostID) loss {
	restsOnWaiting := l.proof == provedByArming || l.proof == provedByWaiting
	for _, h := range hosts {
		if text := w.lastKnown(*r, h).durability.Unconfirmed; text != "" && restsOnWaiting {
			return l.withdraw(doubt{kind: unconfirmedRows, host: h, detail: text})
		}
	}
	var all protocol.DurabilityFindings
	for _, h := range hosts {
		all.AddUnreplicated(w.lastKnown(*r, h).durability)
	}
	onlyUnlogged := l.proof == provedByHandover && all.OnlyUnlogged
	for _, h := range hosts {
		if text := w.lastKnown(*r, h).durability.Unreplicated; text != "" {
			return l.withdraw(doubt{kind: unreplicatedRows, host: h, detail: text, onlyUnlogged: onlyUnlogged})
		}
	}
	return l
}

// trackDurability takes the findings of the report. Only a running server whose checks have a result can withdraw a
// warning: a primary that has just crashed reports none.
func (s *LastReport) trackDurability(previous protocol.DurabilityFindings) {
	s.durability = s.Report.Engine.Durability
	if s.Report.Engine.Stopped || s.durability.Unchecked {
		s.durability.AddUnreplicated(previous)
		// Every new primary awaits its first check. An unrelated check that keeps failing must not preserve that.
		isChecked := previous.AwaitsCheck && s.Report.Engine.Primary && !s.Report.Engine.Stopped
		if s.durability.Unconfirmed == "" && !isChecked {
			s.durability.Unconfirmed = previous.Unconfirmed
			s.durability.AwaitsCheck = previous.AwaitsCheck
		}
	}
}

// boundReplicaLoss returns the bound of a replica. Only the site standby has one.
func (w *Watch) boundReplicaLoss(r *Record, h HostID) loss {
	switch {
	case h != r.SiteStandby:
		return loss{}
	case w.lastKnown(*r, h).Report.OnlyMarksChecked: // it may have lost what it had confirmed
		return loss{doubt: doubt{kind: staleMark}}
	}
	return w.heedWarnings(r, loss{proof: provedBySiteLease, span: r.Policy.SiteLimit}, r.Primary, h)
}
