package pair

import (
	"cmp"
	"fmt"
)

// FormVerdict is rule R16 for a new pair. Its first epoch is committed only when both agents report that they
// hold no right and no promise under another pair id, and their data is compatible.
func FormVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionForm, "may the pair begin?")
	q.checkForming(r, w, now)
	return q.verdict
}

// mayForm is FormVerdict without the text. The leader calls it in every step.
func mayForm(r Record, w Watch, now Instant) bool {
	q := checklist{brief: true}
	q.checkForming(r, w, now)
	return !q.failed
}

func (q *checklist) checkForming(r Record, w Watch, now Instant) {
	for i, m := range r.Members {
		s := w.Seen[i]
		if !q.requireFresh(r, w, m.Host, now) {
			continue // the remaining checks need a fresh report
		}
		// An agent that has an epoch file before the pair begins need not assume that it has forgotten a promise.
		q.require(s.Report.FileKnown, string(m.Host)+" knows of the pair", ReasonHostSilent, func() string {
			return fmt.Sprintf("%s %s", m.Host, knowsText(s))
		})
		q.require(!s.Report.OtherRight, string(m.Host)+" is free", ReasonHostBusy, func() string {
			return fmt.Sprintf("%s instance %s %s", m.Host, m.Instance, busyText(s))
		})
		q.require(!s.Report.Engine.Watched, string(m.Host)+" may act", ReasonWatched, func() string {
			if s.Report.Engine.Watched {
				return fmt.Sprintf("instance %s on %s is only watched: its failovers are managed externally", m.Instance, m.Host)
			}
			return "its agent manages the instance"
		})
		q.require(s.Report.Complaint == "", string(m.Host)+" reports no error", ReasonHostConflict, func() string {
			return cmp.Or(s.Report.Complaint, "no error")
		})
	}
	if !w.Fresh(r, r.Primary, now) || !w.Fresh(r, r.Mirror, now) {
		return
	}
	p := w.lastKnown(r, r.Primary).Report.Engine
	m := w.lastKnown(r, r.Mirror).Report.Engine
	q.require(p.SystemID != "", "primary has data", ReasonPrimaryData, func() string {
		return fmt.Sprintf("%s has %s", r.Primary, cmp.Or(p.SystemID,
			"no database: initialize it, or name the other host as primary"))
	})
	q.require(m.SystemID == "" || m.SystemID == p.SystemID, "mirror is empty or a copy",
		ReasonForeignData, func() string {
			return fmt.Sprintf("%s holds database %s, %s holds %s; nothing was touched", r.Mirror,
				cmp.Or(m.SystemID, "none"), r.Primary, cmp.Or(p.SystemID, "none"))
		})
	q.checkPrimaryIsNewer(&r, &p, &m)
}

// requireFresh adds the precondition that a host is reporting, and returns whether it holds. If it does not, the
// host's last report may be outdated, and the caller must skip further checks of that host.
func (q *checklist) requireFresh(r Record, w Watch, h HostID, now Instant) bool {
	fresh := w.Fresh(r, h, now)
	q.require(fresh, string(h)+" is reporting", ReasonHostSilent, func() string {
		return w.reportAgeText(r, h, now)
	})
	return fresh
}

func busyText(s LastReport) string {
	if s.Heard && s.Report.OtherRight {
		return "is still primary of another pair, or has granted a lease in it; remove that pair first"
	}
	return "is not bound by another pair"
}

func knowsText(s LastReport) string {
	if s.Heard && s.Report.FileKnown {
		return "has an epoch file for it"
	}
	return "has no epoch file for it yet"
}
