// Package advice lists the steps that the witness can advise an operator to take. pair.Advise chooses them, the admin
// API carries them, and package view words them.
package advice

// Kind is what a step asks of an operator. A client that does not know a step's code still knows its kind.
type Kind int

// The kinds, numbered as in the API.
const (
	Wait      Kind = iota + 1 // the pair gets on by itself
	BringBack                 // make a host, or its disks, available again
	Fix                       // find and remove a fault
	Request                   // send a request to the witness
)

// Code identifies a step. Codes are part of the API, and never change their meaning.
type Code string

// The steps of kind [Wait].
const (
	AwaitReports         Code = "await_reports"          // the state of a host is not known yet
	AwaitBreakGlass      Code = "await_break_glass"      // the witness has yet to record one; no host may start meanwhile
	AwaitProcedure       Code = "await_procedure"        // it would not make way for a repair
	AwaitDrill           Code = "await_drill"            // a drill has silenced Host, but not Other, which is also lost
	AwaitFailover        Code = "await_failover"         // Host takes over
	AwaitFailoverAttempt Code = "await_failover_attempt" // likewise, but a readiness check has failed
	AwaitSiteFailover    Code = "await_site_failover"    // Host takes over, and may lack commits
	AwaitRecovery        Code = "await_recovery"         // the database of Host recovers, or Other takes over
	AwaitStart           Code = "await_start"            // the database of Host is starting
	AwaitCatchUp         Code = "await_catch_up"         // Host is rejoining
)

// The steps of kind [BringBack].
const (
	BringBackHost        Code = "bring_back_host"        // the pair cannot go on without Host
	BringBackPrimary     Code = "bring_back_primary"     // Host has every commit
	BringBackSynchronous Code = "bring_back_synchronous" // Host is the mirror, and can take over
	BringBackLagging     Code = "bring_back_lagging"     // Host is the mirror, but may lack commits
	BringBackStandby     Code = "bring_back_standby"     // Host then catches up
	BringBackCopy        Code = "bring_back_copy"        // Host may have what an older primary lacks
	BringBackDisks       Code = "bring_back_disks"       // the disks that Host had before a revert
)

// The steps of kind [Fix].
const (
	IsolateWriter   Code = "isolate_writer"    // Host accepts writes beside the primary
	CheckWitness    Code = "check_witness"     // a host remembers more than the record
	CheckAdoption   Code = "check_adoption"    // a precondition of a restored pair's adoption fails
	CheckDisk       Code = "check_disk"        // Host shows no database, but may have what an older primary lacks
	CheckCopies     Code = "check_copies"      // the primary and Host each have commits that the other lacks
	CheckPromotion  Code = "check_promotion"   // Host is the best standby, but the pair would refuse to promote it
	FixConnection   Code = "fix_connection"    // the witness cannot reach Host, although Other can
	FixDatabase     Code = "fix_database"      // the database of Host, the primary, has stopped
	FixStart        Code = "fix_start"         // the agent of Host refuses to start it; Other may have more data
	FixStartAlone   Code = "fix_start_alone"   // likewise, and the mirror cannot take over
	FixPromotion    Code = "fix_promotion"     // Host is the mirror, and cannot be promoted
	FixBetterMirror Code = "fix_better_mirror" // likewise, and it reports more data than Other, which refuses to start
	FixBestCopy     Code = "fix_best_copy"     // Host has the most of what an older primary lacks, but cannot be promoted
	FixReclone      Code = "fix_reclone"       // the pair would refuse RecloneKeeper for Host
	FixError        Code = "fix_error"         // Host reports an error
	FixReplication  Code = "fix_replication"   // Host does not replicate, and reports no error
	FixKnownLoss    Code = "fix_known_loss"    // a warning of Host keeps the pair from being armed
	RemoveDuplicate Code = "remove_duplicate"  // a second machine runs under the name of Host
	EndDrain        Code = "end_drain"         // Host is drained
	RepairDisk      Code = "repair_disk"       // a disk of Host is slow or hung
	DrainSickMirror Code = "drain_sick_mirror" // likewise, and commits wait for Host
)

// The steps of kind [Request].
const (
	Resume            Code = "resume"             // turn automatic failover on
	ContinueUpgrade   Code = "continue_upgrade"   // an upgrade is on hold
	RollBackUpgrade   Code = "roll_back_upgrade"  // likewise
	ReplaceMirror     Code = "replace_mirror"     // make Host, a replica, the mirror
	EndStrict         Code = "end_strict"         // let the primary commit without a mirror
	AddHost           Code = "add_host"           // a restored pair lacks Host, which reports a later epoch
	AdoptWithoutHost  Code = "adopt_without_host" // adopt a restored pair although Host has not reported
	AdoptWithoutFile  Code = "adopt_without_file" // likewise, although Host has lost its epoch file
	ConsiderPromotion Code = "consider_promotion" // promote Host as a last resort, after a dry run
	Promote           Code = "promote"            // promote Host, because the primary may have lost data
	KeepOlderPrimary  Code = "keep_older_primary" // let Host open as it is; Other, if set, probably has fewer rows
	RecloneKeeper     Code = "reclone_keeper"     // give up the commits that Host keeps and the primary lacks
	PromoteKeeper     Code = "promote_keeper"     // keep those, and give up what the primary has committed since
	LeaveSickPrimary  Code = "leave_sick_primary" // switch over from Host, whose disk is slow or hung, to Other
	EnableLeaveSick   Code = "enable_leave_sick"  // let the witness do that by itself
)

// Step is one thing that an operator can do.
type Step struct {
	Kind        Kind
	Code        Code
	Host, Other string // as described at the code; empty: none
	Instance    string // of Host, with AddHost
	// OtherHasMore is set if Other reports data that Host does not.
	OtherHasMore bool
	// HostsOff are the hosts that the operator must confirm to be off before a request is accepted.
	HostsOff []string
	// Lossless is set if the step gives up no acknowledged commit.
	Lossless bool
	// Routine is set if neither writes nor automatic failover depend on the step.
	Routine bool
}

// Facts is what advice depends on, but no rule of the protocol does. A pair's record and watch therefore lack it.
type Facts struct {
	Drained []string // the hosts that an operator has drained
	Working []string // the hosts whose engine is at some step of a start or a rejoin
	// BinlogIncomplete lists the hosts whose tables may have commits that their position does not show.
	BinlogIncomplete []string
	// CloneBlocked is set if a clone cannot finish while commits wait.
	CloneBlocked bool
}
