package main

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/sim/direct"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// crashPoint is where an agent crashes while it executes the actions of one step.
type crashPoint uint8

const (
	survives   crashPoint = iota
	beforeSave            // just before the first Save
	afterSave             // just after the first Save
)

// processItem delivers an item. It returns false if the agent should crash at a Save but has nothing to save.
func (s *state) processItem(i *item, d crashPoint) bool {
	switch i.kind {
	case report:
		s.deliverReport(i)
	case confirm:
		s.answerReport(i)
	case commit:
		s.commitCommand(i)
	case answer:
		return s.deliverWitnessResponse(i, d)
	case asking:
		return s.deliverPartnerRequest(i, d)
	case reply:
		h := s.hosts[i.host]
		if h.start != i.start {
			return d == survives
		}
		if h.frozen {
			s.deferUntilThaw(i.host, i)
			return d == survives
		}
		return s.stepAgent(i.host, lease.PartnerResponse{Sent: i.sent, Host: i.to.String(), Message: *i.partnerMsg}, d)
	case exit:
		if s.hosts[i.host].start != i.start {
			return d == survives
		}
		return s.stepAgent(i.host, lease.EngineExited{Reason: "killed"}, d)
	case done:
		return s.finishOp(i, d)
	}
	return d == survives
}

// deliverReport delivers a heartbeat to the leader.
func (s *state) deliverReport(i *item) {
	if s.leader == nil {
		return
	}
	s.stepLeader(&pair.ReportReceived{Report: *i.report, Receipt: s.witnessNow()})
	s.enqueueItem(&item{kind: confirm, host: i.host, start: i.start, sent: i.sent, receipt: s.witnessNow(), term: s.term,
		asks: i.asks, report: i.report})
}

// answerReport answers a heartbeat after a quorum round trip (R2). For a delayed item the round trip preceded the
// delay, so a leader that has since been deposed answers too.
func (s *state) answerReport(i *item) {
	l, record := s.leader, s.record
	if l == nil || l.term != i.term {
		if l = s.stale; l == nil || l.term != i.term {
			return
		}
		record = l.record
	}
	h := s.hosts[i.host]
	if _, isMember := record.Host(hostID(i.host)); record.Stage == pair.StageRemoved || !isMember {
		return
	}
	next := *l
	var acts []pair.Action
	next.watch, acts = pair.Step(*record, l.watch,
		pair.Confirmed{Host: hostID(i.host), Incarnation: i.report.Incarnation, Receipt: i.receipt, AskLease: i.asks},
		s.witnessNow())
	if l == s.leader {
		s.leader = &next
	} else {
		s.stale = &next
	}
	for _, act := range acts {
		content, ok := act.(pair.Answer)
		if refusal, is := direct.Contested(content, i.sent); is && h.start == i.start {
			s.enqueueItem(&item{kind: answer, host: i.host, start: i.start, refusal: &refusal})
		}
		if !ok || h.start != i.start {
			continue
		}
		if content.Mute { // The agent still takes the term. Its earliest arrival permits the most decisions.
			if h.alive && !h.frozen {
				s.mutableHost(i.host).state.TermHeard = uint64(next.term)
			}
			continue
		}
		msg := direct.Answer(i.host.String(), *record, next.term, content, next.watch.Released)
		msg.Sent = i.sent
		s.enqueueItem(&item{kind: answer, host: i.host, start: i.start, answer: &msg})
	}
}

// stepLeader runs pair.Step and executes its actions.
func (s *state) stepLeader(ev pair.Event) {
	if s.leader == nil {
		return
	}
	next := *s.leader
	var acts []pair.Action
	next.watch, acts = pair.Step(*s.record, next.watch, ev, s.witnessNow())
	s.leader = &next
	for _, act := range acts {
		switch act := act.(type) {
		case pair.Propose:
			s.logf("the leader proposes %T", act.Command.Body)
			s.enqueueItem(&item{kind: commit, term: s.term, propose: &act})
		case pair.Nudge:
			if x := sideOf(string(act.Host)); s.cuts&fromWitness(x) == 0 {
				s.sendHeartbeat(x)
			}
		case pair.Reply:
			if act.Refusal != nil {
				s.logf("the operator is refused: %v", act.Refusal)
			}
		case pair.RunFence:
			s.stepLeader(pair.FenceDone{Procedure: act.Procedure, Detail: "no command"})
		case pair.Answer:
			s.violate("an answer without a request")
		}
	}
}

// commitCommand appends a command to the log in the current leader's term. A delayed command may have been
// decided in an earlier term.
func (s *state) commitCommand(i *item) {
	if s.leader == nil {
		return
	}
	own := i.term == s.term
	before := *s.record
	refused := s.applyCommand(i, s.term)
	switch {
	case !own || i.twice:
	case refused:
		s.stepLeader(pair.Dropped{})
		return
	}
	if !refused {
		s.stepLeader(pair.Applied{Before: before, Body: i.propose.Command.Body})
	}
}

// applyCommand applies a command to the record and checks the invariants.
func (s *state) applyCommand(i *item, entry pair.Term) (refused bool) {
	before := s.record
	after, facts, err := before.Apply(i.propose.Command, entry)
	if err != nil {
		s.logf("refused: %v", err)
		return true
	}
	s.record = &after
	for _, f := range facts {
		s.logf("in the log: %s", f)
	}
	if after.Epoch < before.Epoch || after.Revision < before.Revision {
		s.violate("epoch or revision went back")
	}
	if promoted, ok := i.propose.Command.Body.(pair.PromoteReplica); ok {
		s.forgiven |= s.missingWrites(sideOf(string(promoted.To))) // checkReplicaInvariants bounds an automatic loss
	}
	body, ok := i.propose.Command.Body.(pair.Promote)
	if !ok {
		return false
	}
	operator := before.Procedure != nil &&
		(before.Procedure.Kind == pair.KindSwitchover || before.Procedure.Kind == pair.KindForced)
	released := s.hosts[sideOf(string(before.Primary))].file.Released >= before.Epoch
	if before.Right == pair.RightSole && !operator && !released {
		s.violate("a sole right was superseded without an operator's request or a release")
	}
	if lost := s.missingWrites(sideOf(string(after.Primary))); lost != 0 && !body.Impact.LossMore {
		s.violate("the promotion states no loss, but %v lacks acknowledged writes", after.Primary)
	}
	if body.Forced {
		s.forgiven |= s.missingWrites(sideOf(string(after.Primary)))
	}
	return false
}

// electLeader starts a new term, after its barrier. If outlives is set, the former leader's last proposal is
// committed.
func (s *state) electLeader(outlives bool) {
	former := s.leader
	for k, i := range s.queue {
		if i.kind != commit {
			continue
		}
		s.queue = append(s.queue[:k], s.queue[k+1:]...)
		if outlives {
			s.applyCommand(i, i.term)
		}
		break
	}
	if former != nil {
		former = &leaderState{term: former.term, watch: former.watch, record: s.record}
	}
	s.stale = former
	s.term++
	s.leader = &leaderState{term: s.term, watch: pair.NewWatch(*s.record, s.term, s.witnessNow())}
	s.logf("leader of term %d", s.term)
	s.stepLeader(pair.Tick{})
}

// deliverWitnessResponse delivers the witness's response to the agent that sent the heartbeat.
func (s *state) deliverWitnessResponse(i *item, d crashPoint) bool {
	h := s.hosts[i.host]
	if !h.alive || h.start != i.start {
		return d == survives
	}
	if h.frozen {
		s.deferUntilThaw(i.host, i)
		return d == survives
	}
	if i.refusal != nil {
		return s.stepAgent(i.host, *i.refusal, d)
	}
	if !h.managed {
		h = s.mutableHost(i.host)
		h.state = lease.New(h.side.String(), lease.File{Pair: "p1"}, false, lease.Mark{}, s.hostNow())
		h.state.Incarnation, h.managed = h.incarnation(), true
	}
	return s.stepAgent(i.host, *i.answer, d)
}

// deliverPartnerRequest delivers a partner heartbeat to the other agent.
func (s *state) deliverPartnerRequest(i *item, d crashPoint) bool {
	x := i.to
	if h := s.hosts[x]; !h.alive || !h.managed {
		return d == survives
	} else if h.frozen {
		s.deferUntilThaw(x, i)
		return d == survives
	}
	req := lease.PartnerRequest{Host: i.host.String(), Message: *i.partnerMsg}
	return s.stepAgentWithReply(x, req, d, func(r lease.PartnerMessage) {
		s.enqueueItem(&item{kind: reply, host: i.host, to: x, start: i.start, sent: i.sent, partnerMsg: &r})
	})
}

// finishOp applies an operation's effect, and notifies the agent that started it if that agent still runs.
func (s *state) finishOp(i *item, d crashPoint) bool {
	h := s.mutableHost(i.host)
	current := h.alive && h.start == i.start && h.op.Op != lease.OpNone && h.op.ID == i.do.ID
	if h.alive && h.start == i.start && !current {
		return d == survives // canceled by its agent
	}
	end := i.end
	if end == nil {
		if s.opBlocked(i.host, i.do) {
			s.delayItem(i)
			return d == survives
		}
		end = &lease.EngineDone{Op: i.do.Op, ID: i.do.ID}
		end.Err, end.Everything = s.executeOp(i.host, i.do)
		end.Older, end.KeepsCommits = end.Err == failedOlder, end.Err == failedKeeps
		end.Engine = s.observeEngine(i.host)
	}
	if !current {
		return d == survives
	}
	if h.frozen {
		// The operation takes effect now, and the agent learns of it when it resumes.
		s.deferUntilThaw(i.host, &item{kind: done, host: i.host, start: i.start, do: i.do, end: end})
		return d == survives
	}
	h.op = lease.Do{}
	return s.stepAgent(i.host, *end, d)
}

func (s *state) stepAgent(x side, ev lease.Event, d crashPoint) bool {
	return s.stepAgentWithReply(x, ev, d, nil)
}

// stepAgentWithReply runs lease.Step and executes its actions. It returns false if the agent should have crashed
// at a Save and emitted none.
func (s *state) stepAgentWithReply(x side, ev lease.Event, d crashPoint, replies func(lease.PartnerMessage)) bool {
	if h := s.hosts[x]; !h.alive || h.frozen || !h.managed {
		return d == survives
	}
	h := s.mutableHost(x)
	var acts []lease.Action
	h.state, acts = lease.Step(h.state, ev, s.hostNow())
	var beat, partner bool
	for _, act := range acts {
		if save, ok := act.(lease.Save); ok && d != survives {
			if d == afterSave {
				s.saveFile(h, save.File)
			}
			s.logf("the agent of %v dies", x)
			s.killAgent(x)
			return true
		}
		switch act := act.(type) {
		case lease.Save:
			s.saveFile(h, act.File)
		case lease.Renew:
			h.mark, h.fence, h.endless = lease.Mark(act), act.Until, act.Endless
		case lease.Fence:
			s.logf("%v fences: %s", x, act.Why)
			h.mark, h.fence, h.endless = lease.Mark{}, 0, false
			h.db.kill()
		case lease.Do:
			h.op = act
			if act.Op != lease.OpNone {
				s.logf("%v: %v begins", x, act.Op)
				s.enqueueItem(&item{kind: done, host: x, start: h.start, do: act})
			}
		case lease.SendWitness:
			beat = true
		case lease.SendPartner:
			partner = true
		case lease.ReplyPartner:
			replies(act.Message)
		case lease.Note:
			s.logf("%v: %s", x, act.Text)
		}
	}
	h.answered = h.answered || h.state.WitnessAnswered()
	if beat {
		s.sendHeartbeat(x)
	}
	if partner {
		s.beatPartner(x)
	}
	return d == survives
}

func (s *state) saveFile(h *host, f lease.File) {
	if h.known && (f.Epoch < h.file.Epoch || f.Released < h.file.Released || f.Revision < h.file.Revision) {
		s.violate("the epoch file of %v went back", h.side)
	}
	h.file, h.known = f, true
}

// advanceTime moves one step forward: fences close, the leader and the agents tick, and heartbeats are sent.
func (s *state) advanceTime() {
	s.now += step
	s.moves = 0
	for x := range s.count {
		if h := s.hosts[x]; h.fence != 0 && !h.endless && s.hostNow() >= h.fence.Add(guard) {
			h = s.mutableHost(x)
			h.fence = 0
			h.db.cutOff()
			s.logf("%v: the kernel closes the port", x)
			s.stepAgent(x, lease.Fenced{Why: "right ran out"}, survives)
		}
	}
	s.stepLeader(pair.Tick{})
	s.sendCloneHeartbeats()
	for x := range s.count {
		s.stepAgent(x, lease.EngineObserved{Engine: s.observeEngine(x)}, survives)
		s.stepAgent(x, lease.Tick{}, survives)
		s.sendHeartbeat(x)
		s.beatPartner(x)
	}
}

// crashDatabase kills a database and queues the exit notification for its agent.
func (s *state) crashDatabase(x side) {
	h := s.mutableHost(x)
	h.db.kill()
	s.enqueueItem(&item{kind: exit, host: x, start: h.start})
}
