package hold

import "time"

// Report is what this host tells the witness about the pair in a heartbeat.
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
	ServesFor                 time.Duration // negative: no end
	Unmanaged                 bool
	ShuttingDown              bool
	AskSwitchover             bool
	MirrorOptional            bool // see Says.MirrorOptional
	Complaint                 string
	Engine                    Look
	Override                  bool   // as in File
	Duplicate                 bool   // as in File
	Established               bool   // this incarnation was accepted before
	PartnerIncarnation        string // the one that this host has heard within a lease; empty: none
	PartnerUnknown            bool   // this agent has just started, and has not heard the partner yet
	Challenge                 uint64 // as in WitnessSays
	// Calm is the opposite of [State.Urgent].
	Calm bool
}

// Report says what is so at now. It is built when the heartbeat is sent, after every action of the last Step.
func (s State) Report(now Instant) Report {
	until, endless, _ := s.ServeUntil(now)
	r := Report{
		Pair: s.File.Pair, Known: s.Known, Epoch: s.File.Epoch, Primary: s.File.Primary,
		Revision: s.File.Revision, Longest: s.File.Longest,
		Released: s.File.Released, ReleasedEverything: s.File.ReleasedEverything,
		PartnerReleased: s.partnerOver, PartnerReleasedEverything: s.partnerAll,
		AskLease: s.wantsLease() && !s.unmanaged,
		Request:  s.request, RequestRevision: s.File.Revision, RequestCause: s.requestWhy,
		Promise: max(0, s.promise.Sub(now)), HearsPartner: s.hearsPartner(now),
		Serving: s.takesWrites(now), ServesFor: max(0, until.Sub(now)), Unmanaged: s.unmanaged,
		Complaint: s.complains(), Engine: s.offered(), Calm: !s.Urgent(now),
		ShuttingDown: s.shutdown.begun, AskSwitchover: s.asksSwitchover(now), MirrorOptional: s.mirrorOptional(now),
		Override: s.File.Override, Duplicate: s.File.Duplicate, Established: s.claim.established,
		PartnerIncarnation: s.heardPartner(now), PartnerUnknown: s.partnerUnknown(now), Challenge: s.claim.challenge,
	}
	if endless {
		r.ServesFor = -1
	}
	if !s.engineOK && r.Complaint == "" {
		// What this start says of its database is not yet so, and nothing should be decided on it.
		r.Complaint = "the database has not answered yet"
	}
	return r
}

// takesWrites reports whether clients can write here, as far as the database shows it.
func (s *State) takesWrites(now Instant) bool { return s.serving(now) && !s.engine.RefusesClients }

// Says is the partner heartbeat to send now.
func (s State) Says() Says { return s.says() }

// Status is what the host's own screens and load balancers ask.
type Status struct {
	Pair, Name string
	Peer       Peer // the partner, as the epoch file knows it
	Managed    bool
	Epoch      Epoch
	Primary    bool // this host is the recorded primary, as far as it has heard
	Serving    bool
	// HandingOver: the epoch is being given back. Clients that write may finish, and new ones had better not come.
	HandingOver bool
	Following   bool
	Right       Right
	ServesFor   time.Duration
	Complaint   string
	Op          Op
	Engine      Look
}

// Status says what is so at now.
func (s State) Status(now Instant) Status {
	r := s.Report(now)
	return Status{
		Pair: s.File.Pair, Name: s.File.Name, Peer: s.File.Peer, Managed: s.Known && s.File.Epoch > 0, Epoch: s.File.Epoch,
		Primary: s.primary(), Serving: s.serving(now), HandingOver: s.release.begun, Following: s.engine.Following,
		Right: s.right, ServesFor: r.ServesFor,
		Complaint: s.complains(), Op: s.op, Engine: s.engine,
	}
}

// complains is what an operator should know of what this agent does, or cannot do.
func (s *State) complains() string {
	if s.File.Duplicate {
		return DuplicateMessage
	}
	if s.leftAlone() {
		return "somebody has stopped the database while the pair is paused; it is started again when the pair is " +
			"resumed, or by whoever stopped it"
	}
	return s.complaint
}

// OtherRight says whether this pair id still binds the instance: a right or a promise is outstanding, so that
// no other pair may begin with it (rule R16).
func (s State) OtherRight(now Instant) bool {
	return s.Known && s.File.Epoch > 0 && (s.primary() || now < s.promise)
}
