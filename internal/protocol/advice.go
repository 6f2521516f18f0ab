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
	// AdviseAwaitReports: the state of a host is not known yet.
	AdviseAwaitReports AdviceCode = "await_reports"
	// AdviseAwaitBreakGlass: the witness has yet to record one; no host may start meanwhile.
	AdviseAwaitBreakGlass AdviceCode = "await_break_glass"
	// AdviseAwaitProcedure: it would not make way for a repair.
	AdviseAwaitProcedure AdviceCode = "await_procedure"
	// AdviseAwaitDrill: a drill has silenced Host, but not Other, which is also lost.
	AdviseAwaitDrill AdviceCode = "await_drill"
	// AdviseAwaitFailover: Host takes over.
	AdviseAwaitFailover AdviceCode = "await_failover"
	// AdviseAwaitFailoverAttempt: likewise, but a readiness check has failed.
	AdviseAwaitFailoverAttempt AdviceCode = "await_failover_attempt"
	// AdviseAwaitSiteFailover: Host takes over, and may lack commits.
	AdviseAwaitSiteFailover AdviceCode = "await_site_failover"
	// AdviseAwaitRecovery: the database of Host recovers, or Other takes over.
	AdviseAwaitRecovery AdviceCode = "await_recovery"
	// AdviseAwaitStart: the database of Host is starting.
	AdviseAwaitStart AdviceCode = "await_start"
	// AdviseAwaitCatchUp: Host is rejoining.
	AdviseAwaitCatchUp AdviceCode = "await_catch_up"
)

// The steps of kind [AdviceBringBack].
const (
	// AdviseBringBackHost: the pair cannot go on without Host.
	AdviseBringBackHost AdviceCode = "bring_back_host"
	// AdviseBringBackPrimary: Host has every commit.
	AdviseBringBackPrimary AdviceCode = "bring_back_primary"
	// AdviseBringBackSynchronous: Host is the mirror, and can take over.
	AdviseBringBackSynchronous AdviceCode = "bring_back_synchronous"
	// AdviseBringBackLagging: Host is the mirror, but may lack commits.
	AdviseBringBackLagging AdviceCode = "bring_back_lagging"
	// AdviseBringBackStandby: Host then catches up.
	AdviseBringBackStandby AdviceCode = "bring_back_standby"
	// AdviseBringBackCopy: Host may have what an older primary lacks.
	AdviseBringBackCopy AdviceCode = "bring_back_copy"
	// AdviseBringBackDisks: the disks that Host had before a revert.
	AdviseBringBackDisks AdviceCode = "bring_back_disks"
)

// The steps of kind [AdviceFix].
const (
	// AdviseIsolateWriter: Host accepts writes beside the primary.
	AdviseIsolateWriter AdviceCode = "isolate_writer"
	// AdviseCheckWitness: a host remembers more than the record.
	AdviseCheckWitness AdviceCode = "check_witness"
	// AdviseCheckAdoption: a precondition of a restored pair's adoption fails.
	AdviseCheckAdoption AdviceCode = "check_adoption"
	// AdviseCheckDisk: Host shows no database, but may have what an older primary lacks.
	AdviseCheckDisk AdviceCode = "check_disk"
	// AdviseCheckCopies: the primary and Host each have commits that the other lacks.
	AdviseCheckCopies AdviceCode = "check_copies"
	// AdviseCheckPromotion: Host is the best standby, but the pair would refuse to promote it.
	AdviseCheckPromotion AdviceCode = "check_promotion"
	// AdviseFixConnection: the witness cannot reach Host, although Other can.
	AdviseFixConnection AdviceCode = "fix_connection"
	// AdviseFixDatabase: the database of Host, the primary, has stopped.
	AdviseFixDatabase AdviceCode = "fix_database"
	// AdviseFixStart: the agent of Host refuses to start it; Other may have more data.
	AdviseFixStart AdviceCode = "fix_start"
	// AdviseFixStartAlone: likewise, and the mirror cannot take over.
	AdviseFixStartAlone AdviceCode = "fix_start_alone"
	// AdviseFixPromotion: Host is the mirror, and cannot be promoted.
	AdviseFixPromotion AdviceCode = "fix_promotion"
	// AdviseFixBetterMirror: likewise, and it reports more data than Other, which refuses to start.
	AdviseFixBetterMirror AdviceCode = "fix_better_mirror"
	// AdviseFixBestCopy: Host has the most of what an older primary lacks, but cannot be promoted.
	AdviseFixBestCopy AdviceCode = "fix_best_copy"
	// AdviseFixReclone: the pair would refuse AdviseRecloneKeeper for Host.
	AdviseFixReclone AdviceCode = "fix_reclone"
	// AdviseFixError: Host reports an error.
	AdviseFixError AdviceCode = "fix_error"
	// AdviseFixReplication: Host does not replicate, and reports no error.
	AdviseFixReplication AdviceCode = "fix_replication"
	// AdviseFixKnownLoss: a warning of Host keeps the pair from being armed.
	AdviseFixKnownLoss AdviceCode = "fix_known_loss"
	// AdviseRemoveDuplicate: a second machine runs under the name of Host.
	AdviseRemoveDuplicate AdviceCode = "remove_duplicate"
	// AdviseEndDrain: Host is drained.
	AdviseEndDrain AdviceCode = "end_drain"
	// AdviseRepairDisk: a disk of Host is slow or hung.
	AdviseRepairDisk AdviceCode = "repair_disk"
	// AdviseDrainSickMirror: likewise, and commits wait for Host.
	AdviseDrainSickMirror AdviceCode = "drain_sick_mirror"
)

// The steps of kind [AdviceRequest].
const (
	// AdviseResume: turn automatic failover on.
	AdviseResume AdviceCode = "resume"
	// AdviseContinueUpgrade: an upgrade is on hold.
	AdviseContinueUpgrade AdviceCode = "continue_upgrade"
	// AdviseRollBackUpgrade: likewise.
	AdviseRollBackUpgrade AdviceCode = "roll_back_upgrade"
	// AdviseReplaceMirror: make Host, a replica, the mirror.
	AdviseReplaceMirror AdviceCode = "replace_mirror"
	// AdviseEndStrict: let the primary commit without a mirror.
	AdviseEndStrict AdviceCode = "end_strict"
	// AdviseAddHost: a restored pair lacks Host, which reports a later epoch.
	AdviseAddHost AdviceCode = "add_host"
	// AdviseAdoptWithoutHost: adopt a restored pair although Host has not reported.
	AdviseAdoptWithoutHost AdviceCode = "adopt_without_host"
	// AdviseAdoptWithoutFile: likewise, although Host has lost its epoch file.
	AdviseAdoptWithoutFile AdviceCode = "adopt_without_file"
	// AdviseConsiderPromotion: promote Host as a last resort, after a dry run.
	AdviseConsiderPromotion AdviceCode = "consider_promotion"
	// AdvisePromote: promote Host, because the primary may have lost data.
	AdvisePromote AdviceCode = "promote"
	// AdviseKeepOlderPrimary: let Host open as it is; Other, if set, probably has fewer rows.
	AdviseKeepOlderPrimary AdviceCode = "keep_older_primary"
	// AdviseRecloneKeeper: give up the commits that Host keeps and the primary lacks.
	AdviseRecloneKeeper AdviceCode = "reclone_keeper"
	// AdvisePromoteKeeper: keep those, and give up what the primary has committed since.
	AdvisePromoteKeeper AdviceCode = "promote_keeper"
	// AdviseLeaveSickPrimary: switch over from Host, whose disk is slow or hung, to Other.
	AdviseLeaveSickPrimary AdviceCode = "leave_sick_primary"
	// AdviseEnableLeaveSick: let the witness do that by itself.
	AdviseEnableLeaveSick AdviceCode = "enable_leave_sick"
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
