package agent

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/witnessd/witnessd/agent/fencing"
	"github.com/witnessd/witnessd/agent/health"
	"github.com/witnessd/witnessd/agent/lease"
)

// step runs lease.Step and applies its actions, then follows up with at most ticksToSettle ticks until no action
// results. An error means that the agent is no longer safe.
func (a *Agent) step(ctx context.Context, i *instance, ev lease.Event) error {
	switch e := ev.(type) {
	case lease.EngineObserved:
		i.health.RecordObservation(e.Engine)
		i.upkeep.RecordObservation(e.Engine)
		e.Engine.AnswersWithheld = i.fences.Answers() == lease.AnswersWithheld
		e.Engine.Unfenced = i.fences.IsInsufficient(&i.state)
		ev = e
	case lease.ObservationFailed:
		i.health.RecordFailure(e.Err)
	case lease.Fenced:
		a.metrics.Fences.Inc()
		i.routes.SetFenceReason(e.Why)
	}
	now := a.clock()
	defer i.recordUnmanaged(ctx, ev, now)
	if !i.managed {
		return nil
	}
	i.fences.RecordEvent(&i.state, ev, now)
	i.routes.RecordEvent(&i.state, ev, now)
	_, observed := ev.(lease.EngineObserved)
	for n := 0; n <= ticksToSettle; n++ {
		did, err := a.stepOnce(ctx, i, ev)
		if err != nil {
			return err
		}
		if !did {
			break
		}
		ev = lease.Tick{}
	}
	if observed {
		i.fences.CoverNewAddresses(ctx, &i.state)
		if err := i.retryMark(ctx, now); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
	}
	i.fences.UpdateReaders(&i.state)
	return nil
}

// stepOnce runs one step and reports whether it produced actions.
func (a *Agent) stepOnce(ctx context.Context, i *instance, ev lease.Event) (did bool, err error) {
	var actions []lease.Action
	peer := i.state.File.Peer
	hosts := i.state.File.Hosts
	stopped := i.state.LeftStopped()
	answered := i.state.WitnessAnswered()
	i.state, actions = lease.Step(i.state, ev, a.clock())
	if is := i.state.LeftStopped(); is != stopped {
		if err := i.mark.NoteStopped(is); err != nil {
			i.log.WarnContext(ctx, "could not record a manual stop; a restart of the agent will start the database",
				"error", err)
		}
	}
	if i.state.File.Peer.Host != peer.Host {
		i.routes.ForgetPartner()
	}
	if i.state.File.Peer != peer || i.state.File.Hosts != hosts {
		a.heartbeat.sendPartners = true // accept and dial the new partner
	}
	for _, action := range actions {
		if err := a.applyAction(ctx, i, action); err != nil {
			return true, err
		}
	}
	// R22: after the actions, so that a restarted agent never finds the note without the epoch that the answer brought.
	if is := i.state.WitnessAnswered(); is != answered {
		if err := i.mark.NoteAnswered(is); err != nil {
			i.log.WarnContext(ctx, "could not record the witness's answer; a restarted agent may have to wait for another",
				"error", err)
		}
	}
	return len(actions) > 0, nil
}

// applyAction executes one action. Order matters: saving, fencing and renewing precede sending.
func (a *Agent) applyAction(ctx context.Context, i *instance, action lease.Action) error {
	switch act := action.(type) {
	case lease.Save:
		i.fences.SetFile(i.state.File) // the step's last file, so that the rules change only once
		if err := i.writer.save(act.File); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
		if act.File.Duplicate {
			a.markCopy(ctx)
		}
		i.routes.SetFile(act.File)
		i.health.SetLease(act.File.Timing.Lease)
		i.fences.UpdateRules(ctx, &i.state)
		if act.File.Epoch > 0 && act.File.Primary != i.state.Self {
			i.routes.DropAddresses(ctx) // they may predate the pair
		}
	case lease.Renew:
		if err := i.renewLease(ctx, act); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
	case lease.Fence:
		a.fenceInstance(ctx, i, act.Why)
	case lease.Do:
		if act.Op == lease.OpStop {
			a.publishStopping(i.name)
		}
		i.operations.Begin(ctx, &i.state, act, i.routes.BeginOperation(act, &i.state.File))
	case lease.SendWitness:
		a.heartbeat.sendNow = true
	case lease.SendPartner:
		a.heartbeat.sendPartners = true
	case lease.ReplyPartner:
		a.heartbeat.reply = act.Message
	case lease.Note:
		level := slog.LevelInfo
		if act.Warn {
			level = slog.LevelWarn
		}
		i.log.Log(ctx, level, "note", "pair", i.state.File.Name, "epoch", i.state.File.Epoch, "text", act.Text)
	default:
		panic(fmt.Sprintf("agent: unknown action %T", action))
	}
	return nil
}

// propagateState passes the state to the parts of each instance after an event.
func (a *Agent) propagateState(ctx context.Context, now lease.Instant) {
	a.reviewNames(now)
	if a.fences.RetryKernel(ctx, a.allFences, now) {
		a.heartbeat.sendNow = true
	}
	a.fences.UpdateGuard(a.allFences, now)
	for _, i := range a.instances {
		s := &i.state
		st := lease.Status{}
		i.fences.RetryRules(ctx, s, now)
		if i.managed {
			st = s.Status(now)
		}
		if i.routes.Update(ctx, s, st, now) {
			a.heartbeat.sendPartners = true
		}
		if i.health.Update(ctx, s, st, a.collectHealthInput(i, st, now), now) {
			a.heartbeat.sendNow = true // the next report may be many seconds away
		}
		if i.managed && a.shutdownBy == 0 {
			i.upkeep.OrderShutdown(i.health.LastSeen())
		}
		i.operations.ApplyTask(ctx, s.Task(), st.Primary)
		i.fences.ReviewBarredHosts(ctx, s, st, i.routes.LatestMessages(), now)
	}
}

// allFences is a [fencing.Instances].
func (a *Agent) allFences(yield func(*fencing.Instance, *lease.State) bool) {
	for _, i := range a.instances {
		if !yield(i.fences, &i.state) {
			return
		}
	}
}

// collectHealthInput collects what the other parts contribute to an instance's warnings and risks.
func (a *Agent) collectHealthInput(i *instance, st lease.Status, now lease.Instant) health.UpdateInput {
	s := &i.state
	partner := i.routes.Partner()
	in := health.UpdateInput{
		PartnerServes: partner.Serving && now.Sub(partner.At) <= s.File.Timing.Lease, Fence: i.fences.Warnings(s),
	}
	if st.Managed && !i.operations.IsSilent(now) {
		in.Findings = slices.Concat(health.CheckLinks(s, st, a.findContact, now), i.routes.FindRisks(s, st), i.unresolved)
	}
	return in
}
