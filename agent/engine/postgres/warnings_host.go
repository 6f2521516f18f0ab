//go:build linux

package postgres

import "github.com/witnessd/witnessd/agent/engine"

// hostWarningSources cover what a change of roles could lose or damage.
func (e *Engine) hostWarningSources() []warningSource {
	return []warningSource{
		sentence("commits_not_synchronous", engine.SeverityCritical, e.durabilityWarning),
		sentence("slot_retains_wal", engine.SeverityWarning, e.slotWarning),
		sentence("saved_data", engine.SeverityNotice, e.discardedWarning),
		sentence("adopted_server", engine.SeverityWarning, e.adoptionWarning),
		sentence("logical_slots", engine.SeverityWarning, e.logicalWarning),
		sentence("hosts_differ", engine.SeverityWarning, e.differencesWarning),
		sentence("archive_failing", engine.SeverityWarning, e.archiveWarning),
		sentence("timeline_taken", engine.SeverityWarning, e.takenWarning),
	}
}
