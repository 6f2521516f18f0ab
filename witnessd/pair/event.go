package pair

import "time"

// Event is something the leader saw. The set is closed.
type Event interface{ event() }

// Heard is a report that the leader received. It is large, and there are thousands in a second: hence the pointer.
type Heard struct {
	Report  Report
	Receipt Instant // the leader's, never a relay's (R1)
	Slower  int     // only copied to Seen; Report.Interval has replaced it
}

// Hooked tells how hooks ended on a host, oldest first. It comes with each heartbeat that reports them, until the
// host hears that they are recorded. No decision depends on it.
type Hooked struct {
	Host  HostID
	Start string // of the agent
	Hooks []Hook
}

// Confirmed says that an exchange with a quorum begun after Receipt has succeeded in this term, so that the
// request may be answered (rule R2).
type Confirmed struct {
	Host        HostID
	Receipt     Instant
	AskLease    bool
	Incarnation string // of the host, as in its Report
}

// Applied says that a command was applied; the record given to Step is the one after it.
type Applied struct {
	Before Record
	Body   Body
}

// Dropped says that the pending command is known not to have been applied and never to be.
type Dropped struct{}

// Tick is the passing of time.
type Tick struct{}

// Refresh asks for recent reports of both hosts, see [Watch.ReportsCurrent].
type Refresh struct{}

// Admitted says that the pair's wait for a slot is over, see [StepLimited].
type Admitted struct{}

// Ask is an operator's wish. Token comes back in a Reply or in the Propose it leads to.
type Ask struct {
	Token uint64
	// Revision and Epoch are what the operator decided on; zero means "whatever it is now".
	Revision Revision
	Epoch    Epoch
	Wish     Wish
}

// FenceDone is the outcome of the fencing command that RunFence asked for.
type FenceDone struct {
	Procedure string
	OK        bool
	Detail    string
}

func (*Heard) event()    {}
func (Hooked) event()    {}
func (Confirmed) event() {}
func (Applied) event()   {}
func (Dropped) event()   {}
func (Tick) event()      {}
func (Refresh) event()   {}
func (Admitted) event()  {}
func (Ask) event()       {}
func (FenceDone) event() {}

// Wish is what an operator can ask for. The set is closed.
type Wish interface{ wish() }

// WishSwitchover asks for a planned change of primary.
type WishSwitchover struct {
	Target   HostID // empty: the mirror
	Campaign string // see Procedure
	By       string
	Reason   string
	// AcceptWarnings waives the precondition that the mirror has no critical warning.
	AcceptWarnings bool
}

// WishForce asks for a forced failover (rule R14).
type WishForce struct {
	AcceptLoss bool
	HostOff    HostID   // typed by the operator; empty: not stated
	CanFence   bool     // a fencing command is configured, and may cut the primary's host off
	Spared     string   // why it may not although it is configured, for people
	Limits     []string // see Procedure
	By         string
	Reason     string
}

// WishRemove asks for the removal of the pair (rule R16).
type WishRemove struct {
	HostOff HostID
	By      string
	Reason  string
}

// WishRestart asks for both databases to start anew.
type WishRestart struct {
	Interrupt bool   // the primary's starts anew in its place, and nobody is served meanwhile
	Campaign  string // see Procedure
	By        string
	Reason    string
	// AcceptWarnings is as in WishSwitchover.
	AcceptWarnings bool
}

// WishDrill asks for a drill.
type WishDrill struct {
	Degree Degree
	By     string
	Reason string
}

// WishStopDrill asks for the end of the drill under way. What is moving then comes to its end.
type WishStopDrill struct{ By string }

// WishSpeak states, after a restore, that the host's epoch file is gone for good (rules R14, R15).
type WishSpeak struct {
	Host HostID
	By   string
}

// WishCommand asks for a command that needs no procedure: pause, resume, policy, another mirror.
type WishCommand struct{ Body Body }

func (WishSwitchover) wish() {}
func (WishForce) wish()      {}
func (WishRemove) wish()     {}
func (WishRestart) wish()    {}
func (WishSpeak) wish()      {}
func (WishCommand) wish()    {}
func (WishDrill) wish()      {}
func (WishStopDrill) wish()  {}

// Action is what the arbiter must do. The set is closed.
type Action interface{ action() }

// Answer replies to a request of Host: with the record, and with a lease if Lease is not zero.
type Answer struct {
	Host  HostID
	Lease time.Duration
	// Refused says why there is no lease although one was asked for.
	Refused Reason
	// Mute means that not even the record may be told (rule R15), or not yet.
	Mute bool
	// IncumbentAge is, with ReasonDuplicateHost, how long ago the incumbent is proven to have run; 0: no proof.
	IncumbentAge time.Duration
	// PartnerIncarnation is the one for which the partner's name is reserved; empty: none (rule R17).
	PartnerIncarnation string
	// Challenge is for the host to repeat, as proof that it still runs; 0: none is needed.
	Challenge Instant
}

// Propose puts a command into the log. Token is not zero if an operator waits for the outcome.
type Propose struct {
	Command Command
	Token   uint64
}

// Reply answers an operator's wish without a command.
type Reply struct {
	Token   uint64
	Refusal *Refusal // nil: done
}

// Nudge asks a host's agent to send a heartbeat now; it carries no decision (rule R13).
type Nudge struct{ Host HostID }

// RunFence runs the configured fencing command against Host and reports by FenceDone.
type RunFence struct {
	Procedure string
	Host      HostID
}

func (Answer) action()   {}
func (Propose) action()  {}
func (Reply) action()    {}
func (Nudge) action()    {}
func (RunFence) action() {}
