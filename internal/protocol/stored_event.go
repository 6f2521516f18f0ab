package protocol

import (
	"slices"
	"strings"
)

// StoredProcedureKind returns the number of the kind of procedure that an event's text names, or 0. It is for events
// that early releases stored without the kind, and knows only their wording.
func StoredProcedureKind(eventKind, text string) int {
	if !strings.HasPrefix(eventKind, "PROCEDURE_") {
		return 0
	}
	return 1 + slices.IndexFunc([]string{
		"failover", "switchover", "forced failover", "reinstate", "remove", "restart", "mirror exchange",
		"forced promotion", "site failover", "reclone", "upgrade",
	}, func(name string) bool { return strings.HasPrefix(text, name) })
}
