package pair

import "github.com/witnessd/witnessd/internal/protocol/hosthealth"

// withoutSymptoms returns the watch without the primary's failed checks, if a sick disk explains them all and the
// primary would step down as after a crash (rule R33). That needs nothing of its disk or its database, and the symptoms
// of a fault must not block the way out of it.
func (w *Watch) withoutSymptoms(r Record, now Instant) Watch {
	result := *w
	primary := w.Host(&r, r.Primary, now).Current()
	disk := primary.Health.Disk
	e := &primary.Engine
	skipsHandover := disk == hosthealth.DiskHung || (disk.IsSick() && !r.Policy.Strict && w.explainDoubtOnMirror(r) == "")
	if skipsHandover && e.OnlyTimedOut && mayFailOverOnLoss(r, *w, now) {
		e = &result.lastKnown(r, r.Primary).Report.Engine
		e.NotReady = ""
		e.SwitchoverBlocked = ""
	}
	return result
}

// checkLeavesNoCommit returns why the witness may not stop a sick primary of its own accord, or nil. The primary stops
// without proving that the mirror has every commit, so the pair must be ready for a failover.
func checkLeavesNoCommit(r Record, w Watch, now Instant) *Refusal {
	if blocked := FailoverBlocker(r, w.withoutSymptoms(r, now), now); blocked != nil {
		return &Refusal{Reason: blocked.Reason, Detail: blocked.Detail}
	}
	if text := w.explainDoubtOnMirror(r); text != "" {
		return refuse(ReasonLossNotExcluded, "", "%s may lack acknowledged commits: %s", r.Mirror, text)
	}
	return nil
}

// explainDoubtOnMirror returns why arming does not prove that the mirror has every acknowledged commit, or "". It
// includes what the primary's agent reported before it was restarted.
func (w *Watch) explainDoubtOnMirror(r Record) string {
	last := w.lastKnown(r, r.Primary)
	if last.durability.Unconfirmed == "" && !last.Report.Engine.Primary {
		return "the agent of " + string(r.Primary) + " has not been able to check its database"
	}
	return last.durability.Unconfirmed
}
