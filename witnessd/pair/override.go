package pair

import "fmt"

// overrideChecks is how many checks in a row must find a break glass uncontested before it replaces the primary. They
// are counted, not timed, because a leader that resumes after a stall has yet to read the members' reports.
const overrideChecks = 3

// overrideWatch is the latest break glass that this leader has learned of.
type overrideWatch struct {
	epoch       Epoch
	since       Instant // when the leader learned of it
	nextCheck   Instant // checks are one pollInterval apart
	uncontested int     // checks in a row, up to overrideChecks
}

// lacksOverride reports whether a report shows a break glass, on one of the pair's hosts, that the record lacks.
func (r *Record) lacksOverride(rep *Report) bool {
	return rep.Override && rep.Epoch > r.Epoch && r.hasHost(rep.EpochPrimary)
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

// decideOverride brings the record in line with a break glass. If the partner is serving as the recorded primary, the
// operator's confirmation was wrong or is outdated, and the partner stays primary: the overridden host may come back
// from repair weeks later.
func decideOverride(r Record, w Watch, rep Report, now Instant) (Watch, []Action) {
	if awaitsAdoption(r, w) && now < allReportsDue(r, w) {
		return w, nil
	}
	host, partner := rep.EpochPrimary, r.PeerOf(rep.EpochPrimary)
	a := Adopt{Epoch: rep.Epoch + 1, Primary: host, Override: true, Cause: fmt.Sprintf(
		"%s is primary: it served alone after an operator confirmed that %s was off", host, partner)}
	w.trackOverride(&r, &rep, now)
	serving := w.contestsOverride(&r, partner, now) && w.ranSinceOverride(&r, partner)
	if host != r.Primary && !serving && w.mayYetOverrule(&r, now) {
		return w, nil
	}
	if serving {
		a.Primary, a.Cause = partner, fmt.Sprintf("%s stays primary: it is running, although an operator on %s stated "+
			"that it was off; what %[2]s committed alone is saved there when it rejoins", partner, host)
	} else if w.contestsOverride(&r, r.Mirror, now) {
		if !w.ranSinceOverride(&r, r.Mirror) {
			return w, nil
		}
		a.Primary, a.Cause = partner, fmt.Sprintf("%s stays primary: %s has been replaced, and mirror %s is running; "+
			"what %[2]s committed alone is saved there when it rejoins", partner, host, r.Mirror)
	}
	// The adoption makes the right sole, which would block the failover of a primary that was lost a moment ago. So it
	// waits until the primary has reported again, or the mirror may take over.
	confirmed := serving && w.lastKnown(r, partner).At >= w.lastKnown(r, rep.Host).At
	if r.IsReplica(host) && r.Right == RightLeased && !confirmed {
		switch members := withoutReplicas(w); {
		case mayFailOver(r, members, now):
			a.Primary, a.Cause = r.Mirror, fmt.Sprintf("%s takes over from %s, which is lost; %s has been replaced, and "+
				"what it committed alone is saved there when it rejoins", r.Mirror, partner, host)
		case mayFailOverOnLoss(r, members, now) && w.lastKnown(r, r.Mirror).At < w.LeaseUntil.Add(r.LongestLease):
			return w, nil // after that, the primary is evidently running on its mirror's leases
		}
	}
	if a.Primary == host && host != r.Primary && w.override.uncontested < overrideChecks {
		return w, nil
	}
	return propose(r, w, a, 0, nil)
}

// trackOverride challenges the members that contest a break glass, and counts the checks at which none does.
func (w *Watch) trackOverride(r *Record, rep *Report, now Instant) {
	o, nextCheck := &w.override, now.Add(pollInterval(&r.Policy))
	if o.epoch != rep.Epoch {
		*o = overrideWatch{epoch: rep.Epoch, since: now, nextCheck: nextCheck}
	}
	if now >= o.nextCheck {
		o.nextCheck, o.uncontested = nextCheck, min(o.uncontested+1, overrideChecks)
	}
	if w.awaitsMember(r, now) {
		o.uncontested = 0
	}
	for i, m := range r.Members {
		if !w.contestsOverride(r, m.Host, now) {
			continue
		}
		o.uncontested = 0
		w.challenges[i].sent = later(w.challenges[i].sent, o.since)
	}
}

// contestsOverride reports whether a member's report shows the pair in use, despite an undecided break glass. The
// mirror counts only against a host that has become a replica, and so lacks all commits since it was replaced.
func (w *Watch) contestsOverride(r *Record, h HostID, now Instant) bool {
	rep, v := overrideOf(*r, w), w.Host(r, h, now)
	switch {
	case rep == nil || rep.EpochPrimary == h || r.Stage != StageReady || w.Pending.MovesEpoch:
		return false
	case h == r.Primary:
		return isPrimaryInUse(r, v)
	}
	return h == r.Mirror && r.IsReplica(rep.EpochPrimary) && v.Contact == Reporting &&
		(r.Right == RightLeased || v.Current().HearsPartner)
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

// mayYetOverrule reports whether a member has yet to show if the pair is in use, which would overrule a break glass.
func (w *Watch) mayYetOverrule(r *Record, now Instant) bool {
	return w.awaitsMember(r, now) || !w.areMembersCurrent(r, now) || w.contestsOverride(r, r.Primary, now)
}

// awaitsMember reports whether a member may be in use, but has had no time to report that.
func (w *Watch) awaitsMember(r *Record, now Instant) bool {
	primary, mirror := w.Host(r, r.Primary, now), w.Host(r, r.Mirror, now)
	rep := primary.Current()
	// An exposed primary keeps running while its agent restarts, but the first reports do not show that. A
	// restart procedure stops it only briefly.
	restarted := r.Right == RightSole && rep.Epoch == r.Epoch && !rep.Engine.Primary &&
		(!rep.Sole || r.RestartOf(r.Primary) != "") && now < w.idleSince.Add(r.Policy.PromoteTimeout)
	return primary.Contact == Awaited || mirror.Contact == Awaited || r.Stage == StageReady && restarted
}

// isPrimaryInUse reports whether a report shows a primary in use. One that runs without its mirror is so even while
// it completes no commit, as with a slow disk, because no other copy has its latest commits. A server that is still
// starting is not: it may never open, and its data has yet to be checked against the marks, which an adoption voids.
func isPrimaryInUse(r *Record, v HostView) bool {
	rep := v.Current()
	// A restarted agent does not know its right yet, and may not know whether commits wait.
	alone := rep.Sole || r.Right == RightSole && rep.Engine.Commits != "held"
	return v.Serves() || rep.Epoch == v.epoch && alone && rep.Engine.Primary && !rep.LacksMark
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
	r.Stage, r.Epoch, r.Right, r.Procedure = StageReady, b.Epoch, RightSole, nil
	r.adoptRoles(b)
	return r.newFact(FactBreakGlass, b.Primary, "break glass: %s", b.Cause), nil
}
