package lease

import (
	"cmp"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Report is this host's state for one pair, as sent to the witness in a heartbeat.
type Report struct {
	Pair                      string
	Known                     bool
	Epoch                     Epoch
	Primary                   string
	Revision                  Revision
	Longest                   time.Duration
	Released                  Epoch
	ReleasedEverything        bool
	PartnerReleased           Epoch
	PartnerReleasedEverything bool
	AskLease                  bool
	Request                   Request
	RequestRevision           Revision
	RequestCause              string
	Promise                   time.Duration
	HearsPartner              bool
	Serving                   bool
	ServesFor                 time.Duration // negative: no deadline
	Unmanaged                 bool
	ShuttingDown              bool
	AskSwitchover             bool
	MirrorOptional            bool // see PartnerMessage.MirrorOptional
	Complaint                 string
	Engine                    Observation // Began is 0 until this start knows anything of the database
	Override                  bool        // as in File
	Duplicate                 bool        // as in File
	Established               bool        // this incarnation was accepted before
	PartnerIncarnation        string      // the partner's incarnation, if seen within a lease
	PartnerUnknown            bool        // this agent has just started and has had no contact with the partner yet
	Challenge                 uint64      // as in WitnessResponse
	// HungFor is how long the database has not responded or has completed no commit.
	HungFor time.Duration
	Health  hosthealth.Verdict
	// Calm is the opposite of [State.Urgent].
	Calm bool

	// Hosts, Mirror and Followed are as in File.
	Hosts           *Roster
	Mirror          string
	Followed        Epoch
	PrimaryPosition uint64 // replica: the primary's last known position in Epoch; 0: unknown
	Sole            bool   // primary: it relies on a sole right, and has not asked to arm
	CommitsWait     bool   // primary of a strict pair: no mirror acknowledges commits

	SiteRequest SiteRequest   // for RequestRevision
	SiteStandby string        // the host that SiteRequestArm names
	SitePromise time.Duration // replica: time left on the last site lease that it granted

	Task protocol.TaskResult

	Marks        lineage.Marks
	LacksMark    bool // this copy is proved to lack an acknowledged commit, and is not replicating
	KeepsCommits bool // standby: it does not rejoin, because the primary lacks acknowledged commits that it has
	// OnlyMarksChecked is set on a standby that has not caught up since its agent started or its server stopped, and
	// outlasts a promotion. Its data may have gone back by less than the lag of the marks.
	OnlyMarksChecked bool
}

// Report returns the report to send at now. Call it only after all actions of the last Step have been executed.
func (s State) Report(now Instant) Report {
	until, endless, _ := s.ServeUntil(now)
	r := Report{
		Pair: s.File.Pair, Known: s.Known, Epoch: s.File.Epoch, Primary: s.File.Primary,
		Revision: s.File.Revision, Longest: s.File.Longest,
		Released: s.File.Released, ReleasedEverything: s.File.ReleasedEverything,
		PartnerReleased: s.partnerReleased, PartnerReleasedEverything: s.partnerReleasedAll,
		AskLease: s.wantsLease() && !s.epoch.unmanaged,
		Request:  s.epoch.request, RequestRevision: s.File.Revision, RequestCause: s.epoch.requestWhy,
		Promise: max(0, s.promise.Sub(now)), HearsPartner: s.partnerReachable(now),
		Serving: s.takesWrites(now), ServesFor: max(0, until.Sub(now)), Unmanaged: s.epoch.unmanaged,
		Complaint: s.problemText(), Engine: s.reportedEngine(), Calm: !s.Urgent(now),
		ShuttingDown: s.shutdown.begun, AskSwitchover: s.asksSwitchover(now), MirrorOptional: s.mirrorOptional(now),
		Override: s.File.Override, Duplicate: s.File.Duplicate, Established: s.claim.established,
		PartnerIncarnation: s.recentPartner(now), PartnerUnknown: s.partnerUnknown(now), Challenge: s.claim.challenge,
		HungFor: s.hung.silence, Task: s.epoch.task.result, Health: s.health,
		Hosts: s.File.Hosts, Mirror: s.File.Mirror, Followed: s.File.Followed, PrimaryPosition: s.epoch.primaryPosition,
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
	Epoch      Epoch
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
