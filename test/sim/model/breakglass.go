package main

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// mayBreakGlass reports whether the agent of x would accept a break glass.
func (s *state) mayBreakGlass(x side) bool {
	h := s.hosts[x]
	return h.alive && !h.frozen && h.managed && !s.glassBroken && !h.file.Override &&
		h.state.OverrideRefusal(s.hostNow()) == ""
}

// breakGlass models a truthful operator (rule R18): the partner is switched off, and stays off until the witness
// has recorded the override. Commits may be lost only if the pair was not armed.
func (s *state) breakGlass(x side) {
	s.loseHost(x.other())
	if s.record.Right == pair.RightSole {
		s.forgiven |= s.missingWrites(x)
	}
	s.stepAgent(x, lease.Override{}, survives)
	s.off, s.glassBroken = int8(x.other()), true
}

// keptOffForOverride reports whether the witness has yet to record the override.
func (s *state) keptOffForOverride() bool {
	if !s.glassBroken {
		return false
	}
	h := s.partner(side(s.off))
	return h.state.OverridePending() || h.file.Override && h.file.Epoch > s.record.Epoch
}

// loseAllAndBreakGlass loses the witness and the partner of x, and then makes x serve alone.
func (s *state) loseAllAndBreakGlass(x side) {
	s.leader, s.stale = nil, nil
	s.loseHost(x.other())
	s.runSteps(5)
	s.breakGlass(x)
	s.runSteps(3) // the override begins in the next step
}
