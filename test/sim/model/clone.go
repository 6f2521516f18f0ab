package main

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/sim/direct"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// clone is a copy of a host's disk that has booted beside the original (rule R17). Only its agent is modeled: it
// must never get a right or be accepted by the witness. It can reach every peer, and in each time step it sends
// before the original, which is the worst case. A clone that states share is never modified.
type clone struct {
	of       side
	sequence uint64
	state    lease.State
}

const cloneIncarnation = "clone"

func (s *state) bootClone(x side) {
	c := &clone{of: x, state: lease.New(x.String(), s.hosts[x].file, true, lease.Mark{}, s.hostNow())}
	c.state.Incarnation = cloneIncarnation
	s.clone = c
}

// cloneIncumbent boots a clone; false: the original has just booted itself, so neither would be the incumbent.
func (s *state) cloneIncumbent(x side) bool {
	s.runSteps(1) // what makes the original recognizable may have come back only now
	s.bootClone(x)
	return s.hosts[x].state.Report(s.hostNow()).Established
}

// isRecognizable reports whether the witness and the partner can both know that the original runs. Otherwise they
// cannot distinguish a clone from a reboot (docs/known-limits.md).
func (s *state) isRecognizable(x side) bool {
	runs := func(x side) bool { return s.hosts[x].alive && !s.hosts[x].frozen && s.hosts[x].managed }
	witnessed := func(x side) bool { return runs(x) && s.cuts&(toWitness(x)|fromWitness(x)) == 0 }
	linked := runs(x) && runs(x.other()) && s.cuts&(aToB|bToA) == 0
	if s.leader == nil {
		return linked || !runs(x.other())
	}
	// A partner that has just rebooted is a new incarnation itself, which the witness does not accept yet.
	partner := s.partner(x)
	accepted := partner.boots == 0 || partner.state.Report(s.hostNow()).Established
	return witnessed(x) || linked && witnessed(x.other()) && accepted
}

// dropClone switches off an undetected clone once detection has become impossible.
func (s *state) dropClone() {
	if c := s.clone; c != nil && !c.state.File.Duplicate && !s.isRecognizable(c.of) {
		s.clone = nil
	}
}

// sendCloneHeartbeats delivers the clone's heartbeats to the witness and the partner, and their responses.
func (s *state) sendCloneHeartbeats() {
	if s.clone == nil {
		return
	}
	c := *s.clone
	s.clone = &c
	s.cloneStep(lease.Tick{})
	if s.leader != nil {
		s.cloneReports()
	}
	msg, partner := c.state.PartnerMessage(), c.of.other()
	req := lease.PartnerRequest{Host: c.of.String(), Message: msg}
	s.stepAgentWithReply(partner, req, survives, func(reply lease.PartnerMessage) {
		s.cloneStep(lease.PartnerResponse{Sent: s.hostNow(), Host: partner.String(), Message: reply})
	})
}

func (s *state) cloneReports() {
	c := s.clone
	c.sequence++
	report := direct.Report(direct.Sender{Host: c.of.String(), Start: "0", Incarnation: cloneIncarnation,
		Sequence: c.sequence,
		Member:   memberOf(c.of)}, c.state.Report(s.hostNow()))
	s.stepLeader(&pair.ReportReceived{Report: report, Receipt: s.witnessNow()})
	asked := pair.Confirmed{Host: hostID(c.of), Incarnation: cloneIncarnation, Receipt: s.witnessNow(), AskLease: true}
	_, acts := pair.Step(*s.record, s.leader.watch, asked, s.witnessNow())
	answer, _ := acts[0].(pair.Answer)
	if refusal, ok := direct.Contested(answer, s.hostNow()); ok {
		s.cloneStep(refusal)
	}
	if !answer.Mute {
		s.violate("G1: the witness accepts the clone of %v as the host", c.of)
	}
}

func (s *state) cloneStep(ev lease.Event) {
	var acts []lease.Action
	s.clone.state, acts = lease.Step(s.clone.state, ev, s.hostNow())
	for _, act := range acts {
		switch act := act.(type) {
		case lease.Renew:
			s.violate("G1: the clone of %v has a right to serve", s.clone.of)
		case lease.Note:
			s.logf("clone of %v: %s", s.clone.of, act.Text)
		}
	}
}
