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

// longestRest bounds for how long the loop sleeps: Go's timers do not count suspend, and the clock does. The instants
// that safety depends on are kept by the fence's own timer.
const longestRest = 500 * time.Millisecond

// ticksToSettle is how often one event may lead from one action to the next; hold's tests know none that needs more.
const ticksToSettle = 3

// event is something for the loop. Each type below is one kind.
type event any

type (
	instanceEvent struct {
		name string
		ev   hold.Event
	}
	// settled is an instanceEvent whose sender waits until the loop has acted on it.
	settled struct {
		instanceEvent
		done chan<- struct{}
	}
	witnessAnswer struct{ link.Answer }
	nudge         struct{}
	sessionState  struct{ link.SessionState }
	namesChanged  struct{}
	partnerAnswer struct {
		partner string
		seq     uint64
		says    []hold.Says
	}
	partnerStranger struct{ partner string }
	partnerAsk      struct {
		from  string
		says  []hold.Says
		reply chan<- []hold.Says
	}
)

// post hands an event to the loop. The channel is deep enough for bursts; when the loop is stuck, waiting here
// holds the sender back and grows nothing. When the loop has ended, nobody is interested any more.
func (a *Agent) post(ev event) {
	select {
	case a.events <- ev:
	case <-a.stopped:
	}
}

func (a *Agent) postEvent(name string, ev hold.Event) { a.post(instanceEvent{name, ev}) }

// settle returns when the loop has acted on an event. The error is ctx's, also if what the loop did has ended ctx.
func (a *Agent) settle(ctx context.Context, name string, ev hold.Event) error {
	done := make(chan struct{})
	select {
	case a.events <- settled{instanceEvent{name, ev}, done}:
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

// askLoop lets the loop answer a partner's request; it runs on gRPC's goroutine.
func (a *Agent) askLoop(ctx context.Context, from string, says []hold.Says) ([]hold.Says, error) {
	reply := make(chan []hold.Says, 1)
	select {
	case a.events <- partnerAsk{from: from, says: says, reply: reply}:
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
	for {
		var err error
		select {
		case <-ctx.Done():
			a.log.InfoContext(ctx, "agent stops; databases are left as they are for its next start")
			a.watchdog.Stop(context.WithoutCancel(ctx))
			return nil
		case <-timer.C:
			err = a.tick(ctx)
		case ev := <-a.events:
			err = a.handle(ctx, ev)
		case err := <-a.failed:
			// Databases are left as they are for the next start, as at any other end.
			return err
		}
		if err != nil {
			a.shutAll(ctx)
			return err
		}
		now := a.clock()
		a.publish()
		a.attend(ctx, now)
		a.sendDue(now)
		if a.shutdownEnded(ctx, now) {
			a.watchdog.Stop(ctx)
			return nil
		}
		a.watchdog.Turn(ctx, time.Duration(now), func() string { return a.status.Load().line(now) })
		timer.Reset(a.rest(now))
	}
}

// rest is how long nothing is to be done if nothing happens.
func (a *Agent) rest(now hold.Instant) time.Duration {
	next := min(now.Add(longestRest), a.nextBeat(now), hold.Instant(a.watchdog.Next()))
	for _, i := range a.instances {
		if i.managed {
			next = min(next, i.state.Next(now))
		}
		if i.kernel.bad != nil {
			next = min(next, i.kernel.again)
		}
	}
	return max(0, next.Sub(now))
}

// errStopped answers a partner that asks an agent which is ending.
var errStopped = errors.New("agent is stopping")

func (a *Agent) tick(ctx context.Context) error {
	for _, i := range a.instances {
		if err := a.step(ctx, i, hold.Tick{}); err != nil {
			return err
		}
	}
	return nil
}

func (a *Agent) handle(ctx context.Context, ev event) error {
	switch e := ev.(type) {
	case instanceEvent:
		return a.step(ctx, a.instance(e.name), e.ev)
	case settled:
		defer close(e.done)
		return a.step(ctx, a.instance(e.name), e.ev)
	case witnessAnswer:
		return a.answered(ctx, e.Answer)
	case nudge:
		a.beat.now = true
	case hostShutdown:
		return a.beginShutdown(ctx)
	case sessionState:
		a.sessionChanged(ctx, e.SessionState)
	case namesChanged:
		for _, i := range a.instances {
			a.guardKernel(ctx, i)
		}
	case breakGlassAsked:
		return a.breakGlass(ctx, e)
	case acted:
		a.acted(ctx, e)
	case partnerAnswer:
		return a.partnerAnswered(ctx, e)
	case partnerStranger:
		return a.strangerTo(ctx, e.partner)
	case partnerAsk:
		return a.partnerAsked(ctx, e)
	default:
		panic(fmt.Sprintf("agent: unknown event %T", ev))
	}
	return nil
}

func (a *Agent) instance(name string) *instance {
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

// step decides and acts, until there is nothing more to do now. An error means that the agent is no longer safe.
func (a *Agent) step(ctx context.Context, i *instance, ev hold.Event) error {
	switch e := ev.(type) {
	case hold.EngineSeen:
		i.observed(e.Engine)
	case hold.EngineSilent:
		i.warnings.healthError = e.Err
	case hold.Fenced:
		a.metrics.fences.Inc()
		i.endedBy = e.Why
	}
	if !i.managed {
		return nil
	}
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
	i.openForReads(a.clock(), a.config.Fence.MirrorReads)
	return nil
}

// stepOnce says whether there was anything to do.
func (a *Agent) stepOnce(ctx context.Context, i *instance, ev hold.Event) (did bool, err error) {
	var actions []hold.Action
	peer, stopped := i.state.File.Peer, i.state.LeftStopped()
	i.state, actions = hold.Step(i.state, ev, a.clock())
	if is := i.state.LeftStopped(); is != stopped {
		if err := i.mark.NoteStopped(is); err != nil {
			i.log.WarnContext(ctx, "the next start of this agent will start a database that somebody has stopped", "error", err)
		}
	}
	if i.state.File.Peer != peer {
		a.beat.partners = true // from now on it may open its link, and gets one
	}
	for _, action := range actions {
		if err := a.act(ctx, i, action); err != nil {
			return true, err
		}
	}
	return len(actions) > 0, nil
}

// act carries out one action. Order matters: what is saved, fenced or renewed comes before what is told.
func (a *Agent) act(ctx context.Context, i *instance, action hold.Action) error {
	switch act := action.(type) {
	case hold.Save:
		if err := i.file.Save(act.File); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
		if act.File.Duplicate {
			a.markCopy(ctx)
		}
		a.guardKernel(ctx, i)
		if act.File.Epoch > 0 && act.File.Primary != i.state.Self {
			i.dropAddresses(ctx) // they may be here from before the pair began
		}
	case hold.Renew:
		if err := i.remember(ctx, act); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
		i.fence.Renew(act.Until, act.Endless)
		i.open(ctx, act)
	case hold.Fence:
		a.shut(ctx, i, act.Why)
	case hold.Do:
		if act.Op == hold.OpStop {
			a.ending(i.name)
		}
		i.begin(ctx, act, i.state.File.Pair, a.beforeRelease(i))
	case hold.SendWitness:
		a.beat.now = true
	case hold.SendPartner:
		a.beat.partners = true
	case hold.ReplyPartner:
		a.beat.reply = act.Says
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

// attend tells gates, hooks and partners what has changed for clients.
func (a *Agent) attend(ctx context.Context, now hold.Instant) {
	for _, i := range a.instances {
		if i.kernel.bad != nil && now >= i.kernel.again {
			a.guardKernel(ctx, i)
		}
		st := i.state.Status(now)
		if !i.managed {
			st = hold.Status{}
		}
		a.route(i, st, now)
		a.runHooks(i, st)
		i.reach.setTarget(i.reachTarget(st, now))
		a.refreshWarnings(ctx, i, now)
		a.orderShutdown(ctx, i)
		if takes := i.takesClients(st); takes != i.took {
			i.took = takes
			a.beat.partners = true // clients wait at the partner's gate
		}
		i.letClientsGo(ctx, st)
	}
}

func (a *Agent) shut(ctx context.Context, i *instance, why string) {
	began := a.clock()
	i.endedBy = why
	i.closing.Store(true)
	a.ending(i.name)
	err := i.fence.Shut(context.WithoutCancel(ctx))
	took := a.clock().Sub(began).Round(time.Millisecond)
	a.metrics.fences.Inc()
	if err != nil {
		// hold asks again with every look at a database that still runs as primary.
		i.log.ErrorContext(ctx, "fence failed", "why", why, "took", took, "error", err)
		return
	}
	i.log.WarnContext(ctx, "fenced", "why", why, "took", took)
	if err := i.mark.Clear(); err != nil {
		i.log.WarnContext(ctx, "clear mark", "error", err)
	}
}

// shutAll ends service of every pair that this host may be serving: the agent is about to end without being
// able to keep its promises. What could not be saved may be that this host is not primary any more, so the
// database's role counts too.
func (a *Agent) shutAll(ctx context.Context) {
	for _, i := range a.instances {
		now := a.clock()
		st := i.state.Status(now)
		bound := i.managed && st.Managed && !i.state.Report(now).Unmanaged
		if bound && (st.Primary || i.lastSeen.Role == hold.RolePrimary) {
			a.shut(ctx, i, "the agent cannot keep its promises")
		}
	}
}
