package protocol

// This file lists the steps that the witness can advise an operator to take. pair.Advise chooses them, the admin
// API carries them, and package view words them.

// AdviceKind is what a step asks of an operator. A client that does not know a step's code still knows its kind.
type AdviceKind int

// The kinds, numbered as in the API.
const (
	AdviceWait      AdviceKind = iota + 1 // the pair gets on by itself
	AdviceBringBack                       // make a host, or its disks, available again
	AdviceFix                             // find and remove a fault
	AdviceRequest                         // send a request to the witness
)

// AdviceCode identifies a step. Codes are part of the API, and never change their meaning.
type AdviceCode string

// The steps of kind [AdviceWait].
const (
	AdviseAwaitReports         AdviceCode = "await_reports"          // the state of a host is not known yet
	AdviseAwaitBreakGlass      AdviceCode = "await_break_glass"      // the witness has yet to record one; no host may start meanwhile
	AdviseAwaitProcedure       AdviceCode = "await_procedure"        // it would not make way for a repair
	AdviseAwaitDrill           AdviceCode = "await_drill"            // a drill has silenced Host, but not Other, which is also lost
	AdviseAwaitFailover        AdviceCode = "await_failover"         // Host takes over
	AdviseAwaitFailoverAttempt AdviceCode = "await_failover_attempt" // likewise, but a readiness check has failed
	AdviseAwaitSiteFailover    AdviceCode = "await_site_failover"    // Host takes over, and may lack commits
	AdviseAwaitRecovery        AdviceCode = "await_recovery"         // the database of Host recovers, or Other takes over
	AdviseAwaitStart           AdviceCode = "await_start"            // the database of Host is starting
	AdviseAwaitCatchUp         AdviceCode = "await_catch_up"         // Host is rejoining
)

// The steps of kind [AdviceBringBack].
const (
	AdviseBringBackHost        AdviceCode = "bring_back_host"        // the pair cannot go on without Host
	AdviseBringBackPrimary     AdviceCode = "bring_back_primary"     // Host has every commit
	AdviseBringBackSynchronous AdviceCode = "bring_back_synchronous" // Host is the mirror, and can take over
	AdviseBringBackLagging     AdviceCode = "bring_back_lagging"     // Host is the mirror, but may lack commits
	AdviseBringBackStandby     AdviceCode = "bring_back_standby"     // Host then catches up
	AdviseBringBackCopy        AdviceCode = "bring_back_copy"        // Host may have what an older primary lacks
	AdviseBringBackDisks       AdviceCode = "bring_back_disks"       // the disks that Host had before a revert
)

// The steps of kind [AdviceFix].
const (
	AdviseIsolateWriter   AdviceCode = "isolate_writer"    // Host accepts writes beside the primary
	AdviseCheckWitness    AdviceCode = "check_witness"     // a host remembers more than the record
	AdviseCheckAdoption   AdviceCode = "check_adoption"    // a precondition of a restored pair's adoption fails
	AdviseCheckDisk       AdviceCode = "check_disk"        // Host shows no database, but may have what an older primary lacks
	AdviseCheckCopies     AdviceCode = "check_copies"      // the primary and Host each have commits that the other lacks
	AdviseCheckPromotion  AdviceCode = "check_promotion"   // Host is the best standby, but the pair would refuse to promote it
	AdviseFixConnection   AdviceCode = "fix_connection"    // the witness cannot reach Host, although Other can
	AdviseFixDatabase     AdviceCode = "fix_database"      // the database of Host, the primary, has stopped
	AdviseFixStart        AdviceCode = "fix_start"         // the agent of Host refuses to start it; Other may have more data
	AdviseFixStartAlone   AdviceCode = "fix_start_alone"   // likewise, and the mirror cannot take over
	AdviseFixPromotion    AdviceCode = "fix_promotion"     // Host is the mirror, and cannot be promoted
	AdviseFixBetterMirror AdviceCode = "fix_better_mirror" // likewise, and it reports more data than Other, which refuses to start
	AdviseFixBestCopy     AdviceCode = "fix_best_copy"     // Host has the most of what an older primary lacks, but cannot be promoted
	AdviseFixReclone      AdviceCode = "fix_reclone"       // the pair would refuse AdviseRecloneKeeper for Host
	AdviseFixError        AdviceCode = "fix_error"         // Host reports an error
	AdviseFixReplication  AdviceCode = "fix_replication"   // Host does not replicate, and reports no error
	AdviseFixKnownLoss    AdviceCode = "fix_known_loss"    // a warning of Host keeps the pair from being armed
	AdviseRemoveDuplicate AdviceCode = "remove_duplicate"  // a second machine runs under the name of Host
	AdviseEndDrain        AdviceCode = "end_drain"         // Host is drained
	AdviseRepairDisk      AdviceCode = "repair_disk"       // a disk of Host is slow or hung
	AdviseDrainSickMirror AdviceCode = "drain_sick_mirror" // likewise, and commits wait for Host
)

// The steps of kind [AdviceRequest].
const (
	AdviseResume            AdviceCode = "resume"             // turn automatic failover on
	AdviseContinueUpgrade   AdviceCode = "continue_upgrade"   // an upgrade is on hold
	AdviseRollBackUpgrade   AdviceCode = "roll_back_upgrade"  // likewise
	AdviseReplaceMirror     AdviceCode = "replace_mirror"     // make Host, a replica, the mirror
	AdviseEndStrict         AdviceCode = "end_strict"         // let the primary commit without a mirror
	AdviseAddHost           AdviceCode = "add_host"           // a restored pair lacks Host, which reports a later epoch
	AdviseAdoptWithoutHost  AdviceCode = "adopt_without_host" // adopt a restored pair although Host has not reported
	AdviseAdoptWithoutFile  AdviceCode = "adopt_without_file" // likewise, although Host has lost its epoch file
	AdviseConsiderPromotion AdviceCode = "consider_promotion" // promote Host as a last resort, after a dry run
	AdvisePromote           AdviceCode = "promote"            // promote Host, because the primary may have lost data
	AdviseKeepOlderPrimary  AdviceCode = "keep_older_primary" // let Host open as it is; Other, if set, probably has fewer rows
	AdviseRecloneKeeper     AdviceCode = "reclone_keeper"     // give up the commits that Host keeps and the primary lacks
	AdvisePromoteKeeper     AdviceCode = "promote_keeper"     // keep those, and give up what the primary has committed since
	AdviseLeaveSickPrimary  AdviceCode = "leave_sick_primary" // switch over from Host, whose disk is slow or hung, to Other
	AdviseEnableLeaveSick   AdviceCode = "enable_leave_sick"  // let the witness do that by itself
)

// AdviceStep is one thing that an operator can do.
type AdviceStep struct {
	Kind        AdviceKind
	Code        AdviceCode
	Host, Other string // as described at the code; empty: none
	Instance    string // of Host, with AdviseAddHost
	// OtherHasMore is set if Other reports data that Host does not.
	OtherHasMore bool
	// HostsOff are the hosts that the operator must confirm to be off before a request is accepted.
	HostsOff []string
	// Lossless is set if the step gives up no acknowledged commit.
	Lossless bool
	// Routine is set if neither writes nor automatic failover depend on the step.
	Routine bool
}

// AdviceFacts is what advice depends on, but no rule of the protocol does. A pair's record and watch therefore lack it.
type AdviceFacts struct {
	Drained []string // the hosts that an operator has drained
	Working []string // the hosts whose engine is at some step of a start or a rejoin
	// BinlogIncomplete lists the hosts whose tables may have commits that their position does not show.
	BinlogIncomplete []string
	// CloneBlocked is set if a clone cannot finish while commits wait.
	CloneBlocked bool
}
