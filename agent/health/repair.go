package health

import (
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

// NoteResult records how an operation on the database has ended. It is safe for concurrent use.
func (m *Monitor) NoteResult(err error) { m.lastResult.Store(&err) }

// findRepairWarnings reports the last rung of a standby's repair. Without a primary every attempt fails, and that is
// not this host's fault. A standby may also resume by itself before the next attempt.
func (m *Monitor) findRepairWarnings(s *lease.State, partnerServes bool) []lease.Warning {
	last := m.lastResult.Load()
	if last == nil || !partnerServes || m.lastSeen.Following || s.File.Pair == "" || s.File.Primary == s.Self {
		return nil
	}
	return describeLastRung(*last, s.File.Name, s.Self)
}

// describeLastRung names the cause and one command, if the error asks for an operator.
func describeLastRung(err error, pair, host string) []lease.Warning {
	switch {
	case errors.Is(err, engine.ErrNeedsClone):
		return []lease.Warning{warning.CloneNeeded.With(lease.DescribeFailure(engine.OneLine(err.Error())),
			fmt.Sprintf("witnessctl pair reclone %s --host %s", pair, host))}
	case errors.Is(err, engine.ErrKeepsCommits):
		return []lease.Warning{warning.CloneNeeded.With(lease.DescribeFailure(engine.OneLine(err.Error())),
			fmt.Sprintf("decide which copy is right; to keep the primary's and save this one beside it, run "+
				"witnessctl pair reclone %s --host %s", pair, host))}
	case errors.Is(err, supervisor.ErrRepairBlocked):
		return []lease.Warning{warning.RepairBlocked.With(lease.DescribeFailure(engine.OneLine(err.Error())),
			"fix that cause, and the agent resumes; for details, run witness-agent doctor on "+host)}
	}
	return nil
}
