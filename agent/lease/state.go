package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// State is the agent's protocol state for one pair. It is a value: Step returns an updated copy.
//
// Fields are grouped by lifetime, so that a reset is one assignment and cannot miss a field that was added later.
// Those outside a group last as long as this start of the agent.
type State struct {
	Self    string
	Started Instant
	File    File
	Known   bool // the epoch file exists
	// Incarnation identifies this boot of this machine (rule R17); the caller sets it after New.
	Incarnation string

	epoch  epochState
	peer   peerState
	run    runState
	health hosthealth.Verdict // of this host

	// What the witness has answered.
	haveRecord       bool          // in this start
	witnessAnswered  bool          // in this boot (rule R22)
	automatic        bool          // as in WitnessResponse
	strict           bool          // likewise
	leaveSick        bool          // likewise
	mirrorLagTimeout time.Duration // likewise
	// revisionUnsaved is set while the witness has a later record, which may be sole; see WitnessLease.
	revisionUnsaved bool
	unsavedRight    Right // in that record
	// TermHeard is the term in the response to the latest answered request, which was sent at termSent. It need
	// not be the highest term seen, because a restored witness restarts at a lower term.
	TermHeard      uint64
	termSent       Instant
	reportInterval time.Duration // as in that response
	claim          claim

	// Obligations, which must outlast a change of epoch or partner.
	promise            Instant        // until when this host has promised not to serve a later epoch (rule R7)
	formerPromise      Instant        // the part of it that may have gone to other incarnations of the partner
	partnerReleased    protocol.Epoch // highest epoch that the partner has released
	partnerReleasedAll bool           // this host had every commit at that release
	// armSent is the highest revision in an arm request that this start has sent, or that an earlier start may
	// have sent (rule R8).
	armSent protocol.Revision

	// What the fence, the witness and the partner were last told.
	allowed       bool // the host may serve
	renewed       Renew
	sentToWitness witnessTrigger // the state that last triggered an immediate heartbeat
	sentToPartner partnerTrigger

	// The database.
	engine           Observation
	engineObserved   bool        // an observation was made in this start
	lastRunning      Observation // latest observation of a running database; cleared when it is fenced or exits
	vanished         bool        // the database has just been found stopped; EngineExited may still follow
	stopped          bool        // an operator stopped the database, and it has not been started since
	foreign          bool        // the last rejoin found the data of another database
	foreignID        string      // the identity of that data
	asyncRun         string      // the run in which commits were last released
	mirrorAdvancedAt Instant
	// prepareAgain is set if a serving primary needs another OpPromote: its mirror has changed, or commits must wait.
	prepareAgain  bool
	followedEpoch protocol.Epoch // the epoch in which OpFollow last succeeded
	followSeen    Instant        // when replication was last observed
	// primaryRebooted is set on a replica until OpFollow has compared it with its primary's new incarnation.
	primaryRebooted bool
	hung            hungState
	data            dataState
	rows            rowChecks

	// The running operation, and the one that failed last.
	op              Op
	opID            uint64
	opBegan         Instant
	opEpoch         protocol.Epoch // the epoch in which it began
	opKeepsReleased bool           // as in Do.KeepReleased
	opAsync         bool           // as in Do.Async
	failedOp        Op
	backoff         backoff // consecutive failures with the same cause
	complaint       string

	overrideAt Instant // when an override begins (rule R18); 0: none is pending
	spareHost  string  // the spare that last sent a message, at spareSeen
	spareSeen  Instant
	site       siteState
	shutdown   shutdown
}

// epochState is what holds only for File.Epoch. enterEpoch resets it.
type epochState struct {
	// The record as last received. Until it arrives, the right is unknown and treated as leased, which is safe.
	right         Right
	order         Order
	orderEpoch    protocol.Epoch
	orderAt       Instant // when the order was last confirmed
	restart       string  // as in WitnessResponse
	mirrorDrained bool    // as in the newest WitnessResponse
	task          taskState

	localData        LocalDataOrder   // as in WitnessResponse
	localDataChecked LocalDataChecked // the latest

	witnessLease Instant // end of the witness lease, minus the guard
	partnerLease Instant // likewise for the partner's lease

	request    protocol.Request
	requestWhy string
	exposeNow  bool // just promoted: expose without waiting for the mirror timeout
	holdTried  bool // an OpHold was started
	proof      syncProof
	mirrorLag  mirrorLag

	failures int     // failures of OpPromote
	retryAt  Instant // earliest time to retry State.failedOp
	// crashWaitUntil is until when a crashed database is left stopped, so that a response from the witness can
	// turn the crash into a failover; 0: not waiting.
	crashWaitUntil Instant
	release        release
	unmanaged      bool

	primaryPosition uint64 // replica: the primary's last known position
}

// peerState is what is known of File.Peer. It is reset when a new epoch makes another host the partner.
type peerState struct {
	met  bool    // a message has arrived
	seen Instant // when the last one did

	// From its last message.
	incarnation  string
	epoch        protocol.Epoch
	role         Role   // of its database
	promotable   bool   // its database can be promoted
	notReady     bool   // the dry run of its promotion fails
	damaged      bool   // its copy has failed its check
	knownLoss    string // as a standby, it has last reported this warning; see updateKnownLoss
	lacksWitness bool   // WitnessUnreachable; only responses carry it
	plans        peerPlans
	health       hosthealth.Verdict
	flushingAt   Instant // when it last sent PartnerMessage.Flushing

	sickDisk sickDisk

	followsAt Instant // when it last reported that it is replicating
	aliveAt   Instant // send time of the latest request that this incarnation answered; 0: none
	named     string  // the incarnation that holds its name at the witness (rule R17); empty: none
	namedAt   Instant // send time of the request whose response set named

	// From its last message that had an incarnation. A refusal has none, and must not make room for a copy of the host.
	recent   string
	recentAt Instant
}

// runState is what entitles one run of the database to serve (rule R10). closeRestartGate resets it when the database
// is fenced or has crashed.
type runState struct {
	gateClosedAt Instant
	gatePassed   bool // a request that was sent at or after gateClosedAt has been answered
	mark         Mark
	prepared     string // the run for which OpPromote has succeeded
}
