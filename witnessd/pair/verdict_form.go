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
			return orElse(s.Report.Complaint, "no error")
		})
	}
	if !w.Fresh(r, r.Primary, now) || !w.Fresh(r, r.Mirror, now) {
		return
	}
	p, m := w.lastKnown(r, r.Primary).Report.Engine, w.lastKnown(r, r.Mirror).Report.Engine
	q.require(p.SystemID != "", "primary has data", ReasonPrimaryData, func() string {
		return fmt.Sprintf("%s has %s", r.Primary, orElse(p.SystemID,
			"no database: initialize it, or name the other host as primary"))
	})
	q.require(m.SystemID == "" || m.SystemID == p.SystemID, "mirror is empty or a copy",
		ReasonForeignData, func() string {
			return fmt.Sprintf("%s holds database %s, %s holds %s; nothing was touched", r.Mirror,
				orElse(m.SystemID, "none"), r.Primary, orElse(p.SystemID, "none"))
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

// waivedEpochGap exceeds the number of epochs that one host can go through without the other's knowledge. If a
// waived epoch file turns up later, its epoch must be lower than the adopted epoch.
const waivedEpochGap = 100_000

// planAdoption implements rule R15. The restored witness waits for one longest lease after it has a leader, and
// until each agent's epoch file is reported or waived. The primary of the highest epoch then gets the next epoch,
// with a sole right.
func planAdoption(r Record, w Watch, now Instant) (Adopt, Verdict) {
	q := newChecklist(QuestionAdopt, "may the restored pair be adopted?")
	epoch, primary, longest := r.Epoch, r.Primary, r.LongestLease
	gap := Epoch(0)
	for _, m := range r.Hosts() {
		s, waived := *w.lastKnown(r, m.Host), *w.hostState(&r, m.Host).waived
		q.require(s.Heard && s.Report.FileKnown || waived,
			string(m.Host)+" has reported its epoch file", ReasonFileMissing, func() string {
				return fmt.Sprintf("%s: %s", m.Host, fileText(s, waived))
			})
		if waived && now < w.arrivalDue(&r, m.Host) {
			q.require(false, string(m.Host)+" has had time to report its data", ReasonGrace, func() string {
				return fmt.Sprintf("the agent of %s or the leader has just started, and %[1]s may have newer data", m.Host)
			})
		}
		if !s.Heard || !s.Report.FileKnown {
			gap = waivedEpochGap
			continue
		}
		longest = max(longest, s.Report.LongestLease)
		if s.Report.Epoch > epoch {
			epoch, primary = s.Report.Epoch, s.Report.EpochPrimary
		}
	}
	waited := now.Sub(w.Since)
	q.require(waited >= longest, "one longest lease has passed", ReasonGrace, func() string {
		return fmt.Sprintf("%v of %v passed", round(waited), longest)
	})
	if waited < w.InitialInterval {
		q.require(false, "every host has had time to report", ReasonGrace, func() string {
			return "the leader has just started, and a host that joined after the backup may have newer data"
		})
	}
	q.require(r.hasHost(primary), "the primary is a member of the pair", ReasonHostConflict, func() string {
		return fmt.Sprintf("the primary of epoch %d is %s", epoch, primary) + either(r.hasHost(primary), "", fmt.Sprintf(
			", which joined after the backup; run witnessctl replica add %s --host %s, and it stays the primary",
			r.Name, primary))
	})
	if rep := newestFile(&w); namesUnlistedMirror(&r, rep) {
		q.checkUnlistedMirror(rep, w.Fresh(r, rep.Host, now), w.waivedMirror == rep.EpochMirror)
	}
	for _, u := range w.unlisted {
		if u.epoch > epoch && !r.hasHost(u.host) {
			q.checkUnlistedFile(&r, u)
			gap = waivedEpochGap // the epoch that it reports is not trusted
		}
	}
	q.checkWaivedCopies(r, &w, primary, now)
	cause := fmt.Sprintf("highest epoch reported is %d of %s", epoch, primary)
	a := Adopt{Epoch: epoch + gap + 1, Primary: primary, Cause: cause}
	rep := newestFile(&w)
	if rep.Epoch == epoch && (rep.EpochHosts != nil || r.IsReplica(primary) || r.IsReplica(rep.EpochMirror)) {
		a.Mirror = cmp.Or(rep.EpochMirror, r.Primary) // an agent of an earlier release names none
		a.Replicas = rep.EpochHosts.withoutHost(primary).withoutHost(a.Mirror)
	}
	return a, q.verdict
}

// IsWaived reports whether a pending adoption goes on without a host's epoch file.
func (w *Watch) IsWaived(r *Record, h HostID) bool {
	return *w.hostState(r, h).waived && awaitsAdoption(*r, *w)
}

func (WaiveEpochFileRequest) claim(*Record) claim { return claim{ignoresReports: true} }

// plan returns no command, because a waiver holds only for this leader; see trackRequest.
func (req WaiveEpochFileRequest) plan(r Record, w Watch, _ Instant) (Body, *Refusal) {
	switch rep := newestFile(&w); {
	case !r.hasHost(req.Host) && w.unlisted.find(req.Host).epoch == 0 &&
		!(namesUnlistedMirror(&r, rep) && req.Host == rep.EpochMirror):
		return nil, refuse(ReasonBadSpec, fmt.Sprintf("name %s or %s", r.Members[0].Host, r.Members[1].Host),
			"%s is not a host of pair %s", req.Host, r.Name)
	case !awaitsAdoption(r, w):
		return nil, refuse(ReasonBadSpec, "", "pair %s is not waiting for epoch files", r.Name)
	}
	return nil, nil
}

// namesUnlistedMirror reports whether the mirror of a pair without replicas was replaced after the backup. The record
// cannot add the new mirror as unlistedHost does, because the report does not name its instance.
func namesUnlistedMirror(r *Record, rep *Report) bool {
	return rep.EpochHosts == nil && rep.Epoch > r.Epoch && rep.EpochMirror != "" && !r.hasHost(rep.EpochMirror)
}

// checkUnlistedMirror requires proof that such a mirror has not taken over, or it would accept writes beside the
// adopted primary (rule R25). A primary that still serves was not replaced, unless it serves by break glass, and one
// that reaches the mirror would have learned of a later epoch.
func (q *checklist) checkUnlistedMirror(primary *Report, fresh, waived bool) {
	ok := fresh && (primary.Serving && !primary.Override || primary.HearsPartner) || waived
	q.require(ok, string(primary.EpochMirror)+" has not taken over", ReasonFileMissing, func() string {
		return fmt.Sprintf("%s became the mirror after the backup", primary.EpochMirror) + either(ok, "", fmt.Sprintf(
			", and %s cannot reach it; bring it back, or keep it off and run witnessctl pair adopt NAME --host %s",
			primary.Host, primary.EpochMirror))
	})
}

// checkWaivedCopies waits for a host without an epoch file whose data markUnknownBranch cannot protect: its history is
// unknown, or it is another database, as after a major upgrade. Engines that report no history are not compared.
func (q *checklist) checkWaivedCopies(r Record, w *Watch, primary HostID, now Instant) {
	p := &w.lastKnown(r, primary).Report
	if w.Host(&r, primary, now).Current().Serving {
		return
	}
	for _, m := range r.Hosts() {
		rep := w.Host(&r, m.Host, now).Current()
		hasHistories := p.Engine.History != nil || rep.Engine.History != nil
		if m.Host == primary || rep.FileKnown || rep.Engine.SystemID == "" || !hasHistories {
			continue
		}
		ok := !rep.Engine.History.End().IsZero() && !rep.Engine.isOtherDatabase(&p.Engine)
		q.require(ok, "the data of "+string(m.Host)+" can be compared", ReasonFileMissing, func() string {
			return fmt.Sprintf("the data of %s %s be compared with that of %s", m.Host, either(ok, "can", "cannot"), primary) +
				either(ok, "", ", and may be newer; to go on without it, stop its agent")
		})
	}
}

// newestFile returns the report of the epoch file with the highest epoch and revision.
func newestFile(w *Watch) *Report {
	best := &w.Seen[0].Report
	for i := range w.hostCount() {
		s := w.reportAt(i)
		if cmp.Or(cmp.Compare(s.Report.Epoch, best.Epoch), cmp.Compare(s.Report.Revision, best.Revision)) > 0 {
			best = &s.Report
		}
	}
	return best
}

// unlistedHost is rule R25. It returns a host that an epoch file names and the restored record lacks. That host may
// have become the primary since the backup, so it is added, and the adoption waits for it like for any other.
func unlistedHost(r Record, w *Watch) (Replica, bool) {
	for i := range w.hostCount() {
		s := w.reportAt(i)
		for _, c := range s.Report.EpochHosts.All() {
			if s.Report.Epoch >= r.Epoch && !r.hasHost(c.Host) {
				return c, true
			}
		}
	}
	return Replica{}, false
}

// MayBeForgotten reports whether a host that the record lacks may have joined after the backup from which the witness
// was restored. Until a member reports, that host may have the only copy, so it must not be told that it was removed,
// which stops its database. Nor is it added: any host could join any pair on its own word (rule R25).
func MayBeForgotten(r *Record, w *Watch, rep *Report) bool {
	return r.Stage != StageRemoved && rep.EpochHosts != nil && rep.Revision.Generation() < r.Revision.Generation() &&
		!w.Seen[0].Heard && !w.Seen[1].Heard
}

// unannouncedReplica returns the addresses of a host that unlistedHost has added. After the adoption they would wait
// for the primary (see announceReplica), which may be lost, and the host could not be promoted without them.
func unannouncedReplica(r Record, w *Watch) (Member, bool) {
	for _, c := range r.Replicas.All() {
		rep := &w.lastKnown(r, c.Host).Report
		if m := rep.Member; c.LinkAddress == "" && m.LinkAddress != "" && m.Instance == c.Instance && rep.Followed > 0 {
			return m, true
		}
	}
	return Member{}, false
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

func fileText(s LastReport, waived bool) string {
	switch {
	case waived:
		return "an operator confirmed that its epoch file is lost"
	case !s.Heard:
		return "unreachable; bring it back, or proceed without it: witnessctl pair adopt"
	case !s.Report.FileKnown:
		return "it has no epoch file; to proceed without one: witnessctl pair adopt"
	default:
		return fmt.Sprintf("epoch %d of %s", s.Report.Epoch, s.Report.EpochPrimary)
	}
}
