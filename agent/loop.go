package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
)

// maxSleep bounds the loop's sleep, because Go's timers stop during suspend and the boot clock does not. The
// fence has its own timer for safety deadlines.
const maxSleep = 500 * time.Millisecond

// ticksToSettle limits the follow-up steps after one event. No case in hold's tests needs more.
const ticksToSettle = 3

// event is an input of the loop; see handleEvent.
type event any

type (
	instanceEvent struct {
		name string
		ev   hold.Event
	}
	// awaitedEvent is an instanceEvent whose sender waits until the loop has handled it.
	awaitedEvent struct {
		instanceEvent
		done chan<- struct{}
	}
	witnessAnswer struct{ link.Answer }
	nudge         struct{}
	timerFired    struct{}
	sessionState  struct{ link.SessionState }
	namesChanged  struct{}
	partnerAnswer struct {
		partner string
		seq     uint64
		says    []hold.PartnerMessage
	}
	linkOpened     struct{ partner string }
	notPartner     struct{ partner string }
	partnerRequest struct {
		from  string
		says  []hold.PartnerMessage
		reply chan<- []hold.PartnerMessage
	}
)

// post sends an event to the loop. The channel absorbs bursts, and blocks senders if the loop is stuck. Events
// are dropped after the loop has exited.
func (a *Agent) post(ev event) {
	select {
	case a.events <- ev:
	case <-a.stopped:
	}
}

func (a *Agent) postEvent(name string, ev hold.Event) { a.post(instanceEvent{name, ev}) }

// postAndWait returns after the loop has handled an event. It returns ctx's error, even if the handling canceled
// ctx.
func (a *Agent) postAndWait(ctx context.Context, name string, ev hold.Event) error {
	done := make(chan struct{})
	select {
	case a.events <- awaitedEvent{instanceEvent{name, ev}, done}:
	case <-a.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return ctx.Err()
	case <-a.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// postPartnerRequest passes a partner's request to the loop and waits for the response. It runs on gRPC's goroutine.
func (a *Agent) postPartnerRequest(
	ctx context.Context, from string, says []hold.PartnerMessage,
) ([]hold.PartnerMessage, error) {
	reply := make(chan []hold.PartnerMessage, 1)
	select {
	case a.events <- partnerRequest{from: from, says: says, reply: reply}:
	case <-a.stopped:
		return nil, errStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case answer := <-reply:
		return answer, nil
	case <-a.stopped:
		return nil, errStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// loop is the goroutine that owns every pair's state.
func (a *Agent) loop(ctx context.Context) error {
	defer close(a.stopped)
	timer := time.NewTimer(0)
	defer timer.Stop()
	due := a.clock() // when the timer should fire
	for {
		var ev event
		select {
		case <-ctx.Done():
			a.log.InfoContext(ctx, "agent is stopping; databases are left running for its next start")
			a.watchdog.Stop(context.WithoutCancel(ctx))
			return nil
		case <-timer.C:
			ev = timerFired{}
		case ev = <-a.events:
		case <-a.clusterChanged:
			ev = nudge{}
		case err := <-a.failed:
			// As on any other exit, databases keep running for the next agent process.
			return err
		}
		began := min(due, a.clock())
		if err := a.handleEvent(ctx, ev); err != nil {
			if errors.Is(err, ErrReverted) {
				a.fenceAll(ctx, ErrReverted.Error())
				a.forgetBoot(ctx, err)
			} else {
				a.fenceAll(ctx, "the agent cannot persist its safety state")
			}
			return err
		}
		now := a.clock()
		for _, i := range a.instances {
			i.updateResumption(now)
		}
		a.publishStatus()
		a.propagateState(ctx, now)
		a.sendDue(now)
		a.updateWithholding(ctx, now)
		for _, i := range a.instances {
			a.reviewSessions(ctx, i, now)
		}
		if a.shutdownEnded(ctx, now) {
			a.watchdog.Stop(ctx)
			return nil
		}
		a.watchdog.Turn(ctx, time.Duration(now), func() string { return a.buildStatusLine(now) })
		ended, sleep := a.clock(), a.sleepTime(now)
		a.stalls.Add(ended, ended.Sub(began))
		due = ended.Add(sleep)
		timer.Reset(sleep)
	}
}

// sleepTime returns how long the loop can sleep if no event arrives.
func (a *Agent) sleepTime(now hold.Instant) time.Duration {
	next := min(now.Add(maxSleep), a.nextSendTime(now), hold.Instant(a.watchdog.Next()))
	for _, i := range a.instances {
		if i.managed {
			next = min(next, i.state.Next(now), i.withhold.nextUpdate())
		}
		if i.kernel.err != nil {
			next = min(next, i.kernel.retryAt)
		}
	}
	return max(0, next.Sub(now))
}

// errStopped is returned for requests to a loop that has exited.
var errStopped = errors.New("agent is stopping")

func (a *Agent) tickAll(ctx context.Context) error {
	for _, i := range a.instances {
		if err := a.step(ctx, i, hold.Tick{}); err != nil {
			return err
		}
	}
	return nil
}

func (a *Agent) handleEvent(ctx context.Context, ev event) error {
	switch e := ev.(type) {
	case timerFired:
		return a.tickAll(ctx)
	case instanceEvent:
		return a.step(ctx, a.findInstance(e.name), e.ev)
	case awaitedEvent:
		defer close(e.done)
		return a.step(ctx, a.findInstance(e.name), e.ev)
	case witnessAnswer:
		return a.handleAnswer(ctx, e.Answer)
	case nudge:
		a.heartbeat.sendNow = true
	case hostShutdown:
		return a.beginShutdown(ctx)
	case sessionState:
		a.handleSessionState(ctx, e.SessionState)
	case namesChanged:
		for _, i := range a.instances {
			a.updateKernelRules(ctx, i)
		}
	case departureOver:
		i := a.findInstance(e.instance)
		i.barred.dropDeparted(e.host)
		a.updateKernelRules(ctx, i)
	case breakGlassEvent:
		return a.breakGlass(ctx, e)
	case statusEvent:
		e.reply <- a.reportHostStatus()
	case rescueStep:
		i := a.findInstance(e.name)
		i.hooks.recordRescue(ctx, i.pairFile(), e.act)
	case partnerAnswer:
		return a.handlePartnerAnswer(ctx, e)
	case partnerHighest:
		return checkSequence(e.partner, e.sequence, a.peers[e.partner].sequence) // only a request is answered
	case vmGenerationChanged:
		return fmt.Errorf("%w: the VM generation ID has changed", ErrReverted)
	case linkOpened:
		a.handleLinkOpened(e.partner)
	case notPartner:
		return a.handleNotPartner(ctx, e.partner)
	case partnerRequest:
		return a.handlePartnerRequest(ctx, e)
	default:
		panic(fmt.Sprintf("agent: unknown event %T", ev))
	}
	return nil
}

func (a *Agent) findInstance(name string) *instance {
	for _, i := range a.instances {
		if i.name == name {
			return i
		}
	}
	return nil
}

// byPair finds the instance that a pair id is bound to.
func (a *Agent) byPair(pair string) *instance {
	for _, i := range a.instances {
		if i.managed && i.state.File.Pair == pair {
			return i
		}
	}
	return nil
}

// step runs hold.Step and applies its actions, then follows up with at most ticksToSettle ticks until no action
// results. An error means that the agent is no longer safe.
func (a *Agent) step(ctx context.Context, i *instance, ev hold.Event) error {
	switch e := ev.(type) {
	case hold.EngineObserved:
		i.recordObservation(e.Engine)
	case hold.ObservationFailed:
		i.warnings.healthError = e.Err
	case hold.Fenced:
		a.metrics.Fences.Inc()
		i.hooks.fenceReason = e.Why
	}
	if !i.managed {
		return nil
	}
	i.withhold.recordEvent(&i.state, ev, a.clock())
	_, observed := ev.(hold.EngineObserved)
	for n := 0; n <= ticksToSettle; n++ {
		did, err := a.stepOnce(ctx, i, ev)
		if err != nil {
			return err
		}
		if !did {
			break
		}
		ev = hold.Tick{}
	}
	if observed {
		a.fenceNewAddresses(ctx, i)
	}
	i.kernel.openForReads(&i.state, a.clock(), a.config.Fence.MirrorReads)
	return nil
}

// stepOnce runs one step and reports whether it produced actions.
func (a *Agent) stepOnce(ctx context.Context, i *instance, ev hold.Event) (did bool, err error) {
	var actions []hold.Action
	peer, hosts := i.state.File.Peer, i.state.File.Hosts
	stopped, answered := i.state.LeftStopped(), i.state.WitnessAnswered()
	i.state, actions = hold.Step(i.state, ev, a.clock())
	if is := i.state.LeftStopped(); is != stopped {
		if err := i.mark.NoteStopped(is); err != nil {
			i.log.WarnContext(ctx, "could not record a manual stop; a restart of the agent will start the database",
				"error", err)
		}
	}
	if i.state.File.Peer.Host != peer.Host {
		i.peer = partnerStatus{}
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
func (a *Agent) applyAction(ctx context.Context, i *instance, action hold.Action) error {
	switch act := action.(type) {
	case hold.Save:
		i.barred.setFile(i.state.File, a.clock()) // the step's last file, so that the rules change only once
		if err := i.writer.save(act.File); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
		if act.File.Duplicate {
			a.markCopy(ctx)
		}
		i.topology.setFile(act.File)
		i.lease.Store(int64(act.File.Timing.Lease))
		a.updateKernelRules(ctx, i)
		if act.File.Epoch > 0 && act.File.Primary != i.state.Self {
			i.vip.dropAddresses(ctx) // they may predate the pair
		}
	case hold.Renew:
		if err := i.writeMark(ctx, act); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
		i.fence.Renew(act.Until, act.Endless)
		i.propagateLease(ctx, act)
	case hold.Fence:
		a.fenceInstance(ctx, i, act.Why)
	case hold.Do:
		if act.Op == hold.OpStop {
			a.publishStopping(i.name)
		}
		i.startOperation(ctx, act, i.state.File.Pair, i.hooks.beforeRelease(&i.state.File))
	case hold.SendWitness:
		a.heartbeat.sendNow = true
	case hold.SendPartner:
		a.heartbeat.sendPartners = true
	case hold.ReplyPartner:
		a.heartbeat.reply = act.Says
	case hold.Note:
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

// propagateState updates gates, hooks, warnings, partners and poolers after an event.
func (a *Agent) propagateState(ctx context.Context, now hold.Instant) {
	a.retryKernel(ctx, now)
	for _, i := range a.instances {
		if i.kernel.err != nil && now >= i.kernel.retryAt {
			a.updateKernelRules(ctx, i)
		}
		i.kernel.logOnceActive(ctx)
		st := i.state.Status(now)
		if !i.managed {
			st = hold.Status{}
		}
		i.vip.followRole(st)
		i.routeClients(st, now)
		i.hooks.notifyChanges(i.pairFile(), st)
		i.hooks.retryPrimaryHooks(ctx, i.pairFile(), st)
		i.reach.setTarget(i.reachTarget(st, now))
		i.warnings.fence, i.warnings.risks = a.fenceWarnings(i), a.findRisks(i, st, now)
		if i.warnings.refreshWarnings(i.withTimeouts(ctx), i.managed, &i.lastSeen, i.state.Started, now) {
			a.heartbeat.sendNow = true // the next report may be many seconds away
		}
		if i.managed && a.shutdownBy == 0 {
			i.stopOrder.orderShutdown(ctx, &i.lastSeen)
		}
		if accepting := i.acceptsClients(st); accepting != i.accepting {
			i.accepting = accepting
			a.heartbeat.sendPartners = true // clients wait at the partner's gate
		}
		i.upgrade.applyOrder(ctx, i.state.Task(), st.Primary)
		if !i.vip.adding.Load() { // A pooler that connects too early repeats its SYN only after a second.
			i.resumePoolers(ctx, st)
		}
		i.resumeAbandonedPoolers(ctx, now)
		if i.announcePause(st) {
			a.heartbeat.sendPartners = true
		}
		a.reviewBarredHosts(ctx, i, st, now)
	}
}

func (a *Agent) fenceInstance(ctx context.Context, i *instance, why string) {
	began := a.clock()
	i.hooks.fenceReason = why
	i.closing.Store(true)
	a.publishStopping(i.name)
	err := i.fence.Shut(context.WithoutCancel(ctx))
	took := a.clock().Sub(began).Round(time.Millisecond)
	a.metrics.Fences.Inc()
	if err != nil {
		// hold requests the fence again after every health check that finds a running primary.
		i.log.ErrorContext(ctx, "fence failed", "why", why, "took", took, "error", err)
		return
	}
	i.log.WarnContext(ctx, "fenced", "why", why, "took", took)
	if err := i.mark.Clear(); err != nil {
		i.log.WarnContext(ctx, "could not clear the saved lease expiry", "error", err)
	}
}

// fenceAll fences every database that may be accepting writes, before the agent exits with an error. An unsaved
// change may be this host's demotion, so the database's observed role counts too.
func (a *Agent) fenceAll(ctx context.Context, why string) {
	for _, i := range a.instances {
		now := a.clock()
		st := i.state.Status(now)
		bound := i.managed && st.Managed && !i.state.Report(now).Unmanaged
		if bound && (st.Primary || i.lastSeen.Role == hold.RolePrimary) {
			a.fenceInstance(ctx, i, why)
		}
	}
}
