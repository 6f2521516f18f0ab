package main

import (
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// mayBreakGlass reports whether the agent of x would take an operator's word.
func (s *state) mayBreakGlass(x side) bool {
	h := s.hosts[x]
	return h.alive && !h.frozen && h.managed && s.overridden == 0 && !h.file.Override &&
		h.state.OverrideRefusal(s.hostNow()) == ""
}

// breakGlass is an operator whose word is true (rule R18): the partner is switched off, and stays off until the witness
// has recorded the override. Commits may be lost only if the pair was not armed.
func (s *state) breakGlass(x side) {
	s.lose(x.other())
	if s.record.Right == pair.RightSole {
		s.forgiven |= s.lacking(x)
	}
	s.step(x, hold.Override{}, survives)
	s.off, s.overridden = int8(x.other()), s.hosts[x].file.Epoch
}

// keptOffForOverride reports whether the witness has yet to be told.
func (s *state) keptOffForOverride() bool { return hold.Epoch(s.record.Epoch) < s.overridden }

// survive loses the witness and the partner of x, and then makes x serve alone.
func (s *state) survive(x side) {
	s.leader, s.stale = nil, nil
	s.lose(x.other())
	s.live(5)
	s.breakGlass(x)
}
