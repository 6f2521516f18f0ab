package health

import (
	"slices"
	"sync"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol"
)

// standingWarnings keeps an incomplete check from vouching for the mirror's data. A sick disk or a lock makes checks
// fail, and the primary is then left or failed over unless a warning forbids it. It is safe for concurrent use.
type standingWarnings struct {
	mu         sync.Mutex
	run        string
	last       []lease.Warning
	wasChecked bool // the run has had a complete check as a primary
}

// complete adds to an incomplete observation what the run's earlier ones have found. If a primary has had no complete
// one, as when the agent has restarted, it adds that nothing is known.
func (s *standingWarnings) complete(e *lease.Observation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.Run != s.run {
		s.run = e.Run
		s.last = nil
		s.wasChecked = false
	}
	hasFailed := e.Refused != "" || slices.ContainsFunc(e.Warnings, isFailedCheck)
	if hasFailed || e.Role == lease.RoleNone {
		for _, w := range s.last {
			if !hasWarning(e, w.Code) {
				e.Warnings = append(e.Warnings, w)
			}
		}
	}
	if e.Role == lease.RolePrimary && !s.wasChecked {
		s.wasChecked = !hasFailed && !hasWarning(e, warning.ChecksPending.Code) // The latter forbids a switchover itself.
		if hasFailed && !hasWarning(e, warning.CommitsUnchecked.Code) {
			e.Warnings = append(e.Warnings, warning.CommitsUnchecked.With(
				"the agent has not yet been able to check whether all commits wait for the mirror", ""))
		}
	}
	s.last = slices.DeleteFunc(slices.Clone(e.Warnings), func(w lease.Warning) bool {
		return !protocol.IsUnconfirmed(w.Code) && w.Code != warning.CopyDamaged.Code
	})
}

// isFailedCheck leaves out the checks that readiness does not depend on, because those may fail for good.
func isFailedCheck(w lease.Warning) bool {
	return protocol.IsUnchecked(w.Code) && w.NotReady && w.Code != warning.ChecksPending.Code
}

func hasWarning(e *lease.Observation, code string) bool {
	return slices.ContainsFunc(e.Warnings, func(w lease.Warning) bool { return w.Code == code })
}
