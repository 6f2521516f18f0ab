package pair

import (
	"cmp"
	"time"
)

// Pulse holds the fields of a report that change between heartbeats of a healthy host.
type Pulse struct {
	Promise  time.Duration
	Position uint64
	Shown    any
}

// Steady reports, after a Step at now, whether the pair is healthy and idle: the primary serves and its mirror
// grants it leases. An unchanged report then causes no decision before [Due].
//
// Deprecated: every report goes through [Step].
func Steady(r Record, w Watch, now Instant) bool {
	p, m := &w.lastKnown(r, r.Primary).Report, &w.lastKnown(r, r.Mirror).Report
	return r.Stage == StageReady && r.Procedure == nil && r.Drill == nil && r.Former == nil && !w.Pending.Active &&
		r.LongestLease == r.Policy.Lease && !w.epochReleased(r) && w.Fresh(r, r.Primary, now) && w.Fresh(r, r.Mirror, now) &&
		p.Serving && p.Epoch == r.Epoch && p.Request == RequestNone && m.Promise > 0
}

// Repeated is a report that differs from the host's previous report only in its Pulse.
//
// Deprecated: every report goes through [Step].
type Repeated struct {
	Member    int // index of the host in Record.Members
	Sequence  uint64
	TermHeard Term
	Receipt   Instant
	Slower    int
	Pulse
}

// Repeat is a cheaper Step for a repeated report of a Steady pair. The pair stays steady, and no deadline moves
// forward. If the report does contain a change, Repeat does nothing and returns false. TestRepeatIsStep checks
// that the two agree.
//
// Deprecated: every report goes through [Step].
func (w *Watch) Repeat(a Repeated) bool {
	s := &w.Seen[a.Member]
	polled := w.Seen[0].due != 0 || w.Seen[1].due != 0 // a host with a long report interval
	if polled || a.Sequence <= s.Report.Sequence || a.TermHeard != s.Report.TermHeard || a.Slower != s.Slower ||
		a.Receipt < s.At || (a.Promise > 0) != (s.Report.Promise > 0) {
		return false
	}
	s.At, s.Report.Sequence = a.Receipt, a.Sequence
	s.trackReplication(s.replicatedAt)
	s.Report.Promise, s.Report.Engine.Position, s.Report.Shown = a.Promise, a.Position, a.Shown
	return true
}

// MayRest reports whether a host counts as reachable for longer than a lease after its last report.
//
// Deprecated: hosts announce their interval in [Report.Interval].
func (w *Watch) MayRest(r Record, h HostID, _ Instant) bool {
	return w.reportTimeout(r, h) > r.Policy.Lease
}

// Postpone restarts the implicit lease (rule R4) and the promote timeout of a new primary that has not been
// notified yet. Assuming a longer lease is always safe.
//
// Deprecated: [StepLimited] delays the decision instead.
func (w *Watch) Postpone(r Record, now Instant) {
	w.LeaseUntil = max(w.LeaseUntil, now.Add(r.LongestLease))
	w.step.Since, w.idle = now, false
}

// Wish is the former name of [AdminRequest].
//
// Deprecated: use [AdminRequest].
type Wish = AdminRequest

// WishSwitchover is the former name of [SwitchoverRequest].
//
// Deprecated: use [SwitchoverRequest].
type WishSwitchover = SwitchoverRequest

// WishForce is the former name of [ForcedFailoverRequest].
//
// Deprecated: use [ForcedFailoverRequest].
type WishForce = ForcedFailoverRequest

// WishRemove is the former name of [RemoveRequest].
//
// Deprecated: use [RemoveRequest].
type WishRemove = RemoveRequest

// WishRestart is the former name of [RestartRequest].
//
// Deprecated: use [RestartRequest].
type WishRestart = RestartRequest

// WishDrill is the former name of [DrillRequest].
//
// Deprecated: use [DrillRequest].
type WishDrill = DrillRequest

// WishStopDrill is the former name of [StopDrillRequest].
//
// Deprecated: use [StopDrillRequest].
type WishStopDrill = StopDrillRequest

// WishSpeak is the former name of [WaiveEpochFileRequest].
//
// Deprecated: use [WaiveEpochFileRequest].
type WishSpeak = WaiveEpochFileRequest

// WishCommand is the former name of [CommandRequest].
//
// Deprecated: use [CommandRequest].
type WishCommand = CommandRequest

// Ask is the former name of [AdminCall].
//
// Deprecated: use [AdminCall].
type Ask = AdminCall

// Heard is the former name of [ReportReceived].
//
// Deprecated: use [ReportReceived].
type Heard = ReportReceived

// Hooked is the former name of [HooksReported].
//
// Deprecated: use [HooksReported].
type Hooked = HooksReported

// Seen is the former name of [LastReport].
//
// Deprecated: use [LastReport].
type Seen = LastReport

// Drilled is the former name of [DrillReport].
//
// Deprecated: use [DrillReport].
type Drilled = DrillReport

// Trouble is the former name of [DrillFailure].
//
// Deprecated: use [DrillFailure].
type Trouble = DrillFailure

// Guess is the former name of [DurationEstimate].
//
// Deprecated: use [DurationEstimate].
type Guess = DurationEstimate

// Obstacle is the former name of [FailoverBlocker].
//
// Deprecated: use [FailoverBlocker].
func Obstacle(r Record, w Watch, now Instant) *Precondition { return FailoverBlocker(r, w, now) }

// Inquiry is the former name of [QuestionKind].
//
// Deprecated: use [QuestionKind].
type Inquiry = QuestionKind

// AskFailover is the former name of [QuestionFailover].
//
// Deprecated: use [QuestionFailover].
const AskFailover = QuestionFailover

// AskSwitchover is the former name of [QuestionSwitchover].
//
// Deprecated: use [QuestionSwitchover].
const AskSwitchover = QuestionSwitchover

// AskFence is the former name of [QuestionFence].
//
// Deprecated: use [QuestionFence].
const AskFence = QuestionFence

// AskForm is the former name of [QuestionForm].
//
// Deprecated: use [QuestionForm].
const AskForm = QuestionForm

// AskAdopt is the former name of [QuestionAdopt].
//
// Deprecated: use [QuestionAdopt].
const AskAdopt = QuestionAdopt

// AskDrill is the former name of [QuestionDrill].
//
// Deprecated: use [QuestionDrill].
const AskDrill = QuestionDrill

// CompareProgress orders copies by the epoch that they last followed, and then by position.
//
// Deprecated: Use [RankCopies]. A stopped server's position is only a lower bound.
func CompareProgress(a, b *Report) int {
	return cmp.Or(cmp.Compare(a.Followed, b.Followed), cmp.Compare(a.Engine.Position, b.Engine.Position))
}
