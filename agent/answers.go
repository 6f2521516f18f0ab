package agent

import (
	"context"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
)

// handleAnswer applies the witness's answer to all pairs of the host.
func (a *Agent) handleAnswer(ctx context.Context, answer link.Answer) error {
	b := &a.heartbeat
	if err := checkSequence("the witness", answer.HighestSequence, b.sequence); err != nil {
		return err
	}
	sent, ours := b.sent[answer.Sequence]
	if !ours {
		return nil // already answered through another node, or too old to matter
	}
	delete(b.sent, answer.Sequence)
	b.schedule.Answered(sent)
	b.answered = max(b.answered, sent)
	if answer.Sequence > b.termOf {
		b.termOf = answer.Sequence
		if answer.Term != b.term {
			b.sendNow = true // acknowledge the new leader's term immediately (rule R5)
			b.roundTrips.since = a.clock()
		}
		b.term = answer.Term
		b.followInterval(answer)
	}
	b.roundTrips.recordAnswer(sent, a.clock())
	a.metrics.Answers.Inc()
	a.metrics.RoundTrip.Observe(a.clock().Sub(sent).Seconds())
	if server := a.cluster.Load(); server != nil {
		server.HandleAnswer(answer.Sequence, answer.Cluster)
	}
	a.warnIfUnpaired(ctx, answer)
	for _, pair := range answer.Removed {
		if err := a.forgetPair(ctx, pair, slices.Contains(answer.Superseded, pair)); err != nil {
			return err
		}
	}
	b.unknown = map[string]unknownPair{}
	for _, i := range a.instances {
		i.others = nil
	}
	for _, p := range answer.Pairs {
		if err := a.handlePairAnswer(ctx, p, sent); err != nil {
			return err
		}
	}
	return nil
}

// handlePairAnswer finds the pair's instance, joining the pair if it is new, and passes p.Message, a
// [lease.WitnessResponse], to lease.Step. sent is when the heartbeat was sent (rule R1).
func (a *Agent) handlePairAnswer(ctx context.Context, p link.PairAnswer, sent lease.Instant) error {
	i := a.byPair(p.Pair)
	if i != nil && !p.Mute && i.name != p.Instance {
		// Another instance on this host has replaced the mirror. It must not inherit the old instance's state.
		if err := a.forgetPair(ctx, p.Pair, true); err != nil {
			return err
		}
		i = nil
	}
	if i == nil {
		i = a.findInstance(p.Instance)
		switch {
		case i == nil:
			a.heartbeat.unknown[p.Pair] = unknownPair{name: p.Name, instance: p.Instance}
			return nil
		case i.managed:
			// R16: an agent keeps at most one pair id per instance.
			i.others = append(i.others, p.Pair)
			return nil
		case p.Mute || a.isCopy:
			if (lease.Contested{Sent: sent, IncumbentAge: p.IncumbentAge}).ProvesCopy(a.started) {
				a.markCopy(ctx)
			}
			return nil
		}
		i.joinPair(a.config.Host, a.incarnation, p.Pair, p.Name, a.clock())
		i.log.InfoContext(ctx, "instance joined a pair", "pair", p.Name, "id", p.Pair)
	}
	if i.operations.IsSilent(a.clock()) {
		return nil // a drill simulates a lost host, which receives nothing either
	}
	if p.Mute && p.Message.Refused == lease.RefusedDuplicate {
		return a.step(ctx, i, lease.Contested{Sent: sent, IncumbentAge: p.IncumbentAge})
	}
	i.operations.ConfirmResults(p.HooksRecorded)
	if p.Mute || i.state.File.Duplicate {
		return nil // R11: the witness withheld the pair's state, or this host is a clone
	}
	i.answered = max(i.answered, sent)
	i.upkeep.SetSettings(p.Pair, p.Shared)
	i.upkeep.SetSettingsCheck(p.SettingsCheck)
	i.operations.ApplyDrill(ctx, p, sent, a.clock())
	a.programs.ApplyOrder(p.Run)
	says := p.Message
	says.Sent = sent
	if file, ok := i.state.NextRevision(says, a.clock()); ok && !i.saveRevision(file, &says) {
		return a.step(ctx, i, lease.WitnessLease{
			Sent: sent, Epoch: says.Epoch, Lease: says.Lease, Challenge: says.Challenge,
			Right: says.Right, Ask: says.Ask, AskEpoch: says.AskEpoch,
		})
	}
	return a.step(ctx, i, says)
}

// saveRevision reports whether a response may be handled. A failed save then ends the agent and fences the database, so
// that the mirror takes over. If the record rules that out, the save is retried instead, and reads continue.
func (i *instance) saveRevision(file lease.File, says *lease.WitnessResponse) bool {
	irreplaceable := says.Primary == i.state.Self && says.Right == lease.RightSole && says.Ask == lease.OrderNone
	return i.writer.saveAhead(file) && (!irreplaceable || !i.writer.dropFailure())
}

// forgetPair stops managing a pair that was removed.
func (a *Agent) forgetPair(ctx context.Context, pair string, superseded bool) error {
	i := a.byPair(pair)
	if i == nil {
		return nil
	}
	left := i.state.File
	if err := a.step(ctx, i, lease.Forget{Superseded: superseded, Unmanaged: i.unmanaged.wanted}); err != nil {
		return err
	}
	i.upkeep.LeavePair(ctx, left, a.clock())
	// Remove the rules first: without the epoch file, a restarted agent would not know that they exist.
	i.fences.RemoveRules(ctx)
	i.routes.UnmanageAddresses()
	i.writer.finish()
	if err := i.file.Remove(); err != nil {
		i.log.WarnContext(ctx, "could not delete a removed pair's epoch file", "error", err)
	}
	if err := i.mark.Clear(); err != nil {
		i.log.WarnContext(ctx, "could not clear a removed pair's lease expiry", "error", err)
	}
	i.setManaged(false)
	i.routes.LeavePair()
	i.fences.SetFile(lease.File{})
	i.upkeep.SetSettings("", nil)
	a.heartbeat.sendPartners = true // the former partner may no longer connect
	// The database is unmanaged now, so the expiry of its last lease must not fence it.
	i.fence.Renew(0, true)
	return nil
}

// warnIfUnpaired logs once that the agent is idle because the host is in no pair.
func (a *Agent) warnIfUnpaired(ctx context.Context, answer link.Answer) {
	if len(answer.Pairs) > 0 || a.config.ClusterOnly() {
		a.heartbeat.warnedUnpaired = false
		return
	}
	if !a.heartbeat.warnedUnpaired {
		a.heartbeat.warnedUnpaired = true
		a.log.WarnContext(ctx, "this host is in no pair, so its databases are not managed", "host", a.config.Host,
			"do", "witnessctl pair create NAME --host "+a.config.Host+" --host PARTNER")
	}
}

// handleSessionState records and logs changes of a witness session.
func (a *Agent) handleSessionState(ctx context.Context, s link.SessionState) {
	if a.heartbeat.refused == nil {
		a.heartbeat.refused = map[string]string{}
	}
	if s.Up {
		delete(a.heartbeat.refused, s.Endpoint)
		a.heartbeat.sendNow = true
		return
	}
	if s.Reason != "" && a.heartbeat.refused[s.Endpoint] != s.Reason {
		a.logSessionFailure(ctx, s)
	}
	a.heartbeat.refused[s.Endpoint] = s.Reason
}

// reasonStopping is the reason that a node returns while it shuts down.
const reasonStopping = "STOPPING"

// logSessionFailure logs a refusal as an error. An unreachable node affects no pair, so it is only informational.
func (a *Agent) logSessionFailure(ctx context.Context, s link.SessionState) {
	log := a.log.With("endpoint", s.Endpoint, "reason", s.Reason, "detail", s.Detail)
	switch {
	case isUnreachable(s.Reason):
		log.InfoContext(ctx, "witness node is unreachable")
	case s.Reason == link.ReasonOlderGeneration:
		log.ErrorContext(ctx, "left a node of a witness that has been replaced")
	case s.Reason == link.ReasonTLS:
		log.ErrorContext(ctx, "cannot connect to a witness node because of certificates")
	default:
		log.ErrorContext(ctx, "witness rejected this agent")
	}
}

func isUnreachable(reason string) bool {
	return reason == link.ReasonNotReached || reason == reasonStopping
}

// logPartnerState logs a partner's refusal. An unreachable partner already shows in the pair's status.
func (a *Agent) logPartnerState(s link.SessionState) {
	if !s.Up && !s.Forgotten && !isUnreachable(s.Reason) {
		a.log.Warn("no link to the partner's agent", "partner", s.Node, "endpoint", s.Endpoint, "reason", s.Reason,
			"detail", s.Detail)
	}
}

func (a *Agent) handlePartnerAnswer(ctx context.Context, e partnerAnswer) error {
	p := a.peers[e.partner]
	if p == nil {
		return nil
	}
	sent, ours := p.sent[e.seq]
	if !ours {
		return nil
	}
	delete(p.sent, e.seq)
	p.contact.Answered = a.clock()
	p.roundTrips.recordAnswer(sent, a.clock())
	for _, says := range e.says {
		if i := a.byPair(says.Pair); i != nil && !i.operations.IsSilent(a.clock()) {
			if err := a.step(ctx, i, lease.PartnerResponse{Sent: sent, Host: e.partner, Message: says}); err != nil {
				return err
			}
			now := a.clock()
			if i.routes.RecordMessage(&i.state, e.partner, says, now) && i.routes.PartnerAcceptsClients(&i.state) {
				i.health.RecordPrimary(says, sent, now)
			}
		}
	}
	return nil
}

// handleLinkOpened sends a heartbeat at once. A link is opened after a change of roles, when a replica is waiting to
// follow, and after a pause of this machine, when the partner may know a later epoch (rule R31).
func (a *Agent) handleLinkOpened(host string) {
	if p := a.peers[host]; p != nil {
		p.roundTrips.since = a.clock()
	}
	a.heartbeat.sendPartners = true
}

// handleNotPartner records that the partner's agent is alive but knows no pair with this host. This happens to a
// primary that was cut off from the witness while its mirror was replaced. An operator who considers that primary
// lost must learn that it is running.
func (a *Agent) handleNotPartner(ctx context.Context, partner string) error {
	for _, i := range a.instances {
		if !i.managed || i.state.File.Peer.Host != partner {
			continue
		}
		says := lease.PartnerMessage{Pair: i.state.File.Pair, Refused: link.ReasonNotPartner}
		if err := a.step(ctx, i, lease.PartnerResponse{Host: partner, Message: says}); err != nil {
			return err
		}
	}
	return nil
}

// handlePartnerRequest answers a partner's request for every pair in it that this host knows.
func (a *Agent) handlePartnerRequest(ctx context.Context, e partnerRequest) error {
	if p := a.peers[e.from]; p != nil {
		p.contact.Called = a.clock()
	}
	var answers []lease.PartnerMessage
	for _, says := range e.says {
		i := a.byPair(says.Pair)
		if i == nil || i.operations.IsSilent(a.clock()) {
			continue
		}
		a.heartbeat.reply = lease.PartnerMessage{}
		if err := a.step(ctx, i, lease.PartnerRequest{Host: e.from, Message: says}); err != nil {
			return err
		}
		i.routes.RecordMessage(&i.state, e.from, says, a.clock())
		if a.heartbeat.reply.Pair != "" {
			answers = append(answers, i.routes.AddToMessage(&i.state, a.heartbeat.reply, a.clock()))
		}
	}
	e.reply <- answers
	return nil
}

// listProblems returns the failed sessions and unknown pairs, for the status page. A failure can be old, because a
// node is not dialed again while two others are connected.
func (a *Agent) listProblems() []string {
	var list []string
	for endpoint, reason := range a.heartbeat.refused {
		switch {
		case reason == link.ReasonNotReached:
			list = append(list, endpoint+" is unreachable, as of the last attempt")
		case reason == reasonStopping:
			list = append(list, endpoint+" is shutting down, as of the last attempt")
		case reason == link.ReasonOlderGeneration:
			list = append(list, endpoint+" belongs to a witness that has been replaced: "+reason)
		case reason != "":
			list = append(list, endpoint+" rejected this agent: "+reason)
		}
	}
	slices.Sort(list)
	if names := sortedNames(a.heartbeat.unknown); len(names) > 0 {
		list = append(list, "pairs that name an unknown instance here: "+strings.Join(names, ", "))
	}
	return list
}
