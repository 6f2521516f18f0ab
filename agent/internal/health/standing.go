package health

import (
	"slices"
	"sync"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/durability"
)

// standingWarnings keeps a check that fails from taking back what an earlier one has found against the mirror's data. A
// sick disk or a lock makes checks fail, and the primary is then left or failed over unless such a warning forbids it.
// It is safe for concurrent use.
type standingWarnings struct {
	mu   sync.Mutex
	run  string
	last []hold.Warning
}

// complete adds the run's last such warnings to an observation whose checks have failed.
func (s *standingWarnings) complete(e *hold.Observation) {
	var findings durability.Findings
	var current []hold.Warning
	for _, w := range e.Warnings {
		findings.Add(w.Code, w.Severity == hold.SeverityCritical, w.Text)
		if durability.IsUnconfirmed(w.Code) || w.Code == warning.CopyDamaged.Code {
			current = append(current, w)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasFailed := e.Refused != "" || findings.Failing != ""; hasFailed && e.Run == s.run {
		for _, w := range s.last {
			if !slices.ContainsFunc(current, func(c hold.Warning) bool { return c.Code == w.Code }) {
				current, e.Warnings = append(current, w), append(e.Warnings, w)
			}
		}
	}
	s.run, s.last = e.Run, current
}
