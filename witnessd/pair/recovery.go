package pair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// waivedEpochGap exceeds the number of epochs that one host can go through without the other's knowledge. If a
// waived epoch file turns up later, its epoch must be lower than the adopted epoch.
const waivedEpochGap = 100_000

// decideRecovery brings the record of a restored pair, or of one with a break glass, in line with its hosts.
func decideRecovery(r Record, w Watch, now Instant) (Watch, []Action) {
	roll := takeRollCall(r, w, now)
	if roll.breakGlass != nil {
		w.trackOverride(&r, &roll, now)
		roll = takeRollCall(r, w, now) // this may have been the last of the overrideChecks
	}
	a, v := planRecovery(&r, &roll)
	if !v.OK() {
		return w, nil
	}
	return propose(r, w, a, 0, nil)
}

// recoveryVerdict names what decideRecovery waits for.
func recoveryVerdict(r Record, w Watch, now Instant) Verdict {
	_, v := planRecovery(&r, new(takeRollCall(r, w, now)))
	return v
}

// planRecovery returns the adoption, which may be proposed only if the verdict is OK. There are two policies. A restore
// needs each host's epoch file or an operator's waiver. A break glass needs neither, because the operator has already
// stated that the other hosts are off.
func planRecovery(r *Record, roll *rollCall) (Adopt, Verdict) {
	if rep := roll.breakGlass; rep != nil {
		q := newChecklist(QuestionAdopt, fmt.Sprintf("may the break glass on %s be recorded?", rep.EpochPrimary))
		q.checkNoneAwaited(r, roll)
		return planOverride(r, roll), q.verdict
	}
	q := newChecklist(QuestionAdopt, "may the restored pair be adopted?")
	q.checkEpochFiles(r, roll)
	q.checkNoneAwaited(r, roll)
	epoch, primary := roll.latestEpoch(r)
	q.checkPrimaryIsListed(r, roll, epoch, primary)
	q.checkUnlistedMirror(r, roll)
	q.checkUnlistedFiles(r, roll, epoch)
	q.checkWaivedCopies(roll, primary)
	return planAdoption(r, roll), q.verdict
}

func (q *checklist) checkNoneAwaited(r *Record, roll *rollCall) {
	none := true
	for _, e := range roll.hosts {
		if e.standing != awaited {
			continue
		}
		none = false
		name, why := e.describeWait(r)
		q.require(false, name, ReasonGrace, func() string {
			return fmt.Sprintf("%s; wait%s: witnessctl pair watch %s", why,
				either(roll.breakGlass != nil, ", and start no host meanwhile", ""), r.Name)
		})
	}
	if none {
		q.require(true, "every host has had time to report", ReasonGrace, func() string { return "no host is awaited" })
	}
}

// planOverride implements rule R18. If a member is in use, the operator's confirmation was wrong or is outdated, and
// the recorded primary stays: the overridden host may come back from repair weeks later.
func planOverride(r *Record, roll *rollCall) Adopt {
	host := roll.breakGlass.primaryInFile()
	a := Adopt{Epoch: roll.breakGlass.Epoch + 1, Override: true}
	switch primary, mirror := roll.find(r.Primary), roll.find(r.Mirror); {
	case primary.standing == leaseExpired:
		a.Primary = r.Mirror
		a.Cause = fmt.Sprintf("%s takes over from %s, which is lost; %s has been replaced, and "+
			"what it committed alone is saved there when it rejoins", r.Mirror, r.Primary, host)
	case primary.standing == provedRunning:
		a.Primary = r.Primary
		a.Cause = fmt.Sprintf("%s stays primary: it is running, although an operator on %s stated "+
			"that it was off; what %[2]s committed alone is saved there when it rejoins", r.Primary, host)
	case mirror.standing == provedRunning:
		a.Primary = r.Primary
		a.Cause = fmt.Sprintf("%s stays primary: %s has been replaced, and mirror %s is running; "+
			"what %[2]s committed alone is saved there when it rejoins", r.Primary, host, r.Mirror)
	default:
		a.Primary, a.Cause = host, fmt.Sprintf(
			"%s is primary: it served alone after an operator confirmed that %s was off", host, r.PeerOf(host))
	}
	return a
}

// planAdoption implements rule R15: the primary of the highest epoch gets the next epoch, with a sole right.
func planAdoption(r *Record, roll *rollCall) Adopt {
	epoch, primary := roll.latestEpoch(r)
	cause := fmt.Sprintf("highest epoch reported is %d of %s", epoch, primary)
	a := Adopt{Epoch: epoch + 1, Primary: primary, Cause: cause}
	if roll.mayHideEpochAbove(epoch) {
		a.Epoch += waivedEpochGap
	}
	rep := roll.newest
	involvesReplicas := len(rep.EpochHosts) > 0 || r.IsReplica(primary) || r.IsReplica(rep.mirrorInFile())
	if rep.Epoch == epoch && involvesReplicas {
		a.Mirror = cmp.Or(rep.mirrorInFile(), r.Primary) // an epoch file of an earlier release names none
		a.Replicas = rep.hostsInFile().withoutHost(primary).withoutHost(a.Mirror)
	}
	return a
}

// latestEpoch returns the highest epoch that the record or one of its hosts knows, and the primary of that epoch.
func (c *rollCall) latestEpoch(r *Record) (protocol.Epoch, HostID) {
	epoch := r.Epoch
	primary := r.Primary
	for _, e := range c.hosts {
		if e.report.FileKnown && e.report.Epoch > epoch {
			epoch = e.report.Epoch
			primary = e.report.primaryInFile()
		}
	}
	return epoch, primary
}

// mayHideEpochAbove reports whether a host of the record has shown no epoch file, or another host claims a later epoch.
// The epoch that such a host reports is not trusted.
func (c *rollCall) mayHideEpochAbove(epoch protocol.Epoch) bool {
	return slices.ContainsFunc(c.hosts, func(e rollEntry) bool {
		return (e.listed && !e.report.FileKnown) || e.file.epoch > epoch
	})
}

// checkEpochFiles requires the epoch file of each host of the record, or an operator's waiver.
func (q *checklist) checkEpochFiles(r *Record, roll *rollCall) {
	for _, e := range roll.hosts {
		if !e.listed || e.standing == awaited { // checkNoneAwaited names the latter
			continue
		}
		ok := e.report.FileKnown || e.standing == waived
		q.require(ok, string(e.host)+" has reported its epoch file", ReasonFileMissing, func() string {
			switch {
			case e.report.FileKnown:
				return fmt.Sprintf("%s knows epoch %d of %s", e.host, e.report.Epoch, e.report.EpochPrimary)
			case ok:
				return fmt.Sprintf("an operator confirmed that the epoch file of %s is lost", e.host)
			case e.standing == heard:
				return fmt.Sprintf("%s has no epoch file; keep its agent running, so that its data is compared, and run %s",
					e.host, adoptCommand(r, e.host))
			}
			return fmt.Sprintf("%s has not reported, and may know of a later primary; bring it back or, only if it is gone "+
				"for good and stays off, run %s", e.host, adoptCommand(r, e.host))
		})
	}
}

// checkWaivedCopies waits for a host without an epoch file whose data markUnknownBranch cannot protect: its history is
// unknown, or it is another database, as after a major upgrade. Engines that report no history are not compared.
func (q *checklist) checkWaivedCopies(roll *rollCall, primary HostID) {
	p := roll.find(primary)
	if p.current && p.report.Serving {
		return
	}
	for _, e := range roll.hosts {
		data := &e.report.Engine
		reference := &p.report.Engine
		hasOnlyData := e.current && !e.report.FileKnown && data.SystemID != ""
		hasHistories := reference.History != nil || data.History != nil
		if e.host == primary || !hasOnlyData || !hasHistories {
			continue
		}
		ok := !data.History.End().IsZero() && !data.isOtherDatabase(reference)
		q.require(ok, "the data of "+string(e.host)+" can be compared", ReasonFileMissing, func() string {
			if ok {
				return fmt.Sprintf("the data of %s can be compared with that of %s", e.host, primary)
			}
			return fmt.Sprintf("the data of %s cannot be compared with that of %s, and may be newer; to go on without it, "+
				"stop the agent on %[1]s", e.host, primary)
		})
	}
}

func adoptCommand(r *Record, h HostID) string {
	return fmt.Sprintf("witnessctl pair adopt %s --host %s", r.Name, h)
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

// IsWaived reports whether a pending adoption goes on without a host's epoch file.
func (w *Watch) IsWaived(r *Record, h HostID) bool {
	return *w.hostState(r, h).waived && awaitsAdoption(*r, *w)
}

func (WaiveEpochFileRequest) claim(*Record) claim { return claim{ignoresReports: true} }

// plan returns no command, because a waiver holds only for this leader; see trackWaiver.
func (req WaiveEpochFileRequest) plan(r Record, w Watch, _ Instant) (Body, *Refusal) {
	rep := newestFile(&w)
	isUnlistedMirror := namesUnlistedMirror(&r, rep) && req.Host == rep.mirrorInFile()
	switch {
	case !r.hasHost(req.Host) && w.unlisted.find(req.Host).epoch == 0 && !isUnlistedMirror:
		return nil, refuse(ReasonBadSpec, fmt.Sprintf("name %s or %s", r.Members[0].Host, r.Members[1].Host),
			"%s is not a host of pair %s", req.Host, r.Name)
	case !awaitsAdoption(r, w):
		return nil, refuse(ReasonBadSpec, "", "pair %s is not waiting for epoch files", r.Name)
	}
	return nil, nil
}

// trackWaiver records that an operator has given up a host. For a host that the record lacks, that states that it is
// off, so the waiver ends if the host reports a later epoch than before, or is added.
func (w *Watch) trackWaiver(r *Record, h HostID) {
	if r.hasHost(h) {
		*w.hostState(r, h).waived = true
		return
	}
	f := w.unlisted.find(h)
	f.host = h
	f.waived = true
	w.unlisted = w.unlisted.with(f)
}
