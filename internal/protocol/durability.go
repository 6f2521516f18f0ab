package protocol

import (
	"cmp"
	"slices"
	"strings"
)

// This file tells what an agent's warning means for acknowledged rows, so that the witness claims no bound on
// a loss that a warning contradicts. It judges by code, and so covers agents of every release. It is pure.

// DurabilityFindings are what a host's warnings say about rows. Each text is that of the first such warning, or empty.
type DurabilityFindings struct {
	// Unconfirmed warns that commits may be acknowledged before the mirror has them. A handover still delivers those.
	Unconfirmed string
	// AwaitsCheck is set if Unconfirmed only says that commits have not been checked. The agent repeats that for as
	// long as it holds, even while other checks fail.
	AwaitsCheck bool
	// Unreplicated warns that the mirror may lack rows although it has the primary's whole WAL or binlog.
	Unreplicated string
	// OnlyUnlogged is set if every warning behind Unreplicated is about unlogged tables.
	OnlyUnlogged bool
	// LostAsPrimary and LostAsMirror are the critical warnings that prevent arming in each role; see [PreventsArming].
	LostAsPrimary, LostAsMirror string
	// Unchecked is set if checks have no result, so that the absence of a warning means nothing.
	Unchecked bool
	// Failing is a critical warning of that kind: the checks fail, and are not merely pending.
	Failing string
}

var unconfirmed = []string{
	"canceled_waits", "commits_not_synchronous", "duplicate_receiver", "fsync_off", "subscription_not_synchronous",
	"commit_wait_killed", "foreign_semi_sync_replica", "non_transactional_tables",
	"delayed_durability_forced", "safety_off",
	commitsUnchecked,
}

const (
	commitsUnchecked = "commits_unchecked"
	unloggedTables   = "unlogged_tables"
)

// split lists the warnings that each host is the primary of some databases. They count as Unconfirmed: a handover
// raises them itself while it moves one database after another, and ends only when all have moved.
var split = []string{"databases_split", "groups_split"}

var unreplicated = []string{
	"standby_damaged", unloggedTables, "definitions_differ", "definitions_unchecked",
	"binlog_suspect", "binlog_filter", "binlog_format", "filter_record_failed", "promoted_with_filter",
	"replication_filter",
	"database_not_joined", "database_not_mirrored", "database_suspended", "group_left_behind", "group_missing",
	"group_unsupported", "session_suspended",
}

// lostOnPrimary and lostOnMirror list the warnings that say that acknowledged rows may not reach the mirror. They leave
// out what a user has traded for speed, such as unlogged tables, and canceled waits, which the marks cover (rule R27).
var (
	lostOnPrimary = []string{
		"subscription_not_synchronous", "duplicate_receiver", "foreign_semi_sync_replica",
		"binlog_suspect", "binlog_filter", "binlog_format",
		"database_not_joined", "database_not_mirrored", "database_suspended", "group_left_behind", "group_missing",
		"group_unsupported",
	}
	lostOnMirror = []string{
		"standby_damaged", "definitions_differ", "replication_filter",
		"database_not_joined", "database_not_mirrored", "database_suspended", "group_left_behind", "group_missing",
		"group_unsupported", "session_suspended",
	}
	// unprovedOnMirror are not critical, because they only say that the mirror is not known to have every row.
	unprovedOnMirror = []string{"definitions_unchecked", "filter_record_failed"}
)

// PreventsArming reports whether a warning of the primary, or else of the mirror, keeps a pair from being armed.
func PreventsArming(code string, critical, onPrimary bool) bool {
	if onPrimary {
		return critical && slices.Contains(lostOnPrimary, code)
	}
	return (critical && slices.Contains(lostOnMirror, code)) || slices.Contains(unprovedOnMirror, code)
}

var unchecked = []string{
	"check_failed", "checks_pending", "checks_stale", "health_check_failed", "login_refused",
	"agent_login_refused", "settings_unknown",
}

// harmless lists the critical warnings that concern something other than the rows of the next failover. Any other
// critical warning, also one from a later release, counts as Unreplicated.
var harmless = []string{
	"agent_unreachable", "primary_hook_failed", "virtual_ip_failed",
	"cpu_steal", "disk_hung", "disk_slow", "link_lossy",
	"mirror_unreachable", "state_dir_hung", "state_dir_unwritable",
	"clients_locked_out", "logical_slot_not_synchronized", "logical_slots_not_held", "login_failed", "other_manager",
	"primary_storage", "read_only_default", "saved_data", "library_missing", "setting_incompatible",
	"rejoin_impossible",
	"applier_stalled", "binlog_disk_full", "diverged_data_kept", "replication_impossible", "storage_unusable",
	"binlog_incomplete", "version_unsupported",
	"configuration_change_stuck", "configuration_replica_missing", "database_unavailable", "edition_differs",
	"edition_unsupported", "fence_unavailable", "native_witness", "partner_timeout_short", "rescue_witness_removed",
	"service_check_failed", "service_cluster_manager", "service_restarts_on_failure", "service_started_by_other",
	"service_starts_at_boot", "sql_agent_restarts_instance", "version_differs", "write_lease_lapsed",
	"write_lease_not_configured", "write_lease_too_short",
}

// symptoms are the checks that time out or fail on a primary with a sick disk.
var symptoms = []string{
	"check_failed", "checks_stale", "health_check_failed", "settings_unknown", "lock_wait",
	"commit_failed", "commit_stalled", "connect_failed", "connect_stalled", "connection_failed", "login_stalled",
	"primary_storage", "state_dir_hung", "state_dir_unwritable", "storage_unusable",
	"agent_login_refused", // Sessions pile up until none is free.
}

// IsDiskSymptom reports whether a primary's sick disk explains a failed check, which then does not say that the mirror
// lacks anything. The dry runs of a release of commits count too: a primary that is left needs none.
func IsDiskSymptom(code string) bool {
	return slices.Contains(symptoms, code) || strings.HasPrefix(code, "release_")
}

// IsUnconfirmed reports whether a warning says that commits may be acknowledged before the mirror has them.
func IsUnconfirmed(code string) bool { return slices.Contains(unconfirmed, code) }

// IsUnchecked reports whether a warning says that checks have no result.
func IsUnchecked(code string) bool { return slices.Contains(unchecked, code) }

// DurabilityCodes returns every code that this package knows.
func DurabilityCodes() []string {
	return slices.Concat(unconfirmed, unreplicated, unchecked, harmless, symptoms, lostOnPrimary, lostOnMirror,
		unprovedOnMirror, split)
}

// Add takes one warning into account.
func (f *DurabilityFindings) Add(code string, critical bool, text string) {
	if PreventsArming(code, critical, true) {
		f.LostAsPrimary = cmp.Or(f.LostAsPrimary, text, code)
	}
	// A mirror that is merely unchecked may still be promoted, or a power cut would need both hosts to return.
	if critical && PreventsArming(code, critical, false) {
		f.LostAsMirror = cmp.Or(f.LostAsMirror, text, code)
	}
	isDryRun := strings.HasPrefix(code, "promote_") || strings.HasPrefix(code, "release_")
	switch {
	case IsUnchecked(code):
		f.Unchecked = true
		if critical {
			f.Failing = cmp.Or(f.Failing, text, code)
		}
	case IsUnconfirmed(code), slices.Contains(split, code):
		if f.Unconfirmed == "" || f.AwaitsCheck {
			f.Unconfirmed = cmp.Or(text, code)
			f.AwaitsCheck = code == commitsUnchecked
		}
	case slices.Contains(unreplicated, code), critical && !isDryRun && !slices.Contains(harmless, code):
		f.AddUnreplicated(DurabilityFindings{Unreplicated: cmp.Or(text, code), OnlyUnlogged: code == unloggedTables})
	}
}

// AddUnreplicated takes the Unreplicated warnings of other findings into account.
func (f *DurabilityFindings) AddUnreplicated(other DurabilityFindings) {
	switch {
	case other.Unreplicated == "":
	case f.Unreplicated == "":
		f.Unreplicated = other.Unreplicated
		f.OnlyUnlogged = other.OnlyUnlogged
	case !other.OnlyUnlogged:
		f.OnlyUnlogged = false
	}
}
