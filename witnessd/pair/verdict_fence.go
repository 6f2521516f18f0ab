package pair

import "fmt"

// FenceVerdict says whether promise G1 holds on the primary's host whatever happens to its agent. Nothing that the
// witness decides depends on it. A silent host's last word is all there is: the fence was there before the silence.
func FenceVerdict(r Record, w Watch, now Instant) Verdict {
	q := inquire(AskFence,
		fmt.Sprintf("would service on %s end in time if its agent were killed or frozen (G1)?", r.Primary))
	s := w.seen(r, r.Primary)
	q.require(s.Heard && s.Report.fencedAlone(), "primary's host has a fence that does not need its agent",
		ReasonFenceNeedsAgent, func() string {
			text := fmt.Sprintf("%s %s", r.Primary, fenceText(*s))
			if s.Heard && !w.Fresh(r, r.Primary, now) {
				text += fmt.Sprintf("; it said so %v ago", round(now.Sub(s.At)))
			}
			return text
		})
	return q.verdict
}

// fencedAlone says whether something ends service on the host when its agent cannot.
func (r Report) fencedAlone() bool {
	switch r.FenceLevel {
	case "kernel", "gate", "watchdog":
		return true
	default:
		return r.Watchdog
	}
}

func fenceText(s Seen) string {
	if !s.Heard {
		return "has not said how it is fenced"
	}
	text := fmt.Sprintf("fences at level %s", orElse(s.Report.FenceLevel, "none"))
	if s.Report.Watchdog {
		text += ", with a watchdog"
	}
	if !s.Report.fencedAlone() {
		text += ": its agent alone ends service there"
	}
	if s.Report.FenceNote != "" {
		text += "; why not stronger: " + s.Report.FenceNote
	}
	return text
}
