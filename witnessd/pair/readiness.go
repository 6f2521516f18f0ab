package pair

import (
	"cmp"
	"fmt"
)

// ReadinessVerdict checks whether the pair would survive the loss of a host: rule R5 would allow a failover, and
// neither host reports a NotReady warning. It is for display. The leader decides by rule R5 alone (mayFailOver),
// because a safe attempt is better than none.
func ReadinessVerdict(r Record, w Watch, now Instant) Verdict {
	q := checklist{verdict: FailoverVerdict(r.withoutBackgroundWork(), w, now)}
	q.checksPass(r, w, now, "readiness checks pass", func(e Engine) string { return e.NotReady })
	return q.verdict
}

// FailoverBlocker returns the first precondition of ReadinessVerdict that would fail even if the primary were
// lost, or nil if the pair is ready. It is called for thousands of pairs, so it formats text only for those that
// are blocked.
func FailoverBlocker(r Record, w Watch, now Instant) *Precondition {
	if mayFailOverOnLoss(r, w, now) && failedCheck(r, w, now, func(e Engine) string { return e.NotReady }) == "" {
		return nil
	}
	return ReadinessVerdict(r, w, now).Blocked()
}

// failedCheck returns the first failure that a reporting host has, the mirror's first; "" if there is none.
func failedCheck(r Record, w Watch, now Instant, failure func(Engine) string) string {
	for _, host := range [...]HostID{r.Mirror, r.Primary} {
		if text := failure(w.Host(&r, host, now).Current().Engine); text != "" {
			return fmt.Sprintf("%s: %s", host, text)
		}
	}
	return ""
}

func (q *checklist) checksPass(r Record, w Watch, now Instant, name string, failure func(Engine) string) {
	if r.Stage != StageReady || !w.Fresh(r, r.Mirror, now) {
		return // an earlier precondition has failed, and there are no current results to report
	}
	failed := failedCheck(r, w, now, failure)
	q.require(failed == "", name, ReasonCheckFailed, func() string {
		return cmp.Or(failed, "no host reports a failed check")
	})
}

// noCriticalWarning is a precondition of a switchover that an operator can waive.
func (q *checklist) noCriticalWarning(r Record, w Watch, now Instant) {
	text := w.Host(&r, r.Mirror, now).Current().Engine.Critical
	q.require(text == "", "mirror has no critical warning", ReasonCriticalWarning, func() string {
		return fmt.Sprintf("%s: %s", r.Mirror, cmp.Or(text, "no critical warning"))
	})
}

// waivers are the preconditions of a switchover that an operator has accepted to fail.
type waivers struct{ warnings, discard bool }

// switchoverRefusal returns why a switchover may not start, or nil.
func switchoverRefusal(r Record, w Watch, now Instant, waived waivers) *Refusal {
	for _, p := range SwitchoverVerdict(r, w, now).Preconditions {
		switch {
		case p.OK:
		case p.Reason == ReasonCriticalWarning && waived.warnings:
		case p.Reason == ReasonWouldDiscard && waived.discard:
		case p.Reason == ReasonCriticalWarning:
			do := "fix that first (witnessctl pair show " + r.Name + " explains how), or add --accept-warnings"
			return &Refusal{Reason: p.Reason, Detail: p.Detail, Do: do}
		case p.Reason == ReasonWouldDiscard:
			return CheckLocalData(r, w, now)
		default:
			return &Refusal{Reason: p.Reason, Detail: p.Detail, Do: "see witnessctl pair explain " + r.Name}
		}
	}
	return nil
}

// CheckModeChange returns why the pair would refuse a pause, or a resume if it is paused; nil: it would not.
func CheckModeChange(r Record, w Watch, now Instant) *Refusal {
	w.Pending = Pending{} // a request waits for that
	if bad := checkCallIsCurrent(r, w, AdminCall{}); bad != nil {
		return bad
	}
	change := SetMode{Mode: ModeAutomatic}
	if r.Mode == ModeAutomatic {
		change.Mode = ModeManual
	}
	return CheckRequest(r, w, CommandRequest{Body: change}, now)
}
