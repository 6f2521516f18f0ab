package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// This file records that a host is older than the pair (rule R27), or that a standby keeps commits (rule R28). No
// decision depends on these events.

// trackOlderNote carries olderNoted over from the previous report until the host has recovered.
func (s *LastReport) trackOlderNote(previous protocol.Epoch) {
	if rep := &s.Report; rep.LacksMark || rep.KeepsCommits || !rep.Engine.Following {
		s.olderNoted = previous
	}
}

// olderDue returns the next note that this leader has not recorded yet; zero: there is none.
func (w *Watch) olderDue(r *Record, now Instant) Note {
	for i := range w.hostCount() {
		s := w.reportAt(i)
		rep := &s.Report
		if (!rep.LacksMark && !rep.KeepsCommits) || rep.Epoch != r.Epoch || s.olderNoted == r.Epoch {
			continue
		}
		if note := w.describeOlder(r, rep); note.Kind != "" && !w.expectsFailover(r, now) {
			s.olderNoted = r.Epoch
			w.outage.reported = w.outage.reported || note.Kind == FactPrimaryDown
			note.Cause += "; see witnessctl pair show " + r.Name
			return note
		}
	}
	return Note{}
}

// describeOlder returns the note for a report with LacksMark or KeepsCommits; zero for a standby that merely lags.
func (w *Watch) describeOlder(r *Record, rep *Report) Note {
	const older = "%s is older than the pair: it lacks acknowledged commits"
	switch {
	case rep.KeepsCommits:
		return Note{Kind: FactTargetAtRisk,
			Cause: fmt.Sprintf(older+"; %s keeps them and does not rejoin", r.Primary, rep.Host)}
	case rep.Host == r.Primary && w.epochReleased(*r):
		return Note{Kind: FactPrimaryDown, Cause: fmt.Sprintf(older+", and accepts no writes", rep.Host)}
	case rep.Host == r.Mirror && r.Right == RightLeased && rep.Revision == r.Revision && !rep.Engine.Following:
		return Note{Kind: FactTargetAtRisk, Cause: fmt.Sprintf(older+", and is not promoted automatically", rep.Host)}
	}
	return Note{}
}

// expectsFailover reports whether the mirror may be about to take over. A pending note would delay that promotion,
// whose own event names an older primary.
func (w *Watch) expectsFailover(r *Record, now Instant) bool {
	mirror := w.Host(r, r.Mirror, now).Current()
	primaryGone := w.epochReleased(*r) || !w.Fresh(*r, r.Primary, now)
	mirrorFit := w.mirrorWasComplete(r) && mirror.Engine.Promotable && !mirror.LacksMark
	return r.Mode == ModeAutomatic && primaryGone && mirrorFit
}
