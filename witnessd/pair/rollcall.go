package pair

import (
	"fmt"
	"slices"
	"time"
)

// A restore (rule R15) and a break glass (rule R18) both leave the record behind the hosts, and an adoption that comes
// before the right host has reported makes a second primary. The roll call therefore has every wait of both. The plan
// that follows it (planRecovery) has no clock, and adopts nothing while a host is awaited.

// standing is what a roll call has established about a host.
type standing int

const (
	awaited       standing = iota // it may yet report something that changes the plan
	heard                         // it has reported to this leader
	unreachable                   // it has not
	waived                        // an operator has given it up, or its epoch file
	provedRunning                 // a member that was in use after the leader had learned of the break glass
	leaseExpired                  // a primary from which the mirror may take over (rule R5)
)

// waitCause is why a host is awaited.
type waitCause int

const (
	waitUnknownHosts waitCause = iota // a host that the backup lacks may yet report
	waitArrival                       // see arrival
	waitFirstReport                   // the leader is new
	waitNextReport                    // the host reports at a long interval, and has been nudged
	waitRestart                       // an exposed primary's agent or database is restarting
	waitChallenge                     // a member reports that it is in use, but that report may be old
	waitFailover                      // the primary may have been lost a moment ago
	waitChecks                        // see overrideChecks
)

// rollEntry is one host in a roll call.
type rollEntry struct {
	host     HostID // empty: any host of which the leader does not know
	standing standing
	cause    waitCause     // if it is awaited
	timeLeft time.Duration // of waitUnknownHosts and waitArrival

	listed  bool         // the host is in the record
	report  Report       // of a listed host: its last, whatever its age; empty if there is none
	current bool         // that report still holds
	file    unlistedFile // of any other host
}

func (e *rollEntry) await(cause waitCause) {
	e.standing = awaited
	e.cause = cause
}

// rollCall is all that a recovery may depend on, besides the record.
type rollCall struct {
	hosts      []rollEntry // begins like Record.Hosts
	newest     *Report     // see newestFile
	breakGlass *Report     // see overrideOf
}

// find returns a host's entry. A host without one is awaited.
func (c *rollCall) find(h HostID) *rollEntry {
	if i := slices.IndexFunc(c.hosts, func(e rollEntry) bool { return e.host == h }); i >= 0 {
		return &c.hosts[i]
	}
	return &rollEntry{host: h}
}

// awaits reports whether any host is awaited for one of these causes.
func (c *rollCall) awaits(causes ...waitCause) bool {
	return slices.ContainsFunc(c.hosts, func(e rollEntry) bool {
		return e.standing == awaited && slices.Contains(causes, e.cause)
	})
}

// takeRollCall returns the standing of the record's hosts, and of those that have reported without being in it.
func takeRollCall(r Record, w Watch, now Instant) rollCall {
	c := rollCall{newest: newestFile(&w), breakGlass: overrideOf(r, &w)}
	for _, m := range r.Hosts() {
		s := w.lastKnown(r, m.Host)
		e := rollEntry{host: m.Host, standing: unreachable, listed: true, report: s.Report, current: w.Fresh(r, m.Host, now)}
		switch {
		case *w.hostState(&r, m.Host).waived && !s.Report.FileKnown:
			e.standing = waived
		case s.Heard:
			e.standing = heard
		}
		c.hosts = append(c.hosts, e)
	}
	for _, f := range w.unlisted {
		if r.hasHost(f.host) {
			continue // it has been added since
		}
		e := rollEntry{host: f.host, standing: heard, file: f}
		if f.waived {
			e.standing = waived
		}
		c.hosts = append(c.hosts, e)
	}
	if c.breakGlass != nil && c.breakGlass.primaryInFile() != r.Primary {
		c.callMembers(&r, &w, now)
	}
	if awaitsAdoption(r, w) {
		c.callRestoredHosts(&r, &w, now)
	}
	return c
}

// callRestoredHosts awaits the hosts that may have a later epoch or newer data than a restored witness has seen.
func (c *rollCall) callRestoredHosts(r *Record, w *Watch, now Instant) {
	longest := w.longestKnownLease(r)
	for _, m := range r.Hosts() {
		// Unless an operator has intervened, the plan itself insists on the host's epoch file.
		h := w.hostState(r, m.Host)
		mayBeSkipped := *h.waived || c.breakGlass != nil
		if left := h.arrival.timeLeft(longest, w.InitialInterval, now); mayBeSkipped && left > 0 {
			e := c.find(m.Host)
			e.await(waitArrival)
			e.timeLeft = left
		}
	}
	// The former witness's leases must expire, and a running host must have had its turn to report.
	wait := max(longest, w.InitialInterval)
	if c.breakGlass != nil {
		// No epoch file is required then, so each running host also gets the time that its admission takes (rule R17).
		wait = longest + w.InitialInterval + r.LongestLease
	}
	if left := w.Since.Add(wait).Sub(now); left > 0 {
		c.hosts = append(c.hosts, rollEntry{cause: waitUnknownHosts, timeLeft: left})
	}
}

// callMembers establishes whether the pair is in use despite a break glass on its mirror or on a replica.
func (c *rollCall) callMembers(r *Record, w *Watch, now Instant) {
	primary := c.find(r.Primary)
	mirror := c.find(r.Mirror)
	c.callMember(r, w, primary, now)
	if primary.standing != provedRunning { // otherwise nothing that the mirror reports would matter
		c.callMember(r, w, mirror, now)
	}
	if primary.standing == awaited {
		return
	}
	// The adoption makes the right sole, which would block the failover of a primary that was lost a moment ago. So it
	// waits until the primary has reported again, or the mirror may take over.
	reportedSince := w.lastKnown(*r, r.Primary).At >= w.lastKnown(*r, c.breakGlass.Host).At
	confirmed := primary.standing == provedRunning && reportedSince
	if r.IsReplica(c.breakGlass.primaryInFile()) && r.Right == RightLeased && !confirmed {
		members := withoutReplicas(*w)
		runsOnMirrorLeases := w.lastKnown(*r, r.Mirror).At >= w.LeaseUntil.Add(r.LongestLease)
		switch {
		case mayFailOver(*r, members, now):
			primary.standing = leaseExpired
			return
		case mayFailOverOnLoss(*r, members, now) && !runsOnMirrorLeases:
			primary.await(waitFailover)
			return
		}
	}
	overruled := primary.standing == provedRunning || mirror.standing == provedRunning
	if !overruled && !w.override.isUncontested(c.breakGlass) {
		primary.await(waitChecks)
	}
}

// callMember changes a member's entry if it is in use, or may be but has had no time to show that.
func (c *rollCall) callMember(r *Record, w *Watch, e *rollEntry, now Instant) {
	contests := w.contestsOverride(r, e.host, now)
	proved := contests && w.override.epoch == c.breakGlass.Epoch && w.ranSinceOverride(r, e.host)
	switch {
	case proved && e.host == r.Primary:
		e.standing = provedRunning
	case w.Host(r, e.host, now).Contact == Awaited:
		e.await(waitFirstReport)
	case e.host == r.Primary && w.isPrimaryRestarting(r, now):
		e.await(waitRestart)
	case !w.isCurrent(w.lastKnown(*r, e.host), &r.Policy, now):
		e.await(waitNextReport)
	case proved:
		e.standing = provedRunning
	case contests:
		e.await(waitChallenge)
	}
}

// isPrimaryRestarting reports whether an exposed primary may be in use although it reports no database. It keeps
// running while its agent restarts, but the first reports do not show that. A restart procedure stops it only briefly.
func (w *Watch) isPrimaryRestarting(r *Record, now Instant) bool {
	rep := w.Host(r, r.Primary, now).Current()
	exposed := r.Stage == StageReady && r.Right == RightSole
	showsNoPrimary := rep.Epoch == r.Epoch && !rep.Engine.Primary
	restarts := !rep.Sole || r.RestartOf(r.Primary) != ""
	return exposed && showsNoPrimary && restarts && now < w.idleSince.Add(r.Policy.PromoteTimeout)
}

// longestKnownLease returns the longest lease known to the record or to any agent.
func (w *Watch) longestKnownLease(r *Record) time.Duration {
	longest := r.LongestLease
	for i := range w.hostCount() {
		longest = max(longest, w.reportAt(i).Report.LongestLease)
	}
	return longest
}

// describeWait returns the precondition that an awaited host fails, and why it is awaited.
func (e *rollEntry) describeWait(r *Record) (name, why string) {
	name = string(e.host) + " has had time to report"
	switch e.cause {
	case waitUnknownHosts:
		return "every host has had time to report", fmt.Sprintf("for another %v, a lease from before the restore may be "+
			"valid, or a host that joined after the backup may report", round(e.timeLeft))
	case waitArrival:
		return name + " its data", fmt.Sprintf("the agent of %s or the leader has just started, and %[1]s may have newer "+
			"data; it gets another %v to report that", e.host, round(e.timeLeft))
	case waitFirstReport:
		why = "%s may be running, because its first report to this leader is not due yet"
	case waitNextReport:
		why = "%s has been asked for a new report"
	case waitRestart:
		why = "the agent or the database of %s is restarting, and it may have the only copy of its commits"
	case waitChallenge:
		why = "%s reports that it is running; if it confirms that, " + string(r.Primary) + " stays the primary"
	case waitFailover:
		why = "%s may have been lost; unless it reports, " + string(r.Mirror) + " takes over when its leases have expired"
	case waitChecks:
		why = "%s does not appear to accept writes; the leader checks that for about one lease"
	}
	return name, fmt.Sprintf(why, e.host)
}
