package lease

import (
	"cmp"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Report is this host's state for one pair, and the observation of the database on which it rests. Its HostState is
// zero: the agent fills that in.
type Report struct {
	protocol.Report
	Engine Observation // Began is 0 until this start knows anything of the database
}

// Report returns the report to send at now. Call it only after all actions of the last Step have been executed.
func (s State) Report(now Instant) Report {
	until, endless, _ := s.ServeUntil(now)
	r := Report{
		Pair: s.File.Pair, FileKnown: s.Known, Epoch: s.File.Epoch, EpochPrimary: s.File.Primary,
		Revision: s.File.Revision, LongestLease: s.File.Longest,
		Released: s.File.Released, ReleasedEverything: s.File.ReleasedEverything,
		PartnerReleased: s.partnerReleased, PartnerReleasedEverything: s.partnerReleasedAll,
		AskLease: s.wantsLease() && !s.epoch.unmanaged,
		Request:  s.epoch.request, RequestRevision: s.File.Revision, RequestCause: s.epoch.requestWhy,
		Promise: max(0, s.promise.Sub(now)), HearsPartner: s.partnerReachable(now),
		Serving: s.takesWrites(now), ServesFor: max(0, until.Sub(now)), Unmanaged: s.epoch.unmanaged,
		Complaint: s.problemText(), Engine: s.reportedEngine(), Urgent: s.Known && s.Urgent(now),
		ShuttingDown: s.shutdown.begun, AskSwitchover: s.asksSwitchover(now), MirrorOptional: s.mirrorOptional(now),
		Override: s.File.Override, Duplicate: s.File.Duplicate, Established: s.claim.established,
		PartnerIncarnation: s.recentPartner(now), PartnerUnknown: s.partnerUnknown(now), Challenge: s.claim.challenge,
		HungFor: s.hung.silence, Task: s.epoch.task.result, Health: s.health,
		EpochHosts: s.File.Hosts.toEpochHosts(), EpochMirror: s.File.Mirror,
		Followed: s.File.Followed, PrimaryPosition: s.epoch.primaryPosition,
		Sole: s.isPrimary() && s.trustedSole(), CommitsWait: s.commitsWait(now),
		Marks: s.reportedMarks(), LacksMark: s.lacksMark(), KeepsCommits: s.File.Data.Keeps,
		OnlyMarksChecked: s.onlyMarksChecked(),
		SiteRequest:      s.site.request, SiteStandby: s.File.Site.Standby, SitePromise: max(0, s.site.promise.Sub(now)),
	}
	if endless {
		r.ServesFor = -1
	}
	if !s.engineObserved && r.Complaint == "" {
		// This start has not observed the database yet, so the witness must not decide on r.Engine.
		r.Complaint = "the database has not answered yet"
	}
	return r
}

func (r *Roster) toEpochHosts() []protocol.EpochHost {
	var list []protocol.EpochHost
	for _, h := range r.All() {
		list = append(list, protocol.EpochHost{Host: h.Host, Instance: h.Instance, Spare: h.Spare, Delay: h.Delay})
	}
	return list
}

// takesWrites reports whether clients can write here, as far as the database shows it.
func (s *State) takesWrites(now Instant) bool {
	return s.isServing(now) && !s.engine.RefusesClients && !s.commitsAreStuck() && !s.servesOnlyReads()
}

// PartnerMessage returns the heartbeat to send to the partner now.
func (s State) PartnerMessage() PartnerMessage { return s.buildPartnerMessage() }

// Status is the state shown by the host's status endpoints and load balancer checks.
type Status struct {
	Pair, Name string
	Peer       Peer // the partner, according to the epoch file
	Managed    bool
	Epoch      protocol.Epoch
	Primary    bool // this host is the primary of the latest epoch that it knows
	Serving    bool
	// HandingOver is set while the host steps down. Connected clients may finish, but new ones should not be
	// routed here.
	HandingOver bool
	Following   bool
	Right       Right
	ServesFor   time.Duration
	Complaint   string
	Op          Op
	Engine      Observation
	Replica     bool // this host is neither primary nor mirror
	CommitsWait bool // as in Report
}

// Status returns the status at now.
func (s State) Status(now Instant) Status {
	r := s.Report(now)
	return Status{
		Pair: s.File.Pair, Name: s.File.Name, Peer: s.File.Peer, Managed: s.Known && s.File.Epoch > 0, Epoch: s.File.Epoch,
		Primary: s.isPrimary(), Serving: s.isServing(now), HandingOver: s.epoch.release.begun, Following: s.isFollowing(),
		Right: s.epoch.right, ServesFor: r.ServesFor, Replica: s.IsReplica(), CommitsWait: r.CommitsWait,
		Complaint: s.problemText(), Op: s.op, Engine: s.engine,
	}
}

// codeOtherManager is the warning that another failover manager controls the database. It is reported as an error while
// the pair is forming, so that the pair does not begin and the agent neither changes nor fences the database.
const codeOtherManager = "other_manager"

// problemText returns the error or condition that an operator should know of, or "".
func (s *State) problemText() string {
	if s.File.Duplicate {
		return DuplicateMessage
	}
	if s.leftAlone() {
		return "the database was stopped manually while the pair is paused; start it yourself, or resume the pair to " +
			"have it started"
	}
	for _, w := range s.engine.Warnings {
		if s.File.Epoch == 0 && w.Code == codeOtherManager {
			return JoinWarnings([]Warning{w})
		}
	}
	return cmp.Or(s.olderText(), s.complaint, s.stuckText())
}

const stateDiskMessage = "the disk of state_dir hangs"

// stuckText explains why a running primary completes no commit, or returns "".
func (s *State) stuckText() string {
	switch {
	case s.servesOnlyReads():
		return "the database completes no commit, and keeps running because it could not start again; see its warnings"
	case !s.commitsAreStuck():
		return ""
	case s.revisionUnsaved:
		return "commits wait for " + s.File.Mirror + " until the epoch file is saved; repair the disk of state_dir"
	}
	return "commits wait for " + s.File.Mirror + ", which does not acknowledge them"
}

// OtherRight reports whether the instance still has a right or a promise in this pair, so that no other pair may
// begin with it (rule R16).
func (s State) OtherRight(now Instant) bool {
	return s.Known && s.File.Epoch > 0 && (s.isPrimary() || now < s.promise)
}
