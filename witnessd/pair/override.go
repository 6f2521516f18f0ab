package pair

import "github.com/witnessd/witnessd/internal/protocol"

// overrideChecks is how many checks in a row must find a break glass uncontested before it replaces the primary. They
// are counted, not timed, because a leader that resumes after a stall has yet to read the members' reports.
const overrideChecks = 3

// overrideWatch is the latest break glass that this leader has learned of.
type overrideWatch struct {
	epoch       protocol.Epoch
	since       Instant // when the leader learned of it
	nextCheck   Instant // checks are one pollInterval apart
	uncontested int     // checks in a row, up to overrideChecks
}

// isUncontested reports whether enough checks have found no member in use.
func (o *overrideWatch) isUncontested(rep *Report) bool {
	return o.epoch == rep.Epoch && o.uncontested >= overrideChecks
}

// lacksOverride reports whether a report shows a break glass, on one of the pair's hosts, that the record lacks.
func (r *Record) lacksOverride(rep *Report) bool {
	return rep.Override && rep.Epoch > r.Epoch && r.hasHost(rep.primaryInFile())
}

// overrideOf returns the report with the highest break-glass epoch (rule R18) that the record lacks, or nil.
// Either host may report that epoch.
func overrideOf(r Record, w *Watch) *Report {
	var best *Report
	for i := range w.hostCount() {
		if rep := &w.reportAt(i).Report; r.lacksOverride(rep) && (best == nil || rep.Epoch > best.Epoch) {
			best = rep
		}
	}
	// A later epoch shows that the break glass was recorded after the backup. The primary may have changed since, so the
	// pair is adopted like any other (rules R15 and R25).
	if best != nil && awaitsAdoption(r, *w) && max(newestFile(w).Epoch, w.unlisted.latestEpoch()) > best.Epoch {
		return nil
	}
	return best
}

// trackOverride challenges the members that contest a break glass, and counts the checks at which none does.
func (w *Watch) trackOverride(r *Record, roll *rollCall, now Instant) {
	if roll.awaits(waitUnknownHosts, waitArrival) {
		return // the checks begin when a restored witness has waited for every host
	}
	o := &w.override
	nextCheck := now.Add(pollInterval(&r.Policy))
	if o.epoch != roll.breakGlass.Epoch {
		*o = overrideWatch{epoch: roll.breakGlass.Epoch, since: now, nextCheck: nextCheck}
	}
	if now >= o.nextCheck {
		o.nextCheck = nextCheck
		o.uncontested = min(o.uncontested+1, overrideChecks)
	}
	if roll.awaits(waitFirstReport, waitRestart) {
		o.uncontested = 0
	}
	for i, m := range r.Members {
		if !w.contestsOverride(r, m.Host, now) {
			continue
		}
		o.uncontested = 0
		w.challenges[i].sent = max(w.challenges[i].sent, o.since)
	}
}

// contestsOverride reports whether a member's report shows the pair in use, despite an undecided break glass. The
// mirror counts only against a host that has become a replica, and so lacks all commits since it was replaced.
func (w *Watch) contestsOverride(r *Record, h HostID, now Instant) bool {
	rep := overrideOf(*r, w)
	v := w.Host(r, h, now)
	switch {
	case rep == nil || rep.primaryInFile() == h || r.Stage != StageReady || w.Pending.MovesEpoch:
		return false
	case h == r.Primary:
		return isPrimaryInUse(r, v)
	}
	inUse := v.Contact == Reporting && (r.Right == RightLeased || v.Current().HearsPartner)
	return h == r.Mirror && r.IsReplica(rep.primaryInFile()) && inUse
}

// ranSinceOverride reports whether a member has answered a challenge since the leader learned of the break glass. A
// fresh report is no proof, because a stalled leader or relay delays reports for any time and in any order.
func (w *Watch) ranSinceOverride(r *Record, h HostID) bool {
	if s := w.lastKnown(*r, h); s.Report.Incarnation == "" || w.isPresumedOff(r, h) {
		// This agent does not support challenges, or gets no answer (rule R21). A heartbeat outlasts most backlogs.
		return s.Report.TermHeard == w.Term && s.At >= w.override.since.Add(r.Policy.Heartbeat)
	}
	return w.challengeOf(*r, h).answered >= w.override.since
}

// isPrimaryInUse reports whether a report shows a primary in use. One that runs without its mirror is so even while
// it completes no commit, as with a slow disk, because no other copy has its latest commits. A server that is still
// starting is not: it may never open, and its data has yet to be checked against the marks, which an adoption voids.
func isPrimaryInUse(r *Record, v HostView) bool {
	rep := v.Current()
	// A restarted agent does not know its right yet, and may not know whether commits wait.
	alone := rep.Sole || (r.Right == RightSole && rep.Engine.Commits != "held")
	hasOnlyCopy := rep.Epoch == v.epoch && alone && rep.Engine.Primary && !rep.LacksMark
	return v.Serves() || hasOnlyCopy
}

// withoutReplicas drops the replicas' reports, whose break-glass epoch would suspend a failover (rule R15).
func withoutReplicas(w Watch) Watch {
	w.replicas = nil
	return w
}

// adoptOverride records a break-glass epoch and marks any running procedure as failed.
func (r *Record) adoptOverride(b Adopt, at int64) (Fact, *Refusal) {
	if !r.hasHost(b.Primary) || b.Epoch <= r.Epoch {
		return Fact{}, StaleRevision(*r, r.Revision)
	}
	if r.Procedure != nil {
		r.Last = &Outcome{Procedure: *r.Procedure, Reason: ReasonStaleEpoch, Detail: b.Cause, Ended: at}
	}
	r.Cost = nil // this incident was not measured, and an earlier cost would be mistaken for its cost
	r.Stage = StageReady
	r.Epoch = b.Epoch
	r.Right = RightSole
	r.Procedure = nil
	r.adoptRoles(b)
	return r.newFact(FactBreakGlass, b.Primary, "break glass: %s", b.Cause), nil
}
