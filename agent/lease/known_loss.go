package lease

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// rowChecks is what this host's own checks say about the rows that it acknowledges as a primary.
type rowChecks struct {
	done      bool   // a round of checks has ended since the agent started
	knownLoss string // see updateKnownLoss
}

func (c *rowChecks) applyObservation(e *Observation) {
	c.knownLoss = updateKnownLoss(c.knownLoss, e, RolePrimary)
	isPending := slices.ContainsFunc(e.Warnings, func(w Warning) bool { return w.Code == "checks_pending" })
	if e.Role != RoleNone && e.Refused == "" && !isPending {
		c.done = true
	}
}

// updateKnownLoss returns the text of the warning that keeps a pair from being armed while the host has that role, or
// "". The former one stands until a check has disproved it.
func updateKnownLoss(former string, e *Observation, role Role) string {
	checked := e.Role != RoleNone && e.Refused == ""
	for _, w := range e.Warnings {
		if protocol.PreventsArming(w.Code, w.Severity == SeverityCritical, role == RolePrimary) {
			return w.Text
		}
		checked = checked && !protocol.IsUnchecked(w.Code)
	}
	if checked {
		return ""
	}
	return former
}

// knowsOfNoLoss reports whether the primary has checked its database, and neither host has found a loss of rows.
func (s *State) knowsOfNoLoss() bool { return s.rows.done && s.explainKnownLoss() == "" }

// explainKnownLoss returns why a failover could lose acknowledged rows although commits wait for the mirror, or "". The
// pair is exposed meanwhile (rule R8), because the record outlasts a leader and a host, and a warning does not.
func (s *State) explainKnownLoss() string {
	const format = "a failover could lose rows: %s: %s"
	switch {
	case !s.runsAsPrimary():
		return ""
	case s.rows.knownLoss != "":
		return fmt.Sprintf(format, s.Self, s.rows.knownLoss)
	case s.peer.knownLoss != "":
		return fmt.Sprintf(format, s.File.Mirror, s.peer.knownLoss)
	}
	return ""
}
