package pair

import (
	"cmp"
	"fmt"
)

// FenceVerdict checks whether guarantee G1 holds on the primary's host even if its agent fails. No decision
// depends on it. It fails for an unreachable host, whose fence may have changed since its last report.
func FenceVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionFence,
		fmt.Sprintf("would %s stop accepting writes in time if its agent were killed or frozen?", r.Primary))
	s := w.lastKnown(r, r.Primary)
	fresh := w.Fresh(r, r.Primary, now)
	reason := ReasonFenceNeedsAgent
	if !fresh && s.Report.fencesWithoutAgent() {
		reason = ReasonPrimarySilent
	}
	q.require(fresh && s.Report.fencesWithoutAgent(), "primary's host has a fence that does not need its agent",
		reason, func() string {
			text := fmt.Sprintf("%s %s", r.Primary, fenceText(*s))
			if s.Heard && !fresh {
				text += fmt.Sprintf("; last reported %v ago", round(now.Sub(s.At)))
			}
			return text
		})
	return q.verdict
}

// fencesWithoutAgent reports whether the host stops serving even if its agent is dead or frozen. The level none does
// not suffice, nor does the level engine of release 0.5.0.
func (r Report) fencesWithoutAgent() bool {
	return r.FenceLevel == "kernel" || r.FenceLevel == "gate" || r.FenceLevel == "watchdog"
}

func fenceText(s LastReport) string {
	if !s.Heard {
		return "has not reported its fence level"
	}
	text := fmt.Sprintf("fences at level %s", cmp.Or(s.Report.FenceLevel, "none"))
	if s.Report.Watchdog {
		text += ", with a watchdog"
	}
	if !s.Report.fencesWithoutAgent() {
		text += ": only its agent can stop writes there"
	}
	if s.Report.FenceNote != "" {
		text += "; why not stronger: " + s.Report.FenceNote
	}
	return text
}
