package hold

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/durability"
)

// findKnownLoss returns the text of the first warning that keeps a pair from being armed, or "".
func findKnownLoss(warnings []Warning, role Role) string {
	for _, w := range warnings {
		if durability.PreventsArming(w.Code, w.Severity == SeverityCritical, role == RolePrimary) {
			return w.Text
		}
	}
	return ""
}

// losesRows reports whether this primary knows that acknowledged rows may reach no standby.
func (s *State) losesRows() bool { return findKnownLoss(s.engine.Warnings, RolePrimary) != "" }

// explainKnownLoss returns why a failover could lose acknowledged rows although commits wait for the mirror, or "". The
// pair is exposed meanwhile (rule R8), because the record outlasts a leader and a host, and a warning does not.
func (s *State) explainKnownLoss() string {
	if !s.runsAsPrimary() {
		return ""
	}
	if text := findKnownLoss(s.engine.Warnings, RolePrimary); text != "" {
		return fmt.Sprintf("a failover could lose rows: %s: %s", s.Self, text)
	}
	if s.peer.knownLoss != "" {
		return fmt.Sprintf("a failover could lose rows: %s: %s", s.File.Mirror, s.peer.knownLoss)
	}
	return ""
}
